package events

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
)

// An event with an author is an action, and so is a deletion that the pool makes by itself. Package audit copies actions to all members,
// with their original time.

// isCopied reports whether all members get an event.
func isCopied(event *v1.Event) bool { return event.Author != "" || kindOf(event).isCopied }

// sameDeletionWithin is how far apart in time two members can report one deletion.
const sameDeletionWithin = 5 * time.Second

// reportedByAnother reports whether an action without an author is in a list already. Two members that delete something at the same
// time both succeed, because the pool's log takes identical writes for one.
func reportedByAnother(list []*v1.Event, event *v1.Event) bool {
	if !kindOf(event).isCopied {
		return false
	}
	return slices.ContainsFunc(list, func(old *v1.Event) bool {
		return equal(old, event) && event.Time.AsTime().Sub(old.Time.AsTime()).Abs() < sameDeletionWithin
	})
}

// KindDenied is the kind of event that records a request which was refused because of the caller's role.
const KindDenied = "denied"

// maxDenied is how many refusals of one caller are recorded within RepeatAfter. Anybody on a host can cause them, and they must not
// push out other events.
const maxDenied = 10

// OnAction has f called after each action that is recorded here first. f must not block. It must be set before the first event.
func (l *Log) OnAction(f func()) { l.onAction = f }

// Action adds an event that records what a person or a program has asked for.
func (l *Log) Action(author, vm, member, format string, args ...any) {
	l.ActionAs(order, author, vm, member, fmt.Sprintf(format, args...))
}

// ActionAs is Say for an event with an author.
func (l *Log) ActionAs(kind *Kind, author, vm, member string, args ...any) {
	l.add(kind.event(author, vm, member, nil, args...))
}

// Denied adds an event that says that a caller lacked the role for something, such as "the operation forget".
func (l *Log) Denied(author, vm, member, what string) {
	l.ActionAs(denied, author, vm, member, what)
}

// excessive reports whether a refusal repeats a recent one, or is one too many of its author.
func excessive(list []*v1.Event, event *v1.Event) bool {
	recent := 0
	for _, old := range slices.Backward(list) {
		if event.Time.AsTime().Sub(old.Time.AsTime()) >= RepeatAfter {
			if !isCopied(old) {
				break
			}
			continue // it may have been copied late
		}
		if old.Kind == KindDenied && old.Author == event.Author {
			if recent++; recent >= maxDenied || equal(old, event) {
				return true
			}
		}
	}
	return false
}

// stampAction gives an action a time that no earlier one of this incarnation has, so that its copies can be told from those of an
// equal action.
func (l *Log) stampAction(event *v1.Event) {
	if event.Time.AsTime().Sub(l.lastAction).Abs() < time.Microsecond {
		event.Time = timestamppb.New(l.lastAction.Add(time.Nanosecond))
	}
	l.lastAction = event.Time.AsTime()
}

// Actions returns the newest actions with a higher number than after: at most limit, and the oldest first.
func (l *Log) Actions(after uint64, limit int) (actions []*v1.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, event := range slices.Backward(newerThan(l.list, after)) {
		if len(actions) < limit && isCopied(event) {
			actions = append(actions, event)
		}
	}
	slices.Reverse(actions)
	return actions
}

// Adopt adds those of another member's actions that this log lacks. It gives them numbers, and keeps their times.
func (l *Log) Adopt(actions []*v1.Event) {
	type identity struct {
		time         int64
		author, text string
	}
	identify := func(e *v1.Event) identity { return identity{e.Time.AsTime().UnixNano(), e.Author, e.Text} }
	l.mu.Lock()
	defer l.mu.Unlock()
	known := map[identity]bool{}
	for _, event := range l.list {
		if isCopied(event) {
			known[identify(event)] = true
		}
	}
	for _, event := range actions {
		expired := len(l.list) >= minKept && event.Time.AsTime().Before(l.list[0].Time.AsTime()) // this log may have had it
		id := identify(event)
		isNew := !known[id] && !expired && !reportedByAnother(l.list, event)
		if isCopied(event) && isNew && !l.closed {
			known[id] = true
			l.append(event)
		}
	}
}
