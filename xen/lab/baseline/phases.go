package baseline

import (
	"context"
	"fmt"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/reports"
	"holdfast/scenarios"
	scripts "holdfast/scenarios/baseline"
	"holdfast/sim"
	"holdfast/xen/lab/certify"
)

// powerLoss is the script whose recovery is looked at part by part.
const powerLoss = "power-loss-ft"

// writePhases writes where the time goes between a loss of power and the next answer, with each driver and on the simulator. Times are the
// script's, so that fast and slow hosts can be compared.
func writePhases(b *strings.Builder, all map[Case][]Trial, drivers []string) error {
	var rows strings.Builder
	for _, driver := range drivers {
		var list []certify.Phases
		for _, t := range all[Case{driver, powerLoss}] {
			if p := t.Real.Phases; p != nil {
				list = append(list, scaled(p, t.Real.Factor()))
			}
		}
		if len(list) > 0 {
			writeRow(&rows, driver, list)
		}
	}
	if rows.Len() == 0 {
		return nil
	}
	simulated, err := simulate(simulatedRuns)
	if err != nil {
		return err
	}
	b.WriteString("\n| `" + powerLoss + "` phases | Runs | Detection, ms | Decision, ms | Activation, ms | First reply, ms | Total after detection, ms |\n|---|---|---|---|---|---|---|\n")
	writeRow(b, "holdfast, simulated", simulated)
	b.WriteString(rows.String())
	return nil
}

// scaled puts phases on the script's clock.
func scaled(p *certify.Phases, factor float64) certify.Phases {
	by := func(ns int64) int64 { return int64(float64(ns) / factor) }
	return certify.Phases{DetectNS: by(p.DetectNS), DecideNS: by(p.DecideNS), ActivateNS: by(p.ActivateNS), AnswerNS: by(p.AnswerNS)}
}

// writeRow writes the medians of each part. A part that nobody tells belongs to the next one.
func writeRow(b *strings.Builder, name string, list []certify.Phases) {
	column := func(of func(p *certify.Phases) int64) string {
		var values []int64
		for i := range list {
			values = append(values, of(&list[i]))
		}
		if m := median(values); m > 0 {
			return milliseconds(m)
		}
		return "–"
	}
	fmt.Fprintf(b, "| %s | %d | %s | %s | %s | %s | %s |\n", name, len(list),
		column(func(p *certify.Phases) int64 { return p.DetectNS }), column(func(p *certify.Phases) int64 { return p.DecideNS }),
		column(func(p *certify.Phases) int64 { return p.ActivateNS }), column(func(p *certify.Phases) int64 { return p.AnswerNS }),
		column((*certify.Phases).AfterNoticed))
}

// simulatedRuns is how many seeds the simulator's medians are made of.
const simulatedRuns = 5

// simulate runs the script on the simulator.
func simulate(runs int) (list []certify.Phases, err error) {
	for seed := range uint64(runs) {
		s, err := scripts.Get(powerLoss)
		if err != nil {
			return nil, err
		}
		w := &watcher{}
		result, err := scenarios.Run(context.Background(), s, scenarios.Options{Seed: seed + 1, Watch: w})
		if err != nil {
			return nil, err
		}
		if result.Outcome != reports.Pass || len(result.Measures.RTO) != 1 {
			return nil, fmt.Errorf("%s does not pass on the simulator with seed %d: %v", powerLoss, seed+1, result.Failures)
		}
		list = append(list, w.phases(time.Duration(result.Measures.RTO[0])))
	}
	return list, nil
}

// watcher notes when the simulated pool came how far.
type watcher struct {
	world       *sim.World
	zero        model.Time
	fault, runs time.Duration
}

func (w *watcher) Begin(world *sim.World) { w.world, w.zero = world, world.Now() }

func (w *watcher) Stage(at time.Duration, _ model.VMID, stage sim.Stage, _ model.NodeID) {
	if stage == sim.StagePromoted && w.runs == 0 {
		w.runs = at
	}
}

func (w *watcher) Fault(m *scenarios.Moment) { w.fault = m.At }
func (w *watcher) Heal(time.Duration)        {}
func (w *watcher) End(time.Duration)         {}

func (w *watcher) phases(recovery time.Duration) certify.Phases {
	noticed, decided := w.fault, w.runs
	for _, n := range w.world.Notices() {
		if at := n.At.Sub(w.zero); n.Kind == model.NoticeSuspected && at > w.fault && at < w.runs {
			noticed = at
			break
		}
	}
	for _, c := range w.world.Changes(w.world.VM("db")) {
		if at := c.At.Sub(w.zero); c.Config.Cause == pool.KindPromote && at > w.fault {
			decided = at
			break
		}
	}
	return certify.Phases{
		DetectNS: int64(noticed - w.fault), DecideNS: int64(decided - noticed), ActivateNS: int64(w.runs - decided), AnswerNS: int64(w.fault + recovery - w.runs),
	}
}
