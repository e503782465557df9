package costbench

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/bridged"
	"holdfast/xen/testbed/memory"
)

const (
	idleVMs  = 20
	emulator = "qemu-system-x86_64"
	// storeSocket is in the benchmark's own /run. Daemons that find it get sensors.
	storeSocket = "/run/costbench-store"
)

// measureSensors compares two idle pools over the same minute. One checks real bridges, disks and QEMUs, and a stand-in for xenstored.
func measureSensors(b *testing.B) {
	if _, err := exec.LookPath(emulator); err != nil {
		b.Skip(err)
	}
	if !bridged.Inside() {
		fmt.Print(bridged.Rerun(b, "-test.run=^$", "-test.bench="+b.Name(), "-test.benchtime=1x"))
		return
	}
	start := func() (hosts []*server, awaitRedundant func()) {
		p, hosts := startPool(b, mib)
		for i := range idleVMs - 1 {
			p.A.ProtectDisk(fmt.Sprint("vm", i), "ha", mib)
		}
		return hosts, func() { p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant }) }
	}
	without, _ := start()
	startDeviceModels(b)
	startStore(b)
	with, awaitRedundant := start()
	awaitRedundant()
	idle := func() error { time.Sleep(time.Second); return nil }
	printHeader()
	measure(b, "warm-up", with, 15, 1, idle)
	var rows sync.WaitGroup
	rows.Go(func() { measure(b, "without", without, 60, 1, idle) })
	measure(b, "with", with, 60, 1, idle)
	rows.Wait()
	awaitRedundant() // so all checks have passed
}

func startDeviceModels(b *testing.B) {
	require.NoError(b, os.Mkdir("/run/xen", 0o700))
	for domain := range idleVMs {
		monitor := fmt.Sprintf("unix:/run/xen/qmp-libxl-%d,server=on,wait=off", domain+1)
		command := exec.CommandContext(b.Context(), emulator, "-machine", "none", "-S", "-nodefaults", "-display", "none", "-qmp", monitor)
		require.NoError(b, command.Start())
		b.Cleanup(func() { _ = command.Wait() })
	}
}

// startStore echoes each request, which makes a valid answer to one for a directory.
func startStore(b *testing.B) {
	listener, err := net.Listen("unix", storeSocket)
	require.NoError(b, err)
	b.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(conn, conn) }()
		}
	}()
}

// addSensors runs in a daemon's process.
func addSensors(cfg *daemon.Config) {
	host, isHost := cfg.Hypervisor.(*memory.Host)
	if !isHost || !bridged.Inside() {
		return
	}
	if conn, err := net.Dial("unix", storeSocket); err == nil {
		cfg.Hypervisor = &checkedHost{Host: bridged.NewHost(host, cfg.Engine.ID), store: xenstore.Use(conn)}
		cfg.Hooks.ProbeDisks = 10 * time.Second
	}
}

// checkedHost makes the requests of package dom0, except for hypercalls.
type checkedHost struct {
	*bridged.Host
	store   *xenstore.Store
	xlRan   time.Time
	domains atomic.Uint32
}

func (h *checkedHost) CheckToolstack(ctx context.Context) error {
	if _, err := h.store.List("/local"); err != nil || time.Since(h.xlRan) < time.Minute {
		return err
	}
	h.xlRan = time.Now()
	_, err := exec.CommandContext(ctx, "uname").Output() // in place of xl info
	return err
}

func (h *checkedHost) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	d, err := h.Host.Create(ctx, definition, remember)
	if err != nil {
		return nil, err
	}
	return checkedDomain{d.(*memory.Domain), hypercall.Domain(h.domains.Add(1))}, nil
}

type checkedDomain struct {
	*memory.Domain
	number hypercall.Domain
}

func (d checkedDomain) CheckDeviceModel(ctx context.Context) error {
	return devicemodel.Ping(ctx, d.number)
}
