package replica

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
)

// Ahead sends pages of the coming checkpoint while the guest still runs. The receiver keeps them with the rest of that checkpoint, and
// of a page that comes twice the later copy counts. It must follow the Message of the checkpoint before, and never waits.
func (s *Sender) Ahead(epoch model.Epoch, pages *state.Pages) {
	s.mu.Lock()
	s.epoch = epoch
	s.mu.Unlock()
	s.pages(partPages, s.encoder, pages)
}

// Unchanged returns how many pages Checkpoint and Ahead have left out so far, because the receiver has them already.
func (s *Sender) Unchanged() int { return s.encoder.Unchanged() }
