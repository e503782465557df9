package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

func TestDropExclusive(t *testing.T) {
	const plain = "name = 'db'\nserial = 'pty'\nusbdevice = 'tablet'\nvif = [ 'bridge=br7' ]\n"
	config, dropped := XL(nil).DropExclusive(plain)
	require.Equal(t, plain, config)
	require.Empty(t, dropped)

	config, dropped = XL(nil).DropExclusive(plain + "serial = 'file:/db.log'; pci = [ '01:00.0' ]; spice = 1; vif = [ 'vifname=db0,bridge=br7' ]")
	require.Equal(t, []string{"pci", "serial", "spice", "vifname"}, dropped)
	require.NoError(t, xlcfg.Check(config))
	c, err := xlcfg.Parse(config)
	require.NoError(t, err)
	require.Empty(t, c["pci"])
	require.Equal(t, []string{"pty"}, c["serial"])
	require.Equal(t, []string{"bridge=br7"}, c["vif"])
}

func TestCloneKeepsTheLeanE1000(t *testing.T) {
	lean := "name = 'db'\n" + xlcfg.LeanE1000().String() + "\n"
	config, dropped := XL(nil).DropExclusive(lean)
	require.Equal(t, lean, config)
	require.Empty(t, dropped)

	config, dropped = XL(nil).DropExclusive(xlcfg.AppendToList(lean, xlcfg.QEMUOptions, "-no-hpet"))
	require.Equal(t, []string{xlcfg.QEMUOptions}, dropped)
	c, err := xlcfg.Parse(config)
	require.NoError(t, err)
	require.Equal(t, []string{"-global", "e1000.extra_mac_registers=off"}, c[xlcfg.QEMUOptions])
}

func TestDisconnectedNICKeepsItsOptionsForLater(t *testing.T) {
	nics := func(config string) []xlcfg.NIC {
		c, err := xlcfg.Parse(config)
		require.NoError(t, err)
		return c.NICs()
	}
	const stored = "name = 'db'\nvif = [ 'bridge=br7,vlan=30', 'script=vif-openvswitch,bridge=br7', '' ]\n"
	config := XL(nil).Disconnect(stored)
	for i, nic := range nics(config) {
		require.Equal(t, xlcfg.NIC{ID: i, Bridge: xlcfg.Disconnected, Script: "vif-bridge"}, nic.WithDefaults(nil))
	}
	config, err := XL(nil).Edit(config, Edit{SetNICs: []NICChange{{NIC: "0", Bridge: new("br7")}, {NIC: "1", Bridge: new("br7")}}})
	require.NoError(t, err)
	require.Equal(t, nics(stored)[:2], nics(config)[:2])
}
