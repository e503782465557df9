package lab_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
)

const (
	probeLab   = "probe"
	probeDisk  = "/dev/mapper/guest"
	probeBoots = agent.StatePlace + "/guest" // the guest's kernel on the hosts
	copiesDir  = agent.StatePlace + "/disks"
)

// probePool is a pool of a, b and w with one guest, db, that runs package probe.
type probePool struct {
	*testing.T
	lab      *lab.Client
	config   lab.Config
	guest    lab.Guest
	debian   int
	hostCPUs int
	level    string   // at which the guest is protected
	flags    []string // more flags of "lab up"
	patience int      // of the members
	// limit is how long any one thing may take before it counts as stuck. It grows with patience.
	limit time.Duration
	hvm   bool // the guest is booted as an HVM guest, which unplugs its emulated NIC and disk
}

// envInt returns the number in an environment variable.
func envInt(t *testing.T, name string, otherwise int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)))
	require.NoError(t, err, name)
	return n
}

func keepLab() bool { return os.Getenv("HOLDFAST_LAB_KEEP") != "" }

// newProbePool starts the lab, with a guest that boots the kernel of a release of Debian. It uses a lab that an earlier test kept.
func newProbePool(t *testing.T, debian int, flags ...string) *probePool {
	config, err := lab.Default(probeLab)
	require.NoError(t, err)
	p := &probePool{T: t, lab: lab.NewClient(config), config: config, debian: debian, level: "ft", flags: flags, guest: lab.Guest{
		Name: "db", Kind: lab.PVH, Memory: 128, VCPUs: envInt(t, "HOLDFAST_LAB_VCPUS", 1), Disk: probeDisk,
	}}
	p.hostCPUs = envInt(t, "HOLDFAST_LAB_HOST_CPUS", 1)
	p.patience = envInt(t, "HOLDFAST_LAB_PATIENCE", 3)
	p.limit = time.Duration(max(p.patience, 3)) * 80 * time.Second
	kind := lab.Kind(cmp.Or(os.Getenv("HOLDFAST_LAB_TYPE"), string(lab.PVH)))
	require.Contains(t, []lab.Kind{lab.PVH, lab.HVM}, kind, "HOLDFAST_LAB_TYPE")
	if p.hvm = kind == lab.HVM; p.hvm {
		p.guest.Memory = 192 // its kernel unpacks itself
	}
	require.NoError(t, p.guest.Validate())
	_, err = p.lab.Status(t.Context())
	running := err == nil
	t.Cleanup(func() {
		if t.Failed() {
			p.saveLogs()
		}
		if !keepLab() {
			_, _ = p.lab.Down(context.Background())
		}
	})
	if !running {
		began := time.Now()
		p.start()
		t.Logf("the machines are up after %v", since(began))
		p.form()
		t.Logf("the pool is up after %v", since(began))
	}
	return p
}

func since(t time.Time) time.Duration { return time.Since(t).Round(100 * time.Millisecond) }

// start starts the machines, and puts the guest's kernel where it outlives a power loss.
func (p *probePool) start() {
	programs := os.Getenv("HOLDFAST_LAB_BIN")
	daemon := filepath.Join(programs, "host")
	if programs == "" {
		programs, daemon = build(p.T), hostFiles(p.T)
	}
	kernel, err := image.BuildGuestKernel(p.Context(), image.Options{Cache: p.config.Cache, Mirror: p.config.Mirror, Say: p.Logf}, p.debian)
	require.NoError(p, err)
	vmlinux, ramdisk := filepath.Join(p.TempDir(), "vmlinux"), filepath.Join(p.TempDir(), "guest.cpio")
	require.NoError(p, kernel.Install(vmlinux, ramdisk, filepath.Join(programs, "holdfast-lab-init"), p.hvm))
	tool := func(args ...string) bool {
		out, err := exec.Command(filepath.Join(programs, "holdfast"), append([]string{"lab", "--lab", probeLab}, args...)...).CombinedOutput()
		return assert.NoError(p, err, string(out))
	}
	up := []string{"up", "--witness", "--daemon", daemon, "--host-cpus", strconv.Itoa(p.hostCPUs)}
	if p.hvm {
		up = append(up, "--guests", "hvm")
	}
	require.True(p, tool(append(up, p.flags...)...))
	for _, m := range stockMembers {
		p.must(m, "until grep -q waiting /var/log/daemon.log; do sleep 0.2; done; mkdir -p "+probeBoots)
	}
	var pushes sync.WaitGroup
	for _, host := range []string{"a", "b"} {
		pushes.Go(func() {
			tool("push", host, vmlinux, probeBoots+"/vmlinux")
			tool("push", host, ramdisk, probeBoots+"/guest.cpio")
		})
	}
	pushes.Wait()
	require.False(p, p.Failed())
}

// form boots the guest on a, and founds the pool meanwhile.
func (p *probePool) form() {
	// Backends offer as many queues as dom0 has CPUs, unless they are told otherwise. Frontends take one for each vCPU.
	common := fmt.Sprintf("for m in netback blkback; do echo %d >/sys/module/xen_$m/parameters/max_queues; done\n", p.guest.VCPUs)
	if p.guest.VCPUs > 1 {
		// A vCPU that spins for its sibling on the same CPU would otherwise do so for the lab's usual 20 ms.
		common += "xl sched-credit2 -s -r 1000\n"
	}
	volume := fmt.Sprintf("modprobe dm-mod\ndmsetup create guest --table '0 %d linear /dev/lab/data 0'\ndmsetup mknodes\n", 16<<20/512)
	for host, script := range map[string]string{"a": common + volume, "b": common} {
		p.put(host, agent.BootScript, script)
		p.must(host, "mkdir -p "+copiesDir+"; sh -e "+agent.BootScript+"; sync")
	}
	p.put("a", p.guest.ConfigFile(), p.guestConfig())
	p.must("a", "mke2fs -q -t ext4 -b 4096 -E lazy_itable_init=0,lazy_journal_init=0,nodiscard "+probeDisk+"; xl create "+p.guest.ConfigFile())
	p.found()
}

// found configures the members, and makes a pool of them.
func (p *probePool) found() {
	for _, m := range stockMembers {
		settings := fmt.Sprintf("patience = %d\n[metrics]\nlisten = \"127.0.0.1:9472\"\n", p.patience)
		if m != lab.Witness {
			settings += fmt.Sprintf("[disks]\nfolder = %q\ntimeout-seconds = 120\n", copiesDir)
		}
		p.put(m, "/etc/holdfast/holdfast.toml", settings)
	}
	joins := joinLine.FindAllString(p.must("a", "holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"), -1)
	require.Len(p, joins, 2)
	p.must("b", joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	p.must(lab.Witness, joins[1]+" --management 10.77.0.10; sync")
}

// guestConfig adapts the configuration of the lab's PVH guest.
func (p *probePool) guestConfig() string {
	options := "holdfast.probe=1 " + os.Getenv("HOLDFAST_LAB_KERNEL_OPTIONS")
	config := strings.NewReplacer("/boot", probeBoots, "holdfast.role=", options+" holdfast.role=").Replace(p.guest.Config())
	if p.hvm {
		config = strings.NewReplacer(`type = "pvh"`, `type = "hvm"`, "pci=off", "pci=noearly", "bridge=", "model=e1000,bridge=").Replace(config)
		config += "vga = \"none\"\nnographic = 1\n"
	}
	return config
}

// try runs a script on a machine, and returns all that it printed. It also works after the test's context has ended.
func (p *probePool) try(machine, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), p.limit)
	defer cancel()
	var out bytes.Buffer
	code, err := p.lab.Agent(ctx, machine).Exec(ctx, agent.Command{Args: []string{"sh", "-ec", "exec 2>&1; " + script}, Out: &out})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	return strings.TrimSpace(out.String()), err
}

func (p *probePool) must(machine, script string) string {
	p.Helper()
	out, err := p.try(machine, script)
	require.NoError(p, err, "%s$ %s\n%s", machine, script, out)
	return out
}

func (p *probePool) put(machine, path, text string) {
	ctx := p.Context()
	require.NoError(p, p.lab.Agent(ctx, machine).Push(ctx, path, 0o644, int64(len(text)), strings.NewReader(text)))
}

func (p *probePool) await(what string, done func() bool) {
	p.Helper()
	for began := time.Now(); !done(); time.Sleep(time.Second) {
		require.Less(p, time.Since(began), p.limit, "waiting until %s", what)
	}
}

// metric returns a host's first metric with a name and a label, and 0 if it has none. This costs the host far less than a status.
func (p *probePool) metric(host, name, label string) int {
	text, _ := p.try(host, `exec 3<>/dev/tcp/127.0.0.1/9472; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; exec cat <&3`)
	found := regexp.MustCompile(`(?m)^` + name + `\{.*` + label + `.*\} (\d+)$`).FindStringSubmatch(text)
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	require.NoError(p, err)
	return n
}

// probeVM is the guest's part of the status.
type probeVM struct {
	Level, State, RunsOn, OtherCopy string
	ForcedOff                       bool
	Checkpoints                     struct{ Method, Reason string }
	Cost                            struct{ SpeedShare float64 }
}

// status returns what a host says of the guest, and whether any member may fail.
func (p *probePool) status(host string) (vm probeVM, redundant bool) {
	text := p.must(host, "holdfast status --json 2>/dev/null || true")
	var s struct {
		Redundant bool
		VMs       []probeVM
	}
	if json.Unmarshal([]byte(text), &s) != nil || len(s.VMs) == 0 {
		return probeVM{}, false
	}
	return s.VMs[0], s.Redundant
}

// awaitRedundant waits until the guest runs on a host, and that host may fail.
func (p *probePool) awaitRedundant(host string) (vm probeVM) {
	p.Helper()
	p.await("the guest is redundant on "+host, func() (redundant bool) {
		if p.metric(host, "holdfast_vm_redundant", "") == 1 {
			vm, redundant = p.status(host)
		}
		return redundant && vm.State == "REDUNDANT" && vm.Level == p.level && vm.RunsOn == host
	})
	return vm
}

// protect protects the guest at p.level, unless a kept lab has it there already, and returns its host.
func (p *probePool) protect() string {
	began := time.Now()
	vm, _ := p.status(lab.Witness) // a host that has just returned may not know yet where the guest runs
	if vm.Level != p.level {
		p.must("a", "holdfast protect db "+p.level+" --when-ready")
	}
	host := p.awaitRedundant(cmp.Or(vm.RunsOn, "a")).RunsOn
	p.Logf("the guest is redundant after %v", since(began))
	return host
}

// uptime returns that of a host's dom0, which starts seconds after Xen.
func (p *probePool) uptime(host string) time.Duration {
	seconds, _, _ := strings.Cut(p.must(host, `read -r line </proc/uptime; echo "$line"`), " ")
	up, err := time.ParseDuration(seconds + "s")
	require.NoError(p, err)
	return up.Round(time.Second)
}

// stopAndCheckDisk has the guest shut down, and checks both copies of its file system.
func (p *probePool) stopAndCheckDisk(host string) {
	p.must(host, "holdfast stop db --timeout 2m")
	vm, _ := p.status(host)
	require.Equal(p, "OFF", vm.State)
	require.False(p, vm.ForcedOff, "the guest did not shut down")
	for machine, disk := range map[string]string{"a": probeDisk, "b": copiesDir + "/db/data"} {
		p.must(machine, "dd if="+disk+" of=/tmp/disk bs=1M iflag=direct")
		if machine != host { // this copy is that of the last checkpoint, which may precede the unmount
			p.must(machine, "e2fsck -p /tmp/disk")
		}
		said := p.must(machine, "e2fsck -fn /tmp/disk")
		require.NotContains(p, said, "journal recovery", "the guest did not unmount its disk")
		require.NotContains(p, said, "? no", "e2fsck -n exits with 0 for some damage")
		p.Logf("e2fsck on %s: %s", machine, said[strings.LastIndex(said, "\n")+1:])
	}
}

// saveLogs writes the logs of all machines to a new folder below out/lab. A host that is off has lost all but its console's.
func (p *probePool) saveLogs() {
	dir, _ := filepath.Abs(filepath.Join(repository, "out", "lab", p.Name()+time.Now().Format("-20060102-150405")))
	require.NoError(p, os.MkdirAll(dir, 0o755))
	for _, m := range stockMembers {
		for name, script := range map[string]string{
			"daemon": "cat /var/log/daemon.log", "dmesg": "dmesg", "xen": "xl dmesg", "guest-console": "cat /var/log/guest-*.log",
			"status": "holdfast status db || true; holdfast events --all || true; xl list; xl vcpu-list", "xenstore": "xenstore-ls -f",
		} {
			if text, _ := p.try(m, script); text != "" {
				require.NoError(p, os.WriteFile(filepath.Join(dir, m+"-"+name+".log"), []byte(text+"\n"), 0o644))
			}
		}
	}
	emulators, _ := filepath.Glob(filepath.Join(p.config.Run, "*.log")) // the pattern is well-formed
	for _, name := range emulators {
		if text, err := os.ReadFile(name); err == nil {
			require.NoError(p, os.WriteFile(filepath.Join(dir, filepath.Base(name)), text, 0o644))
		}
	}
	p.Logf("the machines' logs are in %s", dir)
}
