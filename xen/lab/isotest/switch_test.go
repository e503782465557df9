package isotest

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	guestVLAN = 30
	// vlanNetwork begins the addresses in that VLAN.
	vlanNetwork = "192.168.30."
)

// dropFrames silently drops what matches one of the expressions of nft(8). The family bridge is the switch, and ip the direct cables.
func dropFrames(t *testing.T, family string, matches ...string) {
	t.Logf("dropping %q", matches)
	rules := strings.Join(matches, " drop; ") + " drop;"
	table := "table " + family + " faults {"
	for _, hook := range []string{"input", "forward", "output"} {
		table += fmt.Sprintf(" chain %s { type filter hook %[1]s priority 0; %s };", hook, rules)
	}
	command(t, "/sbin/nft", table+" }")
}

// passFrames undoes dropFrames.
func passFrames(t *testing.T) {
	for _, family := range []string{"bridge", "ip"} {
		command(t, "/sbin/nft", fmt.Sprintf("add table %s faults; delete table %[1]s faults", family))
	}
}

// sent matches the frames that enter the switch at the server's port, and received those that leave there.
func (s *server) sent() string     { return "iifname port-" + s.name }
func (s *server) received() string { return "oifname port-" + s.name }

// joinVLAN gives this machine an address in guestVLAN until the test ends. It tags frames itself, because not every kernel can.
func joinVLAN(t *testing.T) {
	access, trunk := openTap(t, "vlan-access"), openTap(t, "vlan-trunk")
	command(t, "ip", "link", "set", "vlan-trunk", "address", "fe:ff:ff:ff:ff:fe", "up", "master", "holdfast-lan") // a bridge takes the lowest
	command(t, "ip", "link", "set", "vlan-access", "address", "52:54:00:77:30:fe", "up")
	command(t, "ip", "address", "add", vlanNetwork+"254/24", "dev", "vlan-access")

	const tagOffset = 12
	tag := []byte{0x81, 0, 0, guestVLAN}
	go readFrames(access, func(frame []byte) { _, _ = trunk.Write(slices.Insert(frame, tagOffset, tag...)) })
	go readFrames(trunk, func(frame []byte) {
		if bytes.HasPrefix(frame[tagOffset:], tag) {
			_, _ = access.Write(slices.Delete(frame, tagOffset, tagOffset+len(tag)))
		}
	})
}

func openTap(t *testing.T, name string) *os.File {
	request, err := unix.NewIfreq(name)
	require.NoError(t, err)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	require.NoError(t, unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	tap := os.NewFile(uintptr(fd), name)
	t.Cleanup(func() { tap.Close() })
	return tap
}

func readFrames(tap *os.File, handle func([]byte)) {
	buffer := make([]byte, 2048)
	for {
		n, err := tap.Read(buffer)
		if err != nil {
			return
		}
		handle(buffer[:n])
	}
}
