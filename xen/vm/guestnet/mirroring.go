package guestnet

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// The twin's host gets a copy of what clients send to the guest, so that they need not retransmit after a failover (package mirroring):
//
//	guest: Tell ─► twin: Hear, and Forget with each checkpoint ─► the primary is overdue: Alert ─► failover: Repeat

const (
	// ReconnectTime is how long a guest may take to reconnect a NIC after a failover. One that it does not use never reconnects.
	ReconnectTime = 10 * time.Second
	// settleTime is how long a guest has the host's processors for its first replies, before devices are removed.
	settleTime = time.Second
)

// Listener is the receiving end of packet mirroring, on the NICs of a twin. It belongs to the loop.
type Listener struct {
	nics   []NIC
	tunnel hypervisor.Tunnel // through which the packets come
	alert  bool              // the NICs also keep what this host's network brings for the guest
}

// NewListener returns one for the NICs of a twin.
func NewListener(nics []NIC) *Listener { return &Listener{nics: nics} }

// Checkpointed drops the packets that a checkpoint has made obsolete.
func (l *Listener) Checkpointed() {
	_ = Each(l.nics, func(nic NIC) error { nic.Forget(); return nil })
}

// Said returns, by NIC, the guest's recent packets that may be sent twice. It is called while the guest is suspended.
func Said(nics []NIC) [][][]byte {
	var all [][][]byte
	for _, nic := range nics {
		all = append(all, nic.Said())
	}
	return all
}

func (p *Port) pollMirroring(twin *Listener) {
	n, c := p.env.Node, p.env.Config()
	var want, none hypervisor.Tunnel
	paired := p.mirror && c.Protection() == model.LevelFT && !c.Exposed()
	if paired {
		want = p.tunnelTo(c.Homes.Other(n.Self()))
	}
	switch o := p.output; {
	case o != nil:
		if o.replays == 0 && (o.mirrored == nil || *o.mirrored != want) {
			o.mirrored = &want
			p.configureMirroring(o.nics, "mirror packets to the other host", func(nic NIC) error { return nic.Tell(want) })
		}
	case twin == nil || c.Primary == n.Self():
	case twin.tunnel != want && !(paired && want == none): // just when the primary is silent, the twin needs what it has received
		twin.tunnel = want
		p.configureMirroring(twin.nics, "receive mirrored packets", func(nic NIC) error { return nic.Hear(want) })
	default:
		// Switches flood what they cannot deliver to a dead port. Listening for that starts now, so that the failover need not wait.
		alert := n.Overdue(c.Primary) && n.Silence(c.Primary) < n.Settings().Timing.SuspectAfter+ReconnectTime
		if alert != twin.alert {
			twin.alert = alert
			p.configureMirroring(twin.nics, "listen for the guest's clients", func(nic NIC) error { return nic.Alert(alert) })
		}
	}
}

func (p *Port) configureMirroring(nics []NIC, what string, do func(NIC) error) {
	p.mirroring.Add(func() { p.env.Failed(what, Each(nics, do)) })
}

// Replay gives a guest that has failed over its clients' last packets, on each NIC as soon as that is connected. said is from its
// checkpoint, by NIC: the lost host may not have released those packets. ctx is the instance's.
func (o *Output) Replay(ctx context.Context, said [][][]byte) {
	for i, nic := range o.nics {
		var own [][]byte
		if len(said) == len(o.nics) { // else it is unknown which is which: a guest unplugs emulated NICs
			own = said[i]
		}
		o.replays++
		go func() {
			o.port.replay(ctx, nic, own)
			o.port.env.Node.Post(func() { o.replays-- })
		}()
	}
}

func (p *Port) replay(ctx context.Context, nic NIC, said [][]byte) {
	limited, cancel := context.WithTimeout(ctx, ReconnectTime)
	defer cancel()
	packets, err := nic.Repeat(limited, said)
	select {
	case <-time.After(settleTime):
	case <-ctx.Done():
		return // the NIC goes with the instance
	}
	if packets > 0 {
		p.env.Node.Log().Info("replayed the clients' packets", "vm", p.env.Name, "packets", packets, "replies", len(said))
	}
	p.env.Failed("replay the clients' packets", errors.Join(err, nic.Hear(hypervisor.Tunnel{})))
}
