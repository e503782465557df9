package scenarios

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/reports"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/sim/guest"
)

// simulation is the simulator's Pool.
type simulation struct {
	*sim.World
	script *script.Script
	opt    Options
	hung   []bool // VMs whose guest was last made to hang for good
	// recoveryAge is for each VM the highest age of its recovery point in the part with faults.
	recoveryAge []time.Duration
}

// Start makes the world that the script describes.
func (w *simulation) Start(vms []sim.VM) error {
	s := w.script
	w.hung = make([]bool, len(s.VMs))
	opt := sim.Options{
		Seed: w.opt.Seed, Witness: s.Witness.Name, VMs: vms, Voters: s.Voters, Bandwidth: s.Bandwidth, Timing: Timing(s), Policies: policies(s), SyncTime: w.opt.SyncTime,
	}
	opt.Documents = w.opt.Seed%2 == 0
	for _, h := range s.Hosts {
		opt.Hosts = append(opt.Hosts, h.Name)
		if h.Spare {
			opt.Spares = append(opt.Spares, h.Name)
		}
	}
	opt.Overlap, opt.OneMark = overlap(w.opt.Seed, opt.Hosts)
	if s.Witness.Spare {
		opt.Spares = append(opt.Spares, s.Witness.Name)
	}
	var err error
	w.World, err = sim.New(opt)
	return err
}

// overlap returns whether epochs may overlap with a seed, and the hosts that cannot do it. Of eight seeds, one has no overlap, and one
// has it on all hosts but one. It depends on nothing else, so that a campaign's failure is replayed from its script and seed.
func overlap(seed uint64, hosts []string) (on bool, except []string) {
	if seed%8 == 7 {
		except = []string{hosts[seed/8%uint64(len(hosts))]}
	}
	return seed%8 != 0, except
}

// Begin implements Pool.
func (w *simulation) Begin(onStage func(model.VMID, sim.Stage, model.NodeID)) {
	w.ResetMeasures()
	for i := range w.script.VMs {
		w.ResetRecoveryAge(model.VMID(i + 1))
	}
	w.OnStage = onStage
}

// ChangeWire implements Pool.
func (w *simulation) ChangeWire(from, to model.NodeID, link model.Link, change func(*sim.Wire)) {
	change(w.Wire(from, to, link))
}

func (w *simulation) noteRecoveryAges() {
	for i := range w.script.VMs {
		_, longest := w.RecoveryAge(model.VMID(i + 1))
		w.recoveryAge = append(w.recoveryAge, longest)
	}
}

// Finish implements Pool.
func (w *simulation) Finish() *Record {
	w.CheckEnd()
	r := &Record{TraceHash: fmt.Sprintf("%016x", w.Trace()), Events: int64(w.Events()), Violations: w.Violations(), Notices: w.Notices()}
	r.MembersUnsettled = w.MembersUnsettled()
	sample, packets, longest := w.OutputDelays()
	r.OutputDelay = reports.DelayOf(sample)
	r.OutputDelay.Count, r.OutputDelay.MaxNS = packets, longest
	r.Checkpoints, r.Suspended, r.LongestSuspended = w.Captures()
	for i := range w.script.VMs {
		vm := model.VMID(i + 1)
		r.VMs = append(r.VMs, VMRecord{
			Changes: w.Changes(vm), Spans: w.Spans(vm), Boots: w.Boots(vm), Serving: w.Serving(vm), Redundant: w.Redundant(vm),
			GuestFault: w.GuestFault(vm), MemoryLosses: w.MemoryLosses(vm), MemoryCuts: w.MemoryCuts(vm), Cuts: w.Cuts(vm), RecoveryAge: w.recoveryAge[i],
		})
	}
	return r
}

// Timing returns the engine's settings for a script: those that it tunes, and the defaults that scripts are written for.
func Timing(s *script.Script) sim.Timing {
	t := sim.DefaultTiming()
	t.Engine.Heartbeat = s.Value(script.SettingHeartbeat)
	t.Engine.SuspectAfter = s.Value(script.SettingSuspectAfter)
	t.Engine.PromoteWait = s.Value(script.SettingPromoteWait)
	t.Engine.ColdStartAfter = s.Value(script.SettingColdStartAfter)
	t.Engine.MTBF = s.Value(script.SettingMTBF)
	t.Engine.HangAfter = s.Value(script.SettingHangAfter)
	t.Engine.RehomeAfter = s.Value(script.SettingRehomeAfter)
	t.Engine.VoterLostAfter = s.Value(script.SettingVoterLostAfter)
	t.Engine.RepairAfter = s.Value(script.SettingMendAfter)
	t.Lease.Timeout = s.Value(script.SettingLeaseTimeout)
	t.Lease.Every = t.Lease.Timeout / 4
	t.IOTimeout = s.Value(script.SettingIOTimeout)
	t.Compare = s.Value(script.SettingCompareEvery)
	t.AckTimeout = s.Value(script.SettingAckTimeout)
	t.EpochMax = s.Value(script.SettingEpochMax)
	t.Epoch = s.Value(script.SettingEpoch)
	t.EpochIdle = s.Value(script.SettingEpochIdle)
	t.OutputLease = s.Value(script.SettingOutputLease)
	t.Tickets = s.Value(script.SettingTickets)
	return t
}

func level(l script.Level) model.Level {
	switch l {
	case script.LevelFT:
		return model.LevelFT
	case script.LevelHA:
		return model.LevelHA
	case script.LevelNone:
		return model.LevelNone
	default:
		return model.LevelRestart
	}
}

func service(s script.Service) guest.Service {
	switch s {
	case script.ServiceBank:
		return guest.Bank
	case script.ServiceLog:
		return guest.Log
	default:
		return guest.Registers
	}
}
