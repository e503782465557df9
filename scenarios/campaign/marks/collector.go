package marks

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/sim"
)

// lanes are what a VM goes through at the same time: its checkpoints, its configurations, the points of its recovery copy, and
// the overlap of two epochs.
const (
	checkpoints = iota
	configurations
	points
	overlaps
	numLanes
)

// stages are those that a VM can be hit at. One without a name ends what its lane was at.
var stages = []struct {
	stage      sim.Stage
	lane       int
	name, text string
}{
	{sim.StageCaptured, checkpoints, "captured", "a checkpoint was taken and not sent"},
	{sim.StageSent, checkpoints, "sent", "a checkpoint was on its way"},
	{sim.StageReceived, checkpoints, "received", "a checkpoint was received and not yet one unit"},
	{sim.StageSealed, checkpoints, "sealed", "a checkpoint was sealed and not acknowledged"},
	{sim.StageAcknowledged, checkpoints, "acknowledged", "an acknowledgement was on its way"},
	{sim.StageReleased, checkpoints, "", ""},

	{sim.StagePromoteProposed, configurations, "promotion", "the secondary had proposed to take over"},
	{sim.StageStartProposed, configurations, "start", "the log was asked for a boot"},
	{sim.StageExposeProposed, configurations, "exposure", "the primary had asked to go on alone"},
	{sim.StageExposed, configurations, "exposed", "the VM had one copy only"},
	{sim.StageResync, configurations, "resync", "a copy was brought up to date"},
	{sim.StageAttachProposed, configurations, "attach", "a copy was about to count as in sync"},
	{sim.StageClaimed, configurations, "claim", "a host had claimed the VM on shared storage and not started it"},
	{sim.StageProtected, configurations, "", ""},

	{sim.StagePointSent, points, "point-sent", "a recovery point was on its way"},
	{sim.StagePointSealed, points, "point-sealed", "a recovery point was being applied"},
	{sim.StageFailOverProposed, points, "fail-over", "the log was asked for a start from the recovery copy"},
	{sim.StagePointApplied, points, "", ""},

	{sim.StageOverlapped, overlaps, "overlapped", "two checkpoints were unacknowledged"},
	{sim.StageReleased, overlaps, "", ""},
	{sim.StageExposed, overlaps, "", ""},
	{sim.StageStarted, overlaps, "", ""},
	{sim.StagePromoted, overlaps, "", ""},
}

type hit struct {
	name, text string
	kinds      []faults.Kind
}

// hits are what a fault can do to a host of the VM.
var hits = []hit{
	{"power", "lost power", []faults.Kind{faults.PowerOff, faults.Reboot}},
	{"daemon", "lost its daemon", []faults.Kind{faults.KillDaemon, faults.CrashDaemon}},
	{"freeze", "stood still", []faults.Kind{faults.Freeze}},
	{"cut", "was cut off", []faults.Kind{faults.Isolate, faults.Cut}},
	{"disk", "had trouble with its disk", []faults.Kind{faults.DiskError, faults.DiskHang, faults.DiskFull, faults.DiskCorrupt}},
}

// Mark is a stage × fault. Only the last of All is a stage alone: it counts the overlapped captures.
type Mark struct{ Name, Text string }

// All returns every mark.
func All() (all []Mark) {
	for _, s := range stages {
		for _, h := range hits {
			if s.name != "" {
				all = append(all, Mark{Name: s.name + "-" + h.name, Text: "a host of a VM " + h.text + " when " + s.text})
			}
		}
	}
	return append(all, Mark{Name: "overlapped-capture", Text: "a checkpoint was taken while the one before was unacknowledged"})
}

// Collector counts the marks of one run. It implements scenarios.Watcher.
type Collector struct {
	script *script.Script
	world  *sim.World
	at     [][numLanes]int // by VM, counted from 0, and lane: the mark of its stage with the first of hits; -1: none
	counts []int
}

// New returns the collector for one run of the script.
func New(s *script.Script) *Collector {
	c := &Collector{script: s, at: make([][numLanes]int, len(s.VMs)), counts: make([]int, len(All()))}
	for i := range c.at {
		c.at[i] = [numLanes]int{-1, -1, -1, -1}
	}
	return c
}

// Counts returns how often each of All was reached.
func (c *Collector) Counts() []int { return c.counts }

// Begin implements scenarios.Watcher.
func (c *Collector) Begin(w *sim.World) { c.world = w }

// Heal and End implement scenarios.Watcher.
func (c *Collector) Heal(time.Duration) {}
func (c *Collector) End(time.Duration)  {}

// Stage implements scenarios.Watcher.
func (c *Collector) Stage(_ time.Duration, vm model.VMID, stage sim.Stage, _ model.NodeID) {
	if stage == sim.StageOverlapped {
		c.counts[len(c.counts)-1]++
	}
	first := 0
	for _, s := range stages {
		if s.stage == stage && s.name == "" {
			c.at[vm-1][s.lane] = -1
		} else if s.stage == stage {
			c.at[vm-1][s.lane] = first
		}
		if s.name != "" {
			first += len(hits)
		}
	}
}

// Fault implements scenarios.Watcher.
func (c *Collector) Fault(m *scenarios.Moment) {
	hit := slices.IndexFunc(hits, func(h hit) bool { return slices.Contains(h.kinds, m.Fault.Kind) })
	if hit < 0 || c.world == nil {
		return
	}
	for i, at := range c.at {
		hosts := c.world.Config(model.VMID(i + 1)).Hosts()
		if m.Fault.VM != "" && m.Fault.VM != c.script.VMs[i].Name || !slices.ContainsFunc(m.Members, hosts.Has) {
			continue
		}
		for _, first := range at {
			if first >= 0 {
				c.counts[first+hit]++
			}
		}
	}
}
