package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

// given is an order that an operator gave.
type given struct {
	id     string
	begun  chan struct{} // closed when the plan's begin is over, or the order was refused before it
	done   chan struct{} // closed when there is an answer
	answer *v1.DoResponse
}

// remembered is how many orders are kept for whoever asks again.
const remembered = 1000

func (g *given) finish(answer *v1.DoResponse) {
	answer.OrderId, g.answer = g.id, answer
	close(g.done)
}

// plan is what an operator's order means to the engine.
type plan struct {
	order   model.Order
	vm      string // what it is about: one of both, or none
	member  string
	what    string // it does, as in "move db to b"
	done    string // what to say when it is done
	caveat  string // sentences that follow done, and the answer to a dry run
	command string // the same order on the command line
	// begin comes before the order is given, and undo after begin if the order is refused; nil: nothing does. Neither waits: they call done in the
	// loop. undo must not step the engine.
	begin func(done func(error))
	undo  func(done func())
	// prepare comes after begin, beside the loop, and may take long; nil: nothing does. Then renew has the order be for
	// the VM as it is by now, and again if that changes before it is decided; false: the order fits no more.
	prepare func(context.Context) error
	renew   func(*model.Order) bool
	// follow comes after the order is done and before its answer, beside the loop; nil: nothing does.
	follow func(context.Context) error
	means  string // what a person has to know before he gives it; empty: nothing is at stake
}

// take gives the engine an operator's order, unless that was done before. hosts is what they have for guests, if the order asks for that.
func (o *operators) take(giver api.Giver, r *v1.DoRequest, guest *candidate, hosts map[model.NodeID]hypervisor.Machine) *given {
	if i := slices.IndexFunc(o.given, func(g *given) bool { return g.id == r.OrderId }); i >= 0 && r.OrderId != "" {
		return o.given[i]
	}
	g := &given{id: r.OrderId, begun: make(chan struct{}), done: make(chan struct{})}
	p, refused := o.plan(giver, r, guest, hosts)
	if refused == nil {
		refused = o.precheck(&p, r)
	}
	if refused != nil {
		g.finish(refused)
		close(g.begun)
		return g
	}
	if o.given = append(o.given, g); len(o.given) > remembered {
		o.given = slices.Delete(o.given, 0, len(o.given)-remembered)
	}
	begun := func(err error) {
		defer close(g.begun)
		if err != nil {
			o.given = slices.DeleteFunc(o.given, func(other *given) bool { return other == g }) // it may be tried again
			g.finish(refuse(model.CodeFailed, o.d.sentence(err.Error()), ""))
			return
		}
		o.prepare(giver, g, &p)
	}
	if p.begin == nil {
		begun(nil)
	} else {
		p.begin(begun)
	}
	return g
}

// prepare does the plan's preparation beside the loop, if it has one, and then gives the order.
func (o *operators) prepare(giver api.Giver, g *given, p *plan) {
	if p.prepare == nil {
		o.give(giver, g, p)
		return
	}
	go func() {
		err := p.prepare(o.d.ctx)
		o.d.call(func() {
			switch refused, ok := errors.AsType[refusal](err); {
			case ok:
				o.say(normal, orderEvent, p.vm, p.member, "%s ordered to %s. %s", giver.Name, p.what, refused.answer.Text)
				g.finish(refused.answer)
			case err != nil:
				g.finish(refuse(model.CodeFailed, o.d.sentence(err.Error()), ""))
			case p.renew != nil && !p.renew(&p.order):
				g.finish(o.explain(model.CodeChanged, "", p))
			default:
				o.give(giver, g, p)
			}
		})
	}()
}

// give gives the engine what was planned.
func (o *operators) give(giver api.Giver, g *given, p *plan) {
	o.ask(p.order, func(n *model.Notice) {
		if n.Code == model.CodeChanged && p.renew != nil && p.renew(&p.order) {
			o.d.soon(func() { o.give(giver, g, p) })
			return
		}
		if n.Kind == model.NoticeDone && p.follow != nil {
			go o.follow(giver, g, p)
			return
		}
		answer := &v1.DoResponse{State: v1.DoResponse_DONE, Text: p.done + p.caveat, Warning: strings.TrimSpace(p.caveat)}
		if n.Kind == model.NoticeRefused && !o.moved(n.Code, p) {
			answer = o.explain(n.Code, n.Detail, p)
		}
		o.say(normal, orderEvent, p.vm, p.member, "%s ordered to %s. %s", giver.Name, p.what, answer.Text)
		if p.undo != nil && answer.State == v1.DoResponse_REFUSED {
			p.undo(func() { g.finish(answer) })
			return
		}
		g.finish(answer)
	})
}

// follow does what follows an order, and answers. It is not for the loop.
func (o *operators) follow(giver api.Giver, g *given, p *plan) {
	err := p.follow(o.d.ctx)
	o.d.call(func() {
		answer := &v1.DoResponse{State: v1.DoResponse_DONE, Text: p.done}
		if err != nil {
			answer = &v1.DoResponse{
				State: v1.DoResponse_NOT_KNOWN, Code: codeWord(model.CodeFailed), Text: "The order was begun, but not completed. " + o.d.sentence(err.Error()), Next: p.command,
			}
		}
		o.say(normal, orderEvent, p.vm, p.member, "%s ordered to %s. %s", giver.Name, p.what, answer.Text)
		g.finish(answer)
	})
}

// precheck looks at an order before anything is done for it. It returns the answer if there is nothing more to do. Who does not wait is told at
// least what is in the way already.
func (o *operators) precheck(p *plan, r *v1.DoRequest) *v1.DoResponse {
	if r.DryRun || r.NoWait || p.begin != nil {
		if code, why := o.d.node.Judge(&p.order); code != model.CodeNone {
			return o.explain(code, why, p)
		}
	}
	if r.DryRun {
		return &v1.DoResponse{State: v1.DoResponse_POSSIBLE, Text: cmp.Or(p.means, "Possible now: "+p.what+". Nothing was changed.") + p.caveat, Warning: strings.TrimSpace(p.caveat)}
	}
	return nil
}

// undecided is the answer while there is none.
func (o *operators) undecided(r *v1.DoRequest) *v1.DoResponse {
	answer := &v1.DoResponse{State: v1.DoResponse_ACCEPTED, Text: "Taken, and not decided yet.", Next: "holdfast events", OrderId: r.OrderId}
	if c := o.d.node.Pool().VM(o.d.findVM(r.GetStart().GetVm())); c.Off {
		answer.Text = cmp.Or(o.d.describeCheck(&c), answer.Text)
	}
	if !o.d.node.Decides() {
		answer.Code = codeWord(model.CodeNoMajority)
		answer.Text = o.d.memberName(o.d.cfg.Engine.ID) + " hears no majority of the pool, so it is not decided. It may still be carried out when there is one."
	}
	return answer
}

// plan finds out what is asked for. refused says why it cannot be.
func (o *operators) plan(giver api.Giver, r *v1.DoRequest, guest *candidate, hosts map[model.NodeID]hypervisor.Machine) (p plan, refused *v1.DoResponse) {
	if why := o.d.look().exclusion(); why != "" {
		return p, refuse(model.CodeNoMember, why, "holdfast status")
	}
	switch order := r.Order.(type) {
	case *v1.DoRequest_Protect:
		if p, refused = o.protect(order.Protect, guest, hosts); refused == nil && !r.Force {
			refused = refuseStale(&p, guest)
		}
	case *v1.DoRequest_Start:
		p, refused = o.start(r)
	case *v1.DoRequest_Stop:
		p, refused = o.stop(r)
	case *v1.DoRequest_Forget:
		p, refused = o.forget(giver, r)
	case *v1.DoRequest_KeepCopy:
		return o.keepCopy(giver, r) // the revision that it expects is not that of its document
	case *v1.DoRequest_Migrate:
		p, refused = o.migrate(order.Migrate)
	case *v1.DoRequest_Maintain:
		p, refused = o.aboutMember(model.OrderMaintain, order.Maintain, "put %s into maintenance", "%s is in maintenance: its VMs move away if they can.", "maintain")
	case *v1.DoRequest_Resume:
		p, refused = o.aboutMember(model.OrderResume, order.Resume, "use %s again", "%s is in use again.", "resume")
	case *v1.DoRequest_Clear:
		p = plan{order: model.Order{Kind: model.OrderClear}, what: "put everything back into service", done: "Everything that had failed too often is in service again.", command: "holdfast clear"}
	case *v1.DoRequest_Leave:
		p, refused = o.aboutMember(model.OrderLeave, order.Leave, "let %s leave the pool", "%s leaves the pool as soon as nothing is left there that others need.", "leave")
	case *v1.DoRequest_Grow:
		p, refused = o.grow(order.Grow)
	case *v1.DoRequest_MoveCopy:
		p, refused = o.moveCopy(order.MoveCopy, hosts)
	case *v1.DoRequest_DeclareDead:
		if p, refused = o.declareDead(order.DeclareDead); refused == nil {
			refused = dangerous(giver, r, p.member, p.command)
		}
	case *v1.DoRequest_ForceStart:
		if p, refused = o.forceStart(order.ForceStart); refused == nil {
			refused = dangerous(giver, r, p.vm, p.command)
		}
	case *v1.DoRequest_DiscardCopy:
		if p, refused = o.discardCopy(order.DiscardCopy); refused == nil {
			refused = dangerous(giver, r, p.vm, p.command)
		}
	default:
		return p, refuse(model.CodeInvalid, "This daemon does not know that order. Is it older than the program that gave it?", "holdfast version")
	}
	if refused != nil {
		return p, refused
	}
	if r.UntilBoot {
		if refused = o.endsWithBoot(&p); refused != nil {
			return p, refused
		}
	}
	if now := o.d.node.Pool().VM(p.order.VM).Gen; r.Expect != "" && p.vm != "" {
		if r.Expect != now.String() {
			return p, o.explain(model.CodeChanged, "", &p)
		}
		p.order.Expect, p.renew = now, nil
	}
	p.order.Within = within(r)
	return p, nil
}

// dangerous refuses an order after which something is lost or no longer protected, unless the giver certainly means it.
// He has to repeat the name of what it is about and, for a VM, the revision that he looked at.
func dangerous(giver api.Giver, r *v1.DoRequest, name, command string) *v1.DoResponse {
	_, member := r.Order.(*v1.DoRequest_DeclareDead)
	switch {
	case giver.Role < api.Admin:
		return refuse(model.CodeInvalid, giver.Name+" may not give this order: it wants an administrator.", "sudo "+command)
	case r.DryRun:
		return nil
	case r.Confirm != name:
		return refuse(model.CodeInvalid, "This order wants the name "+name+" once more.", command+" --confirm "+name)
	case r.Expect == "" && !member:
		return refuse(model.CodeInvalid, "This order wants the revision of "+name+" that was looked at.", command+" --confirm "+name)
	}
	return nil
}

func (o *operators) aboutVM(kind model.OrderKind, about *v1.AboutVM, what, done, command string) (plan, *v1.DoResponse) {
	name := about.GetVm()
	id := o.d.findVM(name)
	if id == 0 {
		return plan{}, o.unknownVM(name)
	}
	return plan{
		order: model.Order{Kind: kind, VM: id}, vm: name, what: fmt.Sprintf(what, name), done: fmt.Sprintf(done, name), command: api.Command(command, name),
	}, nil
}

func (o *operators) aboutMember(kind model.OrderKind, about *v1.AboutMember, what, done, command string) (plan, *v1.DoResponse) {
	name := about.GetMember()
	id := o.d.findMember(name)
	if id == model.NoNode {
		return plan{}, refuse(model.CodeUnknownMember, fmt.Sprintf("The pool has no member %s.%s", name, o.d.nearest(name, false)), "holdfast status")
	}
	return plan{
		order: model.Order{Kind: kind, Node: id}, member: name, what: fmt.Sprintf(what, name), done: fmt.Sprintf(done, name), command: api.Command(command, name),
	}, nil
}

func (o *operators) unknownVM(name string) *v1.DoResponse {
	return refuse(model.CodeUnknownVM, fmt.Sprintf("The pool has no VM %s.%s", name, o.d.nearest(name, true)), "holdfast status")
}
