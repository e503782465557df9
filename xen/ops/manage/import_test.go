package manage

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// An import holds a configuration, and canceling one removes files.
func TestImportNeedsAnAdministrator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, operator := startAlone(t), api.Principal{Name: "operator", Role: api.Operator}
		for _, vm := range []*v1.Import{{Vm: "db"}, {Vm: "db", Folder: "db-1"}, {Vm: "db", Folder: "db-1", Cancel: true}} {
			answer, err := m.Do(t.Context(), operator, &v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}})
			require.NoError(t, err)
			require.Contains(t, answer.Text, "requires an administrator")
		}
	})
}
