package capture

import (
	"errors"
	"sync"
	"time"
)

// cache is what a housekeeper looks after: hypercall.Kept.
type cache interface {
	Tidy() error
	Close() error
}

// idleAfter is how long mappings outlast the last checkpoint. Nothing watches the balloon of a guest that has lost its twin, and
// Xen does not free a page that is mapped.
const idleAfter = 30 * time.Second

// housekeeper owns a cache between two checkpoints, while the guest runs. The zero value is stopped.
type housekeeper struct {
	// search is other work for that time, and returns soon after cancel is closed. It may be nil.
	search func(cancel <-chan struct{}) error

	running sync.WaitGroup
	cancel  chan struct{}
	err     error
}

// start tidies the cache in the background, and empties it unless stop comes within idleAfter.
func (h *housekeeper) start(c cache) { h.run(c, c.Tidy) }

// resume is start for a cache that has not been used since it was last tidied.
func (h *housekeeper) resume(c cache) { h.run(c, func() error { return nil }) }

func (h *housekeeper) run(c cache, tidy func() error) {
	h.err = h.stop()
	cancel := make(chan struct{})
	h.cancel = cancel
	h.running.Go(func() {
		if h.err = errors.Join(h.err, tidy()); h.search != nil {
			h.err = errors.Join(h.err, h.search(cancel))
		}
		select {
		case <-cancel:
		case <-time.After(idleAfter):
			h.err = errors.Join(h.err, c.Close())
		}
	})
}

// stop gives the cache back to the caller, with the errors since the last stop.
func (h *housekeeper) stop() error {
	if h.cancel != nil {
		close(h.cancel)
	}
	h.running.Wait()
	err := h.err
	h.cancel, h.err = nil, nil
	return err
}
