package recovery

import (
	"sync"
	"time"

	"holdfast/engine/model"
)

// Acks merges the acknowledgements that a recovery host sends for one VM. The engine makes one for each entry, and each would be a step in
// the primary's loop, between the guest's requests. They are cumulative, so the newest of a batch says all.
//
// Its zero value is ready for use.
type Acks struct {
	mu      sync.Mutex
	waiting bool
	link    model.Link
	newest  model.Message
}

// Send has a MsgShipAck sent within batchTime, unless a later one for the same stream and point replaces it. send is called on any
// goroutine, and must not block.
func (a *Acks) Send(l model.Link, m *model.Message, send func(model.Link, *model.Message)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.waiting:
		time.AfterFunc(batchTime, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.waiting = false
			send(a.link, &a.newest)
		})
	case l != a.link || !supersedes(m, &a.newest):
		send(a.link, &a.newest)
	}
	a.waiting, a.link, a.newest = true, l, *m
}

func supersedes(m, old *model.Message) bool {
	return m.To == old.To && m.Session == old.Session && m.ID == old.ID && m.Epoch == old.Epoch && m.Flags == old.Flags && m.Seq >= old.Seq
}
