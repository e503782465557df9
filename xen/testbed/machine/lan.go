package machine

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/sim"
	"holdfast/sim/client"
	"holdfast/sim/guest"
	"holdfast/xen/hypervisor"
	inmemory "holdfast/xen/testbed/memory"
)

// lanLatency is how long a packet takes between a client and a host.
const lanLatency = 150 * time.Microsecond

// LAN is the guests' network: one switch with machines and clients on it. Its methods may be called from any goroutine.
type LAN struct {
	seed       uint64
	timePerMiB time.Duration // of a guest's first copy
	began      time.Time
	reachable  func(from, to netip.Addr) bool
	mesh       inmemory.Mesh
	disks      sync.WaitGroup // the goroutines that do the guests' disk requests

	mu         sync.Mutex
	closed     bool
	machines   []*Machine
	vms        []*vm
	violations []Violation
	capacities map[string]int // in MiB, by the name of the machine

	noRouter   bool
	probeLoss  float64
	lossRandom *rand.Rand
}

// vm is what all instances of a VM have in common.
type vm struct {
	spec         sim.VM
	config       guest.Config
	port         *Machine // where the switch last saw its address; nil: nowhere
	incarnations uint64   // boots and resumes so far
	counts       Counts
	shared       *sharedDisk // nil: its disk is not on shared storage
	clients      []*client.Client
	timers       []*time.Timer // by client
}

// Counts are how often a VM's system came up, and how often it continued from a checkpoint.
type Counts struct{ Boots, Resumes int }

// Violation is something that a guest found wrong with its own memory or disk. Rule is the safety rule that forbids it, such as R3.
type Violation struct{ VM, Rule, Text string }

// NewLAN returns an empty network. reachable tells whether a tunnel's packet gets from one member's address to another's at that moment. It is
// called with the LAN's mutex held.
func NewLAN(seed uint64, reachable func(from, to netip.Addr) bool) *LAN {
	l := &LAN{seed: seed, began: time.Now(), reachable: reachable, lossRandom: rand.New(rand.NewPCG(seed, 0))}
	l.SetCopyRate(0)
	return l
}

// SetCopyRate sets how fast the memory of a guest with a stated size is copied, in KiB/s; 0: at 1 Gbit/s. Call it before any daemon starts.
func (l *LAN) SetCopyRate(rate int) {
	l.timePerMiB = 1024 * time.Second / time.Duration(cmp.Or(rate, 120_000))
}

// Close powers all machines off, and waits for their goroutines.
func (l *LAN) Close() (err error) {
	l.mu.Lock()
	l.closed = true
	for _, m := range l.machines {
		if failure := m.powerOff(faults.UnsyncedKept); failure != nil {
			err = failure
		}
	}
	l.mu.Unlock()
	l.disks.Wait()
	return err
}

// Now returns the time since NewLAN, by which clients and guests go.
func (l *LAN) Now() model.Time { return model.Time(time.Since(l.began)) }

// AddVM makes a VM's workload known to all machines. Its recorder is called with the LAN's mutex held.
func (l *LAN) AddVM(spec sim.VM) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	keys := max(spec.Keys, 2)
	v := &vm{spec: spec, config: guest.Config{
		VM: model.VMID(len(l.vms) + 1), Service: spec.Service, Clients: max(spec.Clients, 1), Keys: keys, Balance: sim.InitialBalance,
		Sectors: max(diskSectors, guest.MinSectors(keys)), Pages: 64, Churn: 2, WriteThrough: spec.WriteThrough,
	}}
	if spec.Shared {
		v.shared = &sharedDisk{data: make([]byte, v.diskSize()), stale: map[*Machine]bool{}}
	}
	if _, err := guest.NewMachine(v.config); err != nil {
		return fmt.Errorf("VM %s: %w", spec.Name, err)
	}
	if err := l.addClients(v); err != nil {
		return fmt.Errorf("VM %s: %w", spec.Name, err)
	}
	l.vms = append(l.vms, v)
	return nil
}

func (l *LAN) find(name string) (*vm, error) {
	i := slices.IndexFunc(l.vms, func(v *vm) bool { return v.spec.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("the test bed has no VM %s", name)
	}
	return l.vms[i], nil
}

// Counts returns those of a VM.
func (l *LAN) Counts(name string) Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v, err := l.find(name); err == nil {
		return v.counts
	}
	return Counts{}
}

// Violations returns what guests have found wrong so far: the first finding for each VM and rule.
func (l *LAN) Violations() []Violation {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.violations)
}

func (l *LAN) report(v Violation) {
	if !slices.ContainsFunc(l.violations, func(old Violation) bool { return old.VM == v.VM && old.Rule == v.Rule }) {
		l.violations = append(l.violations, v)
	}
}

// after calls f later, with the mutex held, unless the LAN is closed by then.
func (l *LAN) after(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.closed {
			f()
		}
	})
}

// toGuest takes a client's packet to the port at which the switch last saw the VM. If that port is down, the switch floods it.
func (l *LAN) toGuest(v *vm, p guest.Packet) {
	l.after(lanLatency, func() {
		for _, m := range l.machines {
			if m.hearsLAN() && (m == v.port || v.port == nil || v.port.off || v.port.nicDown) {
				m.receive(v, &p)
			}
		}
	})
}

// otherEnd returns the machine that a packet reaches through a tunnel, or nil. end returns a machine's own tunnel of that kind.
func (l *LAN) otherEnd(t hypervisor.Tunnel, end func(*Machine) hypervisor.Tunnel) *Machine {
	if t == (hypervisor.Tunnel{}) {
		return nil
	}
	for _, m := range l.machines {
		e := end(m)
		isReverse := e.VM == t.VM && e.Here == t.There && e.There == t.Here
		isPlain := !t.Peer.IsValid() && !e.Peer.IsValid()
		if m.alive() && isReverse && (isPlain || m.wireGuard.Reaches(e.Peer)) && l.reachable(t.Here, t.There) {
			return m
		}
	}
	return nil
}
