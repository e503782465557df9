package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// question is what one member asks another, in JSON; later versions add to it.
type question struct {
	// Machine asks a host what it has for guests.
	Machine bool `json:"machine,omitempty"`
	// Guest, with Machine, is the configuration of a guest that it is to be ready for.
	Guest string `json:"guest,omitempty"`
	// Grow asks a home of a VM to get ready for larger disks.
	Grow *growth `json:"grow,omitempty"`
	// Runs asks a host whether there is a guest of a VM.
	Runs model.VMID `json:"runs,omitempty"`
	// Progress asks a host how far the copies of the VMs are that it runs.
	Progress bool `json:"progress,omitempty"`
	// Home asks a home of a VM about its guest and its copy.
	Home *homeQuery `json:"home,omitempty"`
	// Time is that of the member who asks, if it compares clocks.
	Time time.Time `json:"time,omitzero"`
}

// patience is how long the answer may take.
func (q *question) patience() time.Duration {
	if q.Grow != nil {
		return growTime
	}
	return questionTime
}

// reply is the answer.
type reply struct {
	Time       time.Time           `json:"time"`
	Version    string              `json:"version,omitempty"` // of the daemon
	Machine    *hypervisor.Machine `json:"machine,omitempty"`
	Broken     map[string]string   `json:"broken,omitempty"`     // see Daemon.broken; with Machine
	Wrong      map[string]string   `json:"wrong,omitempty"`      // see Daemon.wrong; with Machine
	Unbootable map[string]string   `json:"unbootable,omitempty"` // see Daemon.lookAfterWards; with Machine
	Grow       *string             `json:"grow,omitempty"`       // why it cannot; empty: it is ready
	Progress   []vmProgress        `json:"progress,omitempty"`
	Runs       bool                `json:"runs,omitempty"`
	Home       *homeState          `json:"home,omitempty"`
}

// questionTime is how long an answer may take. The slowest part is the toolstack's, which may wait for another command.
const questionTime = 5 * time.Second

// answer answers one question of another member.
func (d *Daemon) answer(from model.NodeID, conn net.Conn) {
	defer conn.Close()
	var q question
	err := conn.SetDeadline(time.Now().Add(questionTime))
	if err == nil {
		err = json.NewDecoder(conn).Decode(&q)
	}
	if err == nil {
		err = d.requireMember(from)
	}
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(q.patience()))
	}
	if !q.Time.IsZero() && d.cfg.Clock().Sub(q.Time).Abs() > farOff {
		d.call(func() { d.around.doubt(from) })
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(d.ctx, q.patience())
		defer cancel()
		err = json.NewEncoder(conn).Encode(d.replyTo(ctx, q))
	}
	if err != nil && d.ctx.Err() == nil {
		d.log.Debug("a question was not answered", "from", from, "reason", err)
	}
}

// replyTo returns what this member says to a question.
func (d *Daemon) replyTo(ctx context.Context, q question) reply {
	r := reply{Time: d.cfg.Clock(), Version: d.cfg.Version}
	if q.Grow != nil {
		why := ""
		if err := q.Grow.ready(d); err != nil {
			why = err.Error()
		}
		r.Grow = &why
	}
	if q.Home != nil {
		r.Home = d.answerHome(q.Home)
	}
	if q.Runs != 0 {
		_ = d.inLoop(func() { r.Runs = d.node.Runs(q.Runs) }) // or the daemon ends
	}
	if q.Progress {
		var own []vmProgress
		if d.inLoop(func() { own = d.ownProgress() }) == nil {
			r.Progress = own
		}
	}
	if q.Machine && d.cfg.Hypervisor != nil {
		d.equip(ctx, q.Guest, &r)
	}
	return r
}

// equip adds to a reply what this host has.
func (d *Daemon) equip(ctx context.Context, guest string, r *reply) {
	m, err := d.cfg.Hypervisor.Machine(ctx)
	if err != nil {
		d.log.Warn("the toolstack does not say what this host has", "error", err)
		return
	}
	if room, err := device.Room(d.cfg.Disks.Folder); err == nil {
		m.DiskRoom = &room
	}
	m.DiskProperties = true
	if guest != "" {
		if err := d.getReady(ctx, hypervisor.Definition{Config: guest}); err != nil {
			m.Lacks = reason(err)
		}
		m.Unsupported = d.screen(guest)
	}
	r.Machine = &m
	var wards []ward // after the free memory was read: who has taken some by now is no ward any more
	if d.inLoop(func() {
		d.around.release, r.Broken, r.Wrong, wards = m.Release, d.broken(d.cfg.Engine.ID), d.wrong(d.cfg.Engine.ID), d.wards()
	}) == nil {
		r.Unbootable = d.lookAfterWards(ctx, wards, &m)
	}
}

// question asks another member, or this one itself.
func (d *Daemon) question(ctx context.Context, to model.NodeID, q question) (r reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, q.patience())
	defer cancel()
	if to == d.cfg.Engine.ID {
		return d.replyTo(ctx, q), nil
	}
	conn, err := d.net.Ask(ctx, to)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(q); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("member %d does not answer a question: %w", to, err), ctx.Err())
	}
	return r, err
}

// machines asks all members that are heard what they have for guests, and lack for one, if its configuration is given.
// Who does not answer is left out, and who has none.
func (d *Daemon) machines(ctx context.Context, guest string) map[model.NodeID]hypervisor.Machine {
	var members model.NodeSet
	if d.inLoop(func() { w := d.look(); members = w.members.All() & w.heard }) != nil {
		return nil
	}
	found := map[model.NodeID]hypervisor.Machine{}
	var mu sync.Mutex
	var group sync.WaitGroup
	for ; !members.Empty(); members = members.Without(members.First()) {
		member := members.First()
		group.Go(func() {
			r, err := d.question(ctx, member, question{Machine: true, Guest: guest})
			if err != nil {
				return
			}
			d.call(func() { d.around.has(member, &r) })
			if r.Machine != nil {
				mu.Lock()
				defer mu.Unlock()
				found[member] = *r.Machine
			}
		})
	}
	group.Wait()
	return found
}
