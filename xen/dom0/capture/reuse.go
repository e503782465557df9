package capture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor/state"
)

// To stop, save and resume QEMU takes most of a checkpoint's pause, although a guest with PV drivers hardly uses it. So a transparent
// checkpoint only pauses the guest, and reuses the state that was saved last, if two things have held since before that save:
//
//   - The guest has made no request to QEMU (hypercall.IORequests). So no emulated I/O is in flight either.
//   - QEMU has raised no interrupt and written no memory (devicemodel.Model.Unchanged).
//
// The guest has then seen nothing of QEMU, and the checkpoint is that of a machine whose QEMU has not been scheduled for a while. QEMU's
// own clocks are behind in it, but the guest cannot read those without a request. Of the PV backends in QEMU, package transparent accepts
// only the keyboard. That has no saved state, and its ring is copied like those of the kernel's backends.
//
// QEMU runs on during such a checkpoint, so the second condition is tested again when everything has been copied:
//
//	both hold ──► pause ──► copy ──► still so ──► unpause
//	    │ no                            │ no
//	    ▼                               ▼
//	 suspend ──► stop QEMU ──► copy (again) ──► save ──► resume both

// requestMarks tell whether a guest has made a request to its device model: hypercall.IORequests.
type requestMarks interface {
	Mark()
	Untouched() bool
	Close() error
}

// reuser is the freezer of an HVM guest. It chooses between a pause and a suspension.
type reuser struct {
	pauser, suspender freezer
	model             devices
	// watch starts to observe the guest and its device model. It is called once, so that only guests with transparent checkpoints pay for that.
	watch func() (requestMarks, error)

	requests    requestMarks // nil: nothing is observed
	unavailable error        // of watch
	paused      bool         // the guest is only paused, and its device model runs
	reused      bool         // by the last Take
}

func (r *reuser) freeze(ctx context.Context) error {
	if r.requests == nil && r.unavailable == nil {
		r.requests, r.unavailable = r.watch()
	}
	r.paused = false
	if r.requests == nil || !r.requests.Untouched() || r.model.Unchanged() == nil {
		return r.suspender.freeze(ctx)
	}
	if err := r.pauser.freeze(ctx); err != nil {
		return err
	}
	if r.requests.Untouched() {
		r.paused = true
		return nil
	}
	// The guest has just made a request, and has to run to complete it.
	if err := thawAfter(r.pauser, nil); err != nil {
		return err
	}
	return r.suspender.freeze(ctx)
}

func (r *reuser) thaw() error {
	if r.paused {
		r.paused = false
		return r.pauser.thaw()
	}
	return r.suspender.thaw()
}

func (r *reuser) handOver() error { return r.suspender.handOver() }

// stopModel stops the device model of a frozen guest, and has it save its state.
func (r *reuser) stopModel() error {
	if r.paused {
		// If this daemon dies, the next one resumes the device model only of a guest that is suspended. No I/O is in flight to delay that.
		ctx, cancel := context.WithTimeout(context.Background(), attemptsTime)
		defer cancel()
		if err := r.suspender.freeze(ctx); err != nil {
			return err
		}
		r.paused = false
		if err := r.pauser.thaw(); err != nil {
			return err
		}
	}
	if r.requests != nil {
		r.requests.Mark() // before the save, because even a stopped QEMU serves buffered requests
	}
	return r.model.Stop()
}

func (r *reuser) close() error {
	if r.requests == nil {
		return nil
	}
	return r.requests.Close()
}

// watchModel is reuser.watch for a guest on Xen.
func (g *Guest) watchModel(store *xenstore.Store) (requestMarks, error) {
	text, err := store.Read(fmt.Sprintf("/local/domain/%d/image/device-model-pid", g.domain))
	if err != nil {
		return nil, err
	}
	pid, err := strconv.Atoi(text)
	if err != nil {
		return nil, fmt.Errorf("domain %d: the process ID of its device model: %w", g.domain, err)
	}
	requests, err := g.xen.MapIORequests(g.domain)
	if err != nil {
		return nil, err
	}
	if err := g.model.Watch(pid); err != nil {
		return nil, errors.Join(err, requests.Close())
	}
	return requests, nil
}

// modelRuns reports whether the guest has been stopped without its device model.
func (g *Guest) modelRuns() bool {
	return g.reuser != nil && g.unnoticed.stopped != nil && g.reuser.paused
}

// reuseDevices follows the copy of the pages from first on, during which the device model ran. It returns the state that was saved last
// if that is still valid. Otherwise it stops the device model, copies the pages again, and returns nil.
func (g *Guest) reuseDevices(pages *state.Pages, first int, admit func([]state.Frame) error) ([]byte, error) {
	if saved := g.model.Unchanged(); saved != nil {
		g.reuser.reused = true
		return bytes.Clone(saved), nil
	}
	if err := g.reuser.stopModel(); err != nil {
		return nil, err
	}
	pages.Truncate(first)
	return nil, g.retakePages(pages, admit)
}

// ReusedDevices implements hypervisor.DeviceReuser.
func (g *Guest) ReusedDevices() (reused bool, unavailable error) {
	if g.reuser == nil {
		return false, nil
	}
	return g.reuser.reused, g.reuser.unavailable
}

// SaveAnyway lets tests check a Take that has reused the devices' state. It stops the device model after all, and returns its present state.
func (g *Guest) SaveAnyway() ([]byte, error) {
	if !g.modelRuns() {
		return nil, fmt.Errorf("domain %d: no checkpoint has left its device model running", g.domain)
	}
	if err := g.reuser.stopModel(); err != nil {
		return nil, err
	}
	return g.model.Save()
}
