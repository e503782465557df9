package machine

import (
	"fmt"
	"sync"

	"holdfast/faults"
	"holdfast/xen/hypervisor"
	inmemory "holdfast/xen/testbed/memory"
	"holdfast/xen/testbed/storage"
)

// Machine is one member's computer. Its methods may be called from any goroutine, and none of them sleeps.
type Machine struct {
	// Storage is its disks.
	Storage *storage.Storage

	name    string
	lan     *LAN
	changed *sync.Cond // on the LAN's mutex: anything on this machine that a goroutine may wait for

	off, frozen               bool
	nicDown                   bool // the host sees this
	cutSending, cutReceiving  bool // but not these
	linkChanged               chan struct{}
	toolstackHangs, callsHang bool
	failCreates, halfCreates  int

	process *Process // the newest; nil: none yet
	domains map[*vm]*domain
	devices map[string]*blockDevice   // by the name of the VM
	carried map[*vm]hypervisor.Tunnel // the guests on other hosts whose traffic it takes to the LAN

	wireGuard *inmemory.WireGuard
	watchdog  watchdog
	path      storagePath
}

// NewMachine adds a machine that is powered on. Its disks are in a folder that exists.
func (l *LAN) NewMachine(name, folder string) (*Machine, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	disks, err := storage.New(folder, l.seed<<8|uint64(len(l.machines)))
	if err != nil {
		return nil, err
	}
	m := &Machine{
		Storage: disks, name: name, lan: l, changed: sync.NewCond(&l.mu), linkChanged: make(chan struct{}),
		domains: map[*vm]*domain{}, devices: map[string]*blockDevice{}, carried: map[*vm]hypervisor.Tunnel{},
		wireGuard: l.mesh.NewWireGuard(),
	}
	m.path.cut = map[string]bool{}
	m.resetPath()
	l.machines = append(l.machines, m)
	return m, nil
}

// change changes the machine with the mutex held, and lets everything continue that waited for it.
func (m *Machine) change(do func()) {
	m.lan.mu.Lock()
	defer m.lan.mu.Unlock()
	do()
	for _, d := range m.domains {
		d.advance()
	}
	if p := m.process; p != nil {
		p.mount.Pause(p.paused())
	}
	m.changed.Broadcast()
}

func (m *Machine) alive() bool      { return !m.off && !m.frozen }
func (m *Machine) sendsToLAN() bool { return m.alive() && !m.nicDown && !m.cutSending }
func (m *Machine) hearsLAN() bool   { return m.alive() && !m.nicDown && !m.cutReceiving }

// PowerOff kills the daemon and the guests. Unflushed writes are lost, kept or torn.
func (m *Machine) PowerOff(unsynced faults.Unsynced) (err error) {
	m.change(func() { err = m.powerOff(unsynced) })
	return err
}

func (m *Machine) powerOff(unsynced faults.Unsynced) error {
	m.off, m.frozen = true, false
	if m.process != nil {
		m.process.kill()
	}
	for _, d := range m.domains {
		d.destroy()
	}
	clear(m.devices)
	clear(m.carried)
	m.wireGuard.Delete()
	m.resetWatchdog()
	m.resetPath()
	m.changed.Broadcast()
	return m.Storage.PowerOff(unsynced)
}

// PowerOn lets the machine run a daemon again.
func (m *Machine) PowerOn() { m.change(func() { m.off = false }) }

// Freeze stops the guests and every call of the daemon, or lets them continue.
func (m *Machine) Freeze(on bool) { m.change(func() { m.frozen = on && !m.off }) }

// SetNIC takes the host's link to the LAN down or up. The host sees that.
func (m *Machine) SetNIC(up bool) {
	m.change(func() {
		m.nicDown = !up
		close(m.linkChanged)
		m.linkChanged = make(chan struct{})
	})
}

// CutLAN cuts the host off the LAN upstream of its port, where it cannot see it.
func (m *Machine) CutLAN(cut bool) { m.CutLANOneWay(cut, cut) }

// CutLANOneWay is CutLAN for each direction.
func (m *Machine) CutLANOneWay(sending, receiving bool) {
	m.change(func() { m.cutSending, m.cutReceiving = sending, receiving })
}

// FailCreates makes the next creations of a domain fail, and leave nothing behind.
func (m *Machine) FailCreates(n int) { m.change(func() { m.failCreates = n }) }

// HalfCreates makes the next creations fail, and leave a domain behind.
func (m *Machine) HalfCreates(n int) { m.change(func() { m.halfCreates = n }) }

// HangToolstack makes creations wait, or lets them continue.
func (m *Machine) HangToolstack(on bool) { m.change(func() { m.toolstackHangs = on }) }

// HangCalls makes every call to the hypervisor, to a domain and to a NIC wait, whatever its context says, or lets them continue. Guests run on.
// The exceptions are a NIC's Spoke, Said and Forget, which need no kernel.
func (m *Machine) HangCalls(on bool) { m.change(func() { m.callsHang = on }) }

// Define creates a VM's blank disk image on this host, and returns the xl configuration with which to protect the VM.
func (m *Machine) Define(name string) (config string, err error) {
	m.lan.mu.Lock()
	defer m.lan.mu.Unlock()
	v, err := m.lan.find(name)
	if err != nil {
		return "", err
	}
	image := sharedPath(name)
	if v.shared == nil {
		image, err = m.Storage.CreateImage(name, v.diskSize())
	}
	memory := m.lan.sizeOf(v).MemoryMiB
	return fmt.Sprintf("name = '%s'\ntype = 'pvh'\nmemory = %d\ndisk = [ '%s,raw,%s,rw' ]\n", name, memory, image, diskName), err
}

// StartGuest boots a guest outside the pool, as xl create does. Its disk requests wait until a daemon takes it in.
func (m *Machine) StartGuest(name string) (err error) {
	m.change(func() {
		var d *domain
		if d, err = m.createDomain(name); err == nil {
			err = d.run()
		}
	})
	return err
}

// GuestState is what a host has of a VM.
type GuestState struct {
	Exists  bool // there is a domain, perhaps a twin
	Running bool // it was started and has not ended; it may be suspended for a checkpoint
	Serving bool // its service is up as well, it does not hang, and the host is not frozen
}

// Guest returns what the host has of a VM.
func (m *Machine) Guest(name string) GuestState {
	m.lan.mu.Lock()
	defer m.lan.mu.Unlock()
	d := m.domain(name)
	if d == nil || d.isolated {
		return GuestState{}
	}
	return GuestState{Exists: true, Running: d.live(), Serving: d.live() && m.alive() && d.guest.Serving() && !d.guest.CPU().Hung}
}

func (m *Machine) domain(name string) *domain {
	v, _ := m.lan.find(name) // nil has no domain
	return m.domains[v]
}

// hit does something to a running guest, and reports whether there is one.
func (m *Machine) hit(name string, do func(*domain)) (found bool) {
	m.change(func() {
		if d := m.domain(name); d != nil && d.live() {
			found = true
			do(d)
		}
	})
	return found
}

// CrashGuest crashes a guest, and reports whether it ran here.
func (m *Machine) CrashGuest(name string) bool {
	return m.hit(name, func(d *domain) { d.end(hypervisor.Crashed) })
}

// ShutDownGuest has a guest power itself off, and reports whether it ran here.
func (m *Machine) ShutDownGuest(name string) bool {
	return m.hit(name, func(d *domain) { d.end(hypervisor.PoweredOff) })
}

// HangGuest makes a guest hang, in its checkpoints too, or lets it continue. It reports whether the guest runs here.
func (m *Machine) HangGuest(name string, on bool) bool {
	return m.hit(name, func(d *domain) { d.guest.SetHung(on) })
}
