package volume

import (
	"sync"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/runner"
	"holdfast/xen/base/worker"
	"holdfast/xen/disk"
	"holdfast/xen/vm/checkpoint/budget"
)

// At level ft the secondary's copy has to match its memory image, so writes wait for the checkpoint of their epoch (R6):
//
//	MsgWrite ─► hold ─► Seal, with the checkpoint ─► Apply
//	              └───► Discard: the guest resumes here without them

// heldWrites are those writes. They go to a file when memory is short, so holding, applying and discarding are jobs on a queue, in the
// order of the effects. Any goroutine may call its methods.
type heldWrites struct {
	queue  *worker.Queue
	writes disk.Held

	mu   sync.Mutex
	gaps runner.EpochGaps
}

func newHeldWrites(queue *worker.Queue, place disk.Place, account *budget.Account) *heldWrites {
	h := &heldWrites{queue: queue, writes: disk.Held{Place: place}}
	h.writes.UseMemory(&heldMemory{account: account})
	return h
}

func (h *heldWrites) withGaps(f func(*runner.EpochGaps)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.gaps)
}

// hold keeps a write of the peer's guest for its epoch. If it cannot be kept, that epoch is never sealed.
func (v *Volume) hold(e *model.Effect) {
	h, seq, io := v.held, e.Seq, e.IO
	data := v.payloads.peerWrites.Take(e.Session, uint64(seq))
	cost := max(len(data.Bytes), minBacklogCost)
	v.store.backlog.add(cost)
	h.queue.Add(func() {
		defer v.store.backlog.add(-cost)
		var err error
		switch {
		case data.Discard:
			h.writes.HoldDiscard(seq, io.Sector, io.Count)
		case data.Bytes == nil:
			err = errEvicted
		default:
			err = h.writes.Hold(seq, io.Sector, data.Bytes)
		}
		if err != nil {
			h.withGaps(func(gaps *runner.EpochGaps) { gaps.Add(seq, err) })
		}
	})
}

// afterHolds runs job after all writes that were held so far, and before all later I/O on the copy.
func (v *Volume) afterHolds(job func()) {
	done := addJob(v.held.queue, job)
	v.io.set(func() { <-done })
}

// Seal makes the writes up to last one unit with their checkpoint, and durable if the guest has asked for that. then is called in the
// loop, unless the copy is closed or the guest launched first. After an error the copy has to be given up.
func (v *Volume) Seal(last model.Seq, durable bool, then func(error)) {
	h := v.held
	var gap error
	v.afterHolds(func() { h.withGaps(func(gaps *runner.EpochGaps) { gap = gaps.Check(last) }) })
	v.start(operation{
		do: func(c *disk.Copy) error {
			if gap != nil || !durable {
				return gap
			}
			return h.writes.Seal(c, last)
		},
		done: func(err error) {
			if err == nil {
				h.withGaps((*runner.EpochGaps).Sealed)
			}
			then(err)
		},
	})
}

// Apply writes the held writes up to last to the copy. wait returns when that is done, and must not be called in the loop.
func (v *Volume) Apply(last model.Seq) (wait func() error) {
	v.loseImage(errGuestLeft)
	h := v.held
	v.afterHolds(func() { h.writes.Apply(last) })
	result := v.startDetached(func(c *disk.Copy) error { return h.writes.Settle(c, false) })
	return func() error { return <-result }
}

// Discard drops the held writes that were not applied, also those that are sealed in the checkpoint journal.
func (v *Volume) Discard() {
	h := v.held
	v.afterHolds(func() {
		h.writes.Discard()
		h.withGaps((*runner.EpochGaps).Discard)
	})
	v.start(operation{outsideEpoch: true, do: func(*disk.Copy) error { return nil }, done: func(error) {}}) // voids the journal
}

// heldMemory is the half of a VM's checkpoint memory that is for held writes. They never borrow, because they can go to a file.
type heldMemory struct {
	account *budget.Account
	used    atomic.Int64
}

func (m *heldMemory) Reserve(bytes int64) bool {
	if m.used.Load()+bytes > m.account.Share()/2 || !m.account.Reserve(bytes) {
		return false
	}
	m.used.Add(bytes)
	return true
}

func (m *heldMemory) Release(bytes int64) {
	m.used.Add(-bytes)
	m.account.Release(bytes)
}

// epochGate is the primary's side: it keeps the requests of a guest that has resumed from a checkpoint until the engine knows of that
// checkpoint. Any goroutine may call its methods.
type epochGate struct {
	mu   sync.Mutex
	gate runner.EpochGate[func()]
}

func (g *epochGate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate.Close()
}

func (g *epochGate) hold(submit func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gate.Hold(submit)
}

func (g *epochGate) open() []func() {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gate.Open()
}

// BeginEpoch must be called before the guest resumes from a capture. Its requests wait until EpochKnown. Any goroutine may call it.
func (v *Volume) BeginEpoch() {
	if !planted.On(planted.DaemonWrongEpoch) {
		v.gate.close()
	}
}

// EpochKnown must be called when the engine has had EventCaptured. It is not for use inside an effect.
func (v *Volume) EpochKnown() {
	v.noteCheckpoints()
	v.openGate()
}

func (v *Volume) openGate() {
	for _, submit := range v.gate.open() {
		submit()
	}
}
