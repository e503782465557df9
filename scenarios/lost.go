package scenarios

import (
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/reports/check"
	"holdfast/reports/history"
	"holdfast/scenarios/script"
	"holdfast/sim"
)

// lose returns the history as it must be linearizable after starts of the VM from its recovery copy. Exactly what
// was not in the recovery point is lost:
//
//	returned before the first write that the copy lacks        it must be there
//	called after the last write that the copy has, and         it must not be there: as an operation that failed,
//	returned before the start                                  its value was never written
//	called before, returned after, but before the start        it may be there or not, as if nobody had answered;
//	                                                           what it read may be lost with the rest
//	everything else                                            as ever
func lose(h *history.History, cuts []sim.Cut, zero model.Time) *history.History {
	if len(cuts) == 0 {
		return h
	}
	out := *h
	out.Operations = slices.Clone(h.Operations)
	process := int64(0)
	for i := range out.Operations {
		process = max(process, out.Operations[i].Process)
	}
	for _, c := range cuts {
		// What was called before the script's clock began has 0 for its time.
		lo, hi, start := max(c.Lo.Sub(zero), 0), c.Hi.Sub(zero), c.At.Sub(zero)
		for i := range out.Operations {
			o := &out.Operations[i]
			returned := time.Duration(o.ReturnTime)
			if o.Status == history.Unknown || o.Status == history.Fail || returned < hi || returned >= start {
				continue
			}
			if time.Duration(o.CallTime) > lo || o.Func.Observes() || o.Status == history.Refused {
				o.Status = history.Fail
			} else {
				process++ // who does not know the outcome goes on as somebody else
				o.Status, o.Return, o.ReturnTime, o.Process = history.Unknown, history.Never, 0, process
			}
		}
	}
	return &out
}

// countLost counts the changes that lose undid, and those of which nobody knows.
func countLost(before, after *history.History) (undone, open int) {
	for i := range before.Operations {
		o := &before.Operations[i]
		if o.Status != history.OK || o.Func.Observes() {
			continue
		}
		switch after.Operations[i].Status {
		case history.Fail:
			undone++
		case history.Unknown:
			open++
		}
	}
	return undone, open
}

// losses counts the answered changes of a VM that were missing afterwards.
type losses struct {
	total      int
	accepted   int // of them, by whoever may accept that
	inFailOver int // of these, by the recovery point
}

// judgeLosses checks a history of which the world knows what could not be kept. If an operator accepted a loss and the script says so, the verdict is
// about the rest.
func (r *run) judgeLosses(h *history.History, id model.VMID) (v check.Verdict, err error) {
	vm, l := r.script.VMs[id-1].Name, &r.losses[id-1]
	point := lose(h, r.of(id).Cuts, r.zero)
	memory := lose(point, r.of(id).MemoryCuts, r.zero)
	undone, open := countLost(h, point)
	gone, _ := countLost(point, memory)
	*l = losses{total: undone + gone, accepted: undone, inFailOver: undone}
	if r.permits(script.ExpectStateLost, vm) {
		l.accepted += gone
	}
	if v, err = check.Check(memory, r.opt.Limits); err != nil || v.Result != check.Illegal {
		if undone+open > 0 && v.Message == "" {
			v.Message = fmt.Sprintf("without what the recovery point lacked: %d answered changes are lost, %d more may be", undone, open)
		}
		return v, err
	}
	rest, missing, _ := check.Forget(memory, r.opt.Limits)
	l.total += missing
	if missing == 0 || !r.accepted[id-1] || !r.permits(script.ExpectLost, vm) {
		return v, nil
	}
	without, err := check.Check(rest, r.opt.Limits)
	if err != nil || without.Result != check.Linearizable {
		return v, err
	}
	l.accepted += missing
	without.Message = fmt.Sprintf("without what an operator accepted to lose: %d answered changes", missing)
	return without, nil
}

// accept notes that an operator's order may lose answered changes of a VM, or, with 0, of all.
func (r *run) accept(vm model.VMID) {
	for i := range r.accepted {
		if vm == 0 || int(vm) == i+1 {
			r.accepted[i] = true
		}
	}
}
