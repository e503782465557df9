package daemon_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// emulator stands for the QEMU of one domain. Package devicemodel tests the real one.
type emulator struct {
	t      *testing.T
	pid    int
	door   atomic.Pointer[string]
	killed atomic.Bool
}

func startEmulator(t *testing.T) (*emulator, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "read line", "-drive", rand.Text())
	if _, err := cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	e := &emulator{t: t, pid: cmd.Process.Pid}
	go func() { e.killed.Store(cmd.Wait() != nil) }()
	return e, nil
}

// emulatorPerDomain is for a secondary, which creates a domain whenever the primary is overdue, and destroys it if that returns.
type emulatorPerDomain struct {
	t      *testing.T
	newest atomic.Pointer[emulator]
}

func (d *emulatorPerDomain) RedirectDisks(serve func(hypervisor.EmulatedDisk) (string, error)) error {
	e, err := startEmulator(d.t)
	if err != nil {
		return err
	}
	d.newest.Store(e)
	return e.RedirectDisks(serve)
}

func (e *emulator) RedirectDisks(serve func(hypervisor.EmulatedDisk) (string, error)) error {
	if e.door.Load() != nil {
		return nil
	}
	options, err := serve(hypervisor.EmulatedDisk{Name: "xvda", Process: e.pid})
	if err == nil {
		e.door.Store(&regexp.MustCompile(`server.path=([^,]+)`).FindStringSubmatch(options)[1])
	}
	return err
}

func (e *emulator) dial() (c *nbdtest.Client) {
	require.Eventually(e.t, func() bool {
		if door := e.door.Load(); door != nil {
			c, _ = daemontest.DialDisk(*door)
		}
		return c != nil
	}, time.Minute, time.Millisecond)
	e.t.Cleanup(func() { _ = c.Close() })
	return c
}

// A guest that ran during the upgrade is switched over. Both of its paths outlive a daemon, and its QEMU does not outlive the guest.
func TestEmulatedDiskIsServedBesideTheKernelDevice(t *testing.T) {
	t.Parallel()
	p := daemontest.Start(t)
	p.A.Patience, p.B.Patience = 3, 3 // a restart on a busy machine must not become a failover
	way := noteWay(p.A)
	noteWay(p.B)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(oneRedundantVM)
	p.A.Stop()
	onA, err := startEmulator(t)
	require.NoError(t, err)
	p.A.Host.SetDiskRedirector(onA)
	secondary := &emulatorPerDomain{t: t}
	p.B.Host.SetDiskRedirector(secondary)
	p.A.Start()
	written := bytes.Repeat([]byte{7}, 4096)
	require.NoError(t, onA.dial().Write(0, written))

	p.A.Stop()
	way.told()
	p.A.Start()
	require.NoError(t, onA.dial().Write(4096, written))
	p.A.Await(oneRedundantVM)
	require.Contains(t, way.told(), "attach db")
	require.False(t, onA.killed.Load())

	p.A.PowerOff()
	p.B.Await(runsAloneOnB)
	onB := secondary.newest.Load()
	require.NotNil(t, onB)
	require.NotNil(t, onB.door.Load(), "a new domain is switched before it runs")
	read := make([]byte, 8192)
	require.NoError(t, onB.dial().Read(0, read))
	require.Equal(t, slices.Concat(written, written), read)

	require.NoError(t, p.B.Host.Guest("db").Destroy(t.Context()))
	require.Eventually(t, onB.killed.Load, time.Minute, time.Millisecond)
}

type refusingEmulator struct{ repaired atomic.Bool }

func (e *refusingEmulator) RedirectDisks(func(hypervisor.EmulatedDisk) (string, error)) error {
	if e.repaired.Load() {
		return nil
	}
	return errors.New("permission denied")
}

func TestEmulatedDiskWithACacheIsAToDo(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, e := daemontest.Start(t), &refusingEmulator{}
		p.A.Host.SetDiskRedirector(e)
		p.A.ProtectDisk("db", "ha", 1<<20)
		guest := p.A.Host.Guest("db")
		require.Contains(t, p.W.AwaitToDo("HOST_CACHE", "db", "a").Text, "without a stub domain, dm_restrict or device_model_user")
		time.Sleep(time.Minute)
		require.Contains(t, p.W.Status().Vms[0].Risk, "page cache")
		require.False(t, p.W.Status().Redundant)

		e.repaired.Store(true)
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDoItems) == 0 })
		require.Same(t, guest, p.A.Host.Guest("db"))
	})
}

// The QEMU of such a guest connects by itself, without asking for write-through.
func TestEmulatedDiskWithoutPlatformDeviceIsWriteThrough(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, a, b := volatilePool(t, hypervisor.DiskProperties{SectorSize: 512})
		p.A.Settings = "type = 'hvm'\nxen_platform_pci = 0\n"
		p.A.ProtectDisk("db", "ha", 1<<20)
		p.A.Await(oneRedundantVM)
		written := bytes.Repeat([]byte("commit"), 1<<14)
		require.NoError(t, dialDisk(t, p.A).Write(0, written))
		a.PowerOff()
		b.PowerOff()
		requireStored(t, p.A.Image("db"), 0, written)
		requireStored(t, filepath.Join(p.B.Copies("db"), "data"), 0, written)
	})
}
