package daemon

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

func openEvents(t *testing.T, folder string) *events {
	e := &events{}
	e.open("a", folder, "", slog.New(slog.DiscardHandler))
	t.Cleanup(e.close)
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
		e.add(&v1.Event{Weight: normal, Kind: "x", Vm: "db", Text: text})
	}
	cursor := e.cursor()
	e.close()
	file, err := os.OpenFile(filepath.Join(folder, eventsFile), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = file.WriteString("{\"number\": \"4\", \"te") // the power went out
	require.NoError(t, err)
	require.NoError(t, file.Close())

	e = openEvents(t, folder)
	list, _, anew, _ := e.after("")
	require.Equal(t, []string{"one", "two", "three"}, texts(list), "nothing is said twice in a row")
	require.False(t, anew)
	e.add(&v1.Event{Weight: normal, Text: "four"})
	list, next, anew, _ := e.after(cursor)
	require.Equal(t, []string{"four"}, texts(list))
	require.False(t, anew)
	list, _, _, _ = e.after(next)
	require.Empty(t, list)
	list, _, _, _ = e.after("a:4")
	require.Equal(t, []string{"four"}, texts(list), "who had heard of the event that was lost misses no new one")
	for _, strange := range []string{"b:1", "a:9999", "nonsense"} {
		list, _, anew, _ = e.after(strange)
		require.True(t, anew, strange)
		require.Len(t, list, 4)
	}
	e.close()
	require.Equal(t, []string{"one", "two", "three", "four"}, texts(openEvents(t, folder).list))
}

// TestCursorOfAnOddName: a member may have any name, and whoever follows its events is not told all of them again with each new one.
// TestWhatEndedIsToldAgain: else the last word on a VM would be that all is well. The end of a detour names another member than its beginning.
func TestWhatEndedIsToldAgain(t *testing.T) {
	e := openEvents(t, t.TempDir())
	for range 2 {
		for range 2 {
			e.add(&v1.Event{Weight: warning, Kind: "disk-fault", Vm: "db", Member: "a", Text: "broken"})
			e.add(&v1.Event{Weight: warning, Kind: "redirected", Vm: "db", Member: "b", Text: "over b"})
		}
		e.add(&v1.Event{Weight: normal, Kind: "direct", Vm: "db", Member: "a", Text: "direct"})
	}
	require.Equal(t, []string{"broken", "over b", "direct", "broken", "over b", "direct"}, texts(e.list))
}

func TestCursorOfAnOddName(t *testing.T) {
	e := &events{}
	e.open("rack 1: a", t.TempDir(), "", slog.New(slog.DiscardHandler))
	t.Cleanup(e.close)
	e.add(&v1.Event{Weight: normal, Text: "one"})
	list, _, anew, _ := e.after(e.cursor())
	require.False(t, anew)
	require.Empty(t, list)
}

func TestEventsAreBounded(t *testing.T) {
	e := openEvents(t, t.TempDir())
	for range 2*kept + 10 {
		e.add(&v1.Event{Kind: orderEvent, Weight: normal, Text: "again"})
	}
	require.LessOrEqual(t, len(e.list), 2*kept)
	require.Equal(t, uint64(2*kept+10), e.last())
	_, _, anew, _ := e.after("a:1")
	require.True(t, anew, "what is gone is not silently left out")
}

// TestFullDiskKeepsThePast: what cannot be written anew stays as it was.
func TestFullDiskKeepsThePast(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: normal, Text: "one"})
	e.close()
	full := filepath.Join(folder, eventsFile+".new")
	require.NoError(t, os.Symlink("/dev/full", full))
	e = openEvents(t, folder)
	e.add(&v1.Event{Weight: normal, Text: "two"})
	e.file.writer.wait()
	require.Equal(t, []string{"one"}, texts(openEvents(t, folder).list))
	require.NoFileExists(t, full) // there is room again
	e.add(&v1.Event{Weight: normal, Text: "three"})
	e.file.writer.wait()
	require.Equal(t, []string{"one", "two", "three"}, texts(openEvents(t, folder).list))
}

// TestLastWordsOutliveTheDisk: people learn afterwards why a member was away, although its disk could not take that.
func TestLastWordsOutliveTheDisk(t *testing.T) {
	folder, refuge := t.TempDir(), filepath.Join(t.TempDir(), "refuge")
	life := func(text string) {
		e := &events{}
		e.open("a", folder, refuge, slog.New(slog.DiscardHandler))
		e.add(&v1.Event{Weight: normal, Text: text})
		e.close()
	}
	life("one")
	obstacle := filepath.Join(folder, eventsFile+".new")
	require.NoError(t, os.Mkdir(obstacle, 0o700))
	life("two")
	life("three")
	require.Equal(t, []string{"one"}, texts(openEvents(t, folder).list))
	require.NoError(t, os.Remove(obstacle))
	life("four")
	require.Equal(t, []string{"one", "two", "three", "four"}, texts(openEvents(t, folder).list), "on the disk, each once")
}

// TestUnsteadyEventsStayFew: a member that is silent for moments all night does not push out what happened before.
func TestUnsteadyEventsStayFew(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: critical, Kind: "disk-lost", Vm: "db", Text: "The disk of db on a lacks what it had called written."})
	for range 4 * kept {
		e.add(&v1.Event{Weight: warning, Kind: "suspected", Member: "b", Text: "b is silent."})
		e.add(&v1.Event{Weight: normal, Kind: "heard", Member: "b", Text: "b is back."})
	}
	want := []string{"The disk of db on a lacks what it had called written.", "b is silent.", "b is back.", "b is silent." + again, "b is back." + again}
	require.Equal(t, want, texts(e.list))
	require.Equal(t, uint64(8*kept+1), e.last())
	_, _, anew, newer := e.after(e.cursor())
	require.False(t, anew)
	e.add(&v1.Event{Weight: warning, Kind: "suspected", Member: "b", Text: "b is silent."})
	<-newer
	want = append(want[:3:3], "b is back."+again, "b is silent."+again)
	require.Equal(t, want, texts(e.list), "the last one says how it is now")
	e.close()
	require.Equal(t, want, texts(openEvents(t, folder).list))
	file, err := os.Stat(filepath.Join(folder, eventsFile))
	require.NoError(t, err)
	require.Less(t, file.Size(), int64(4*kept*200))
}

// TestPartsAreCovered: a host that loses its power is one event, not four.
func TestPartsAreCovered(t *testing.T) {
	began := time.Date(2026, 12, 18, 2, 0, 0, 0, time.UTC)
	event := func(second int, kind, vm, member string) *v1.Event {
		return &v1.Event{Time: timestamppb.New(began.Add(time.Duration(second) * time.Second)), Weight: warning, Kind: kind, Vm: vm, Member: member, Text: kind + " " + vm + member}
	}
	list := []*v1.Event{
		event(0, "link-down", "", "a"), event(1, "link-down", "", "a"), event(1, "suspected", "", "a"), event(2, "exposed", "db", "b"),
		event(60, "link-down", "", "w"),
		event(90, "exposed", "db", "b"), event(92, "protected", "db", "b"), event(93, "exposed", "db", "b"),
	}
	require.Equal(t, []string{"suspected a", "exposed dbb", "link-down w", "protected dbb", "exposed dbb"}, texts(chosen(list, time.Time{}, "", false)))
	require.Len(t, chosen(list, time.Time{}, "", true), len(list))
	require.Equal(t, []string{"link-down w"}, texts(chosen(list, began.Add(30*time.Second), "w", false)))

	list = []*v1.Event{
		event(0, "suspected", "", "a"), event(3, "heard", "", "a"), event(3, "link-up", "", "a"), event(9, "link-down", "", "a"), event(10, "link-up", "", "a"),
	}
	require.Equal(t, []string{"suspected a", "heard a", "link-down a", "link-up a"}, texts(chosen(list, time.Time{}, "", false)),
		"a link that fails after its host is back is news, and so is its return")
}

// Events are told while their disk does not answer.
func TestEventsWaitForNoDisk(t *testing.T) {
	folder := t.TempDir()
	hangs := filepath.Join(folder, eventsFile+".new")
	require.NoError(t, syscall.Mkfifo(hangs, 0o600)) // to open it waits for a reader
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: normal, Text: "one"})
	e.add(&v1.Event{Weight: normal, Text: "two"})
	list, _, _, _ := e.after("")
	require.Equal(t, []string{"one", "two"}, texts(list))
	_, err := os.ReadFile(hangs)
	require.NoError(t, err)
	e.close()
	require.Equal(t, []string{"one", "two"}, texts(openEvents(t, folder).list))
}

// TestSlowDiskGetsEventsAtOnce: what is told while the disk does not answer is no queue of writes.
func TestSlowDiskGetsEventsAtOnce(t *testing.T) {
	folder := t.TempDir()
	e := openEvents(t, folder)
	e.add(&v1.Event{Weight: normal, Text: "before"})
	answers := make(chan struct{})
	e.file.writer.add(func() { <-answers })
	for range 100 {
		e.add(&v1.Event{Weight: warning, Kind: "suspected", Member: "b", Text: "b is silent."})
		e.add(&v1.Event{Weight: normal, Kind: "heard", Member: "b", Text: "b is back."})
	}
	close(answers)
	e.file.writer.wait()
	require.Equal(t, texts(e.list), texts(openEvents(t, folder).list))
	require.LessOrEqual(t, e.file.lines, 2*len(e.list))
}
