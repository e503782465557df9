package cabling

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
)

// Only hardware has a permanent MAC address, so the NICs are made up.
func TestNamesArePinned(t *testing.T) {
	h, folder := Host{Folder: t.TempDir()}, t.TempDir()
	pinned := func(name string, nic byte, missing error) string {
		require.NoError(t, os.WriteFile(h.file("a1"), fmt.Appendf(nil, stanza, name, name, "169.254.208.1/24"), 0o600))
		require.NoError(t, h.pinNames(folder, func(string) (netlink.Link, error) {
			return &netlink.Device{LinkAttrs: netlink.LinkAttrs{PermHWAddr: net.HardwareAddr{2, 0, 0, 0, 0, nic}}}, missing
		}))
		text, _ := os.ReadFile(filepath.Join(folder, "98-holdfast-a1.link"))
		return string(text)
	}
	const first = "[Match]\nPermanentMACAddress=02:00:00:00:00:01\n\n[Link]\nName=ens4\n"
	require.Equal(t, first, pinned("ens4", 1, nil))
	require.Equal(t, first, pinned("ens4", 0, os.ErrNotExist), "it may return")
	require.Contains(t, pinned("ens4", 2, nil), "00:02\n", "the card was replaced")
	require.Empty(t, pinned("eth1", 2, nil))
}
