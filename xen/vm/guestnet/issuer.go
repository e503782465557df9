package guestnet

import (
	"net/netip"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/node"
	"holdfast/xen/network/echo"
)

const (
	// ticketBatch is how many tickets a VM gets at once. They make a message of 8 KiB.
	ticketBatch = 256
	// listenEvery is how often at most the Issuer looks whether a link's address has moved, or tries again after a failure.
	listenEvery = 10 * time.Second
)

// Issuer gives the primaries of the VMs for which this host stands by the tickets with which its kernel answers their barriers: see
// runner.Tickets. Its methods are for the loop. A nil Issuer issues none.
type Issuer struct {
	node   *node.Node
	owner  string
	worker *worker.Queue
	opened *echo.Responder // it belongs to the worker, and is left to the first request so that level ft needs no BPF

	responder *echo.Responder // the same for the loop, once it listens on a link
	checkedAt time.Time
	links     [model.NumLinks]issuerLink
	issued    map[model.VMID][]echo.Ticket
}

type issuerLink struct {
	listens bool
	warned  bool
}

// NewIssuer returns one without tickets. owner is that of echo.NewResponder.
func NewIssuer(n *node.Node, owner string) *Issuer {
	return &Issuer{node: n, owner: owner, worker: n.NewWorker(), issued: map[model.VMID][]echo.Ticket{}}
}

// AddTickets adds them to a message that is about to be sent on a link, if it is an acknowledgement that may have some.
func (i *Issuer) AddTickets(l model.Link, m *model.Message) {
	if i == nil || m.Kind != model.MsgAck || !m.Flags.Has(model.FlagOn) {
		return
	}
	i.listen()
	if i.links[l].listens && i.Withdraw(m.VM) {
		i.issued[m.VM] = i.responder.Issue(ticketBatch)
		m.Data = echo.Encode(i.issued[m.VM])
	}
}

// Withdraw deletes a VM's tickets, and reports whether it has. If not, the daemon ends, and they with it.
func (i *Issuer) Withdraw(vm model.VMID) bool {
	if i == nil || len(i.issued[vm]) == 0 {
		return true
	}
	if err := i.responder.Withdraw(i.issued[vm]); err != nil {
		i.node.Fail(err)
		return false
	}
	delete(i.issued, vm)
	return true
}

// listen has the kernel answer on all links, because the primary may choose another one than this host.
func (i *Issuer) listen() {
	if !node.Due(i.checkedAt, listenEvery) {
		return
	}
	i.checkedAt = time.Now()
	for l, text := range i.node.Member(i.node.Self()).Addresses {
		address, err := netip.ParseAddrPort(text)
		if err != nil {
			continue // this host is not on that link
		}
		i.worker.AddOnce(text, func() {
			responder, err := i.attach(address)
			i.node.Soon(func() { i.attached(model.Link(l), responder, err) })
		})
	}
}

func (i *Issuer) attach(address netip.AddrPort) (_ *echo.Responder, err error) {
	if i.opened == nil {
		if i.opened, err = echo.NewResponder(i.owner); err != nil {
			return nil, err
		}
	}
	return i.opened, i.opened.Listen(address)
}

func (i *Issuer) attached(l model.Link, responder *echo.Responder, err error) {
	link := &i.links[l]
	if link.listens = err == nil; link.listens {
		i.responder = responder
	} else if !link.warned {
		i.node.Log().Warn("the kernel cannot answer barriers on a link, so replies at levels ha and restart are slower", "link", l, "reason", err)
	}
	link.warned = err != nil
}

// Close withdraws all tickets, after the loop has ended.
func (i *Issuer) Close() {
	if i == nil {
		return
	}
	if i.worker.Wait(); i.opened != nil {
		_ = i.opened.Close() // the next daemon deletes what may be left
	}
}
