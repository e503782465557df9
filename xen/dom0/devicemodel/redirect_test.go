package devicemodel

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/direct"
	"holdfast/xen/disk/nbd"
)

// realQEMU is a QEMU without Xen.
type realQEMU struct {
	*Model
	t   *testing.T
	pid int
}

func startRealQEMU(t *testing.T, args ...string) realQEMU {
	program, err := exec.LookPath("qemu-system-x86_64")
	if err != nil || testing.Short() {
		t.Skip("needs qemu-system-x86_64, and no -short")
	}
	socket := filepath.Join(t.TempDir(), "%d")
	firmware := filepath.Join(t.TempDir(), "halt")
	require.NoError(t, os.WriteFile(firmware, bytes.Repeat([]byte{0xf4}, 64<<10), 0o600))
	cmd := exec.Command(program, append(args, "-nodefaults", "-display", "none", "-m", "16", "-bios", firmware,
		"-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off")...)
	cmd.Stderr = os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	q := realQEMU{t: t, pid: cmd.Process.Pid}
	require.Eventually(t, func() bool {
		q.Model, err = openWithin(domain, socket, time.Minute)
		return err == nil
	}, time.Minute, 20*time.Millisecond)
	t.Cleanup(func() { q.Close() })
	return q
}

// ideDrive is a drive as libxl specifies it.
func ideDrive(path string, index int) string {
	return fmt.Sprintf("file=%s,if=ide,index=%d,media=disk,format=raw,cache=writeback", path, index)
}

func (q realQEMU) run(commands ...string) string {
	output, err := q.human(commands...)
	require.NoError(q.t, err)
	return output
}

// awaitIDE waits until the first IDE disk is ready, without an error.
func (q realQEMU) awaitIDE() {
	require.Eventually(q.t, func() bool { return strings.Contains(q.run("i/b 0x1f7"), "= 0x50") }, time.Minute, time.Millisecond)
}

// disableCache does what hdparm -W0 does: IDENTIFY DEVICE, and SET FEATURES.
func (q realQEMU) disableCache() {
	q.run("o/b 0x1f6 0xe0", "o/b 0x1f7 0xec")
	for range 512 / 4 {
		q.run("i/w 0x1f0")
	}
	q.run("o/b 0x1f1 0x82", "o/b 0x1f7 0xef")
	q.awaitIDE()
}

// write begins to fill the first sector as a guest does, with WRITE SECTORS and without a flush.
func (q realQEMU) write(value byte) {
	q.run("o/b 0x1f6 0xe0", "o/b 0x1f2 1", "o/b 0x1f3 0", "o/b 0x1f4 0", "o/b 0x1f5 0", "o/b 0x1f7 0x30")
	for range 512 / 4 {
		q.run(fmt.Sprintf("o/w 0x1f0 %#x", uint32(value)*0x01010101))
	}
}

func (q realQEMU) hasOpen(path string) bool {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", q.pid)) // the pattern is valid
	return slices.ContainsFunc(links, func(link string) bool {
		target, _ := os.Readlink(link)
		return target == path
	})
}

func (q realQEMU) redirectTo(s *diskServer) error {
	return q.redirectDisks(func(string) (string, error) { return direct.OpenFor(s.socket, q.pid) })
}

func emptyImage(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
	return path
}

// diskServer stands for the daemon. It leaves writes and flushes to the test.
type diskServer struct {
	t        *testing.T
	socket   string
	requests chan *nbd.Request
	left     chan error // a client has disconnected
	stop     func()
}

func newDiskServer(t *testing.T) *diskServer {
	folder, err := os.MkdirTemp("", "door") // a socket needs a short path
	require.NoError(t, err)
	s := &diskServer{t: t, socket: filepath.Join(folder, "db.disk"), requests: make(chan *nbd.Request, 8), left: make(chan error, 8)}
	s.start()
	t.Cleanup(func() {
		s.stop()
		require.NoError(t, os.RemoveAll(folder))
	})
	return s
}

func (s *diskServer) start() {
	listener, err := net.Listen("unix", s.socket)
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	s.stop = func() {
		_ = listener.Close()
		cancel()
	}
	export := &nbd.Export{Size: 1 << 20, Room: nbd.NewRoom(1 << 20), Handle: func(r *nbd.Request, _ bool) {
		if r.Op == nbd.Read {
			r.Reply(nil, make([]byte, r.Length))
		} else {
			s.requests <- r
		}
	}}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { s.left <- export.Serve(ctx, conn) }()
		}
	}()
}

func receive[T any](t *testing.T, from chan T) T {
	t.Helper()
	require.Eventually(t, func() bool { return len(from) > 0 }, time.Minute, time.Millisecond)
	return <-from
}

// completeWrite demands a durable write for which the guest still waits, and answers it.
func (s *diskServer) completeWrite(q realQEMU, value byte) {
	s.t.Helper()
	r := receive(s.t, s.requests)
	require.Equal(s.t, bytes.Repeat([]byte{value}, 512), r.Data)
	require.True(s.t, r.FUA, "the write need not be durable")
	require.Contains(s.t, q.run("i/b 0x1f7"), "= 0xd0", "the disk is not busy")
	r.Reply(nil)
	q.awaitIDE()
}

func TestRedirectARunningGuest(t *testing.T) {
	s, q := newDiskServer(t), startRealQEMU(t, "-drive", ideDrive(emptyImage(t), 0))
	require.NoError(t, q.redirectTo(s))
	q.write(1)
	s.completeWrite(q, 1)
	q.disableCache()
	q.write(2)
	s.completeWrite(q, 2)
	q.run("stop", "cont")
	require.Empty(t, s.requests, "a checkpoint costs no flush")
}

func TestRedirectWritesBackTheCache(t *testing.T) {
	image := emptyImage(t)
	output, err := exec.Command("losetup", "--find", "--show", image).Output()
	if err != nil {
		t.Skipf("needs a loop device, and so root: %v", err)
	}
	device := strings.TrimSpace(string(output))
	t.Cleanup(func() { require.NoError(t, exec.Command("losetup", "--detach", device).Run()) })
	backend, err := os.Open(device) // as blkback does; the last close would write back too
	require.NoError(t, err)
	defer backend.Close()
	q := startRealQEMU(t, "-drive", ideDrive(device, 0))
	q.write(1)
	q.awaitIDE()
	require.NoError(t, q.redirectTo(newDiskServer(t)))
	stored, err := os.ReadFile(image)
	require.NoError(t, err)
	require.EqualValues(t, 1, stored[0])
}

// QEMU turns the write cache on when it loads a state, and does not tell the guest.
func TestRedirectATwin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	source := startRealQEMU(t, "-drive", ideDrive(emptyImage(t), 0))
	source.disableCache()
	require.NoError(t, source.do("save", "migrate", map[string]string{"uri": fmt.Sprintf("exec:cat >%s", file)}, nil))
	require.Eventually(t, func() bool {
		state, _ := os.ReadFile(file)
		return bytes.Contains(state, []byte(`"page_size"`)) // of the description that follows the state
	}, time.Minute, 10*time.Millisecond)
	state, err := os.ReadFile(file)
	require.NoError(t, err)

	s, twin := newDiskServer(t), startRealQEMU(t, append(Waiting(), "-drive", ideDrive(emptyImage(t), 0))...)
	require.NoError(t, twin.redirectTo(s))
	require.NoError(t, twin.Load(state))
	twin.write(1)
	s.completeWrite(twin, 1)
}

func TestRedirectedWriteOutlivesTheDaemonButNotTheGuest(t *testing.T) {
	s, q := newDiskServer(t), startRealQEMU(t, "-drive", ideDrive(emptyImage(t), 0))
	bystander := startRealQEMU(t, "-drive", ideDrive(emptyImage(t), 0))
	require.NoError(t, q.redirectTo(s))
	q.write(1)
	receive(t, s.requests)
	s.stop()
	s.start()
	onlyDoor, err := direct.Resume(s.socket)
	require.NoError(t, err)
	require.False(t, onlyDoor, "the kernel's device has to be resumed too")
	s.completeWrite(q, 1)

	q.write(2)
	receive(t, s.requests)
	s.stop()
	s.start()
	require.NoError(t, direct.Close(s.socket))
	require.Eventually(t, func() bool { return q.Alive() != nil }, time.Minute, time.Millisecond)
	require.Empty(t, s.requests)
	require.Contains(t, bystander.run("info status"), "running")
}

func TestRedirectEachKindOfDrive(t *testing.T) {
	ide, scsi, ahci, readOnly, disc, foreign := emptyImage(t), emptyImage(t), emptyImage(t), emptyImage(t), emptyImage(t), emptyImage(t)
	q := startRealQEMU(t, "-drive", ideDrive(ide, 0), "-drive", ideDrive(foreign, 1), "-device", "lsi53c895a", "-device", "ahci,id=ahci0",
		"-drive", "if=none,readonly=on,id=ide-5632,format=raw,file="+disc, "-device", "ide-cd,drive=ide-5632,bus=ide.1",
		"-drive", "if=none,readonly=on,id=ide-5696", "-device", "ide-cd,drive=ide-5696,bus=ide.1",
		"-drive", "if=none,id=ahcidisk-0,format=raw,cache=writeback,file="+ahci, "-device", "ide-hd,bus=ahci0.0,drive=ahcidisk-0",
		"-drive", "if=none,id=scsi0-hd0,format=raw,cache=writeback,file="+scsi, "-device", "scsi-hd,drive=scsi0-hd0",
		"-drive", "if=none,id=scsi0-hd1,format=raw,readonly=on,file="+readOnly, "-device", "scsi-hd,drive=scsi0-hd1")
	q.run(`qemu-io scsi0-hd0 "reopen -o cache.direct=on"`) // as an earlier release has left shared disks
	leftover := fmt.Sprintf("drive_add 0 if=none,id=%s,node-name=nbd-ide0-hd0,driver=null-co", spareDrive)
	require.Contains(t, q.run(leftover), "OK", "as after an attempt that was interrupted")
	s := newDiskServer(t)
	var asked []string
	for range 2 {
		require.NoError(t, q.redirectDisks(func(file string) (string, error) {
			if file == foreign {
				return "", nil
			}
			asked = append(asked, file)
			return direct.OpenFor(s.socket, q.pid)
		}))
	}
	require.ElementsMatch(t, []string{ide, scsi, ahci}, asked)
	for path, open := range map[string]bool{ide: false, scsi: false, ahci: false, readOnly: true, disc: true, foreign: true} {
		require.Equal(t, open, q.hasOpen(path), path)
	}
	q.run("drive_del ide0-hd0")
	require.NoError(t, receive(t, s.left), "a disk that is unplugged disconnects")
}

func TestRedirectThatFailsKeepsTheDisk(t *testing.T) {
	image := emptyImage(t)
	s, q := newDiskServer(t), startRealQEMU(t, "-drive", ideDrive(image, 0))
	options, err := direct.OpenFor(s.socket, q.pid)
	require.NoError(t, err)
	s.stop()
	require.ErrorContains(t, q.redirectDisks(func(string) (string, error) { return options, nil }), "refused")
	require.True(t, q.hasOpen(image))
	s.start()
	_, err = direct.Resume(s.socket)
	require.NoError(t, err)
	require.NoError(t, q.redirectTo(s))
	require.False(t, q.hasOpen(image))
}
