package events

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestAuthorHasALineOfItsOwn(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.Action("night-shift", "db", "", "asked")
	e.Say(plain(Normal), "db", "", "happened \xff")
	e.Close()

	stored, err := os.ReadFile(filepath.Join(folder, File))
	require.NoError(t, err)
	for line := range strings.Lines(string(stored)) {
		require.NotEqual(t, strings.Contains(line, `"author"`), strings.Contains(line, `"text"`), "the last release would skip %s", line)
	}
	list, _, _, _ := openEvents(t, folder).After("")
	require.Equal(t, []string{"asked", "happened \uFFFD"}, texts(list))
	require.Equal(t, []string{"night-shift", ""}, []string{list[0].Author, list[1].Author})
}

func TestAdoptDropsWhatItHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, folder := openEvents(t, t.TempDir()), t.TempDir()
		from.Action("it", "", "", "clear")
		from.Action("it", "", "", "clear") // at the same instant
		from.Say(plain(Normal), "", "", "no action")
		sent := func() []*v1.Event { return proto.CloneOf(&v1.EventsResponse{Events: from.Actions(0, 10)}).Events }
		time.Sleep(time.Hour)
		for range 2 {
			to := openEvents(t, folder)
			to.Say(plain(Warning), "", "", "down")
			to.Adopt(sent())
			to.Adopt(sent())
			to.Say(plain(Warning), "", "", "down") // an old action in between does not make it news
			require.Equal(t, []string{"down", "clear", "clear"}, texts(to.list))
			require.Equal(t, sent()[0].Time.AsTime(), to.list[1].Time.AsTime())
			to.Close()
		}
		time.Sleep(syncDelay)
	})
}

func TestRefusalsCannotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openEvents(t, t.TempDir())
		for i := range 100 {
			e.Denied("guest", "", "", "the same")
			e.Denied("night-shift", "", "", fmt.Sprint("number ", i))
		}
		require.Len(t, e.list, 1+maxDenied)
		time.Sleep(RepeatAfter + time.Second)
		e.Denied("guest", "", "", "the same")
		require.Len(t, e.list, 2+maxDenied)
		time.Sleep(syncDelay)
	})
}

func TestDeletionThatTwoMembersReportIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, w := openEvents(t, t.TempDir()), openEvents(t, t.TempDir()), openEvents(t, t.TempDir())
		send := func(from, to *Log) { to.Adopt(proto.CloneOf(&v1.EventsResponse{Events: from.Actions(0, 10)}).Events) }
		for want := 1; want <= 2; want++ { // the second snapshot has the name of the first
			a.Say(SnapshotExpired, "db", "", "brief")
			time.Sleep(time.Millisecond)
			b.Say(SnapshotExpired, "db", "", "brief")
			send(a, b)
			send(a, w)
			send(b, w)
			w.Say(SnapshotExpired, "db", "", "brief")
			require.Equal(t, []int{want, want, want}, []int{len(a.list), len(b.list), len(w.list)})
			time.Sleep(2 * sameDeletionWithin)
		}
		time.Sleep(syncDelay)
	})
}
