// Package events keeps what a member tells its operators, and words the engine's notices.
package events

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// skipped is how many numbers a life leaves out. The last one may have told events that did not reach the disk, and cursors name those.
	skipped = 1000
	// kept is how many events are kept at least.
	kept = 5000
	// repeated is for how long the same word about the same thing is not said again.
	repeated = 10 * time.Minute
)

// Weight is how much an event matters.
type Weight = v1.Event_Weight

// The weights.
const (
	Detail   = v1.Event_DETAIL
	Normal   = v1.Event_NORMAL
	Warning  = v1.Event_WARNING
	Critical = v1.Event_CRITICAL
)

// KindOrder is the kind of event that tells of an order.
const KindOrder = "order"

// Log is what this member has to tell, the oldest first. They may be used from several goroutines.
type Log struct {
	member string // whose they are
	file   chronicle

	mu    sync.Mutex
	list  []*v1.Event
	first uint64        // the least number of this life
	newer chan struct{} // closed with the next event
}

// Open reads the events of earlier incarnations from a folder. refuge is a file in memory for those that the disk did not take, or empty.
func Open(member, folder, refuge string, log *slog.Logger) *Log {
	e := &Log{}
	e.member, e.newer = member, make(chan struct{})
	e.file.path, e.file.refuge, e.file.log = filepath.Join(folder, File), refuge, log
	e.file.read(func(event *v1.Event) {
		if event.Number > e.last() {
			e.append(event)
			e.first = event.Number + skipped
		}
	})
	return e
}

// unsteady are the kinds of event that a busy machine, or a loose cable, brings about again and again.
var unsteady = map[string]bool{
	"suspected": true, "heard": true, "link-down": true, "link-up": true, "exposed": true, "degraded": true, "protected": true,
	"proposed": true, "refused": true, "resync": true, "copied": true, "attached": true, "fault-counted": true, "redirected": true, "direct": true,
}

// again is behind the text of an event that stands for several.
const again = " That comes again and again: journalctl -u holdfastd has each time."

// related reports whether two events are about the same VM, or else the same member. What begins for a VM on one member may end on another.
func related(a, b *v1.Event) bool { return a.Vm == b.Vm && (a.Vm != "" || a.Member == b.Member) }

// sideBySide reports whether two events warn of different members. Then neither ends what the other has told.
func sideBySide(a, b *v1.Event) bool {
	return a.Member != b.Member && min(a.Weight, b.Weight) >= Warning
}

// alike reports whether two events tell the same of the same.
func alike(a, b *v1.Event) bool {
	return a.Kind == b.Kind && a.Vm == b.Vm && a.Member == b.Member && strings.TrimSuffix(a.Text, again) == strings.TrimSuffix(b.Text, again)
}

// append puts an event behind the others. Of those that come again and again the first and the last one stay, so that they do not push out what matters.
// Others may be reading the list: it is made anew.
func (e *Log) append(event *v1.Event) {
	if i := e.before(event); i >= 0 {
		e.list = slices.Concat(e.list[:i], e.list[i+1:])
		event.Text = strings.TrimSuffix(event.Text, again) + again
	}
	e.list = append(e.list, event)
}

// before returns the place of the event that one like it takes, -1 for none: the second of three, with less than a while between them.
func (e *Log) before(event *v1.Event) int {
	later, place := event, -1
	for i := len(e.list) - 1; i >= 0 && unsteady[event.Kind]; i-- {
		old := e.list[i]
		if later.Time.AsTime().Sub(old.Time.AsTime()) > repeated {
			return -1
		}
		if !alike(old, event) {
			continue
		}
		if place >= 0 {
			return place
		}
		if later, place = old, i; strings.HasSuffix(old.Text, again) {
			return place
		}
	}
	return -1
}

func (e *Log) last() uint64 {
	if len(e.list) == 0 {
		return 0
	}
	return e.list[len(e.list)-1].Number
}

// add tells an event, unless just that was the last word on the matter, a moment ago.
func (e *Log) add(event *v1.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	for i := len(e.list) - 1; event.Kind != KindOrder && i >= 0 && now.Sub(e.list[i].Time.AsTime()) < repeated; i-- {
		if old := e.list[i]; related(old, event) && !sideBySide(old, event) && old.Weight > v1.Event_DETAIL && old.Kind != KindOrder {
			if alike(old, event) {
				return
			}
			break
		}
	}
	event.Number, event.Time = max(e.last()+1, e.first), timestamppb.New(now)
	e.append(event)
	if len(e.list) > 2*kept {
		e.list = slices.Clone(e.list[len(e.list)-kept:])
	}
	e.file.keep(e.list)
	close(e.newer)
	e.newer = make(chan struct{})
}

// Close writes the remaining events.
func (e *Log) Close() {
	e.mu.Lock()
	all := e.list
	e.mu.Unlock()
	e.file.shelter(all)
	e.file.close()
}

// Cursor names this member's newest event.
func (e *Log) Cursor() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.cursorAt(e.last())
}

func (e *Log) cursorAt(number uint64) string {
	return e.member + ":" + strconv.FormatUint(number, 10)
}

// After returns the events behind a cursor, the cursor behind them, and a channel that is closed with the next one.
// anew says that the cursor is not one of this member's, or too old.
func (e *Log) After(cursor string) (list []*v1.Event, next string, anew bool, newer <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	colon := strings.LastIndexByte(cursor, ':') // the member's name may have some too
	number, err := strconv.ParseUint(cursor[colon+1:], 10, 64)
	first := 0
	switch {
	case cursor == "":
	case err != nil || cursor[:max(colon, 0)] != e.member || number > e.last() || len(e.list) > 0 && number+1 < e.list[0].Number:
		anew = true
	default:
		for first < len(e.list) && e.list[first].Number <= number {
			first++
		}
	}
	return e.list[first:len(e.list):len(e.list)], e.cursorAt(e.last()), anew, e.newer
}

// Filter returns the events of a list that somebody asks for.
func Filter(list []*v1.Event, since time.Time, about string, all bool) (found []*v1.Event) {
	for i, event := range list {
		told := all || event.Weight > v1.Event_DETAIL && !covered(list, i)
		if told && !event.Time.AsTime().Before(since) && (about == "" || event.Vm == about || event.Member == about) {
			found = append(found, event)
		}
	}
	return found
}

// Mentions reports whether anything is told of a VM or member.
func (e *Log) Mentions(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.ContainsFunc(e.list, func(event *v1.Event) bool { return event.Vm == name || event.Member == name })
}

// together is within what time events are parts of one.
const together = 15 * time.Second

// whole is the kind of event of which another one is only a part, if both come together and none of the kind apart lies between them.
type whole struct{ kind, apart string }

// wholes are those of each kind. A host that is off has no links either. That a VM has one copy only is no news when it has two again.
var wholes = map[string]whole{
	"link-down": {"suspected", "heard"}, "link-up": {"heard", "link-down"}, "degraded": {"exposed", "protected"}, "exposed": {kind: "protected"},
}

// covered reports whether an event of a list is only a part of another one.
func covered(list []*v1.Event, i int) bool {
	part := list[i]
	of, at := wholes[part.Kind], part.Time.AsTime()
	for _, step := range []int{-1, 1} {
		for j := i + step; of.kind != "" && j >= 0 && j < len(list) && list[j].Time.AsTime().Sub(at).Abs() < together; j += step {
			if !related(list[j], part) {
				continue
			}
			if list[j].Kind == of.apart {
				break
			}
			if list[j].Kind == of.kind && (of.kind != "protected" || step > 0) {
				return true
			}
		}
	}
	return false
}

// Say tells people something about a VM or a member.
func (e *Log) Say(weight Weight, kind, vm, member, format string, args ...any) {
	e.add(&v1.Event{Weight: weight, Kind: kind, Vm: vm, Member: member, Text: fmt.Sprintf(format, args...)})
}
