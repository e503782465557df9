package certify

import (
	"time"

	"holdfast/reports"
	"holdfast/reports/check"
	"holdfast/reports/history"
	"holdfast/xen/qualify/workload"
)

// noPause is the script's time below which a pause is none: emulated hosts pause for that long by themselves.
const noPause = 100 * time.Millisecond

// recovery finds the longest pause that ends after the first fault, and returns which fault led to it and how long it took from there to the first answer;
// -1: none came any more. It is 0 if there was no pause that is longer than least.
//
// At the instant quiet clients were told to begin nothing more. That they were silent from then until the last reads, at
// reread, is no pause of the service. A pause that was open then was longer. If the last reads found the service back,
// nobody knows by how much, and late says so.
func recovery(h *history.History, faults []time.Duration, quiet, reread, least time.Duration) (fault, d time.Duration, late bool) {
	begin, length := check.PauseAt(h, faults[0], quiet)
	for _, at := range faults { // the first one within the pause, or else the latest before
		if at > begin+length {
			break
		}
		if fault = at; at >= begin {
			break
		}
	}
	if length >= least && begin+length < quiet {
		return fault, max(begin+length-fault, 0), false
	}
	var first *history.Operation // that was answered afterwards
	for i := range h.Operations {
		o := &h.Operations[i]
		if check.Answered(o) && time.Duration(o.ReturnTime) >= quiet && (first == nil || o.ReturnTime < first.ReturnTime) {
			first = o
		}
	}
	if first == nil {
		return fault, -1, false
	}
	switch waited := time.Duration(first.CallTime) - reread; {
	case length < least:
		return fault, 0, false
	case waited < 0 || waited > 2*workload.Redial: // a client was waiting for it
		return fault, time.Duration(first.ReturnTime) - fault, false
	}
	return fault, max(quiet-fault, 0), true
}

// serviceOf measures the answers that clients got from the beginning to an instant.
func serviceOf(h *history.History, end time.Duration) Service {
	var latencies []int64
	for i := range h.Operations {
		o := &h.Operations[i]
		if check.Answered(o) && o.ReturnTime > 0 && time.Duration(o.ReturnTime) <= end {
			latencies = append(latencies, o.ReturnTime-o.CallTime)
		}
	}
	d := reports.DelayOf(latencies)
	return Service{Seconds: end.Seconds(), Operations: len(latencies), P50NS: d.P50NS, P99NS: d.P99NS, MaxNS: d.MaxNS}
}
