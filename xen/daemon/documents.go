package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/link"
)

// The numbers of documents in the pool's log. Each is JSON; later versions add fields.
const (
	documentMember       = 1 // of a member: memberDocument
	documentDefinition   = 1 // of a VM: hypervisor.Definition
	documentInvitations  = 2 // of the pool: []member.Invitation
	documentUntilBoot    = 2 // of a member: untilBoot
	documentLeavers      = 3 // of the pool: leavers
	documentAlarms       = 3 // of a member: hostAlarms
	documentKeptCopy     = 2 // of a VM: keptCopy
	documentShutdownTime = 3 // of a VM: shutdownTime
	documentStaleDisks   = 4 // of the pool: []staleDisks
)

// read decodes a document of the pool's log into what; false: there is none, or it cannot be read.
func (d *Daemon) read(key model.DocumentKey, what any) bool {
	document := d.node.Pool().Document(key)
	if document.Revision == 0 {
		return false
	}
	if err := json.Unmarshal([]byte(document.Data), what); err != nil {
		d.log.Error("a document of the pool cannot be read", "key", key, "error", err)
		return false
	}
	return true
}

// definition returns how a VM is made.
func (d *Daemon) definition(id model.VMID) (definition hypervisor.Definition, known bool) {
	known = d.read(model.DocumentKey{VM: id, Number: documentDefinition}, &definition)
	return definition, known
}

// member returns what is known of a member.
func (d *Daemon) member(id model.NodeID) link.Member {
	var m link.Member
	if d.read(model.DocumentKey{Node: id, Number: documentMember}, &m) {
		return m
	}
	if m, known := d.leavers()[id]; known && d.leftVoters().Has(id) {
		return m
	}
	return d.cfg.Members[id]
}

// documentChanged acts on a document that was written.
func (d *Daemon) documentChanged(n *model.Notice) {
	if v := d.vms[n.VM]; v != nil && v.storage != nil && n.Number == documentDefinition {
		if definition, known := d.definition(n.VM); known && definition.Disks != nil {
			v.endDraft()
			v.storage.become(definition.Disks)
		}
	}
	if v := d.vms[n.VM]; v != nil && n.Number == documentShutdownTime {
		v.applyShutdownTime()
	}
	if n.Node == model.NoNode || n.Number != documentMember {
		return
	}
	d.soon(d.sayUnfit)
	if o := &d.operators; o.nameless.Has(n.Node) {
		o.nameless = o.nameless.Without(n.Node)
		o.tell(&model.Notice{Kind: model.NoticeJoined, Node: n.Node})
	}
}

// write returns the order that writes a document in place of the present one.
func (d *Daemon) write(key model.DocumentKey, what any) model.Order {
	order := first(key, what)
	order.Revision = d.node.Pool().Document(key).Revision
	return order
}

// first returns the order that writes a document if there is none yet.
func first(key model.DocumentKey, what any) model.Order {
	text, err := json.Marshal(what)
	if err != nil {
		panic(err) // documents are plain data
	}
	return model.Order{Kind: model.OrderDocument, Node: key.Node, VM: key.VM, Number: key.Number, Data: string(text)}
}

// rewrite has the pool write the document that change returns, in the loop. If somebody else was faster, change makes it anew from what there is by then.
func (d *Daemon) rewrite(ctx context.Context, change func() (model.Order, error)) error {
	for {
		var order model.Order
		var wrong error
		if err := d.inLoop(func() { order, wrong = change() }); err != nil || wrong != nil {
			return errors.Join(err, wrong)
		}
		if err := d.insist(ctx, order); !errors.Is(err, errChanged) {
			return err
		}
	}
}

// errChanged is wrapped when an order comes too late: what it is about has changed.
var errChanged = errors.New("somebody else was faster")

// insist gives an order and fails with the reason if it is refused.
func (d *Daemon) insist(ctx context.Context, o model.Order) error {
	answer, err := d.Ask(ctx, o)
	switch {
	case err != nil || answer.Kind == model.NoticeDone:
		return err
	case answer.Code == model.CodeChanged:
		return fmt.Errorf("%w: %s", errChanged, answer.Detail)
	}
	return errors.New(answer.Detail)
}
