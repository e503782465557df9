package operate

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestMaintenanceWaitsForGuestsThatMayNeedTheHost(t *testing.T) {
	onB := func(level string, state v1.VM_State) *v1.VM {
		return &v1.VM{Name: "db", Level: level, RunsOn: "b", OtherCopy: "a", State: state}
	}
	for name, test := range map[string]struct {
		vm    *v1.VM
		b     v1.Member_State
		ready bool
	}{
		"it runs on b":               {onB("ha", v1.VM_ONE_COPY), v1.Member_WELL, true},
		"it is starting on b":        {onB("ha", v1.VM_STARTING), v1.Member_WELL, false},
		"b has not confirmed it yet": {onB("ha", v1.VM_NOT_KNOWN), v1.Member_WELL, false},
		"it is lost with b":          {onB("ha", v1.VM_NOT_KNOWN), v1.Member_SILENT, true},
		"it cannot leave b":          {onB("none", v1.VM_STARTING), v1.Member_WELL, true},
		"it is shutting down on a":   {&v1.VM{Name: "db", RunsOn: "a", State: v1.VM_OFF, Ending: true}, v1.Member_WELL, false},
	} {
		ready, _ := empty("a")(&v1.StatusResponse{Vms: []*v1.VM{test.vm}, Members: []*v1.Member{{Name: "b", State: test.b}}})
		assert.Equal(t, test.ready, ready, name)
	}
}
