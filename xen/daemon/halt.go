package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// halts are the moments at which somebody wants this member to stand still, so that a fault can strike just there.
type halts struct {
	wanted atomic.Int32 // a stage that nobody waits for costs one look at it
	mu     sync.Mutex
	list   []*halt
}

// halt is one of them.
type halt struct {
	vm    string
	stage api.Stage
	left  uint32        // how many more times the VM has to get there
	there chan struct{} // closed when it is there for the last time
	goOn  chan struct{} // closed when the member may go on
}

// mostHalt is for how long a member stands still if nobody lets it go on. The others have long given it up by then.
const mostHalt = 30 * time.Second

func (h *halts) add(vm string, stage api.Stage, nth uint32) *halt {
	h.mu.Lock()
	defer h.mu.Unlock()
	wish := &halt{vm: vm, stage: stage, left: max(nth, 1), there: make(chan struct{}), goOn: make(chan struct{})}
	h.list = append(h.list, wish)
	h.wanted.Add(1)
	return wish
}

// end lets the member go on if it stands there, and forgets the wish.
func (h *halts) end(wish *halt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := slices.Index(h.list, wish); i >= 0 {
		h.list = slices.Delete(h.list, i, i+1)
		h.wanted.Add(-1)
		close(wish.goOn)
	}
}

// meet returns the wishes for which the VM is where they want it.
func (h *halts) meet(vm string, stage api.Stage) (met []*halt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, wish := range h.list {
		if wish.vm != vm || wish.stage != stage || wish.left == 0 {
			continue
		}
		if wish.left--; wish.left == 0 {
			close(wish.there)
			met = append(met, wish)
		}
	}
	return met
}

// at has whoever calls it stand still, if somebody wants that when the VM gets to the stage. Its caller is just there, and does nothing else.
func (v *vm) at(stage api.Stage) {
	if hook := v.d.cfg.Hooks.Stage; hook != nil {
		hook(v.definition.Name, stage)
	}
	h := &v.d.halts
	if h.wanted.Load() == 0 {
		return
	}
	for _, wish := range h.meet(v.definition.Name, stage) {
		v.d.log.Warn("this member stands still, because somebody asked for it", "vm", wish.vm, "stage", stage)
		select {
		case <-wish.goOn:
		case <-time.After(mostHalt):
		case <-v.d.ctx.Done():
		}
		h.end(wish)
	}
}

// Halt answers when a VM is where the member is to stand still.
func (s service) Halt(ctx context.Context, r *v1.HaltRequest) (*v1.HaltResponse, error) {
	if !slices.Contains(api.Stages(), api.Stage(r.Stage)) {
		return nil, fmt.Errorf("%w of a stage %q; there are %s", api.ErrUnknown, r.Stage, strings.Trim(fmt.Sprint(api.Stages()), "[]"))
	}
	known := false
	if err := s.d.inLoop(func() { known = s.d.findVM(r.Vm) != 0 }); err != nil {
		return nil, err
	}
	if !known {
		return nil, fmt.Errorf("%w of %s; \"holdfast status\" lists VMs", api.ErrUnknown, r.Vm)
	}
	wish := s.d.halts.add(r.Vm, api.Stage(r.Stage), r.Nth)
	select {
	case <-wish.there:
		return &v1.HaltResponse{}, nil
	case <-ctx.Done():
		s.d.halts.end(wish)
		return nil, ctx.Err()
	case <-s.d.ctx.Done():
		return nil, errEnding
	}
}

// GoOn lets the member go on wherever it stands. Wishes that are not met yet stay.
func (s service) GoOn(context.Context) (*v1.GoOnResponse, error) {
	s.d.halts.mu.Lock()
	standing := slices.DeleteFunc(slices.Clone(s.d.halts.list), func(h *halt) bool { return h.left > 0 })
	s.d.halts.mu.Unlock()
	for _, wish := range standing {
		s.d.halts.end(wish)
	}
	return &v1.GoOnResponse{}, nil
}
