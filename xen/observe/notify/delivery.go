package notify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/observe/notify/channel"
	"holdfast/xen/observe/notify/incident"
)

const (
	heartbeatInterval = time.Minute
	// stuckTime is how long all members may fail to deliver a message before the other channel and the heartbeat tell of it.
	stuckTime = 10 * time.Minute
)

// health is how a channel has worked for this member.
type health struct {
	LastSuccess  time.Time `json:"lastSuccess,omitzero"`
	LastAlert    time.Time `json:"lastAlert,omitzero"` // the last delivery of a message about an incident
	FailingSince time.Time `json:"failingSince,omitzero"`
	Error        string    `json:"error,omitempty"`
}

// courier delivers over one channel, one message at a time.
type courier struct {
	health
	busy bool

	// The oldest message in the queue has had this number of failures since that time, which a server's Retry-After postpones. For the
	// heartbeat, since is its last call.
	head     incident.ID
	failures int
	since    time.Time
	// first is when that message was first seen, and announced says that it has been reported as stuck.
	first     time.Time
	announced bool
}

func (n *Notifier) courier(name string) *courier {
	if n.couriers[name] == nil {
		n.couriers[name] = &courier{health: health{LastSuccess: n.state.LastSuccess[name]}}
	}
	return n.couriers[name]
}

// resetCouriers has the channels tried at once, because new settings may have fixed them.
func (n *Notifier) resetCouriers() {
	for _, c := range n.couriers {
		if c.FailingSince, c.Error = (time.Time{}), ""; !c.since.IsZero() {
			c.since = time.Now().Add(-maxBackoff)
		}
	}
}

// deliver begins the deliveries that are this member's turn.
func (n *Notifier) deliver(now time.Time) {
	if !n.informed() {
		return
	}
	candidates := n.candidates()
	for _, name := range n.view.channels {
		c, waiting := n.courier(name), n.state.Ledger.Queues[name].Waiting
		if len(waiting) == 0 || c.busy {
			continue
		}
		m := waiting[0]
		if m.ID != c.head {
			c.first, c.announced = now, false
		}
		if m.ID != c.head || m.Failures != c.failures {
			c.head, c.failures, c.since = m.ID, m.Failures, now.Add(m.Pause)
		}
		if myTurn(n.self, candidates, m.Failures, now.Sub(c.since)) {
			n.send(name, m, func(err error) { n.finish(name, m, err) })
		}
	}
	if c := n.courier(channel.Heartbeat); !n.announceStuck(now) && n.callsHeartbeat() && !c.busy && now.Sub(c.since) >= heartbeatInterval {
		c.since = now
		n.send(channel.Heartbeat, incident.Queued{}, func(error) {})
	}
}

// dropped reports whether any member has given up a message on a channel, and none has delivered one since.
func (n *Notifier) dropped(name string) bool {
	return !n.state.Ledger.Queues[name].Dropped.Time.IsZero()
}

// health returns how a channel works. A dropped message is a failure for every member, whichever has tried it.
func (n *Notifier) health(name string) health {
	h := n.courier(name).health
	if h.FailingSince.IsZero() && n.dropped(name) {
		h.FailingSince, h.Error = n.state.Ledger.Queues[name].Dropped.Time, "the server has rejected a message"
	}
	return h
}

// stuck reports whether a channel has dropped a message, or its oldest one has reached nobody for stuckTime.
func (n *Notifier) stuck(name string, now time.Time) bool {
	c, waiting := n.courier(name), n.state.Ledger.Queues[name].Waiting
	return n.dropped(name) || len(waiting) > 0 && waiting[0].ID == c.head && len(waiting[0].Served) == 0 && now.Sub(c.first) >= stuckTime
}

// announceStuck tells of a channel that is stuck over one that is not. It reports whether all are stuck: then only the heartbeat's
// silence can tell anybody.
func (n *Notifier) announceStuck(now time.Time) (all bool) {
	stuck := slices.DeleteFunc(slices.Clone(n.view.channels), func(name string) bool { return !n.stuck(name, now) })
	if len(stuck) == len(n.view.channels) {
		return len(stuck) > 0
	}
	for _, name := range stuck {
		if c := n.courier(name); !c.announced && n.sends() {
			c.announced = true
			text := fmt.Sprintf("No member can send by %s. To see why: holdfast alert status", name)
			n.state.Ledger.AddNote(n.origin, incident.Note{Key: "stuck/" + name, Time: now, Text: text})
		}
	}
	return false
}

// callsHeartbeat reports whether this is the first member for which the heartbeat works. A pool without quorum falls silent.
func (n *Notifier) callsHeartbeat() bool {
	for _, c := range n.reached() {
		if c.ID == n.self {
			return n.view.quorum && n.view.settings.HeartbeatURL != ""
		}
		if !n.peers[c.ID].HeartbeatFails {
			break
		}
	}
	return false
}

func (n *Notifier) send(name string, m incident.Queued, then func(error)) {
	c, values := n.courier(name), n.view.settings
	rest := slices.DeleteFunc(slices.Clone(values.Mail.To), func(to string) bool { return slices.Contains(m.Served, to) })
	if len(rest) > 0 {
		values.Mail.To = rest
	}
	c.busy = true
	n.background(func(ctx context.Context) func() {
		err := channel.Send(ctx, n.cfg.Dial, values, name, m.Message)
		return func() {
			if c.busy = false; ctx.Err() == nil || err == nil {
				n.count(name, err)
				then(err)
			}
		}
	})
}

// accepted reports whether a message has reached everybody that it ever will.
func accepted(err error) bool {
	partial, is := errors.AsType[*channel.PartialError](err)
	return err == nil || is && !partial.Temporary
}

// finish records the outcome of an attempt in the ledger.
func (n *Notifier) finish(name string, m incident.Queued, err error) {
	self := n.view.names[n.self]
	switch {
	case accepted(err):
		n.state.Ledger.Finish(name, m.ID)
		kind := events.NotifiedRoutine
		if !m.Routine {
			kind, n.courier(name).LastAlert = events.Notified, time.Now()
		}
		n.cfg.Events.Say(kind, "", self, name, m.Subject)
	case errors.Is(err, channel.ErrRejected) && m.Failures+1 >= maxCouriers: // it would block the messages behind it
		n.state.Ledger.Finish(name, m.ID)
		n.state.Ledger.SetDropped(n.origin, name, time.Now())
		n.cfg.Events.Say(events.NotificationDropped, "", self, name, m.Subject)
	case len(m.Served) > 0 && m.Failures+1 >= maxCouriers && len(n.state.Ledger.Queues[name].Waiting) > 1:
		n.state.Ledger.Finish(name, m.ID) // one full mailbox must not keep newer messages from the other recipients
		n.cfg.Events.Say(events.NotificationPartial, "", self, m.Subject)
	default:
		var served []string
		if partial, is := errors.AsType[*channel.PartialError](err); is {
			served = partial.Served
		}
		n.state.Ledger.Fail(name, m.ID, channel.RetryAfter(err), served...)
	}
}

// count records the outcome of an attempt in the channel's health, the metrics and the events.
func (n *Notifier) count(name string, err error) {
	c, now, self := n.courier(name), time.Now(), n.view.names[n.self]
	n.cfg.Metrics.Notification(name, accepted(err))
	if accepted(err) {
		c.LastSuccess = now
		n.state.Ledger.SetDropped(n.origin, name, time.Time{})
		if name != channel.Heartbeat { // which would have the file written every minute
			n.state.LastSuccess[name] = now
		}
	}
	if err == nil {
		c.FailingSince, c.Error = time.Time{}, ""
		return
	}
	if c.Error = err.Error(); c.FailingSince.IsZero() {
		c.FailingSince = now
		n.node.Log().Warn("cannot send a notification", "channel", name, "error", err)
		n.cfg.Events.Say(events.NotificationFailed, "", self, name, err)
	}
}

// publish updates the metrics, and the advice in the status.
func (n *Notifier) publish() {
	var advice []string
	configured := channel.Configured(n.view.settings)
	for name := range n.couriers {
		if !slices.Contains(configured, name) {
			n.cfg.Metrics.ForgetChannel(name)
		}
	}
	for _, name := range configured {
		c, queued := n.health(name), len(n.state.Ledger.Queues[name].Waiting)
		n.cfg.Metrics.Channel(name, queued, !c.FailingSince.IsZero(), c.LastSuccess)
		if !c.FailingSince.IsZero() {
			advice = append(advice, fmt.Sprintf("the last %s from %s failed: %s. Check with: holdfast alert test",
				name, n.view.names[n.self], c.Error))
		}
	}
	n.advice.Store(&advice)
}
