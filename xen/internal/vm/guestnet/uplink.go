package guestnet

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/node"
)

// Uplink tells the engine when this host loses or regains its connection to its guests' networks.
type Uplink struct {
	Node    *node.Node
	Network Network

	down      bool   // it belongs to the loop
	lastError string // it belongs to the caller of Check
}

// Check looks at the networks of these guests, and returns what gives the result to the engine, in the loop. With many guests the
// kernel takes a while to list its devices, so Check itself is not for the loop.
func (u *Uplink) Check(guests []hypervisor.Definition) (report func()) {
	up, err := u.Network.Connected(guests)
	if text := fmt.Sprint(err); text != u.lastError {
		if u.lastError = text; err != nil {
			u.Node.Log().Error("cannot check the guests' networks", "error", err)
		}
	}
	return func() {
		if up != u.down {
			return
		}
		u.down = !up
		ev := model.Event{Kind: model.EventNIC}
		if up {
			ev.Flags = model.FlagOn
		}
		u.Node.Log().Info("the guests' networks have changed", "up", up)
		u.Node.Step(&ev)
	}
}

// Down reports whether the last check failed to reach a network. It is for the loop.
func (u *Uplink) Down() bool { return u.down }
