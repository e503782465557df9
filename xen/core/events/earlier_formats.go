package events

import (
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
)

// storedLines puts an event's author on a line of its own, after the event and with its number. Earlier releases skip a line with a
// field that they do not know, so after a downgrade they miss only the author.
func storedLines(event *v1.Event) []*v1.Event {
	if event.Author == "" {
		return []*v1.Event{event}
	}
	anonymous := proto.CloneOf(event)
	anonymous.Author = ""
	return []*v1.Event{anonymous, {Number: event.Number, Author: event.Author}}
}

// isAction reports whether an event records a request or a deletion. Earlier releases stored no author.
func isAction(event *v1.Event) bool { return event.Kind == KindOrder || isCopied(event) }
