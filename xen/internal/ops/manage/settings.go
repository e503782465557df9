package manage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/pool/settings"
)

// planSettings plans to change settings of the pool. Its texts contain no secret.
func (m *Manager) planSettings(r request) (*plan, error) {
	changes := r.GetSettings().GetValues()
	if len(changes) == 0 {
		return m.planFailureDetection(r)
	}
	words := settings.Describe(changes)
	p := &plan{command: "holdfast settings KEY=VALUE", action: "change the settings " + strings.Join(words, ", ")}
	if err := requireAdmin(r, p); err != nil {
		return nil, err
	}
	if ms := r.GetSettings().FailureDetectionMs; ms != nil {
		// One entry of the log writes one document, and earlier releases read the failure detection time from another.
		if cmp.Or(time.Duration(*ms)*time.Millisecond, node.DefaultFailureDetection) != m.node.FailureDetection() {
			const text = "The failure detection time cannot change together with other settings. Give it in a command of its own."
			return nil, refuse(model.CodeInvalid, text, "holdfast settings --help")
		}
	}
	before := settings.Read(m.node)
	_, after, err := settings.Change(m.node, changes)
	if err != nil {
		return nil, refuse(model.CodeInvalid, capitalize(err.Error())+".", "holdfast settings --help")
	}
	p.result = "The settings are changed."
	if missing := after.Mail.Missing(); missing != "" {
		p.warning = " Mail also needs " + missing + "."
	} else if after.Notifies() && !before.Notifies() {
		p.result += " To check that messages arrive: holdfast alert test"
	}
	return p, m.rewrite(r, p, func() (model.Order, error) {
		order, _, err := settings.Change(m.node, changes)
		return order, err
	})
}

// capitalize begins a sentence, unless its first word is the key of a setting.
func capitalize(text string) string {
	if first, _, _ := strings.Cut(text, " "); strings.Contains(first, ".") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// planMute plans to suppress notifications, or to end that.
func (m *Manager) planMute(r request) (*plan, error) {
	if r.GetMute() == nil {
		return nil, refuse(model.CodeInvalid, "The request does not say what to mute.", "holdfast alert mute --help")
	}
	name, reason, d := r.GetMute().GetName(), r.GetMute().GetReason(), time.Duration(r.GetMute().GetSeconds())*time.Second
	p, subject := &plan{command: "holdfast alert mute"}, "the pool"
	if name != "" {
		p.command, subject = api.Command("alert", "mute", name), name
	}
	switch {
	case d > settings.MaxMute:
		return nil, refuse(model.CodeInvalid, "A mute can last 30 days (720h) at most.", p.command+" --for 720h")
	case strings.ContainsFunc(reason, unicode.IsControl):
		return nil, refuse(model.CodeInvalid, "The reason must be one line.", "")
	case d == 0 && !m.muted(name):
		return nil, refuse(model.CodeInvalid, fmt.Sprintf("There is no mute of %.80q.", subject), "holdfast status")
	case name == "":
	case m.node.FindVM(name) != 0:
		p.vm = name
	case m.node.FindMember(name) != model.NoNode:
		p.member = name
	case d > 0: // the mute of a VM that was forgotten can still be ended
		names := append(m.vmNames(), m.node.MemberNames(m.node.Pool().Members().All())...)
		return nil, refuse(model.CodeUnknownVM, fmt.Sprintf("The pool has no VM or member %.80q.%s", name, suggest(name, names)), "holdfast status")
	}
	p.action, p.result = "end the mute of "+subject, "Notifications about "+subject+" are no longer muted."
	mute := settings.Mute{Name: name, Author: r.principal.Name, Reason: reason}
	if d > 0 {
		mute.Until = time.Now().Add(d)
		p.action = fmt.Sprintf("mute %s for %s", subject, events.Duration(d))
		p.result = fmt.Sprintf("Notifications about %s are muted for %s.", subject, events.Duration(d))
	}
	return p, m.rewrite(r, p, func() (model.Order, error) { return settings.MuteOrder(m.node, mute, time.Now()) })
}

func (m *Manager) muted(name string) bool {
	return slices.ContainsFunc(settings.Mutes(m.node, time.Now()), func(mute settings.Mute) bool {
		return mute.Name == name && mute.Kind == settings.ByOperator
	})
}

// rewrite has a plan change a part of a document. If another command changes the document first, change is applied to the result.
func (m *Manager) rewrite(r request, p *plan, change func() (model.Order, error)) (err error) {
	if r.UntilBoot {
		return refuse(model.CodeInvalid, "A setting cannot be limited to the next boot.", "")
	}
	if p.order, err = change(); err != nil {
		return refuse(model.CodeInvalid, capitalize(err.Error())+".", "")
	}
	p.unconditional = true
	p.renew = func(order *model.Order) bool {
		next, err := change()
		if err != nil || next.Revision == order.Revision {
			return false
		}
		order.Revision, order.Data = next.Revision, next.Data
		return true
	}
	return nil
}
