// Package vmenv gives the parts of one VM (its guest, volume, checkpoints and network) their common way to the engine, the log,
// events and metrics. Only the Stall of an Env changes.
package vmenv

import (
	"context"
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// Env names a VM and the member's services.
type Env struct {
	ID   model.VMID
	Name string

	Node        *node.Node
	Events      *events.Log
	Metrics     *metrics.Set
	Breakpoints *breakpoint.Set

	Stall Stall
}

// Config returns the VM's configuration in the pool's log. It is for the loop.
func (e *Env) Config() pool.Config { return e.Node.Pool().VM(e.ID) }

// Step gives the engine an event about the VM now. It is for the loop, but not for handlers of effects.
func (e *Env) Step(ev model.Event) {
	ev.VM = e.ID
	e.Node.Step(&ev)
}

// Later gives the engine an event about the VM after the present step. It may be called from any goroutine.
func (e *Env) Later(ev model.Event) {
	ev.VM = e.ID
	e.Node.Later(ev)
}

// Say reports an event about the VM on this host to operators. It is for the loop.
func (e *Env) Say(kind *events.Kind, args ...any) {
	e.Events.Say(kind, e.Name, e.Node.SelfName(), args...)
}

// Failed logs err, unless it is nil or only says that the domain is gone or the work was canceled.
func (e *Env) Failed(what string, err error) {
	if err != nil && !errors.Is(err, hypervisor.ErrGone) && !errors.Is(err, context.Canceled) {
		e.Node.Log().Error(what, "vm", e.Name, "error", err)
	}
}

// At says that the VM has reached a stage, and blocks if there is a breakpoint.
func (e *Env) At(stage api.Stage) {
	e.Breakpoints.Reach(e.Node.Context(), e.Name, stage, func() {
		e.Node.Log().Warn("stopped at a breakpoint", "vm", e.Name, "stage", stage)
	})
}
