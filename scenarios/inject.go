package scenarios

import (
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/sim"
	"holdfast/sim/disk"
)

// ends arranges for the end of a fault that lasts: after its own duration, or else after the given one, if that is not 0.
func ends(p Pool, f *faults.Fault, after time.Duration, end func()) {
	if f.For > 0 {
		after = f.For
	}
	if after > 0 {
		p.At(p.Now().Add(after), end)
	}
}

// Inject implements Pool.
func (w *simulation) Inject(f *faults.Fault, m, peer model.NodeID) error {
	switch f.Kind.Class() {
	case faults.ClassHost:
		w.hitHost(f, m)
	case faults.ClassNetwork:
		w.NIC(m, f.Kind == faults.NICUp)
		ends(w, f, 0, func() { w.NIC(m, true) })
	case faults.ClassDisk:
		return w.hitDisk(f, m)
	case faults.ClassOperator:
		w.submit(f, m, peer)
	default:
		w.hitSoftware(f, m)
	}
	return nil
}

// hitHost handles power, halts and speed of a host.
func (w *simulation) hitHost(f *faults.Fault, m model.NodeID) {
	switch f.Kind {
	case faults.PowerOff:
		w.PowerOff(m, unsynced[f.Unsynced])
		ends(w, f, 0, func() { w.PowerOn(m, false) })
	case faults.PowerOn:
		if f.OldImage {
			w.RestoreImage(m)
		} else {
			w.PowerOn(m, f.OldDisk)
		}
	case faults.Clone:
		ends(w, f, 0, w.Clone(m))
	case faults.Reboot:
		w.PowerOff(m, disk.LossDraw)
		ends(w, f, time.Millisecond, func() { w.PowerOn(m, false) })
	case faults.Freeze:
		w.Freeze(m)
		ends(w, f, 0, func() { w.Thaw(m) })
	case faults.Thaw:
		w.Thaw(m)
	case faults.SlowCPU:
		w.SlowCPU(m, f.Factor)
		ends(w, f, 0, func() { w.SlowCPU(m, 1) })
	case faults.SaveDisk:
		w.SaveDisk(m)
	case faults.ShutDown:
		w.ShutDown(m)
		ends(w, f, 0, func() { w.PowerOn(m, false) })
	}
}

var levels = map[faults.Level]model.Level{
	faults.LevelNone: model.LevelNone, faults.LevelRestart: model.LevelRestart, faults.LevelHA: model.LevelHA, faults.LevelFT: model.LevelFT,
}

var moves = map[faults.Move]model.Move{faults.MoveLive: model.MoveLive, faults.MoveShutdown: model.MoveShutdown}

// hitSoftware handles daemons, toolstacks, guests and clocks.
func (w *simulation) hitSoftware(f *faults.Fault, m model.NodeID) {
	switch f.Kind {
	case faults.KillDaemon:
		down := f.For
		if down == 0 {
			down = faults.DefaultDaemonRestart
		}
		w.KillDaemon(m, down)
	case faults.OldDaemon:
		w.OldDaemon(m, true, faults.DefaultDaemonRestart)
		ends(w, f, 0, func() { w.OldDaemon(m, false, faults.DefaultDaemonRestart) })
	case faults.StopDaemon:
		w.StopDaemon(m)
		ends(w, f, 0, func() { w.ContinueDaemon(m) })
	case faults.ContinueDaemon:
		w.ContinueDaemon(m)
	case faults.CrashDaemon:
		w.CrashDaemonAt(m, uint64(f.Effect))
	case faults.ToolstackError:
		w.ToolstackErrors(m, f.Count)
	case faults.HalfCreate:
		w.HalfCreates(m, f.Count)
	case faults.ToolstackHang:
		until := model.Never
		if f.For > 0 {
			until = w.Now().Add(f.For)
		}
		w.ToolstackHang(m, until)
	case faults.CrashVM:
		w.CrashVM(w.VM(f.VM))
	case faults.ShutDownVM:
		w.PowerOffVM(w.VM(f.VM))
	case faults.HangVM:
		vm := w.VM(f.VM)
		w.HangVM(vm)
		w.hung[vm-1] = f.For == 0
		ends(w, f, 0, func() { w.ResumeVM(vm) })
	case faults.ClockJump:
		w.ClockJump(m, f.Amount)
	case faults.ClockDrift:
		w.ClockDrift(m, f.DriftPPM)
		ends(w, f, 0, func() { w.ClockDrift(m, 0) })
	case faults.WatchdogDrift:
		w.WatchdogDrift(m, f.DriftPPM)
		ends(w, f, 0, func() { w.WatchdogDrift(m, 0) })
	case faults.ClockFreeze:
		w.ClockStop(m)
		ends(w, f, 0, func() { w.ClockResume(m) })
	}
}

// submit gives an operator's command; members are addressed by m where there is one.
func (w *simulation) submit(f *faults.Fault, m, peer model.NodeID) {
	switch f.Kind {
	case faults.Override:
		w.DeclareDead(m, peer)
	case faults.ForceStart:
		w.ForceStart(m, w.VM(f.VM))
	case faults.DiscardCopy:
		w.DiscardCopy(m, w.VM(f.VM))
	case faults.SetLevel:
		w.SetLevel(w.VM(f.VM), levels[f.Level])
	case faults.Migrate:
		w.MigrateBy(w.VM(f.VM), moves[f.Move])
	case faults.Maintain:
		w.Maintain(m, true)
		ends(w, f, 0, func() { w.Maintain(m, false) })
	case faults.ClearFaults:
		w.ClearFaults()
	case faults.MTBF:
		w.rule(f, m)
	case faults.Resume:
		w.Maintain(m, false)
	case faults.JoinHost:
		w.JoinHost(m)
	case faults.LeaveHost:
		w.LeaveHost(m)
	case faults.CommandVM:
		w.CommandVM(w.VM(f.VM))
	case faults.HandOver:
		w.HandOver(w.VM(f.VM))
	case faults.ReplaceHome:
		w.ReplaceHome(w.VM(f.VM), m, peer)
	case faults.FailOver:
		w.FailOver(m, w.VM(f.VM))
	case faults.FailBack:
		w.FailBack(m, w.VM(f.VM))
	case faults.TestFailOver:
		w.TestFailOver(m, w.VM(f.VM))
	case faults.AddRecovery:
		w.AddRecovery(w.VM(f.VM), m, f.Amount)
	case faults.RemoveRecovery:
		w.RemoveRecovery(w.VM(f.VM))
	case faults.StopVM:
		w.StopVM(w.VM(f.VM))
	case faults.StartVM:
		w.StartVM(w.VM(f.VM))
	case faults.ForgetVM:
		w.ForgetVM(w.VM(f.VM))
	case faults.WriteDocument:
		w.WriteDocument(w.VM(f.VM))
	case faults.JoinWitness:
		w.JoinWitness(w.Member(w.script.Witness.Name))
	case faults.LeaveWitness:
		w.LeaveHost(w.Member(w.script.Witness.Name))
	}
}

// parts and modes are the engine's words for those of scripts.
var (
	parts = map[faults.Part]model.Component{
		faults.PartHost: model.ComponentHost, faults.PartNIC: model.ComponentNIC, faults.PartDisk: model.ComponentDisk, faults.PartVM: model.ComponentVM,
	}
	modes = map[faults.Repair]model.RepairMode{faults.RepairAlways: model.RepairAlways, faults.RepairNever: model.RepairNever}
)

// RuleOf returns the command that a fault of the kind MTBF stands for, without its member and VM.
func RuleOf(f *faults.Fault) model.Command {
	return model.Command{Kind: model.CommandRepair, Component: parts[f.Part], Repair: model.Repair{Mode: modes[f.Repair], MTBF: f.Amount}}
}

// rule states when a component is taken out of service.
func (w *simulation) rule(f *faults.Fault, m model.NodeID) {
	o := RuleOf(f)
	if f.Part != faults.PartVM {
		o.Node = m
	}
	if f.Part >= faults.PartDisk {
		o.VM = w.VM(f.VM)
	}
	w.StateRule(o)
}

// HealAll ends every fault that is in effect. A guest that hangs for good nobody mends but the engine, which boots it anew.
func (w *simulation) HealAll() {
	for i, forever := range w.hung {
		if !forever {
			w.ResumeVM(model.VMID(i + 1))
		}
	}
	w.StopClones()
	w.ClearFaults()
	w.StartAll()
	for a := model.NodeID(1); a <= memberCount(w.script); a++ {
		for b := model.NodeID(1); b <= memberCount(w.script); b++ {
			for l := model.LinkA1; l < model.NumLinks; l++ {
				*w.Wire(a, b, l) = sim.Wire{}
			}
		}
		w.CrashDaemonAt(a, 0)
		w.ContinueDaemon(a)
		w.OldDaemon(a, false, faults.DefaultDaemonRestart)
		w.Thaw(a)
		w.SlowCPU(a, 1)
		w.ChangeSystemDisk(a, func(h *disk.Health) { *h = disk.Health{} })
		w.ClockResume(a)
		w.ClockDrift(a, 0)
		w.WatchdogDrift(a, 0)
		w.cutStorage("", a, false)
		w.CutLAN(a, false)
		w.NIC(a, true)
		w.ToolstackErrors(a, 0)
		w.HalfCreates(a, 0)
		w.ToolstackHang(a, w.Now())
		for i := range w.script.VMs {
			if int(a) <= len(w.script.Hosts) {
				w.HealDisk(a, model.VMID(i+1))
			}
		}
		w.PowerOn(a, false)
	}
}
