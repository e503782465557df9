package policies

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member/setting"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guest"
)

// ownDocument says how a setting with a setting.Field is stored, and how answers speak of it.
type ownDocument struct {
	number uint16
	encode func(value string) any // "" is the default

	noun, unset string // what answers call the setting, and its default
	advice      string // follows the refusal of a value
}

var ownDocuments = map[string]ownDocument{
	"failure-detection": {
		number: node.DocumentFailureDetection, noun: "failure detection time", unset: "2000 ms",
		encode: func(value string) any { return node.FailureDetection{Milliseconds: setting.Milliseconds(value)} },
		advice: " For a longer time, raise patience in " + node.ConfigFile + " on each member.",
	},
	"latency-target": {
		number: node.DocumentLatencyTarget, noun: "latency target", unset: "automatic",
		encode: func(value string) any { return guest.LatencyTarget{Milliseconds: setting.Milliseconds(value)} },
	},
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
func (m *Commands) planVMSettings(r runner.Request) (*runner.Plan, error) {
	p, err := m.PlanForVM(model.CommandDocument, "set", r.GetSet().GetName())
	if err != nil {
		return nil, err
	}
	writes, err := m.addVMFields(p, r.GetSet())
	switch {
	case err != nil:
		return nil, err
	case len(writes) == 0:
		return nil, runner.Refuse(model.CodeInvalid, noSetting, "holdfast set --help")
	}
	return p, m.Rewrite(r, p, writes...)
}

// noSetting is also the answer to a newer client whose setting this daemon does not know.
const noSetting = "The request has no setting that this daemon knows."

// addVMFields is addFields for set.
func (m *Commands) addVMFields(p *runner.Plan, set *v1.Set) ([]runner.Write, error) {
	if !hasVMSetting(set) {
		return nil, nil
	}
	id := m.node.FindVM(set.Name)
	if id == 0 {
		return nil, m.UnknownVM(set.Name, "holdfast status")
	}
	c := m.node.Pool().VM(id)
	switch {
	case c.Level != model.LevelFT && (set.GetLatencyTargetMs() != 0 || set.GetCheckpointMethod() != ""):
		p.Warning += " It has no effect until " + p.VM + " is at level ft."
	case c.Level == model.LevelFT && set.CheckpointMethod != nil && *set.CheckpointMethod != string(hypervisor.Cooperative):
		p.Warning += " Where that is not possible, checkpoints stay cooperative: " + api.Command("status", p.VM) + " says which are in use."
	}
	return m.addFields(p, set, id, "holdfast set --help")
}

// addFields checks the settings in a request's own fields, adds them to the words of a plan, and returns their writes. They belong to a
// VM, or to the pool if that is 0.
func (m *Commands) addFields(p *runner.Plan, request proto.Message, vm model.VMID, help string) (writes []runner.Write, err error) {
	for _, s := range fieldsOf(request) {
		d, given := ownDocuments[s.Name], s.FromField(request)
		value, err := s.Parse(given)
		if err != nil {
			text := fmt.Sprintf("The %s must be %s, not %s.%s", d.noun, s.Type.Range, spoken(given, strconv.Quote(given)), d.advice)
			return nil, runner.Refuse(model.CodeInvalid, text, help)
		}
		if vm != 0 {
			d.noun += " of " + p.VM
		}
		word := spoken(value, cmp.Or(value, d.unset))
		p.AddWords(s.Name+"="+cmp.Or(value, setting.Reset), "set the "+d.noun+" to "+word, "The "+d.noun+" is now "+word+".")
		writes = append(writes, m.Replace(p, model.DocumentKey{VM: vm, Number: d.number}, d.encode(value)))
	}
	return writes, nil
}

// spoken returns a time as sentences have it, and for any other value the alternative.
func spoken(value, alternative string) string {
	if ms := setting.Milliseconds(value); ms != 0 && strings.HasSuffix(value, "ms") {
		return fmt.Sprintf("%d ms", ms)
	}
	return alternative
}

// settingsImpact returns a sentence, after a space, for each setting of a VM that a request changes.
func settingsImpact(set *v1.Set) (text string) {
	switch {
	case !hasVMSetting(set):
		return ""
	case set.GetLatencyTargetMs() != 0:
		text = fmt.Sprintf(" At level ft, its replies may wait up to %d ms.", set.GetLatencyTargetMs())
	case set.LatencyTargetMs != nil:
		text = " At level ft, its replies wait as briefly as its checkpoints allow."
	}
	switch choice := (guest.CheckpointMethod{Method: hypervisor.Method(set.GetCheckpointMethod())}); {
	case set.CheckpointMethod == nil:
		return text
	case choice.OrDefault() == hypervisor.Transparent:
		return text + " At level ft, its guest is stopped from outside for each checkpoint, where that is possible."
	}
	return text + " At level ft, its guest suspends itself for each checkpoint."
}
