package certify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/faults"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/poolsetup"
	"holdfast/xen/member"
)

// holdfast is the product: its daemon on both hosts and on the witness, told what to do by the commands that people use.
type holdfast struct{}

// holdfastDaemon matches the daemon's command line, and holdfastHold is the file that keeps the lab from starting it again.
const (
	holdfastDaemon = "^/usr/sbin/holdfastd"
	holdfastHold   = "/run/daemon.hold"
)

func (*holdfast) Name() string { return "holdfast" }

func (*holdfast) Supports(vm *script.VM) error {
	if err := ownDisk(vm); err != nil {
		return err
	}
	if vm.Service == script.ServiceRegisters && vm.Level != script.LevelFT {
		return fmt.Errorf("level %s: a guest without a disk has nothing to boot from that its clients knew", vm.Level)
	}
	return nil
}

func (*holdfast) Does(vm *script.VM, f *faults.Fault) error {
	home := f.Member.Kind == faults.RolePrimary || f.Member.Kind == faults.RoleName && f.Member.Name == vm.Home
	if f.Kind == faults.DiskCorrupt && (!home || f.Member.Other) {
		return errors.New("the other host's copy is a file, and the fault could hit the file system around it")
	}
	return nil
}

// holdfastDisks is where the second host keeps copies, on a disk of their own.
const holdfastDisks = agent.StatePlace + "/disks"

// volume makes a volume, as LVM would.
func volume(name string, sectors int, device string) string {
	return fmt.Sprintf("[ -e /dev/mapper/%s ] || dmsetup create %s --table '0 %d linear %s 0'\n", name, name, sectors, device)
}

// Guest has its disks on volumes, so that it can be taken in while it runs.
func (*holdfast) Guest(g *lab.Guest) {
	if g.Disk == "" {
		return
	}
	size := 64 << 20
	if g.Service == lab.Registers {
		size = 4 << 20 // scripts allow seconds for a whole new copy
	}
	g.Setup = "modprobe dm-mod\n" + volume("guest", size/512, g.Disk)
	if g.Disk = "/dev/mapper/guest"; g.Service != lab.Registers {
		g.Setup += volume("programs", image.ServiceSize/512, "/dev/lab/"+string(g.Service))
		g.Programs = "/dev/mapper/programs"
	}
	g.Setup += "dmsetup mknodes\n"
}

// disks has both hosts keep copies: the second one in a file system, and the first one knows the guest's volumes when it boots again.
func (*holdfast) disks(ctx context.Context, p *Pool) error {
	if p.Guest.Stock {
		_, err := p.Shell(ctx, p.Second, mountCopies)
		return err
	}
	if err := p.Put(ctx, p.Home, agent.BootScript, p.Guest.Setup); err != nil {
		return err
	}
	mount := "mkdir -p " + holdfastDisks + "\nmount -t ext4 /dev/lab/data " + holdfastDisks + "\n"
	if err := p.Put(ctx, p.Second, agent.BootScript, mount); err != nil {
		return err
	}
	_, err := p.Shell(ctx, p.Second, "mke2fs -q -t ext4 /dev/lab/data\n"+mount)
	return err
}

func (*holdfast) Daemon() string { return holdfastDaemon }

func (*holdfast) Members() bool { return true }

func (*holdfast) Checkpoints() bool { return true }

// patienceOf returns how patient members are where a second of the script takes that many real ones. Scripts are
// written for an engine that counts a host as lost after 0.4 s, and the daemon does so after 2 s. So what is short for
// the one is short for the other then.
func patienceOf(factor float64) int { return max(int(math.Ceil(factor*0.4/2)), 1) }

// Protect founds a pool on the first host, has the others join, and takes the guest in.
func (d *holdfast) Protect(ctx context.Context, p *Pool) error {
	settings := fmt.Sprintf("patience = %d\n", patienceOf(p.Factor))
	if p.Guest.Disk != "" {
		if err := d.disks(ctx, p); err != nil {
			return err
		}
		settings += fmt.Sprintf("[disks]\nfolder = %q\ntimeout-seconds = %d\n", holdfastDisks, p.diskTimeout())
	}
	for i, name := range p.Machines() {
		text := settings
		if i >= len(p.Hosts()) {
			text, _, _ = strings.Cut(settings, "[disks]")
		}
		text += fmt.Sprintf("[metrics]\nlisten = \"%s:%d\"\n", metricsHost(name), metricsPort)
		if err := p.Put(ctx, name, member.ConfigFile, text); err != nil {
			return err
		}
	}
	found := "holdfast init plant" + poolsetup.AddressFlags(p.Home)
	if p.Witness == "" {
		found += " --no-witness"
	}
	said, err := p.Shell(ctx, p.Home, found)
	if err != nil {
		return err
	}
	joins := poolsetup.JoinCommands(said)
	for i, name := range p.Machines()[1:] {
		if i >= len(joins) {
			return fmt.Errorf("holdfast init names no way to join for %s: %s", name, said)
		}
		p.Say("%s joins the pool", name)
		if _, err := p.Shell(ctx, name, joins[i]+poolsetup.AddressFlags(name)); err != nil {
			return err
		}
	}
	p.Say("the second host gets its copy")
	// As in the simulator, a script has no operator who would power off a guest that does not shut down.
	_, err = p.Shell(ctx, p.Home, fmt.Sprintf("holdfast protect %s %s && holdfast set %[1]s shutdown-timeout=1m", p.Guest.Name, p.Level))
	return err
}

// Protected asks the hosts. One that hears no majority may know less than the other.
func (*holdfast) Protected(ctx context.Context, p *Pool) (State, error) {
	var failures error
	missing := ""
	for _, host := range p.Hosts() {
		// That a pool is not redundant is an exit code as well.
		said, err := p.Shell(ctx, host, "holdfast status --json || true")
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		state, quorum := stateOf(said, p.Guest.Name, p.Witness != "")
		if quorum {
			return state, nil
		}
		missing = state.Missing
	}
	if missing == "" {
		return State{}, failures
	}
	return State{Missing: missing}, nil
}

// stateOf reads the status of a pool with one VM, and says whether the member that told it hears a majority.
// A pool without a witness never calls itself redundant, so there the VM's two copies are all that can be asked.
func stateOf(text, vm string, witness bool) (state State, quorum bool) {
	var s v1.StatusResponse
	if err := protojson.Unmarshal([]byte(text), &s); err != nil {
		return State{Missing: "holdfast status says " + lastLines(text, 1)}, false
	}
	state.Missing = vm + " is not in the pool"
	for _, v := range s.Vms {
		if v.Name != vm {
			continue
		}
		state = State{Hopeless: v.State == v1.VM_OFF || v.State == v1.VM_OUT_OF_SERVICE}
		if v.State != v1.VM_REDUNDANT {
			state.Missing = fmt.Sprintf("%s: %v; %s", vm, v.State, v.Note)
		} else if witness && !s.Redundant {
			state.Missing = s.Summary
		}
	}
	return state, s.Majority
}

// Booted does nothing: the daemon starts with its host, and knows its pool.
func (*holdfast) Booted(context.Context, *Pool, string) error { return nil }

// Restart lets the lab start the daemon again.
func (*holdfast) Restart(ctx context.Context, p *Pool, host string) error {
	_, err := p.Shell(ctx, host, "rm -f "+holdfastHold)
	return err
}
