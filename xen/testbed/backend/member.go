package backend

import (
	"fmt"
	"net/netip"
	"os"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios/script"
	membership "holdfast/xen/member"
	"holdfast/xen/testbed/machine"
	"holdfast/xen/testbed/memnet"
)

// bootTime is how long after power-on a member is heard, as in the simulator.
const bootTime = 1500 * time.Millisecond

// member is a machine of the pool, with the service manager that keeps its daemon running.
type member struct {
	pool      *pool
	id        model.NodeID // in the script; the pool's number is in identity
	name      string
	witness   bool
	isClone   bool // what its engine says is not the pool's
	addresses [model.NumLinks]string
	host      *memnet.Host
	machine   *machine.Machine
	clock     clock

	spare    bool                 // it has not been told to join
	identity *membership.Identity // nil until it has joined
	numbers  model.NodeSet        // all that the pool has given it
	off      bool
	frozen   bool
	boots    int
	overrode bool // it was told to decide alone
	old      bool // its daemon stands for the previous release
	// badSystemDisk is set for good by a fault of that disk, after which the daemon may end by itself.
	badSystemDisk bool

	process *process   // nil: no daemon runs
	ending  bool       // the goroutines of the last one have not ended yet
	startAt model.Time // no daemon starts earlier
}

// port is where members listen.
const port = 9470

func address(number byte, link model.Link) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 0, byte(link), number})
}

// connect puts the machine on the network, at the addresses that end in a number.
func (m *member) connect(number byte) {
	var addresses []netip.Addr
	for link := range model.Link(model.NumLinks) {
		if !m.witness || link == model.LinkManagement {
			addresses = append(addresses, address(number, link))
			m.addresses[link] = netip.AddrPortFrom(address(number, link), port).String()
		}
	}
	m.host = m.pool.network.NewHost(addresses...)
}

// clone starts another machine from a copy of the member's system disk, at other addresses.
func (m *member) clone() (*member, error) {
	p := m.pool
	c := &member{pool: p, id: m.id, name: fmt.Sprintf("%s-clone-%d", m.name, len(p.clones)+1), witness: m.witness, identity: m.identity, isClone: true}
	c.connect(byte(int(model.MaxNode) + 1 + len(p.clones)))
	if err := c.install(); err != nil {
		return nil, err
	}
	if err := c.machine.Storage.CopySystemFrom(m.machine.Storage); err != nil {
		return nil, err
	}
	p.clones = append(p.clones, c)
	c.start()
	return c, nil
}

// install gives the member a machine with empty disks.
func (m *member) install() error {
	folder, err := os.MkdirTemp(m.pool.folder, m.name)
	if err != nil {
		return err
	}
	installed, err := m.pool.lan.NewMachine(m.name, folder)
	if err == nil {
		m.machine = installed
		installed.OnWatchdog(func() { m.pool.after(0, m.watchdogExpired) })
	}
	return err
}

func (m *member) setIdentity(i *membership.Identity) { m.identity, m.numbers = i, m.numbers.With(i.ID) }

// startAfter has a daemon started so that the others hear it after a while, unless the machine is off then. That is what the
// duration of a script's fault means. A daemon's first heartbeat is lost, because its links are not connected yet.
func (m *member) startAfter(d time.Duration) {
	// Odd and unequal, so that the daemon's timers fire neither with those of others nor with the script's actions.
	connectTime := 5*time.Millisecond + time.Duration(m.id)*137*time.Microsecond
	m.startAt = m.pool.Now().Add(max(d-m.pool.script.Value(script.SettingHeartbeat)-connectTime, 0))
	m.pool.At(m.startAt, m.start)
}

// start starts a daemon if one is due and nothing is in its way. It is called whenever that may have changed.
func (m *member) start() {
	if m.identity != nil && !m.off && !m.frozen && m.process == nil && !m.ending && m.pool.Now() >= m.startAt {
		m.process = m.newProcess()
	}
}

// exited is called when a daemon's Run has returned.
func (m *member) exited(p *process, err error) {
	if m.process == p {
		if !m.badSystemDisk {
			m.pool.violate("crash", "the daemon of %s ended by itself: %v", m.name, err)
		}
		m.restart(faults.DefaultDaemonRestart)
	}
	m.ending = false
	m.start()
}

// kill ends the daemon as SIGKILL does.
func (m *member) kill() {
	if m.process == nil {
		return
	}
	m.process.kill()
	m.process, m.ending = nil, true
	for _, v := range m.pool.vms {
		if !m.machine.Guest(v.Name).Exists { // the checkpoints of a secondary do not outlive its daemon
			m.pool.wipe(v, m)
		}
	}
}

// restart kills the daemon, if there is one, and starts another after a while.
func (m *member) restart(down time.Duration) {
	if m.process != nil {
		m.kill()
		m.startAfter(down)
	}
}

func (m *member) powerOff(unsynced faults.Unsynced) {
	if m.off || m.spare {
		return
	}
	m.off, m.frozen = true, false
	m.host.SetDown(true)
	if m.process != nil {
		m.process.stack.Drop()
	}
	if err := m.machine.PowerOff(unsynced); err != nil {
		m.pool.violate("crash", "power off %s: %v", m.name, err)
	}
	m.kill()
	for _, v := range m.pool.vms {
		m.pool.wipe(v, m)
	}
}

func (m *member) powerOn() {
	if !m.off {
		return
	}
	m.off = false
	m.boots++
	m.machine.PowerOn()
	m.startAfter(bootTime)
	m.host.SetDown(false)
}

func (m *member) freeze(frozen bool) {
	if m.off || m.frozen == frozen {
		return
	}
	m.frozen = frozen
	m.host.SetDown(frozen)
	m.machine.Freeze(frozen)
	if m.process != nil {
		m.process.pause(frozen || m.process.stopped)
	}
	m.start()
}

// stopDaemon is SIGSTOP or SIGCONT.
func (m *member) stopDaemon(stopped bool) {
	p := m.process
	if p == nil || p.stopped == stopped {
		return
	}
	if p.stopped = stopped; stopped {
		p.system.Stop()
	} else {
		p.system.Continue()
	}
	p.pause(stopped || m.frozen)
}

func (m *member) setOld(old bool) {
	if m.old != old {
		m.old = old
		m.restart(faults.DefaultDaemonRestart)
	}
}

// view returns what the member's daemon knows; false if none runs and takes orders.
func (m *member) view() (view, bool) {
	p := m.process
	if p == nil || p.daemon == nil || p.stopped || m.frozen {
		return view{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.view, true
}
