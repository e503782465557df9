package isotest

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// device is a card of a server. Each has its own slot, so that the others keep their names when it is missing.
type device interface {
	id() string
	plugInto(*testing.T, *server)
}

type (
	nic  int
	disk int
)

const (
	uplink nic = iota // carries the management network and those of the guests
	linkA1
	linkA2
)

const (
	systemDisk disk = iota
	copiesDisk
)

func (n nic) id() string  { return fmt.Sprint("nic", int(n)) }
func (d disk) id() string { return fmt.Sprint("disk", int(d)) }

// udpPort returns where a server's emulator receives the frames of a direct cable.
func (n nic) udpPort(server int) int { return 7000 + 100*int(n) + server }

func (s *server) nicOptions(n nic) string {
	return fmt.Sprintf("virtio-net-pci,id=%s,addr=%x,netdev=cable%d,mac=%s,romfile=", n.id(), 4+n, n, s.mac(int(n)))
}

func (d disk) drive() string { return d.id() + "-drive" }

func (d disk) options() string {
	return fmt.Sprintf("virtio-blk-pci,id=%s,serial=%[1]s,addr=%x,drive=%s,bootindex=%d", d.id(), 7+d, d.drive(), d+1)
}

func (s *server) driveOptions(d disk) string {
	return "if=none,format=raw,discard=unmap,id=" + d.drive() + ",file=" + s.file(d.id())
}

func (n nic) plugInto(t *testing.T, s *server) { s.change(t, "device_add "+s.nicOptions(n)) }

func (d disk) plugInto(t *testing.T, s *server) {
	require.Equal(t, "OK", s.monitor(t, "drive_add 0 "+s.driveOptions(d)))
	s.change(t, "device_add "+d.options())
}

// monitor gives QEMU a command, and returns its reply.
func (s *server) monitor(t *testing.T, line string) string {
	t.Helper()
	const prompt = "(qemu) "
	connection, err := net.Dial("unix", s.file("monitor"))
	require.NoError(t, err)
	defer connection.Close()
	require.NoError(t, connection.SetDeadline(time.Now().Add(time.Minute)))
	_, err = fmt.Fprintln(connection, line)
	require.NoError(t, err)

	var text strings.Builder
	for prompts := 0; prompts < 2; {
		_, err := io.CopyN(&text, connection, 1)
		require.NoError(t, err, line)
		if strings.HasSuffix(text.String(), prompt) {
			prompts++
		}
	}
	_, reply, _ := strings.Cut(strings.Split(text.String(), prompt)[1], "\n") // the first line is the echo
	return strings.TrimSpace(reply)
}

// change gives QEMU a command that replies only if it fails.
func (s *server) change(t *testing.T, line string) {
	t.Helper()
	t.Logf("%s (qemu) %s", s.name, line)
	require.Empty(t, s.monitor(t, line))
}

// unplug removes a device from the running server.
func (s *server) unplug(t *testing.T, d device) {
	s.change(t, "device_del "+d.id())
	eventually(t, d.id()+" is gone", func() (bool, any) {
		cards := s.monitor(t, "info pci")
		return !strings.Contains(cards, `"`+d.id()+`"`), cards
	})
}

// throttle limits a disk to so many bytes a second. 0 ends the limit.
func (s *server) throttle(t *testing.T, d disk, rate int) {
	s.change(t, fmt.Sprintf("block_set_io_throttle %s %d 0 0 0 0 0", d.drive(), rate))
}

// breakDisk makes all requests to a disk fail.
func (s *server) breakDisk(t *testing.T, d disk) { s.change(t, "drive_del "+d.drive()) }
