package netconf

import (
	"net/netip"
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func rootWith(t *testing.T, files map[string]string) Root {
	root, tree := t.TempDir(), fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	require.NoError(t, os.CopyFS(root, tree))
	return Root(root)
}

func TestInterfaces(t *testing.T) {
	all := rootWith(t, map[string]string{
		"etc/network/interfaces": "source /etc/network/interfaces.d/*\nsource-directory more\nsource interfaces\n" +
			"auto xenbr0\niface xenbr0 inet dhcp\n\tbridge_ports eno1 regex vif.* \\\n noregex eno2.10\n#\tbridge_ports old\n",
		"etc/network/interfaces.d/holdfast-a1": "auto ens4\niface ens4 inet static\n    address 169.254.208.1/24\n",
		"etc/network/more/private":             "iface private inet manual\nbridge-ports none",
		"etc/network/more/private.old":         "iface private inet manual\nbridge-ports eno3",
	}).Interfaces()
	require.Equal(t, []string{"eno1", "eno2.10"}, all["xenbr0"].Ports())
	require.True(t, all["xenbr0"].DHCP)
	require.Empty(t, all["private"].Ports())
	require.True(t, all["ens4"].Auto)
	require.True(t, all["ens4"].HasAddress(netip.MustParseAddr("169.254.208.1")))
	require.False(t, all["ens4"].HasAddress(netip.MustParseAddr("169.254.208.2")))
}

func TestManagedPort(t *testing.T) {
	root := rootWith(t, map[string]string{
		"run/systemd/network/10-netplan.network":    "[Match]\nName=eno1\n[Network]\nBridge=br0\n",
		"etc/NetworkManager/system-connections/one": "[connection]\nmaster=br1\n",
		"etc/NetworkManager/system-connections/off": "[connection]\nautoconnect=false\nmaster=br2\n",
		"etc/systemd/network/guests.network":        "[Match]\nName=vif*\n[Network]\nBridge=br3\n",
	})
	for bridge, want := range map[string]bool{"br0": true, "br1": true, "br2": false, "br3": false, "br": false} {
		require.Equal(t, want, root.ManagedPort(bridge) != "", bridge)
	}
}
