package activity

import (
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api/refusal"
)

// Reserve begins the activity Disrupting on this member, unless it is under way already. what is a clause as Describe returns it, and
// begins with no name. The activity lasts until release is called, or the daemon ends. It may be called from any goroutine.
//
// To exclude the other members too, the caller then asks each for its Reservation. So of two that try at once, at least one sees the other.
func (t *Tracker) Reserve(what string) (release func(), conflict *Conflict) {
	for own := (&Activity{Phase: Disrupting, Text: what}); !t.reserved.CompareAndSwap(nil, own); {
		if conflict := t.Reservation(); conflict != nil {
			return nil, conflict
		}
	}
	return func() { t.reserved.Store(nil) }, nil
}

// Reservation returns why no other disruption may begin, or nil if this member has not called Reserve. It may be called from any goroutine.
func (t *Tracker) Reservation() *Conflict {
	if a := t.reserved.Load(); a != nil {
		return explainDisruption(*a)
	}
	return nil
}

func explainDisruption(a Activity) *Conflict {
	sentence := strings.ToUpper(a.Text[:1]) + a.Text[1:] + "."
	return &Conflict{Activity: a, Kind: refusal.Of(model.CodeBusy), Text: sentence, Next: "holdfast status"}
}
