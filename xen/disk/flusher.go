package disk

import "sync"

// flusher runs one flush of a device at a time, and lets all who wait share the next one.
//
// The kernel reports a failed writeback to only one fdatasync of a file, which need not be that of the writer. So a write is durable only if no flush
// has failed since it began, and that is known only if flushes do not overlap.
type flusher struct {
	mu       sync.Mutex
	running  chan struct{} // closed when the flush in progress ends; nil: there is none
	finished uint64        // number of flushes
	failed   uint64        // the newest one that failed, counted from 1
	failure  error
}

// mark returns the instant to give to flush for writes that begin now.
func (f *flusher) mark() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.finished
}

// flush returns after a call of sync that began later than itself. It fails if any such call has failed since the mark.
func (f *flusher) flush(since uint64, sync func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	needed := f.finished + 1
	if f.running != nil {
		needed++
	}
	for f.finished < needed {
		if running := f.running; running != nil {
			f.mu.Unlock()
			<-running
			f.mu.Lock()
			continue
		}
		f.running = make(chan struct{})
		f.mu.Unlock()
		err := sync()
		f.mu.Lock()
		if f.finished++; err != nil {
			f.failed, f.failure = f.finished, err
		}
		close(f.running)
		f.running = nil
	}
	if f.failed > since {
		return f.failure
	}
	return nil
}
