package daemon_test

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
	"holdfast/xen/member"
)

// BenchmarkDiskAtBest shows how close to its store any mirror can come on this machine, and how close Holdfast comes.
func BenchmarkDiskAtBest(b *testing.B) {
	mirror := newBare(b)
	ways := []way{rawFile(b, device.System), {name: "bare", target: mirror}, guestDisk(b, "two copies", "ha", 0, 0)}
	for _, w := range ways {
		occupy(b, w)
	}
	for _, p := range []pattern{unflushed, flushed} {
		mirror.durable = p.flush
		b.Run(p.name, func(b *testing.B) {
			for b.Loop() {
				found := p.compare(b, ways)
				b.ReportMetric(ratio(found["bare"], found["raw file"], latency), "latency-bare/raw")
				b.ReportMetric(ratio(found["two copies"], found["raw file"], latency), "latency-two/raw")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// bare is the least that a synchronous mirror does: it sends a write over TCP, writes it at both ends at the same time, and waits for the answer.
// It has no client's socket, no write intent, no sums and no encryption, and both ends poll. It takes one request at a time.
type bare struct {
	target  // its own file
	link    spinner
	durable bool // each write is, so that a flush costs no second answer
	message []byte
}

// task is the head of a message to the other end. The data follow.
type task struct {
	At, Length int64
	Flush      bool
}

// carryOut does what a task says.
func (k task) carryOut(t target, data []byte) error {
	if err := t.Write(k.At, data); err != nil || !k.Flush {
		return err
	}
	return t.Flush()
}

func newBare(b *testing.B) *bare {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	require.NoError(b, err)
	far, err := l.Accept()
	require.NoError(b, err)

	m := &bare{target: rawFile(b, device.System), link: newSpinner(b, near)}
	link, file, ended := newSpinner(b, far), rawFile(b, device.System), make(chan error, 1)
	go func() { ended <- errors.Join(obey(link, file), link.Close()) }()
	b.Cleanup(func() {
		require.NoError(b, m.link.Close())
		require.ErrorIs(b, <-ended, io.EOF)
	})
	return m
}

func (m *bare) Write(at int64, data []byte) error {
	return m.both(task{at, int64(len(data)), m.durable}, data)
}

func (m *bare) Flush() error {
	if m.durable {
		return nil
	}
	return m.both(task{Flush: true}, nil)
}

// both returns when both ends have carried out a task.
func (m *bare) both(k task, data []byte) error {
	head, err := binary.Append(m.message[:0], binary.NativeEndian, k)
	if err != nil {
		return err
	}
	m.message = append(head, data...)
	if _, err := m.link.Write(m.message); err != nil {
		return err
	}
	failure := k.carryOut(m.target, data)
	_, err = m.link.Read(m.message[:1])
	return errors.Join(failure, err)
}

// obey is the other end, until the link ends.
func obey(link io.ReadWriter, file target) error {
	in, data := bufio.NewReaderSize(link, 64<<10), make([]byte, 1<<20)
	for {
		var k task
		if err := binary.Read(in, binary.NativeEndian, &k); err != nil {
			return err
		}
		if _, err := io.ReadFull(in, data[:k.Length]); err != nil {
			return err
		}
		if err := k.carryOut(file, data[:k.Length]); err != nil {
			return err
		}
		if _, err := link.Write(data[:1]); err != nil {
			return err
		}
	}
}

// spinner is a socket whose reader polls for as long as a daemon does, and then sleeps in the kernel. Go's own poller would wake threads in between.
type spinner struct{ *os.File }

func newSpinner(b *testing.B, conn net.Conn) spinner {
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(b, err)
	var fd int
	require.NoError(b, raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }))
	require.NoError(b, err)
	require.NoError(b, unix.SetNonblock(fd, false))
	require.NoError(b, unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")) // BBR would space packets by a timer
	return spinner{os.NewFile(uintptr(fd), "link")}
}

func (s spinner) Read(b []byte) (int, error) {
	for began := time.Now(); time.Since(began) < member.DiskPoll; {
		n, _, err := unix.Recvfrom(int(s.Fd()), b, unix.MSG_DONTWAIT)
		if n > 0 {
			return n, nil
		}
		if !errors.Is(err, unix.EAGAIN) {
			return 0, cmp.Or(err, io.EOF)
		}
		_, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // the disk's own threads go first
	}
	return s.File.Read(b)
}
