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
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/settings"
)

// planSettings plans to change settings of the pool. Its texts contain no secret.
func (m *settingCommands) planSettings(r request) (*plan, error) {
	const help = "holdfast settings --help"
	asked, p := r.GetSettings(), &plan{command: "holdfast settings"}
	changes := asked.GetValues()
	detection := cmp.Or(time.Duration(asked.GetFailureDetectionMs())*time.Millisecond, node.DefaultFailureDetection)
	if len(changes) > 0 && detection == m.node.FailureDetection() {
		asked = nil // a form sends back what it was shown
	}
	writes, err := m.addFields(p, asked, 0, help)
	if err == nil && len(changes) > 0 {
		var w write
		w, err = m.addValues(p, changes)
		writes = append(writes, w)
	}
	switch {
	case err != nil:
		return nil, err
	case len(writes) == 0:
		return nil, refuse(model.CodeInvalid, noSetting, help)
	}
	return p, m.rewrite(r, p, writes...)
}

// addValues checks changes to the document of the pool's settings, adds them to the words of a plan, and returns their write.
func (m *settingCommands) addValues(p *plan, changes map[string]string) (write, error) {
	before := settings.Read(m.node)
	_, after, err := settings.Change(m.node, changes)
	if err != nil {
		return nil, refuse(model.CodeInvalid, capitalize(err.Error())+".", "holdfast settings --help")
	}
	p.addWords("KEY=VALUE", "change the settings "+strings.Join(settings.Describe(changes), ", "), "The settings are changed.")
	if missing := after.Mail.Missing(); missing != "" {
		p.warning = " Mail also needs " + missing + "."
	} else if after.Notifies() && !before.Notifies() {
		p.result += " To check that messages arrive: holdfast alert test"
	}
	return func() (model.Command, error) {
		command, _, err := settings.Change(m.node, changes)
		return command, err
	}, nil
}

// capitalize begins a sentence, unless its first word is the key of a setting.
func capitalize(text string) string {
	if first, _, _ := strings.Cut(text, " "); strings.Contains(first, ".") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// planMute plans to suppress notifications, or to end that.
func (m *settingCommands) planMute(r request) (*plan, error) {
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
	return p, m.rewrite(r, p, func() (model.Command, error) { return settings.MuteCommand(m.node, mute, time.Now()) })
}

func (m *settingCommands) muted(name string) bool {
	return slices.ContainsFunc(settings.Mutes(m.node, time.Now()), func(mute settings.Mute) bool {
		return mute.Name == name && mute.Kind == settings.ByOperator
	})
}
