package daemon

import (
	"cmp"
	"context"
	"net/url"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// homeQuery asks a home of a VM what the pool's log does not say about it.
type homeQuery struct {
	VM model.VMID `json:"vm"`
	// Check has the host begin to check its copy for changes from dom0, if that is closed.
	Check bool `json:"check,omitempty"`
}

// homeState is the answer.
type homeState struct {
	Gen model.Gen `json:"generation"` // the VM's, as far as the host knows
	// Guest says that the VM's guest exists there, and Forced that it was destroyed because it did not shut down in time.
	Guest  bool `json:"guest,omitempty"`
	Forced bool `json:"forced,omitempty"`
	// Settled says that the VM is off, and that the host has let go of guest and disks.
	Settled bool `json:"settled,omitempty"`
	// Checking says that a check is under way, and has passed Checked bytes. Changed is its result.
	Checking bool  `json:"checking,omitempty"`
	Checked  int64 `json:"checked,omitempty"`
	Changed  bool  `json:"changed,omitempty"`
	// Released is the folder in which the disks that the host made would be after forget.
	Released string `json:"released,omitempty"`
}

// hasGuest reports whether the VM's guest exists on this host, or is still being removed.
func (v *vm) hasGuest() bool { return v.instance != nil || !v.worker.idle() }

// answerHome answers a homeQuery. It is not for the loop.
func (d *Daemon) answerHome(q *homeQuery) *homeState {
	var state homeState
	name := ""
	if d.inLoop(func() {
		c, v := d.node.Pool().VM(q.VM), d.vms[q.VM]
		if c.Homes.Has(d.cfg.Engine.ID) {
			v = d.vm(q.VM)
		}
		if state = (homeState{Gen: c.Gen, Settled: c.Off}); v == nil {
			return
		}
		o := &v.offline
		if q.Check && o.closed() {
			o.checksWanted++
		}
		v.tendOffline()
		state.Guest, state.Forced, state.Changed = v.hasGuest(), v.forcedOff, o.changed()
		// A disk that hangs must not keep stop from returning.
		closed := o.baseline != nil || o.closedIn == c.Gen && (o.job == nil || time.Since(o.closedAt) > d.cfg.Engine.Mirror.IOTimeout)
		state.Settled = c.Off && !state.Guest && (v.storage == nil || closed)
		if state.Checking = o.checksDone < o.checksWanted && !state.Changed; o.baseline != nil {
			state.Checked = o.baseline.Progress()
		}
		if v.storage != nil {
			name = v.definition.Name
		}
	}) != nil {
		return nil
	}
	if name != "" {
		state.Released = d.place(url.PathEscape(name)).Released()
	}
	return &state
}

// askHomes asks some hosts about a VM, all at once. A host that does not answer is left out. It is not for the loop.
func (d *Daemon) askHomes(ctx context.Context, c *pool.Config, hosts model.NodeSet, check bool) map[model.NodeID]homeState {
	states := map[model.NodeID]homeState{}
	var mu sync.Mutex
	var group sync.WaitGroup
	for ; !hosts.Empty(); hosts = hosts.Without(hosts.First()) {
		host := hosts.First()
		group.Go(func() {
			r, err := d.question(ctx, host, question{Runs: c.VM, Home: &homeQuery{VM: c.VM, Check: check}})
			if err != nil {
				return
			}
			if r.Home == nil { // an older release
				r.Home = &homeState{Gen: c.Gen, Guest: r.Runs, Settled: c.Off && !r.Runs}
			}
			mu.Lock()
			defer mu.Unlock()
			states[host] = *r.Home
		})
	}
	group.Wait()
	return states
}

// homeStates are the newest answers of the homes of VMs. They belong to the loop.
type homeStates map[homeKey]homeState

type homeKey struct {
	vm   model.VMID
	host model.NodeID
}

// of returns what a host said about a VM in its present generation.
func (s homeStates) of(c *pool.Config, host model.NodeID) (homeState, bool) {
	state := s[homeKey{c.VM, host}]
	if state.Gen != c.Gen {
		return homeState{}, false
	}
	return state, true
}

// unsettled returns the homes of a VM that is off which are heard, and have not said yet that they are done with it.
func (w *view) unsettled(c *pool.Config) (hosts model.NodeSet) {
	for rest := c.Homes & w.heard; c.Off && !rest.Empty(); rest = rest.Without(rest.First()) {
		if state, _ := w.d.homeStates.of(c, rest.First()); !state.Settled {
			hosts = hosts.With(rest.First())
		}
	}
	return hosts
}

// refreshStopping asks the homes of the VMs that are being switched off. It is not for the loop.
func (d *Daemon) refreshStopping(ctx context.Context) {
	var group sync.WaitGroup
	if d.inLoop(func() {
		w := d.look()
		for _, c := range w.state.VMs() {
			if hosts := w.unsettled(&c); !hosts.Empty() {
				group.Go(func() { d.noteHomes(c.VM, d.askHomes(ctx, &c, hosts, false)) })
			}
		}
	}) == nil {
		group.Wait()
	}
}

// noteHomes records answers. It is not for the loop.
func (d *Daemon) noteHomes(id model.VMID, states map[model.NodeID]homeState) {
	_ = d.inLoop(func() { // or the daemon ends
		for host, state := range states {
			if key := (homeKey{id, host}); state.Gen >= d.homeStates[key].Gen {
				d.homeStates[key] = state
			}
		}
		if v := d.vms[id]; v != nil {
			v.tendOffline()
		}
	})
}

// refreshForStatus is refreshStopping for a person who waits.
func (d *Daemon) refreshForStatus(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, hurry/2)
	defer cancel()
	d.refreshStopping(ctx)
}

// refreshForOrder has the homes of a VM check their copies, if the plan for an order depends on that. A start that may wait does so itself, without a
// time limit. It is not for the loop.
func (d *Daemon) refreshForOrder(ctx context.Context, r *v1.DoRequest) {
	name := cmp.Or(r.GetForget().GetVm(), r.GetKeepCopy().GetVm())
	if r.DryRun || r.NoWait {
		name = cmp.Or(name, r.GetStart().GetVm())
	}
	var c pool.Config
	var homes model.NodeSet
	if name == "" || d.inLoop(func() { c = d.node.Pool().VM(d.findVM(name)); homes = c.Homes & d.look().heard }) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, questionTime)
	defer cancel()
	d.checkHomes(ctx, &c, homes)
}

// watchStopping follows VMs that are being switched off, until the daemon ends.
func (d *Daemon) watchStopping() {
	for tick := time.Tick(glance); ; {
		select {
		case <-tick:
			d.refreshStopping(d.ctx)
		case <-d.ctx.Done():
			return
		}
	}
}
