package campaign

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
)

func TestCancelledPowerDownMustSwitchItsVMsOn(t *testing.T) {
	w := &world{configs: map[string]pool.Config{"db": {VM: 1, Off: true}, "spare": {VM: 2, Off: true}}}
	w.stored.documents = []model.Document{{DocumentKey: model.DocumentKey{Number: node.DocumentPowerDown}, Data: `{"phase":"down","vms":[1]}`}}
	effect := w.effectOfCancelledPowerDown()
	assert.False(t, effect(), "the power-down is under way")
	w.stored.documents[0].Data = `{"format":1}`
	assert.False(t, effect(), "db is still off")
	w.configs["db"] = pool.Config{VM: 1}
	assert.True(t, effect())
}

func TestDiscardedCopyMustNotBeKept(t *testing.T) {
	p := &process{ctx: t.Context(), daemon: &daemon.Daemon{}, diverged: []model.VMID{1, 2}}
	w := &world{configs: map[string]pool.Config{"db": {VM: 1}}, machines: []*machine{{identity: &member.Identity{ID: 2, Name: "b"}, process: p}}}
	effect := w.effectOf(&operation{
		Operation: &v1.Operation{Command: "discard_copy", Vm: "db"},
		request:   &v1.DoRequest{Order: &v1.DoRequest_DiscardCopy{DiscardCopy: &v1.DiscardCopy{Vm: "db", On: "b"}}},
	})
	assert.False(t, effect())
	p.diverged = []model.VMID{2}
	assert.True(t, effect())
}
