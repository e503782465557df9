package snapshots

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestPendingDeletionOutlastsLaterOnes(t *testing.T) {
	var c Catalogue
	c.Add(Entry{ID: "old", Holders: model.Nodes(2)})
	require.True(t, c.Delete("old"))
	for i := range 1000 {
		c.Add(Entry{ID: strconv.Itoa(i)})
		require.True(t, c.Delete(strconv.Itoa(i)))
	}
	require.Len(t, c.Deleted, maxDeleted+1)
	c.Add(Entry{ID: "old"})
	c.Add(Entry{ID: "999"})
	require.Empty(t, c.Snapshots)
}

func TestNamesStayUnique(t *testing.T) {
	var c Catalogue
	c.Add(Entry{ID: "1", Name: "2"})
	c.Add(Entry{ID: "2", Name: "patch"})
	c.Add(Entry{ID: "3", Name: "patch"})
	require.Equal(t, "patch", c.Find("2").Name, "an ID comes before a name")
	require.Equal(t, "3", c.Find("patch-3").ID)
}
