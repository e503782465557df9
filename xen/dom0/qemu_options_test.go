package dom0

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor/xlcfg"
)

func TestOnlyTheHostsQEMUGetsMonitors(t *testing.T) {
	const hvm = "name = 'db'\ntype = 'hvm'\n"
	for config, want := range map[string][]string{
		hvm: devicemodel.Monitors("db"),
		hvm + "device_model_args_hvm = [ '-no-hpet' ]": append(devicemodel.Monitors("db"), "-no-hpet"),
		hvm + "device_model_stubdomain_override = 1":   nil,
		hvm + "dm_restrict = 1":                        nil,
		"name = 'db'\ntype = 'pvh'":                    nil,
	} {
		text, err := withMonitors("db", config)
		require.NoError(t, err)
		text, err = withMonitors("db", text)
		require.NoError(t, err)
		c, err := xlcfg.Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, c[qemuOptions], config)
	}
	require.NotEqual(t, devicemodel.Monitors("db"), devicemodel.Monitors("web"), "two QEMUs cannot bind to one path at once")
}
