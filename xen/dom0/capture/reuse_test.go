package capture

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/fakexen"
)

// pc is an HVM guest and its QEMU, around the memory of a fake Xen. Between any two steps of a checkpoint, each of them may act if it runs.
type pc struct {
	*captured
	t    *testing.T
	acts func(what string) bool

	paused, suspended, qemuStopped bool
	inFlight                       bool // a request of the guest
	version                        uint64
	memory                         map[state.Frame]uint64
	saved                          []byte
	requested, qemuActed           bool // since the marks; since the save

	// Planted bugs.
	missesRequests, missesQEMU bool

	commands int
	wrong    error // the first state from which a new daemon could not resume the guest
}

// The guest writes to the first frame only, and QEMU to both.
const guestFrame, qemuFrame state.Frame = 3, 70

func newPC(t *testing.T) *pc {
	p := &pc{captured: openFake(t, fakexen.Xen417, 100), t: t, memory: map[state.Frame]uint64{}, acts: func(string) bool { return false }}
	require.NoError(t, p.housekeeper.stop())
	p.housekeeper.search = nil
	p.model, p.halt = pcModel{pc: p}, &emulated{cooperative: p.halt.(*cooperative), model: pcModel{pc: p}}
	p.reuser = &reuser{
		pauser: pcFreezer{p, &p.paused}, suspender: pcFreezer{p, &p.suspended}, model: p.model,
		watch: func() (requestMarks, error) { return pcMarks{p}, nil },
	}
	p.unnoticed.freezer = p.reuser
	return p
}

func (p *pc) write(f state.Frame) {
	p.memory[f]++
	p.fake.Write(f, p.memory[f])
}

func (p *pc) state() []byte { return fmt.Append(nil, p.version) }

// step is where the guest and QEMU may act, and where the daemon may die.
func (p *pc) step() {
	if p.qemuStopped && !p.suspended && p.wrong == nil {
		p.wrong = errors.New("QEMU is stopped, but the guest is not suspended")
	}
	if !p.paused && !p.suspended {
		if p.inFlight = p.acts("request"); p.inFlight {
			p.requested = true
			p.version++
		}
		if p.acts("write") {
			p.write(guestFrame)
		}
	}
	if !p.qemuStopped && p.acts("DMA") {
		p.qemuActed = true
		p.version++
		p.write(guestFrame)
		p.write(qemuFrame)
	}
}

type pcFreezer struct {
	*pc
	frozen *bool
}

func (f pcFreezer) freeze(context.Context) error {
	f.step()
	if f.frozen == &f.suspended && f.inFlight {
		if f.paused {
			return errors.New("a paused guest never completes its request")
		}
		f.inFlight = false
	}
	*f.frozen = true
	f.step()
	return nil
}

func (f pcFreezer) thaw() error {
	*f.frozen = false
	f.step()
	return nil
}

func (pcFreezer) handOver() error { return nil }

type pcMarks struct{ *pc }

func (m pcMarks) Mark()           { m.requested = false }
func (m pcMarks) Untouched() bool { return !m.requested || m.missesRequests }
func (m pcMarks) Close() error    { return nil }

type pcModel struct {
	devices
	pc *pc
}

func (m pcModel) Stop() error {
	m.pc.step()
	m.pc.commands++
	m.pc.qemuStopped, m.pc.qemuActed, m.pc.saved = true, false, nil
	m.pc.step()
	return nil
}

func (m pcModel) Save() ([]byte, error) {
	m.pc.saved = m.pc.state()
	return m.pc.state(), nil
}

func (m pcModel) Continue() error {
	m.pc.commands++
	m.pc.qemuStopped = false
	m.pc.step()
	return nil
}

func (m pcModel) Unchanged() []byte {
	if m.pc.step(); m.pc.qemuActed && !m.pc.missesQEMU {
		return nil
	}
	return m.pc.saved
}

func (pcModel) End() error   { return nil }
func (pcModel) Close() error { return nil }

// checkpointInto takes one for a twin's memory, and fails unless it is the machine as it is. earlier are pages that precede it.
func (p *pc) checkpointInto(twin map[state.Frame]uint64, earlier ...state.Frame) error {
	p.pages.Reset()
	require.NoError(p.t, p.prepare())
	require.NoError(p.t, p.stop(p.t.Context()))
	require.NoError(p.t, p.Read(earlier, &p.pages))
	machine, err := p.Take(&p.pages)
	require.NoError(p.t, err)
	require.IsIncreasing(p.t, p.pages.Frames[len(earlier):])
	for i, f := range p.pages.Frames {
		if content := binary.LittleEndian.Uint64(p.pages.Page(i)); content != 0 {
			twin[f] = content
		}
	}
	if p.inFlight || string(machine.Devices) != string(p.state()) || !maps.Equal(twin, p.memory) {
		err = fmt.Errorf("the twin has %s and %v, the guest %s and %v; I/O in flight: %t", machine.Devices, twin, p.state(), p.memory, p.inFlight)
	}
	require.NoError(p.t, p.Guest.Resume())
	require.False(p.t, p.paused || p.suspended || p.qemuStopped)
	return errors.Join(err, p.wrong)
}

func TestCheckpointsMatchTheMachineWheneverQEMUActs(t *testing.T) {
	p, twin := newPC(t), map[state.Frame]uint64{}
	rapid.Check(t, func(t *rapid.T) {
		p.acts = func(what string) bool { return rapid.IntRange(0, 19).Draw(t, what) == 10 }
		for range 20 {
			p.cleans = rapid.Bool().Draw(t, "cleans")
			earlier := rapid.SliceOfN(rapid.Just(qemuFrame), 0, 1).Draw(t, "earlier")
			require.NoError(t, p.checkpointInto(twin, earlier...))
		}
	})
}

func TestUnchangedQEMUGetsNoCommand(t *testing.T) {
	p, twin := newPC(t), map[state.Frame]uint64{}
	p.acts = func(what string) bool { return what == "write" }
	for i := range 5 {
		require.NoError(t, p.checkpointInto(twin))
		reused, unavailable := p.ReusedDevices()
		require.NoError(t, unavailable)
		require.Equal(t, i > 0, reused)
	}
	require.Equal(t, 2, p.commands, "stop and cont of the first checkpoint")
}

func TestQEMUThatCannotBeWatchedIsAlwaysSaved(t *testing.T) {
	p, twin := newPC(t), map[state.Frame]uint64{}
	p.reuser.watch = func() (requestMarks, error) { return nil, errors.ErrUnsupported }
	for range 3 {
		require.NoError(t, p.checkpointInto(twin))
	}
	_, unavailable := p.ReusedDevices()
	require.ErrorIs(t, unavailable, errors.ErrUnsupported)
	require.Equal(t, 6, p.commands)
}

func TestPlantedSkipOfAChangedQEMUIsFound(t *testing.T) {
	for _, missed := range []string{"request", "DMA"} {
		t.Run(missed, func(t *testing.T) {
			p, twin := newPC(t), map[state.Frame]uint64{}
			p.missesRequests, p.missesQEMU = missed == "request", missed == "DMA"
			require.NoError(t, p.checkpointInto(twin))
			p.acts = func(what string) bool { return what == missed }
			require.ErrorContains(t, p.checkpointInto(twin), "the twin has")
		})
	}
}
