package campaign

import (
	"cmp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/todo"
	"holdfast/xen/member"
)

func TestOnlyAFittingToDoExcusesAVM(t *testing.T) {
	other := &v1.ToDo{Code: todo.CopyUnusable.Code, Vm: "db.new", Member: "b"}
	own := &v1.ToDo{Code: todo.SplitBrain.Code, Vm: "db", Member: "b"}
	for name, c := range map[string]struct {
		state                       v1.VM_State
		redundant, down, rolledBack bool
		todo                        *v1.ToDo
		rule                        string
	}{
		"all is well":                  {state: v1.VM_REDUNDANT, redundant: true},
		"one copy, named":              {state: v1.VM_ONE_COPY, todo: own},
		"one copy, another VM named":   {state: v1.VM_ONE_COPY, todo: other, rule: RuleStuck},
		"down, its host is gone":       {state: v1.VM_NOT_KNOWN, down: true, todo: &v1.ToDo{Code: todo.Unreachable.Code, Member: "c"}},
		"down, its host is there":      {state: v1.VM_NOT_KNOWN, down: true, todo: &v1.ToDo{Code: todo.Unreachable.Code, Member: "b"}, rule: RuleStuck},
		"down, and said to be fine":    {state: v1.VM_REDUNDANT, redundant: true, down: true, todo: own, rule: RuleRedundant},
		"one copy, only mentioned":     {state: v1.VM_ONE_COPY, todo: &v1.ToDo{Code: todo.UnfitForFT.Code, Vm: "db"}, rule: RuleStuck},
		"one copy, a fault that ended": {state: v1.VM_ONE_COPY, todo: &v1.ToDo{Code: todo.CopyUnusable.Code, Vm: "db", Member: "b", Text: syscall.EIO.Error()}, rule: RuleStuck},
		"one copy, its disk retired":   {state: v1.VM_ONE_COPY, todo: &v1.ToDo{Code: todo.OutOfService.Code, Member: "b"}},
		"one copy, another retired":    {state: v1.VM_ONE_COPY, todo: &v1.ToDo{Code: todo.OutOfService.Code, Member: "c"}, rule: RuleStuck},
		"one copy, no witness":         {state: v1.VM_ONE_COPY, todo: &v1.ToDo{Code: todo.NoWitness.Code}, rule: RuleStuck},
		"rolled back, only mentioned":  {state: v1.VM_ONE_COPY, rolledBack: true, todo: &v1.ToDo{Code: todo.Unbootable.Code, Vm: "db", Member: "b"}, rule: RuleStale},
		"rolled back, its only device": {state: v1.VM_ONE_COPY, rolledBack: true, todo: &v1.ToDo{Code: todo.DeviceUnrecognized.Code, Vm: "db", Member: "b"}, rule: RuleStale},
		"rolled back, named":           {state: v1.VM_ONE_COPY, rolledBack: true, todo: own},
		"rolled back, without a word":  {state: v1.VM_REDUNDANT, redundant: true, rolledBack: true, todo: other, rule: RuleStale},
	} {
		w := &world{ledger: newLedger(), members: model.Nodes(2), machines: []*machine{{identity: &member.Identity{ID: 2, Name: "b"}}}}
		w.configs = map[string]pool.Config{"db": {InSync: model.Nodes(2)}}
		db := w.vm("db")
		if !c.down {
			db.answered = time.Now()
		}
		if c.rolledBack {
			x := w.newWrite("db on b", "xvda", 0, nil)
			db.current.kept[x], db.current.required[x] = true, true
			db.current.continueFrom(&guest{ctx: t.Context()})
		}
		s := &v1.StatusResponse{Redundant: c.redundant, ToDoItems: []*v1.ToDo{cmp.Or(c.todo, &v1.ToDo{})}, Vms: []*v1.VM{{Name: "db", Level: "ha", RunsOn: "a", OtherCopy: "b", State: c.state}}}
		rule, text := w.unexplained(s, time.Time{})
		assert.Equal(t, c.rule, rule, "%s: %s", name, text)
	}
}
