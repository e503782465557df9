package guestnet

import (
	"fmt"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// Probes is the part that compares this host's networks with those of the other hosts. It gives its verdict to SetCutOff.
type Probes interface {
	// Refresh is called in the loop after each check.
	Refresh()
	// WithoutCarrier is called by each check that finds no carrier. It returns the partners that may share the outage, through which
	// nothing is to be redirected, and whether the loss counts as this host's fault. Once Refresh has been called, it may block.
	WithoutCarrier() (doubted model.NodeSet, alone bool)
	// WithCarrier is called by each other check.
	WithCarrier() (doubted model.NodeSet)
}

// Uplink tells the engine when this host loses or regains its connection to its guests' networks.
type Uplink struct {
	Node    *node.Node
	Network Network
	Peers   *Peers
	Sensor  *health.Sensor // of the carrier
	Probes  Probes         // nil: the hypervisor's networks cannot be probed

	guests atomic.Pointer[[]hypervisor.Definition] // of the last check

	// These belong to the loop.
	carrier  carrier
	doubted  model.NodeSet // see Probes
	bypass   model.NodeSet // see SetCutOff
	avoided  model.NodeSet // as the engine knows them
	noTunnel model.NodeSet // as the engine knows them
	down     bool          // as the engine knows it

	// These belong to the caller of Check.
	checked   carrier
	lastError string
}

type carrier uint8

const (
	carrierPresent carrier = iota
	carrierLostTogether
	carrierLostAlone
)

// Check looks at the networks of these guests, and returns what gives the result to the engine, in the loop. With many guests the
// kernel takes a while to list its devices, so Check itself is not for the loop.
func (u *Uplink) Check(guests []hypervisor.Definition) (report func()) {
	u.guests.Store(&guests)
	up, err := u.Network.Connected(guests)
	if text := fmt.Sprint(err); text != u.lastError {
		if u.lastError = text; err != nil {
			u.Node.Log().Error("cannot check the guests' networks", "error", err)
		}
	}
	if up {
		u.Sensor.Report()
	} else {
		u.Sensor.Report(health.Fault{Cause: "an uplink has no carrier, or is missing"})
	}
	found, doubted := u.classify(up)
	u.checked = found
	return func() {
		u.carrier, u.doubted = found, doubted
		u.tellEngine()
		if u.Probes != nil {
			u.Probes.Refresh()
		}
	}
}

func (u *Uplink) classify(up bool) (found carrier, doubted model.NodeSet) {
	switch {
	case u.Probes == nil && up:
		return carrierPresent, 0
	case u.Probes == nil:
		return carrierLostAlone, 0
	case up:
		return carrierPresent, u.Probes.WithCarrier()
	}
	doubted, alone := u.Probes.WithoutCarrier()
	if alone || u.checked == carrierLostAlone {
		return carrierLostAlone, doubted
	}
	return carrierLostTogether, doubted
}

// HasCarrier looks at the networks of the last check again. It is not for the loop.
func (u *Uplink) HasCarrier() bool {
	guests := u.guests.Load()
	if guests == nil {
		return true
	}
	up, _ := u.Network.Connected(*guests) // Check logs the error
	return up
}

// CarrierLost reports whether the last check found no carrier, and what the Probes made of that. It is for the loop.
func (u *Uplink) CarrierLost() (lost, alone bool, doubted model.NodeSet) {
	return u.carrier != carrierPresent, u.carrier == carrierLostAlone, u.doubted
}

// SetCutOff takes the verdict of the probes: the partners through which to bypass this host's networks, if any. It is for the loop.
func (u *Uplink) SetCutOff(bypass model.NodeSet) {
	u.bypass = bypass
	u.tellEngine()
}

// tellEngine orders its events so that no traffic takes a wrong route between two of them.
func (u *Uplink) tellEngine() {
	switch {
	case u.carrier == carrierLostAlone:
		u.avoid(u.doubted)
		u.tellTunnels()
		u.setDown(true)
	case u.bypass != 0:
		avoided := u.Node.Members().Hosts.Without(u.Node.Self()) &^ u.bypass
		u.avoid(avoided | u.avoided&u.doubted) // a doubt ends no route that the probes have chosen
		u.tellTunnels()
		u.setDown(true)
	default:
		u.setDown(false)
		u.avoid(0)
	}
}

func (u *Uplink) avoid(hosts model.NodeSet) {
	if hosts != u.avoided {
		u.avoided = hosts
		u.Node.Step(&model.Event{Kind: model.EventAvoidRoute, Hosts: hosts})
	}
}

// tellTunnels names the members to which no replication link works, or no probe passes through WireGuard. One that is not heard yet may
// have a tunnel of an earlier daemon.
func (u *Uplink) tellTunnels() {
	noTunnel := u.Peers.get().failed
	for _, o := range u.Node.Others() {
		works := func(l model.Link) bool { return u.Node.Linked(o.ID, l) && (!o.Heard || o.Up&(1<<l) != 0) }
		if !works(model.LinkA1) && !works(model.LinkA2) {
			noTunnel = noTunnel.With(o.ID)
		}
	}
	if noTunnel != u.noTunnel {
		u.noTunnel = noTunnel
		u.Node.Step(&model.Event{Kind: model.EventAvoidRoute, Flags: model.FlagLost, Hosts: noTunnel})
	}
}

func (u *Uplink) setDown(down bool) {
	if down == u.down {
		return
	}
	u.down = down
	ev := model.Event{Kind: model.EventNIC}
	if !down {
		ev.Flags = model.FlagOn
	}
	u.Node.Log().Info("the guests' networks have changed", "up", !down, "carrier", u.carrier == carrierPresent)
	u.Node.Step(&ev)
}

// Down reports whether the engine treats this host's networks as down. It is for the loop.
func (u *Uplink) Down() bool { return u.down }

// linkDebounce lets a burst of changes to devices pass, such as that of a guest's start.
const linkDebounce = 100 * time.Millisecond

// AwaitCheck waits for the node's next tick, or until shortly after a device has changed. It returns false if the node ends first.
func (u *Uplink) AwaitCheck(changed <-chan struct{}) bool {
	select {
	case <-time.After(node.PollInterval - u.Node.Uptime()%node.PollInterval):
		return true
	case <-changed:
		return u.Node.Sleep(linkDebounce)
	case <-u.Node.Context().Done():
		return false
	}
}
