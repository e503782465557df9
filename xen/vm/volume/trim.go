package volume

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/intentlog"
)

const (
	// trimPatience is how long a trim of the write intent is waited for. Its two flushes usually take milliseconds.
	trimPatience = 2 * time.Second
	trimPoll     = 5 * time.Millisecond
	// partingRounds is how often a host trims before it goes. What a busy guest writes during a round stays marked, but each
	// round has less to flush than the one before.
	partingRounds = 3
)

// TrimIntent has the engine clear the marks that linger in the write intent of both copies, and waits briefly for that. They can cover
// gigabytes, which the next resync would copy, and the next snapshot compare. It is not for the loop.
func (v *Volume) TrimIntent() { v.trim(0) }

// TrimAfterGuest is TrimIntent for a guest that has ended, and so takes no more checkpoints.
func (v *Volume) TrimAfterGuest() { v.trim(model.FlagOff) }

// trim reports whether there were marks, and the engine has dealt with them in time.
func (v *Volume) trim(flags model.Flags) bool {
	n := v.node
	ended, cancel := context.WithTimeout(n.Context(), trimPatience)
	defer cancel()
	var log *intentlog.Log
	_ = n.Do(func() { // or the daemon ends
		if open := v.copy.open; open != nil && v.env.Config().InSync.Len() > 1 && open.Marked().Len() > 0 {
			log = open.IntentLog()
			n.Step(&model.Event{Kind: model.EventTrimIntent, VM: v.env.ID, Flags: flags})
		}
	})
	if log == nil {
		return false
	}
	for trimming := true; trimming; {
		if ended.Err() != nil || !n.Sleep(trimPoll) {
			return false
		}
		_ = n.Do(func() { trimming = n.Engine().Trimming(v.env.ID) })
	}
	go func() {
		log.Settle()
		cancel()
	}()
	<-ended.Done()
	return true
}

// TrimBeforeParting is TrimIntent for a host or a daemon that is about to go, so that only what it misses is resynced when it returns.
func (v *Volume) TrimBeforeParting() {
	for round := 0; round < partingRounds && v.trim(model.FlagOff); round++ {
	}
}
