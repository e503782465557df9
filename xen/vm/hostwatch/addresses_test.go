package hostwatch

import (
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/netconf"
	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/tools"
)

func TestNICGetsItsAddressWhenItAppears(t *testing.T) {
	netns.Need(t)
	enter, root := netns.Host(t, "hf-appear"), t.TempDir()
	// The wrapper keeps ifup away from this machine's own state and hooks.
	netns.Sh(t, "cd "+root+`; mkdir -p etc/network
printf 'auto link1 other\niface link1 inet static\n address 10.9.1.1/24\n mtu 9000\niface other inet static\n address 10.9.2.1/24\n' >etc/network/interfaces
printf 'auto tagged\niface tagged inet static\n address 10.9.3.1/24\n vlan-raw-device link1\n' >>etc/network/interfaces
printf ' pre-up ip link add tagged link link1 type macvlan\n' >>etc/network/interfaces
printf '#!/bin/sh\nexec `+tools.Program(t, "ifup")+` --no-scripts --state-dir `+root+` "$@"\n' >ifup; chmod +x ifup`)
	t.Setenv("PATH", root+":"+os.Getenv("PATH"))
	a := Addresses{Root: netconf.Root(root), Own: []string{"10.9.1.1:9470", "10.9.3.1:9470", ""}, Log: slog.Default()}
	after := func(command string) string {
		netns.Sh(t, "ip netns exec hf-appear sh -ec '"+command+"'")
		enter(func() { a.restore(t.Context()) })
		return netns.Sh(t, "ip -n hf-appear -4 address show up")
	}
	require.Empty(t, after("true"))
	const add = "ip link add link1 type veth peer name other"
	for _, command := range []string{add, "ip link del link1; " + add} {
		shown := after(command)
		require.Regexp(t, `(?s)mtu 9000.*10\.9\.1\.1/24`, shown)
		require.Contains(t, shown, "10.9.3.1/24", "a device on top of the NIC, like that of a VLAN")
		require.NotContains(t, shown, "10.9.2.1", "that is none of the member's")
	}
	require.Empty(t, after("ip link del tagged; ip address flush dev link1; ip link set link1 down"), "an administrator has taken it down")
}
