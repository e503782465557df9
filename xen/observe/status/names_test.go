package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestHiddenGroups(t *testing.T) {
	s := &v1.StatusResponse{Vms: []*v1.VM{{Name: "db"}, {Name: "clinic"}}, Members: []*v1.Member{{Name: "a"}, {Name: "north"}}}
	items := hiddenGroups(s, []string{"clinic", "north", "office"})
	require.Len(t, items, 2)
	require.Contains(t, items[0].Text, "group clinic, because a VM has")
	require.Contains(t, items[1].Text, "group north, because a member has")
}
