package physmap

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// p2m is the memory map of a domain as Xen 4.17 keeps it: its dirty log misses frames that come or go, and writes to new ones.
// With logsNew it is that of Xen 4.19.
type p2m struct {
	pages    map[state.Frame]int // content
	dirty    map[state.Frame]bool
	unlogged map[state.Frame]bool
	end      state.Frame
	maxPages uint64
	probes   int
	logsNew  bool
}

func newP2M(ram state.Frame) *p2m {
	p := &p2m{pages: map[state.Frame]int{}, dirty: map[state.Frame]bool{}, unlogged: map[state.Frame]bool{}, maxPages: uint64(ram)}
	for f := range ram {
		p.add(f, -1)
	}
	return p
}

func (p *p2m) add(f state.Frame, content int) {
	p.pages[f], p.unlogged[f], p.end = content, true, max(p.end, f+1)
	if p.logsNew {
		p.dirty[f] = true
	}
}

func (p *p2m) LogsNewPages() bool { return p.logsNew }

func nothingMapped() error { return nil }

func allFrames(t *Tracker) []state.Frame {
	var all frameset.Set
	t.AddAll(&all)
	return all.Append(nil, 0, all.Len())
}

func (p *p2m) write(f state.Frame, content int) {
	if _, present := p.pages[f]; present {
		p.pages[f] = content
		if !p.unlogged[f] {
			p.dirty[f] = true
		}
	}
}

func (p *p2m) clean() []state.Frame {
	dirty := slices.Sorted(maps.Keys(p.dirty))
	clear(p.dirty)
	clear(p.unlogged)
	return dirty
}

func (p *p2m) Info(hypercall.Domain) (hypercall.Info, error) {
	return hypercall.Info{Pages: uint64(len(p.pages)), MaxPages: p.maxPages, Emulated: true}, nil
}

func (p *p2m) Frames(hypercall.Domain) (uint64, error) { return uint64(p.end), nil }

func (p *p2m) Present(_ hypercall.Domain, frames []state.Frame, present []bool) error {
	p.probes += len(frames)
	for i, f := range frames {
		_, present[i] = p.pages[f]
	}
	return nil
}

func (p *p2m) Populate(_ hypercall.Domain, frames []state.Frame) (int, error) {
	for i, f := range frames {
		if uint64(len(p.pages)) >= p.maxPages {
			return i, nil
		}
		p.add(f, 0)
	}
	return len(frames), nil
}

func (p *p2m) Release(_ hypercall.Domain, frames []state.Frame) (int, error) {
	for i, f := range frames {
		if _, present := p.pages[f]; !present {
			return i, nil
		}
		delete(p.pages, f)
	}
	return len(frames), nil
}

func (p *p2m) SetMaxPages(_ hypercall.Domain, pages uint64) error {
	p.maxPages = pages
	return nil
}

// pair is a guest and its twin.
type pair struct {
	t           require.TestingT
	guest, twin *p2m
	tracker     *Tracker
	mirror      *Mirror
}

func newPair(t require.TestingT, guest, twin *p2m, reserved ...state.Frame) *pair {
	tracker, err := Track(guest, 1, nothingMapped)
	require.NoError(t, err)
	mirror, err := NewMirror(twin, 2, reserved)
	require.NoError(t, err)
	p := &pair{t, guest, twin, tracker, mirror}
	p.update(guest.clean())
	return p
}

func (p *pair) update(dirty []state.Frame) []state.Frame {
	changed, err := p.tracker.Update(dirty)
	require.NoError(p.t, err)
	return changed
}

// read does what package capture does.
func (p *pair) read(frames []state.Frame) *state.Pages {
	var pages state.Pages
	for _, f := range p.tracker.Filter(nil, frames, &pages) {
		if _, present := p.guest.pages[f]; present {
			pages.Frames = append(pages.Frames, f)
		} else {
			p.tracker.Lost(f)
		}
	}
	return &pages
}

// send does what package twin does.
func (p *pair) send(frames []state.Frame) {
	pages := p.read(frames)
	require.NoError(p.t, p.mirror.Release(pages.Absent, nothingMapped))
	require.NoError(p.t, p.mirror.Populate(pages.Frames))
	for _, f := range pages.Frames {
		p.twin.pages[f] = p.guest.pages[f]
	}
}

func (p *pair) checkpoint() { p.send(p.update(p.guest.clean())) }

const (
	ramFrames   = 2000
	videoFrames = 512
	videoHome   = ramFrames // behind the RAM and before some ROM, as QEMU has it
	romFrames   = 16
)

// The guest balloons, moves its video memory and writes at any moment of a copy, and some checkpoints are lost.
func TestTwinEqualsGuestAfterEveryCheckpoint(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		guest, video, next := newP2M(ramFrames+videoFrames+romFrames), state.Frame(videoHome), 0
		// Between two checkpoints a balloon goes one way, and video memory does not return to where it was.
		inflating, window := true, state.Frame(4096)
		run := func() {
			for range rapid.IntRange(0, 6).Draw(t, "steps") {
				f := state.Frame(rapid.IntRange(0, ramFrames-1).Draw(t, "frame"))
				_, present := guest.pages[f]
				next++
				switch rapid.IntRange(0, 9).Draw(t, "step") {
				case 0:
					for i := range state.Frame(videoFrames) {
						guest.add(window+i, guest.pages[video+i])
						delete(guest.pages, video+i)
					}
					video, window = window, window+videoFrames+state.Frame(rapid.IntRange(1, 3000).Draw(t, "gap"))
				case 1:
					guest.write(video+f%videoFrames, next)
				case 2, 3, 4, 5:
					for i := f; i < min(f+40, ramFrames); i += 3 {
						if _, present := guest.pages[i]; inflating {
							delete(guest.pages, i)
						} else if !present {
							guest.add(i, next)
						}
					}
				default:
					if present {
						guest.write(f, next)
					}
				}
			}
		}
		run()
		p := newPair(t, guest, newP2M(ramFrames))
		for batch := range slices.Chunk(allFrames(p.tracker), 700) {
			run()
			p.send(batch)
		}
		var lacks []state.Frame
		for range 6 {
			run()
			if rapid.Bool().Draw(t, "a round while it runs") {
				dirty := guest.clean()
				run()
				changed := p.update(dirty)
				run()
				p.send(changed)
				run()
			}
			lacks = append(lacks, p.update(guest.clean())...)
			if rapid.IntRange(0, 3).Draw(t, "lost") == 0 {
				lacks = p.read(lacks).AppendFrames(nil)
				continue
			}
			slices.Sort(lacks)
			p.send(slices.Compact(lacks))
			lacks = nil
			require.True(t, maps.Equal(guest.pages, p.twin.pages), "the twin is not the guest")
			inflating = rapid.Bool().Draw(t, "inflating")
		}
	})
}

// Firmware takes pages from the end of RAM for its own place, and the number of pages stays.
func TestRelocatedRAMIsFound(t *testing.T) {
	p := newPair(t, newP2M(ramFrames), newP2M(ramFrames))
	p.guest.add(9000, 5)
	p.guest.maxPages++
	p.checkpoint()
	p.send(allFrames(p.tracker))
	p.checkpoint()
	require.False(t, p.tracker.Changing())

	delete(p.guest.pages, ramFrames-1)
	p.guest.add(8000, 7)
	p.checkpoint()
	require.Equal(t, p.guest.pages, p.twin.pages)
	require.NoError(t, p.mirror.Finish())
	require.EqualValues(t, ramFrames+1, p.twin.maxPages, "no more than it needs")
}

func TestSteadyGuestIsNotScanned(t *testing.T) {
	p := newPair(t, newP2M(100_000), newP2M(1))
	p.guest.probes = 0
	p.guest.write(7, 1)
	require.Equal(t, []state.Frame{7}, p.update(p.guest.clean()))
	require.Less(t, p.guest.probes, 500)
}

func TestScanFindsEveryPageAndSparesTheHole(t *testing.T) {
	guest := newP2M(3000)
	guest.add(0xfefff, 1)
	tracker, err := Track(guest, 1, nothingMapped)
	require.NoError(t, err)
	require.Len(t, allFrames(tracker), 3001)
	require.Less(t, guest.probes, 10_000)

	guest.add(0x50001, 1) // alone in its 2 MiB, far from all others
	tracker, err = Track(guest, 1, nothingMapped)
	require.NoError(t, err)
	require.Contains(t, allFrames(tracker), state.Frame(0x50001))
}

func TestRingsOfTheTwinStay(t *testing.T) {
	p := newPair(t, newP2M(10), newP2M(20), 15)
	p.send(allFrames(p.tracker))
	require.Len(t, p.twin.pages, 11)
	require.Contains(t, p.twin.pages, state.Frame(15))
}

func TestGuestCannotExhaustDom0OrTheOtherHost(t *testing.T) {
	p := newPair(t, newP2M(10), newP2M(10))
	require.ErrorContains(t, p.mirror.Populate([]state.Frame{1 << 40}), "more than 1 TiB beyond its RAM")
	more := make([]state.Frame, headroomPages+1)
	for i := range more {
		more[i] = state.Frame(10 + i)
	}
	require.ErrorContains(t, p.mirror.Populate(more), "more than its configuration says")

	p.guest.add(1<<40, 0)
	_, err := p.tracker.Update(nil)
	require.ErrorContains(t, err, "more than 1 TiB beyond its RAM")
}

func TestUpdateOfAnUnchangedMapAllocatesNothing(t *testing.T) {
	guest := &p2m{pages: map[state.Frame]int{0: 0, 1: 0}, end: 2, maxPages: 2}
	tracker, err := Track(guest, 1, nothingMapped)
	require.NoError(t, err)
	dirty := []state.Frame{0, 1}
	require.Zero(t, testing.AllocsPerRun(10, func() { _, err = tracker.Update(dirty) })) // its warm-up run ends the rescans
	require.NoError(t, err)
}
