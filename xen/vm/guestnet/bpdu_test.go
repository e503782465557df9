package guestnet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/vmenv"
)

type filteringNIC struct {
	plainNIC
	config string
}

func (n *filteringNIC) FilterBPDUs(guest hypervisor.Definition) error {
	n.config = guest.Config
	return nil
}

type networkOfNICs struct {
	Network
	nics []NIC
}

func (n networkOfNICs) Plug(hypervisor.Domain) ([]NIC, error) { return n.nics, nil }

func TestPlugFiltersBPDUsByThePresentDefinition(t *testing.T) {
	nic := &filteringNIC{}
	p := &Port{env: &vmenv.Env{}, network: networkOfNICs{nics: []NIC{nic}}}
	for _, config := range []string{"first", "changed"} {
		p.Redefine(hypervisor.Definition{Config: config})
		_, err := p.Plug(nil)
		require.NoError(t, err)
		require.Equal(t, config, nic.config)
	}
}
