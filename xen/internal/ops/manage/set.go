package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/internal/setting"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/vm/guest"
)

// ownDocument says how a setting with a setting.Field is stored, and how answers speak of it.
type ownDocument struct {
	number uint16
	encode func(value string) any // "" is the default

	noun, unset string // what answers call the setting, and its default
	advice      string // follows the refusal of a value

	// Any value but the default needs members that speak protocol. shortcoming is what earlier ones would do.
	protocol    uint8
	shortcoming string
}

var ownDocuments = map[string]ownDocument{
	"failure-detection": {
		number: node.DocumentFailureDetection, noun: "failure detection time", unset: "2000 ms",
		encode:   func(value string) any { return node.FailureDetection{Milliseconds: setting.Milliseconds(value)} },
		advice:   " For a longer time, raise patience in " + node.ConfigFile + " on each member.",
		protocol: model.Protocol7, shortcoming: "cannot detect failures sooner",
	},
	"latency-target": {
		number: node.DocumentLatencyTarget, noun: "latency target", unset: "automatic",
		encode:   func(value string) any { return guest.LatencyTarget{Milliseconds: setting.Milliseconds(value)} },
		protocol: model.Protocol7, shortcoming: "ignores latency targets",
	},
	// This needs no protocol: a home of an earlier release makes checkpoints cooperative, and the status says so.
	"checkpoint-method": {
		number: node.DocumentCheckpointMethod, noun: "checkpoint method", unset: "the default, transparent",
		encode: func(value string) any { return guest.CheckpointMethod{Method: hypervisor.Method(value)} },
	},
}

// fieldsOf returns the settings that a request gives in fields of their own.
func fieldsOf(request proto.Message) (given []*setting.Setting) {
	for _, s := range setting.In(setting.Pool | setting.VM) {
		if s.Field != "" && s.FromField(request) != "" {
			given = append(given, s)
		}
	}
	return given
}

func hasVMSetting(set *v1.Set) bool { return len(fieldsOf(set)) > 0 }

// planVMSettings is for a set without policies.
func (m *Manager) planVMSettings(r request) (*plan, error) {
	p, err := m.planForVM(model.OrderDocument, "set", r.GetSet().GetName())
	if err != nil {
		return nil, err
	}
	writes, err := m.addVMFields(p, r.GetSet())
	switch {
	case err != nil:
		return nil, err
	case len(writes) == 0:
		return nil, refuse(model.CodeInvalid, noSetting, "holdfast set --help")
	}
	return p, m.rewrite(r, p, writes...)
}

// noSetting is also the answer to a newer client whose setting this daemon does not know.
const noSetting = "The request has no setting that this daemon knows."

// addVMFields is addFields for set.
func (m *Manager) addVMFields(p *plan, set *v1.Set) ([]write, error) {
	if !hasVMSetting(set) {
		return nil, nil
	}
	id := m.node.FindVM(set.Name)
	if id == 0 {
		return nil, m.unknownVM(set.Name, "holdfast status")
	}
	c := m.node.Pool().VM(id)
	switch {
	case c.Level != model.LevelFT && (set.GetLatencyTargetMs() != 0 || set.GetCheckpointMethod() != ""):
		p.warning += " It has no effect until " + p.vm + " is at level ft."
	case c.Level == model.LevelFT && set.CheckpointMethod != nil && *set.CheckpointMethod != string(hypervisor.Cooperative):
		p.warning += " Where that is not possible, checkpoints stay cooperative: " + api.Command("status", p.vm) + " says which are in use."
	}
	return m.addFields(p, set, id, c.Homes, "holdfast set --help")
}

// addFields checks the settings in a request's own fields, adds them to the words of a plan, and returns their writes. They belong to a
// VM, or to the pool if that is 0, and some members act on them.
func (m *Manager) addFields(p *plan, request proto.Message, vm model.VMID, members model.NodeSet, help string) (writes []write, err error) {
	for _, s := range fieldsOf(request) {
		d, given := ownDocuments[s.Name], s.FromField(request)
		value, err := s.Parse(given)
		if err != nil {
			text := fmt.Sprintf("The %s must be %s, not %s.%s", d.noun, s.Type.Range, spoken(given, strconv.Quote(given)), d.advice)
			return nil, refuse(model.CodeInvalid, text, help)
		}
		if value != "" && value != s.Default {
			if err := m.requireProtocol(d.protocol, members, d.shortcoming); err != nil {
				return nil, err
			}
		}
		if vm != 0 {
			d.noun += " of " + p.vm
		}
		word := spoken(value, cmp.Or(value, d.unset))
		p.addWords(s.Name+"="+cmp.Or(value, setting.Reset), "set the "+d.noun+" to "+word, "The "+d.noun+" is now "+word+".")
		writes = append(writes, m.replace(p, model.DocumentKey{VM: vm, Number: d.number}, d.encode(value)))
	}
	return writes, nil
}

// addWords extends the words of a plan by one more change.
func (p *plan) addWords(argument, action, result string) {
	if p.action != "" {
		action, result = ", and "+action, " "+result
	}
	p.command, p.action, p.result = p.command+" "+argument, p.action+action, p.result+result
}

// spoken returns a time as sentences have it, and for any other value the alternative.
func spoken(value, alternative string) string {
	if ms := setting.Milliseconds(value); ms != 0 && strings.HasSuffix(value, "ms") {
		return fmt.Sprintf("%d ms", ms)
	}
	return alternative
}

// write returns the order that changes one document, as the pool has it now. It runs in the loop, and again whenever another command
// has changed the document first.
type write func() (model.Order, error)

// replace returns the write of a whole document of the pool or of a plan's VM. Of two commands at the same time, the later one wins.
func (m *Manager) replace(p *plan, key model.DocumentKey, document any) write {
	return func() (model.Order, error) {
		if key.VM != 0 && m.node.FindVM(p.vm) != key.VM {
			return model.Order{}, errors.New("the pool no longer has the VM " + p.vm)
		}
		return m.node.Write(key, document), nil
	}
}

// overwrite has a plan replace one document.
func (m *Manager) overwrite(r request, p *plan, key model.DocumentKey, document any) error {
	return m.rewrite(r, p, m.replace(p, key, document))
}

// rewrite has a plan make some writes in one entry of the log, so that all of them happen or none. An earlier release cannot read such an
// entry: while the pool may have one, they are made one after the other, as that release does.
func (m *Manager) rewrite(r request, p *plan, writes ...write) (err error) {
	if r.UntilBoot {
		return refuse(model.CodeInvalid, "A setting cannot be limited to the next boot.", "")
	}
	if old := m.cannotWriteTogether(); old != "" && len(writes) > 1 {
		if r.DryRun {
			p.warning += " " + old + " may run an earlier release, so the keys are stored one after the other."
		}
		writes, p.followUp = writes[:1], m.writeInTurn(writes[1:], old)
	}
	if p.order, err = together(writes); err != nil {
		return refuse(model.CodeInvalid, capitalize(err.Error())+".", "")
	}
	p.unconditional = true
	p.renew = func(order *model.Order) bool {
		next, err := together(writes)
		if err != nil || next.Revision == order.Revision && next.Data == order.Data {
			return false
		}
		order.Revision, order.Data = next.Revision, next.Data
		return true
	}
	return nil
}

func together(writes []write) (model.Order, error) {
	if len(writes) == 1 {
		return writes[0]()
	}
	var orders []model.Order
	for _, w := range writes {
		order, err := w()
		if err != nil {
			return model.Order{}, err
		}
		orders = append(orders, order)
	}
	return pool.Together(orders...), nil
}

// cannotWriteTogether names a member that is not known to read an entry with several documents, or returns "". One that is unreachable
// counts too, since the entry would stop it when it returns.
func (m *Manager) cannotWriteTogether() string {
	for _, other := range m.node.Others() {
		if other.Protocol < model.Protocol9 {
			return m.node.MemberName(other.ID)
		}
	}
	return ""
}

func (m *Manager) writeInTurn(writes []write, old string) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, w := range writes {
			if err := m.node.Rewrite(ctx, w); err != nil {
				return fmt.Errorf("only some of the keys are stored, because %s may run an earlier release: %w", old, err)
			}
		}
		return nil
	}
}
