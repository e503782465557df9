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

// newLargePair returns a guest that is treated as too large to be scanned in a pause, and a twin that has all of it.
func newLargePair(t require.TestingT, pages state.Frame, logsNew bool) *pair {
	guest := newP2M(pages)
	guest.logsNew = logsNew
	p := newPair(t, guest, newP2M(pages))
	p.tracker.mostScanned = 0
	p.send(allFrames(p.tracker))
	return p
}

// search lets the Tracker look at so many batches.
func (p *pair) search(batches int) {
	cancelled := make(chan struct{})
	close(cancelled)
	for range batches {
		require.NoError(p.t, p.tracker.Search(cancelled))
	}
}

// readLog leaves the log as it is if that is wanted and the Tracker allows it, as package capture does.
func (p *pair) readLog(keep bool) []state.Frame {
	if keep && !p.tracker.Changing() {
		return slices.Sorted(maps.Keys(p.guest.dirty))
	}
	return p.guest.clean()
}

// The guest balloons, moves its video memory and writes, and the search is anywhere at each checkpoint.
func TestTwinOfALargeGuestLacksNoPage(t *testing.T) {
	const ram = 3*hypercall.Batch + 100
	rapid.Check(t, func(t *rapid.T) {
		p := newLargePair(t, ram+videoFrames, rapid.Bool().Draw(t, "Xen 4.19"))
		guest, video, next := p.guest, state.Frame(ram), 0
		frame := rapid.SampledFrom([]state.Frame{0, 1, 2, 1023, 1024, 2000, 2001, ram - 1}) // few, so that they come back
		for range 8 {
			inflating, moved := rapid.Bool().Draw(t, "inflating"), state.Frame(0)
			run := func() {
				for _, f := range rapid.SliceOfN(frame, 0, 4).Draw(t, "frames") {
					_, present := guest.pages[f]
					next++
					switch step := rapid.IntRange(0, 12).Draw(t, "step"); {
					case step == 12 && moved == 0:
						for i := range state.Frame(videoFrames) {
							guest.add(video+videoFrames+i, guest.pages[video+i])
							delete(guest.pages, video+i)
						}
						moved, video = video, video+videoFrames
					case step > 8:
						guest.write(f, next)
					case inflating:
						delete(guest.pages, f)
					case !present:
						guest.add(f, next)
					}
				}
				p.search(rapid.IntRange(0, 3).Draw(t, "batches"))
			}
			if run(); rapid.IntRange(0, 3).Draw(t, "a round while it runs") == 3 {
				var changed frameset.Set
				changed.Add(guest.clean()...)
				run()
				require.NoError(t, p.tracker.UpdateSet(&changed))
				run()
				p.send(changed.Append(nil, 0, changed.Len()))
				run()
			}
			changed := p.update(p.readLog(rapid.Bool().Draw(t, "keeps the log")))
			for _, f := range p.tracker.Filter(nil, changed, &state.Pages{}) {
				if _, present := guest.pages[f]; !present {
					t.Fatalf("the pause would fail to map frame %d", f)
				}
			}
			p.send(changed)
			for f, content := range guest.pages {
				if has, present := p.twin.pages[f]; !present || has != content {
					t.Fatalf("the twin lacks frame %d", f)
				}
			}
			for i := state.Frame(0); moved != 0 && i < videoFrames; i++ {
				if _, present := p.twin.pages[moved+i]; present {
					t.Fatalf("the twin has video memory at its old frame %d", moved+i)
				}
			}
		}
		require.NoError(t, p.tracker.Search(nil))
		p.checkpoint()
		require.True(t, maps.Equal(guest.pages, p.twin.pages), "the twin has kept a page")
		p.checkpoint()
		require.False(t, p.tracker.Changing())
	})
}

// Before Xen 4.19, writes to a new page are not logged until the next cleaning.
func TestPageThatComesBackAfterTheCleaningIsCopiedTwice(t *testing.T) {
	p := newLargePair(t, 3000, false)
	delete(p.guest.pages, 10)
	p.checkpoint()
	dirty := p.guest.clean()
	p.guest.add(10, 7)
	p.send(p.update(dirty))
	p.guest.write(10, 8)
	p.checkpoint()
	require.Equal(t, 8, p.twin.pages[10])
}

func TestLogIsCleanedAfterAPageMayHaveComeBack(t *testing.T) {
	p := newLargePair(t, 3000, false)
	delete(p.guest.pages, 10)
	p.checkpoint()
	dirty := p.guest.clean()
	p.guest.add(10, 7)
	p.send(p.update(dirty))
	p.send(p.update(p.readLog(true)))
	p.guest.write(10, 8)
	p.checkpoint()
	require.Equal(t, 8, p.twin.pages[10])
}

// Xen counts a page that the guest has given up for as long as dom0 has it mapped.
func TestMappedPageDoesNotHideOneThatComesBack(t *testing.T) {
	p := newLargePair(t, 3000, false)
	held := true
	p.tracker.unmap = func() error {
		if held {
			delete(p.guest.pages, 20)
		}
		held = false
		return nil
	}
	delete(p.guest.pages, 10)
	p.checkpoint()
	require.NoError(t, p.tracker.unmap()) // as package capture does while the map is changing
	p.guest.add(10, 7)
	p.checkpoint()
	require.Equal(t, 7, p.twin.pages[10])
}

func TestDistrustFindsFramesWhoseMarksWereLost(t *testing.T) {
	p := newLargePair(t, 3000, true)
	delete(p.guest.pages, 10)
	p.checkpoint()
	p.search(3)
	p.checkpoint()
	p.guest.add(10, 7)
	p.guest.clean()
	p.tracker.Distrust()
	p.checkpoint()
	require.Equal(t, 7, p.twin.pages[10])
}

func TestBalloonDoesNotMultiplySentinels(t *testing.T) {
	tracker := &Tracker{info: hypercall.Info{Emulated: true}}
	const end = 3 * lowEnd
	for f := range state.Frame(end) {
		if f < lowEnd-sentinelSpan || f >= lowEnd && f%1000 != 0 {
			tracker.present.Add(f)
		}
	}
	tracker.chooseSentinels()
	require.Subset(t, tracker.sentinels, []state.Frame{lowEnd - sentinelSpan - 1, end - 1})
	require.LessOrEqual(t, len(tracker.sentinels), 2*sentinelSpan/sentinelStep)
}
