package events

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
)

func openEvents(t *testing.T, folder string) *Log {
	e := Open("a", folder, "", slog.New(slog.DiscardHandler))
	t.Cleanup(e.Close)
	return e
}

func texts(list []*v1.Event) (all []string) {
	for _, event := range list {
		all = append(all, event.Text)
	}
	return all
}

func TestEventsOutliveTheDaemon(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	for _, text := range []string{"one", "two", "two", "three"} {
		e.add(&v1.Event{Weight: Normal, Kind: "x", Vm: "db", Text: text})
	}
	cursor := e.Cursor()
	e.Close()
	file, err := os.OpenFile(filepath.Join(folder, File), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = file.WriteString("{\"number\": \"4\", \"te") // the power went out
	require.NoError(t, err)
	require.NoError(t, file.Close())

	e = openEvents(t, folder)
	list, _, reset, _ := e.After("")
	require.Equal(t, []string{"one", "two", "three"}, texts(list), "nothing is said twice in a row")
	require.False(t, reset)
	e.add(&v1.Event{Weight: Normal, Text: "four"})
	list, next, reset, _ := e.After(cursor)
	require.Equal(t, []string{"four"}, texts(list))
	require.False(t, reset)
	list, _, _, _ = e.After(next)
	require.Empty(t, list)
	list, _, _, _ = e.After("a:4")
	require.Equal(t, []string{"four"}, texts(list), "who had heard of the event that was lost misses no new one")
	for _, strange := range []string{"b:1", "a:9999", "nonsense"} {
		list, _, reset, _ = e.After(strange)
		require.True(t, reset, strange)
		require.Len(t, list, 4)
	}
	e.Close()
	require.Equal(t, []string{"one", "two", "three", "four"}, texts(openEvents(t, folder).list))
}

// TestRelapseIsReported: else the last word on a VM would be that all is well. The end of a detour names another member than its beginning.
func TestRelapseIsReported(t *testing.T) {
	e := openEvents(t, t.TempDir())
	for range 2 {
		for range 2 {
			e.add(&v1.Event{Weight: Warning, Kind: "disk-fault", Vm: "db", Member: "a", Text: "broken"})
			e.add(&v1.Event{Weight: Warning, Kind: "redirected", Vm: "db", Member: "b", Text: "over b"})
		}
		e.add(&v1.Event{Weight: Normal, Kind: "direct", Vm: "db", Member: "a", Text: "direct"})
	}
	require.Equal(t, []string{"broken", "over b", "direct", "broken", "over b", "direct"}, texts(e.list))
}

// TestCursorOfAnOddName: a member may have any name, and whoever follows its events is not told all of them again with each new one.
func TestCursorOfAnOddName(t *testing.T) {
	e := Open("rack 1: a", t.TempDir(), "", slog.New(slog.DiscardHandler))
	t.Cleanup(e.Close)
	e.add(&v1.Event{Weight: Normal, Text: "one"})
	list, _, reset, _ := e.After(e.Cursor())
	require.False(t, reset)
	require.Empty(t, list)
}

func TestEventsAreBounded(t *testing.T) {
	e := openEvents(t, t.TempDir())
	for range 2*minKept + 10 {
		e.add(&v1.Event{Kind: KindOrder, Weight: Normal, Text: "again"})
	}
	require.LessOrEqual(t, len(e.list), 2*minKept)
	require.Equal(t, uint64(2*minKept+10), e.last())
	_, _, reset, _ := e.After("a:1")
	require.True(t, reset, "what is gone is not silently left out")
}

// TestFullDiskKeepsThePast: what cannot be written anew stays as it was.
func TestFullDiskKeepsThePast(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: Normal, Text: "one"})
	e.Close()
	full := filepath.Join(folder, File+".new")
	require.NoError(t, os.Symlink("/dev/full", full))
	e = openEvents(t, folder)
	e.add(&v1.Event{Weight: Normal, Text: "two"})
	e.file.writer.Wait()
	require.Equal(t, []string{"one"}, texts(openEvents(t, folder).list))
	require.NoFileExists(t, full) // there is room again
	e.add(&v1.Event{Weight: Normal, Text: "three"})
	e.file.writer.Wait()
	require.Equal(t, []string{"one", "two", "three"}, texts(openEvents(t, folder).list))
}

// TestNewestEventsOutliveTheDisk: people learn afterwards why a member was away, although its disk could not take that.
func TestNewestEventsOutliveTheDisk(t *testing.T) {
	folder, spill := t.TempDir(), filepath.Join(t.TempDir(), "spill")
	incarnation := func(text string) {
		e := Open("a", folder, spill, slog.New(slog.DiscardHandler))
		e.add(&v1.Event{Weight: Normal, Text: text})
		e.Close()
	}
	incarnation("one")
	obstacle := filepath.Join(folder, File+".new")
	require.NoError(t, os.Mkdir(obstacle, 0o700))
	incarnation("two")
	incarnation("three")
	require.Equal(t, []string{"one"}, texts(openEvents(t, folder).list))
	require.NoError(t, os.Remove(obstacle))
	incarnation("four")
	require.Equal(t, []string{"one", "two", "three", "four"}, texts(openEvents(t, folder).list), "on the disk, each once")
}

// TestFlappingEventsAreCollapsed: a member that is silent for moments all night does not push out what happened before.
func TestFlappingEventsAreCollapsed(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: Critical, Kind: "disk-lost", Vm: "db", Text: "The disk of db on a lacks what it had called written."})
	for range 4 * minKept {
		e.add(&v1.Event{Weight: Warning, Kind: "suspected", Member: "b", Text: "b is silent."})
		e.add(&v1.Event{Weight: Normal, Kind: "heard", Member: "b", Text: "b is back."})
	}
	want := []string{"The disk of db on a lacks what it had called written.", "b is silent.", "b is back.", "b is silent." + recurring, "b is back." + recurring}
	require.Equal(t, want, texts(e.list))
	require.Equal(t, []string{"b is silent." + recurring, "b is back."}, texts(Filter(e.list, time.Time{}, "b", true)[2:]), "good news has no mark")
	require.Equal(t, uint64(8*minKept+1), e.last())
	_, _, reset, newer := e.After(e.Cursor())
	require.False(t, reset)
	e.add(&v1.Event{Weight: Warning, Kind: "suspected", Member: "b", Text: "b is silent."})
	<-newer
	want = append(want[:3:3], "b is back."+recurring, "b is silent."+recurring)
	require.Equal(t, want, texts(e.list), "the last one says how it is now")
	e.Close()
	require.Equal(t, want, texts(openEvents(t, folder).list))
	file, err := os.Stat(filepath.Join(folder, File))
	require.NoError(t, err)
	require.Less(t, file.Size(), int64(4*minKept*200))
}

// TestSymptomsAreHidden: a host that loses its power is one event, not four.
func TestSymptomsAreHidden(t *testing.T) {
	began := time.Date(2026, 12, 18, 2, 0, 0, 0, time.UTC)
	event := func(second int, kind, vm, member string) *v1.Event {
		return &v1.Event{Time: timestamppb.New(began.Add(time.Duration(second) * time.Second)), Weight: Warning, Kind: kind, Vm: vm, Member: member, Text: kind + " " + vm + member}
	}
	list := []*v1.Event{
		event(0, "link-down", "", "a"), event(1, "link-down", "", "a"), event(1, "suspected", "", "a"), event(2, "exposed", "db", "b"),
		event(60, "link-down", "", "w"),
		event(90, "exposed", "db", "b"), event(92, "protected", "db", "b"), event(93, "exposed", "db", "b"),
	}
	require.Equal(t, []string{"suspected a", "exposed dbb", "link-down w", "protected dbb", "exposed dbb"}, texts(Filter(list, time.Time{}, "", false)))
	require.Len(t, Filter(list, time.Time{}, "", true), len(list))
	require.Equal(t, []string{"link-down w"}, texts(Filter(list, began.Add(30*time.Second), "w", false)))

	list = []*v1.Event{
		event(0, "suspected", "", "a"), event(3, "heard", "", "a"), event(3, "link-up", "", "a"), event(9, "link-down", "", "a"), event(10, "link-up", "", "a"),
	}
	require.Equal(t, []string{"suspected a", "heard a", "link-down a", "link-up a"}, texts(Filter(list, time.Time{}, "", false)),
		"a link that fails after its host is back is news, and so is its return")
}

// Events are told while their disk does not answer.
func TestEventsWaitForNoDisk(t *testing.T) {
	folder := t.TempDir()
	hangs := filepath.Join(folder, File+".new")
	require.NoError(t, syscall.Mkfifo(hangs, 0o600)) // to open it waits for a reader
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: Normal, Text: "one"})
	e.add(&v1.Event{Weight: Normal, Text: "two"})
	list, _, _, _ := e.After("")
	require.Equal(t, []string{"one", "two"}, texts(list))
	_, err := os.ReadFile(hangs)
	require.NoError(t, err)
	e.Close()
	require.Equal(t, []string{"one", "two"}, texts(openEvents(t, folder).list))
}

// TestSlowDiskGetsEventsAtOnce: what is told while the disk does not answer is no queue of writes.
func TestSlowDiskGetsEventsAtOnce(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: Normal, Text: "before"})
	answers := make(chan struct{})
	e.file.writer.Add(func() { <-answers })
	for range 100 {
		e.add(&v1.Event{Weight: Warning, Kind: "suspected", Member: "b", Text: "b is silent."})
		e.add(&v1.Event{Weight: Normal, Kind: "heard", Member: "b", Text: "b is back."})
	}
	close(answers)
	e.file.writer.Wait()
	require.Equal(t, texts(e.list), texts(openEvents(t, folder).list))
	require.LessOrEqual(t, e.file.lines, 2*len(e.list))
}

func TestClosedLogLeavesTheFileAlone(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.Say(plain(Normal), "", "", "one")
	e.Close()
	e.Say(plain(Normal), "", "", "late")
	e.file.writer.Wait()
	require.Equal(t, []string{"one"}, texts(openEvents(t, folder).list))
}
