package mirror

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// holdWindow bounds the writes of an ft guest that no acknowledged checkpoint covers. That guest does not wait for the replica. If the
// replica has the slower disk, each epoch would take longer to apply than the one before, and the guest's output would wait as long.
//
// The epoch should end at half of the limit, and writes wait at the limit. Like TCP's window, it doubles while checkpoints that use it
// are acknowledged promptly, and shrinks while they wait for the replica's disk.
//
// All amounts are in sectors, of which a write that does not continue the one before counts seekSectors more.
type holdWindow struct {
	limit     int64 // 0: there is none, until the first checkpoint is acknowledged
	open      int64 // of the running epoch
	shipped   []shippedEpoch
	capturing bool       // no write waits, because the guest may be unable to stop until it has completed
	next      uint64     // the sector behind the last write
	slowSince model.Time // the replica's first word of a slow disk since the last acknowledgement; 0: none
}

type shippedEpoch struct {
	epoch model.Epoch
	cost  int64
}

const (
	// seekSectors is about what a hard disk transfers in the time of a seek.
	seekSectors = 1024
	// The limit stays between so many scattered writes.
	minHoldWindow, maxHoldWindow = 64, 128 << 10
)

func (w *holdWindow) add(io *model.IO) {
	w.open += int64(io.Count)
	if io.Sector != w.next {
		w.open += seekSectors
	}
	w.next = io.Sector + uint64(io.Count)
}

func (w *holdWindow) full() bool {
	cost := w.open
	for _, e := range w.shipped {
		cost += e.cost
	}
	return w.limit != 0 && !w.capturing && cost >= w.limit
}

// WantsCheckpoint reports that the guest has written so much that the running epoch should end.
func (p *Primary) WantsCheckpoint() bool { return p.held.limit != 0 && 2*p.held.open >= p.held.limit }

// Capturing tells that the guest is asked to stop for a checkpoint.
func (p *Primary) Capturing(now model.Time, out *model.Effects) {
	waited := p.held.full()
	if p.held.capturing = true; waited {
		p.settle(now, out)
	}
}

// Shipped tells that the checkpoint of an epoch is on its way, with all writes so far.
func (p *Primary) Shipped(epoch model.Epoch) {
	w := &p.held
	w.shipped = append(w.shipped, shippedEpoch{epoch, w.open})
	w.open, w.capturing = 0, false
}

// Acknowledged tells the newest epoch that the replica has acknowledged.
func (p *Primary) Acknowledged(now model.Time, epoch model.Epoch, out *model.Effects) {
	w := &p.held
	waited, count, cost := w.full(), 0, int64(0)
	for ; count < len(w.shipped) && w.shipped[count].epoch <= epoch; count++ {
		cost += w.shipped[count].cost
	}
	if count == 0 {
		return
	}
	w.shipped = slices.Delete(w.shipped, 0, count)
	switch {
	case w.limit == 0:
		w.limit = int64(p.cfg.HoldWindow) * seekSectors
	case w.slowSince != 0: // aim at a second for each checkpoint; the replica has waited about that long before its word
		took := time.Second + now.Sub(w.slowSince)
		w.limit = max(w.limit*time.Second.Milliseconds()/took.Milliseconds(), minHoldWindow*seekSectors)
	case 2*cost >= w.limit:
		w.limit = min(2*w.limit, maxHoldWindow*seekSectors)
	}
	if w.slowSince = 0; waited {
		p.settle(now, out)
	}
}
