package overrides

import (
	"encoding/json"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// format is the version of the document and of the file.
const format = 1

// document is the pool's list of changes, the oldest first. Closed ones stay, so that a member which returns later does not reopen them.
type document struct {
	Format  int      `json:"format"`
	Changes []Change `json:"changes"`
}

var documentKey = model.DocumentKey{Number: node.DocumentOverrides}

// published returns the changes in a state's document.
func published(state *pool.State) []Change {
	var d document
	if err := json.Unmarshal([]byte(state.Document(documentKey).Data), &d); err != nil {
		return nil // there is none
	}
	return d.Changes
}

// merge adds reports to a list, which it may modify. Of two reports of one change, that of the newer generation counts.
func merge(list []Change, reports ...Change) []Change {
	for _, report := range reports {
		i := slices.IndexFunc(list, func(c Change) bool { return c.isSame(report) })
		if i < 0 {
			list = append(list, report)
			continue
		}
		known := list[i]
		switch {
		case report.Gen <= known.Gen:
		case report.Newest != known.Newest && known.Closed:
			list[i] = reopen(known, report)
		case report.VM == 0 && !slices.Equal(report.Undone, known.Undone): // the operator has not accepted these
			list[i] = report
		default:
			list[i] = report
			list[i].NameTaken, list[i].Closed = known.NameTaken, known.Closed
		}
		list[i].Key = known.Key
		list[i].Reporters = known.Reporters | report.Reporters
	}
	return list
}

// reopen returns a report which shows that an operator has closed a change on outdated data. The name and the devices that were
// protected then count as taken, or they would close it again at once.
func reopen(closed, report Change) Change {
	report.NameTaken = true
	report.Devices = slices.Clone(report.Devices)
	for i, device := range report.Devices {
		if slices.ContainsFunc(closed.Devices, func(d Device) bool { return d.Reused && d.Host == device.Host }) {
			report.Devices[i].Taken = true
		}
	}
	return report
}

// closeResolved closes the changes that operators have dealt with, by protecting a dropped VM again or by removing another one.
func closeResolved(list []Change, state *pool.State) {
	uses := sync.OnceValue(state.Uses) // it decodes every definition, and most pools never need that
	for i := range list {
		c := &list[i]
		if c.Kind != Dropped {
			c.Closed = c.Closed || c.VM != 0 && state.VM(c.VM).Gen == 0
			continue
		}
		c.Devices = slices.Clone(c.Devices) // other lists share them
		for j, d := range c.Devices {
			c.Devices[j].Reused = d.Reused || !d.Taken && d.isAmong(uses())
		}
		allReused := len(c.Devices) > 0 && !slices.ContainsFunc(c.Devices, func(d Device) bool { return !d.Reused })
		if !c.Closed {
			c.Closed = allReused || !c.NameTaken && hasName(uses(), c.Name)
		}
	}
}

// maxBytes is the size up to which the document takes new changes. The rest of its room is for their flags.
const maxBytes = model.MaxDocument / 2

// addReports merges as many reports into a list as there is room for, and returns the others. It drops the oldest closed changes to
// make room.
func addReports(list, reports []Change) (merged, left []Change) {
	for i, report := range reports {
		next := merge(slices.Clone(list), report)
		for len(next) > 1 && len(node.Create(documentKey, next).Data) > maxBytes {
			closed := slices.IndexFunc(next, func(c Change) bool { return c.Closed })
			if closed < 0 {
				return list, reports[i:]
			}
			next = slices.Delete(next, closed, closed+1)
		}
		list = next
	}
	return list, nil
}
