package backend

import (
	"cmp"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/sim"
	"holdfast/sim/disk"
	"holdfast/xen/testbed/storage"
)

// stepTime is how much longer each step of an engine takes for each factor by which its processor is slower.
const stepTime = 40 * time.Microsecond

// writeRatio is how much larger a guest's write is on a link here than in the simulator: 4 KiB against 64 bytes, each with a
// header of 160. A slowed link gets that much more bandwidth, so that it carries as many writes as its script assumes.
const writeRatio = (4096 + 160) / (64 + 160)

// Inject implements scenarios.Pool.
func (p *pool) Inject(f *faults.Fault, id, peer model.NodeID) error {
	m := p.member(id)
	if err := unsupportedFaults[f.Kind]; err != nil {
		return err
	}
	var undo func()
	switch f.Kind.Class() {
	case faults.ClassHost:
		return p.hitHost(f, m)
	case faults.ClassDisk:
		return p.hitDisk(f, m)
	case faults.ClassOperator:
		return p.submit(f, m, p.member(peer))
	case faults.ClassNetwork:
		m.machine.SetNIC(f.Kind == faults.NICUp)
		undo = func() { m.machine.SetNIC(true) }
	case faults.ClassDaemon:
		undo = m.hitDaemon(f)
	case faults.ClassToolstack:
		undo = p.hitToolstack(f, m)
	case faults.ClassClock:
		undo = m.hitClock(f)
	}
	p.ends(f, undo)
	return nil
}

// unknown fails the run for a kind of fault that is neither implemented nor listed as unsupported.
func (p *pool) unknown(f *faults.Fault) { p.violate("crash", "%v is not implemented", f.Kind) }

// member returns nil for NoNode.
func (p *pool) member(id model.NodeID) *member {
	if id == model.NoNode {
		return nil
	}
	return p.members[id-1]
}

// ends schedules the end of a fault that has a duration.
func (p *pool) ends(f *faults.Fault, undo func()) {
	if f.For > 0 && undo != nil {
		p.after(f.For, undo)
	}
}

func (p *pool) hitHost(f *faults.Fault, m *member) error {
	switch f.Kind {
	case faults.PowerOff:
		m.powerOff(f.Unsynced)
		p.ends(f, m.powerOn)
	case faults.PowerOn:
		if m.off && (f.OldDisk || f.OldImage) {
			if err := m.machine.Storage.Restore(f.OldImage); err != nil {
				return err
			}
		}
		m.powerOn()
	case faults.Reboot:
		m.powerOff(faults.UnsyncedSeeded)
		p.after(cmp.Or(f.For, time.Millisecond), m.powerOn)
	case faults.Freeze, faults.Thaw:
		m.freeze(f.Kind == faults.Freeze)
		p.ends(f, func() { m.freeze(false) })
	case faults.SlowCPU:
		m.control(func(c *controls) { c.delay = time.Duration(f.Factor-1) * stepTime })
		p.ends(f, func() { m.control(func(c *controls) { c.delay = 0 }) })
	case faults.Clone:
		c, err := m.clone()
		if err != nil {
			return err
		}
		p.ends(f, func() { c.powerOff(faults.UnsyncedLost) })
	case faults.SaveDisk:
		return m.machine.Storage.Save()
	default:
		p.unknown(f)
	}
	return nil
}

func (m *member) hitDaemon(f *faults.Fault) (undo func()) {
	switch f.Kind {
	case faults.KillDaemon:
		m.restart(cmp.Or(f.For, faults.DefaultDaemonRestart))
	case faults.OldDaemon:
		m.setOld(true)
		return func() { m.setOld(false) }
	case faults.StopDaemon, faults.ContinueDaemon:
		m.stopDaemon(f.Kind == faults.StopDaemon)
		return func() { m.stopDaemon(false) }
	case faults.CrashDaemon:
		m.control(func(c *controls) { c.crashIn = f.Effect })
	default:
		m.pool.unknown(f)
	}
	return nil
}

func (p *pool) hitToolstack(f *faults.Fault, m *member) (undo func()) {
	v := p.vmNamed(f.VM)
	switch f.Kind {
	case faults.ToolstackError:
		m.machine.FailCreates(f.Count)
	case faults.HalfCreate:
		m.machine.HalfCreates(f.Count)
	case faults.ToolstackHang:
		m.machine.HangToolstack(true)
		return func() { m.machine.HangToolstack(false) }
	case faults.CrashVM:
		for _, m := range p.members {
			if m.machine.CrashGuest(v.Name) {
				p.wipe(v, m)
			}
		}
	case faults.ShutDownVM:
		for _, m := range p.members {
			m.machine.ShutDownGuest(v.Name)
		}
	case faults.HangVM:
		p.hang(v, true)
		return func() { p.hang(v, false) }
	default:
		p.unknown(f)
	}
	return nil
}

func (p *pool) hang(v *vm, hangs bool) {
	for _, m := range p.members {
		m.machine.HangGuest(v.Name, hangs)
	}
}

func (m *member) hitClock(f *faults.Fault) (undo func()) {
	switch f.Kind {
	case faults.ClockJump:
		m.clock.jump(f.Amount)
	case faults.ClockDrift:
		m.clock.drift(f.DriftPPM)
		return func() { m.clock.drift(0) }
	case faults.WatchdogDrift:
		m.machine.DriftWatchdog(f.DriftPPM)
		return func() { m.machine.DriftWatchdog(0) }
	case faults.ClockFreeze:
		m.clock.stop(true)
		return func() { m.clock.stop(false) }
	default:
		m.pool.unknown(f)
	}
	return nil
}

func (p *pool) hitDisk(f *faults.Fault, m *member) error {
	if f.Kind == faults.StorageCut {
		m.cutStorage(f.Storage, true)
		p.ends(f, func() { m.cutStorage(f.Storage, false) })
		return nil
	}
	disks, name := m.machine.Storage, f.VM
	if p.script.OnSystemDisk(f) {
		name, m.badSystemDisk = storage.System, true
	} else if !disks.Has(name) {
		return scenarios.ErrNoCopy
	}
	switch f.Kind {
	case faults.DiskCorrupt:
		if v := p.vmNamed(name); v != nil && v.points != nil {
			v.points.corrupted = true
		}
		return disks.Corrupt(name)
	case faults.DiskLyingFlush:
		disks.Lie(name, true)
		p.ends(f, func() { disks.Lie(name, false) })
	case faults.DiskHeal:
		disks.Heal(name)
	default:
		scenarios.InjectHealth(p, p.script, f, func(change func(*disk.Health)) { disks.Change(name, change) })
	}
	return nil
}

// ChangeWire implements scenarios.Pool.
func (p *pool) ChangeWire(from, to model.NodeID, link model.Link, change func(*sim.Wire)) {
	p.network.Change(address(byte(from), link), address(byte(to), link), func(w *sim.Wire) {
		w.Bandwidth /= writeRatio
		change(w)
		w.Bandwidth *= writeRatio
	})
}

// CutLAN implements scenarios.Pool.
func (p *pool) CutLAN(host model.NodeID, cut bool) { p.member(host).machine.CutLAN(cut) }

// HealAll implements scenarios.Pool.
func (p *pool) HealAll() {
	p.network.Heal()
	for _, c := range p.clones {
		c.powerOff(faults.UnsyncedLost)
	}
	for _, v := range p.vms {
		p.hang(v, false)
		if p.noteAge(v); v.points != nil {
			v.recoveryAge = v.points.longest
		}
	}
	for _, m := range p.members {
		m.heal()
	}
	p.clearFaults()
	p.startAll()
}

func (m *member) heal() {
	m.control(func(c *controls) { c.crashIn, c.delay = 0, 0 })
	m.stopDaemon(false)
	m.setOld(false)
	m.freeze(false)
	m.clock.stop(false)
	m.clock.drift(0)
	m.machine.DriftWatchdog(0)
	m.cutStorage("", false)
	m.machine.CutLAN(false)
	m.machine.SetNIC(true)
	m.machine.FailCreates(0)
	m.machine.HalfCreates(0)
	m.machine.HangToolstack(false)
	m.machine.Storage.Heal(storage.System)
	for _, v := range m.pool.vms {
		m.machine.Storage.Heal(v.Name)
	}
	m.powerOn()
}
