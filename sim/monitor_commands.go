package sim

import (
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// given is a command that a member took.
type given struct {
	command     model.Command
	by          model.NodeID
	incarnation uint64 // of the member's daemon
	at          model.Time
	answered    bool
}

// answerSlack is how much longer than a command may take its answer may take. The command may have been passed on, or
// asked of a majority that is lost just then.
const answerSlack = 10 * time.Second

// give hands a command to a member, with a number of its own.
func (w *World) give(m *member, o model.Command) {
	if !m.running() {
		return
	}
	list := &w.monitor.commands
	o.ID = uint64(len(*list) + 1)
	*list = append(*list, given{command: o, by: m.id, incarnation: m.incarnation, at: w.now})
	m.tell(&model.Event{Kind: model.EventOperator, Command: o})
}

// answers checks that a command has one answer, at the member that took it (R10).
func (o *monitor) answers(m *member, n *model.Notice) {
	if n.Command == 0 || n.Kind != model.NoticeDone && n.Kind != model.NoticeRefused {
		return
	}
	if n.Command > uint64(len(o.commands)) {
		o.w.violation("R10", n.VM, fmt.Sprintf("%s answers order %d, which nobody gave", m.name, n.Command))
		return
	}
	g := &o.commands[n.Command-1]
	if g.answered || g.by != m.id || g.incarnation != m.incarnation {
		o.w.violation("R10", n.VM, fmt.Sprintf("%s answers order %d again: %v, %s", m.name, n.Command, n.Kind, n.Detail))
	}
	g.answered = true
}

// unanswered checks that no command is left without an answer while the daemon lives that took it (R10).
func (o *monitor) unanswered() {
	for i := range o.commands {
		g := &o.commands[i]
		m, due := o.w.nodes[g.by], g.at.Add(g.command.Patience()+answerSlack)
		if !g.answered && m.incarnation == g.incarnation && m.steady(g.at) && o.w.now >= due {
			o.w.violation("R10", g.command.VM, fmt.Sprintf("order %d, given to %s at %v, is neither carried out nor refused", i+1, m.name, time.Duration(g.at)))
		}
	}
}

// forgetVMs drops what is known of VMs that were forgotten. Who has not heard of that still has their configurations.
func (o *monitor) forgetVMs(state *pool.State) {
	for _, p := range state.Forgotten() {
		v := &o.vms[p.VM]
		if v.past >= p.Gen {
			continue
		}
		if v.newest().Gen > p.Gen {
			v.past = p.Gen
			continue
		}
		for i := range v.writes {
			o.w.drop(v.writes[i].att)
		}
		*v = watch{past: p.Gen, starts: slices.Clone(v.starts)}
		o.points[p.VM] = points{}
	}
}
