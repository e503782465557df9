package vm

import "holdfast/engine/model"

// suspendBackoff remembers that the guest did not stand still for a checkpoint. Its kernel may have kept all of its processes from working meanwhile, and in vain: one
// that waits for a dead file server cannot be frozen. Without a rest the guest would hardly get anything done any more.
type suspendBackoff struct {
	askedAt model.Time // for the newest checkpoint
	times   int        // in succession; 0: none
	restTo  model.Time // no second copy is made before that
}

// mostSuspendFailures bounds how much longer the guest rests with each failure.
const mostSuspendFailures = 6

// ask notes that the guest is being asked to stand still.
func (b *suspendBackoff) ask(now model.Time) { b.askedAt = now }

// answer takes what became of that. The guest rests for as long as it was asked in vain, and twice as long with each time in succession.
func (b *suspendBackoff) answer(now model.Time, failed bool) {
	if !failed {
		b.times = 0
		return
	}
	b.times = min(b.times+1, mostSuspendFailures)
	b.restTo = now.Add(now.Sub(b.askedAt) << (b.times - 1))
}
