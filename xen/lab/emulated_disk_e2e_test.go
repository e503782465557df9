package lab_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/machine"
	"holdfast/xen/qualify/service"
	"holdfast/xen/qualify/workload"
)

// emulatedPool has hosts with the Xen and QEMU of the installation image, and a guest like Windows without PV drivers. That writes
// to an IDE disk with DMA. It has turned the disk's cache off, so it never flushes.
type emulatedPool struct {
	*probePool
	client       workload.Session
	acknowledged atomic.Int64 // so many keys, each of which is written once
}

const emulatedGuest = `name = "db"
type = "hvm"
memory = 192
tsc_mode = "native"
vga = "none"
nographic = 1
serial = "file:/var/log/guest-serial.log"
kernel = "/boot/vmlinuz"
ramdisk = "/boot/guest.cpio"
cmdline = "holdfast.role=guest holdfast.ip=mac holdfast.disk=/dev/sda holdfast.cache=off nopv pci=noearly no_timer_check console=ttyS0 loglevel=4 init_on_free=1 %s"
disk = [ "format=raw,vdev=xvda,access=rw,script=block-lab,target=%s" ]
vif = [ "model=e1000,bridge=xenbr0,script=vif-lab,mac=%s" ]
`

func buildStatic(t *testing.T, pkg string) string {
	program := filepath.Join(t.TempDir(), filepath.Base(pkg))
	// As the Makefile does, so that the lab's cache fits.
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", program, pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	return program
}

func newEmulatedPool(t *testing.T) *emulatedPool {
	if os.Getenv("HOLDFAST_LAB") != "if-possible" {
		needLab(t)
	}
	config, err := lab.Default("ci")
	require.NoError(t, err)
	config.Xen, config.Witness = "4.20", true
	if programs := os.Getenv("HOLDFAST_LAB_BIN"); programs != "" {
		config.Program, config.Daemon = filepath.Join(programs, "holdfast-lab-init"), filepath.Join(programs, "host")
	} else {
		config.Program, config.Daemon = buildStatic(t, "./init"), hostFiles(t)
	}
	p := &emulatedPool{probePool: &probePool{
		T: t, lab: lab.NewClient(config), config: config, guest: lab.Guest{Name: "db"},
		patience: envInt(t, "HOLDFAST_LAB_PATIENCE", 6), limit: 10 * time.Minute,
	}}
	p.supervise()
	for _, m := range stockMembers {
		p.must(m, "until grep -q waiting /var/log/daemon.log; do sleep 0.2; done; mkdir -p "+copiesDir)
	}
	require.Regexp(t, `^4\.20\.`, p.must("a", "xl info xen_version"))
	return p
}

// supervise runs the lab until the test ends.
func (p *emulatedPool) supervise() {
	ctx, cancel := context.WithCancel(context.Background())
	started := make(chan error, 2)
	var supervisor sync.WaitGroup
	supervisor.Go(func() { started <- lab.Supervise(ctx, p.config, p.step, func() { started <- nil }) })
	p.Cleanup(func() {
		if p.Failed() {
			p.saveLogs()
		}
		cancel()
		supervisor.Wait()
	})
	err := <-started
	for _, reason := range []error{image.ErrSpace, image.ErrTool, image.ErrPackage, machine.ErrQEMU} {
		if errors.Is(err, reason) && os.Getenv("HOLDFAST_LAB") == "if-possible" {
			p.Skip("this machine cannot run the lab:", err)
		}
	}
	require.NoError(p, err)
}

func (p *emulatedPool) step(format string, args ...any) {
	p.Helper()
	p.Log(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// boot boots the guest on a device of a, and then founds the pool. On a busy computer, both at once make TLS handshakes time out.
func (p *emulatedPool) boot(device string) {
	p.put("a", p.guest.ConfigFile(), fmt.Sprintf(emulatedGuest, agent.LeanKernel, device, p.guest.MAC()))
	p.must("a", "xl create "+p.guest.ConfigFile())
	p.connect()
	p.found()
	p.step("the pool is up")
}

// bootMirrored is like boot, and protects the guest while it runs.
func (p *emulatedPool) bootMirrored(level string) {
	p.must("a", "modprobe dm-mod; dmsetup create guest --table '0 8192 linear /dev/lab/data 0'; dmsetup mknodes")
	p.boot(probeDisk)
	p.writeDuring(func() {}) // into dom0's page cache
	p.level = level
	p.protect()
}

func (p *emulatedPool) connect() {
	client := session(p.T, p.lab, workload.Registers{}, p.guest)
	p.Cleanup(func() { _ = client.Close() })
	p.client = client
	p.step("the guest serves")
}

// writeDuring writes new keys before, during and after a fault, all on one connection.
func (p *emulatedPool) writeDuring(fault func()) {
	const writesAround = 5
	ctx, cancel := context.WithTimeout(p.Context(), p.limit)
	defer cancel()
	write := func() error {
		key := p.acknowledged.Load()
		err := p.client.Write(ctx, strconv.FormatInt(key, 10), strconv.FormatInt(key+1, 10))
		if err == nil {
			p.acknowledged.Add(1)
		}
		return err
	}
	for range writesAround {
		require.NoError(p, write())
	}
	var over atomic.Bool
	result := make(chan error, 1)
	go func() {
		var err error
		for n := 0; n < service.Keys/8 && err == nil && !over.Load(); n++ {
			err = write()
		}
		result <- err
	}()
	fault()
	over.Store(true)
	require.NoError(p, <-result)
	for range writesAround {
		require.NoError(p, write())
	}
}

func (p *emulatedPool) cutPower(host string) {
	_, err := p.lab.Fault(p.Context(), "power-off "+host+" lose-unsynced")
	require.NoError(p, err)
	p.step("%s has lost power", host)
}

// verifyAfterBoot reads all acknowledged writes from a guest that has booted since, and so knows them only from its disk.
func (p *emulatedPool) verifyAfterBoot() {
	before := p.client.(workload.Booted).Boot()
	p.connect()
	require.NotEqual(p, before, p.client.(workload.Booted).Boot())
	ctx, cancel := context.WithTimeout(p.Context(), p.limit)
	defer cancel()
	for key := range p.acknowledged.Load() {
		value, _, err := p.client.Read(ctx, strconv.FormatInt(key, 10))
		require.NoError(p, err)
		require.Equal(p, strconv.FormatInt(key+1, 10), value, "an acknowledged write is lost")
	}
	p.step("all %d acknowledged writes are there", p.acknowledged.Load())
}

// TestEmulatedDiskPowerLoss is the test of make lab-ci. At level ft the guest keeps its connection when its host loses power. It then has
// a QEMU that has loaded a state, and so has turned the disk's cache on. The other host loses power too, with all that was not flushed.
func TestEmulatedDiskPowerLoss(t *testing.T) {
	p := newEmulatedPool(t)
	p.bootMirrored("ft")
	p.writeDuring(func() { p.cutPower("a") })
	p.cutPower("b")
	require.NoError(t, p.lab.Act(t.Context(), "b", "on"))
	p.verifyAfterBoot()
}

func (p *emulatedPool) killDaemon(host string) {
	p.must(host, "kill -9 $(cat /var/lib/holdfast/lock)")
	p.step("the daemon of %s was killed", host)
}

// TestEmulatedDiskAtHA: writes outlive a crash of the daemon, a live migration, and the loss of the new host.
func TestEmulatedDiskAtHA(t *testing.T) {
	p := newEmulatedPool(t)
	p.bootMirrored("ha")
	p.writeDuring(func() { p.killDaemon("a") })
	p.awaitRedundant("a")
	p.writeDuring(func() {
		p.must("a", "holdfast migrate db --when-ready")
		p.awaitRedundant("b")
	})
	p.cutPower("b")
	p.verifyAfterBoot()
}

// TestEmulatedDiskOnSharedStorage: DMA works, and writes outlive a crash of the daemon and the loss of the host. b exports the disk.
func TestEmulatedDiskOnSharedStorage(t *testing.T) {
	const export = "10.77.8.2:10809"
	p := newEmulatedPool(t)
	san, err := os.ReadFile(buildStatic(t, "./testdata/san"))
	require.NoError(t, err)
	start := func(host, command, ready string) {
		p.must(host, "chmod +x /tmp/san; setsid /tmp/san "+command+" "+export+" </dev/null >>/tmp/san.log 2>&1 & until "+ready+"; do sleep 1; done")
	}
	p.put("a", "/tmp/san", string(san))
	p.put("b", "/tmp/san", string(san))
	start("b", "serve", "ss -ltn | grep -q "+export)
	start("a", "attach", "test -b /dev/san")
	start("b", "attach", "test -b /dev/san")
	p.boot("/dev/san")
	p.writeDuring(func() {
		p.must("a", "holdfast protect db restart --shared --when-ready --confirm db")
		p.must("a", "until ss -x | grep -q db.shared; do sleep 1; done")
	})
	p.writeDuring(func() { p.killDaemon("a") })
	p.cutPower("a")
	p.verifyAfterBoot()
	p.must("b", "xl destroy db") // the next boot follows the fencing of this domain
	p.verifyAfterBoot()
}
