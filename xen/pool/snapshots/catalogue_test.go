package snapshots

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/member/setting"
	"holdfast/xen/pool/policyfile"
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

func TestWhatAScheduleDeletes(t *testing.T) {
	require.Equal(t, MaxPerVM, setting.MaxScheduledSnapshots+2)
	at := func(hour int) time.Time { return time.Date(2027, time.January, 4, hour, 0, 1, 0, time.UTC) }
	var c Catalogue
	for hour, author := range []string{"schedule", BySchedule, BySchedule, "root", BySchedule, BySchedule, BySchedule} {
		c.Add(Entry{ID: strconv.Itoa(hour), Name: "scheduled", Author: author, Time: at(hour), Holders: model.Nodes(1, 2)})
	}
	expired := func(newest int) (ids []string) {
		for _, e := range c.expired(policyfile.Schedule{Every: time.Hour, At: "00:00", Keep: 1}, at(newest)) {
			ids = append(ids, e.ID)
		}
		return ids
	}
	require.Equal(t, []string{"4", "2", "1"}, expired(5))
	require.Empty(t, expired(3), "the new one has been deleted")

	c.Find("5").Lost, c.Find("4").Lost = "sectors 0 to 7 of xvda", "sectors 0 to 7 of xvda"
	require.Equal(t, []string{"4", "1"}, expired(5), "the last one without lost sectors stays")
	c.Find("5").Lost, c.Find("4").Lost = "", ""

	c.Find("5").Holders, c.Find("4").Damaged = model.Nodes(1), model.Nodes(2)
	require.Equal(t, []string{"4", "1"}, expired(5), "host 2 keeps its last intact one")
	c.Find("5").Damaged = model.Nodes(1)
	require.Empty(t, expired(5))
}
