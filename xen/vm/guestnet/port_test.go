package guestnet

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

// halfLedNIC leaves its network, and then fails to reach the tunnel.
type halfLedNIC struct {
	plainNIC
	away bool
}

func (n *halfLedNIC) Lead(hypervisor.Tunnel) error {
	n.away = true
	return errors.New("no answer")
}

func (n *halfLedNIC) Back() error {
	n.away = false
	return nil
}

func TestFailedRedirectionIsUndone(t *testing.T) {
	nic := &halfLedNIC{}
	output := &Output{nics: []NIC{nic}}
	var applied appliedRoutes
	require.NoError(t, applied.redirect(&routes{output: output}))
	require.Error(t, applied.redirect(&routes{output: output, redirect: true, redirected: hypervisor.Tunnel{VM: 1}}))
	require.NoError(t, applied.redirect(&routes{output: output}))
	require.False(t, nic.away)
}
