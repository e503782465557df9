package machine

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"holdfast/sim/guest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// memory is a guest's memory as the hypervisor shows it, in frames: the pages of the simulated machine, then a checksum for each sector of its disk.
//
// A guest with a stated size also has one blank frame of ballast for each MiB, which takes as long to read as that MiB would to send. So its first copy lasts
// long enough for faults to hit it, and costs little. Ballast never changes.
type memory struct {
	bytes     []byte
	checksums int    // where those begin
	dirty     []bool // by frame
	changes   guest.Checkpoint
	ballast   []bool // whether each frame was written to a twin
}

func newMemory(g *guest.Machine, sizeMiB int) memory {
	m := memory{checksums: g.Pages() * guest.PageBytes, ballast: make([]bool, sizeMiB)}
	frames := (m.checksums + 4*int(g.Config().Sectors) + state.PageBytes - 1) / state.PageBytes
	m.bytes, m.dirty = make([]byte, frames*state.PageBytes), make([]bool, frames)
	return m
}

func (m *memory) frames() int { return len(m.dirty) + len(m.ballast) }

func (m *memory) isBallast(f state.Frame) bool { return f >= state.Frame(len(m.dirty)) }

func (m *memory) frame(f state.Frame) []byte {
	return m.bytes[f*state.PageBytes:][:state.PageBytes]
}

// checksum returns that of a sector as the guest last read or wrote it; 0: it does not know.
func (m *memory) checksum(sector uint64) uint32 {
	return binary.LittleEndian.Uint32(m.bytes[m.checksums+4*int(sector):])
}

func (m *memory) setChecksum(sector uint64, sum uint32) {
	at := m.checksums + 4*int(sector)
	binary.LittleEndian.PutUint32(m.bytes[at:], sum)
	m.dirty[at/state.PageBytes] = true
}

// refresh brings the frames up to date with the simulated machine.
func (d *domain) refresh() {
	if d.guest.Dirty() == 0 {
		return
	}
	m := &d.memory
	d.guest.Capture(false, &m.changes)
	for i, page := range m.changes.Pages {
		at := int(page) * guest.PageBytes
		putWords(m.bytes[at:], m.changes.Words[i*guest.PageWords:][:guest.PageWords])
		m.dirty[at/state.PageBytes] = true
	}
}

// takeDirty returns the frames that changed since the last call.
func (d *domain) takeDirty() (frames []state.Frame) {
	d.refresh()
	for f, dirty := range d.memory.dirty {
		if dirty {
			frames = append(frames, state.Frame(f))
		}
	}
	clear(d.memory.dirty)
	return frames
}

func (d *domain) readFrames(frames []state.Frame, pages *state.Pages) {
	d.refresh()
	var blank [state.PageBytes]byte
	for _, f := range frames {
		if d.memory.isBallast(f) {
			pages.Add(f, blank[:])
		} else {
			pages.Add(f, d.memory.frame(f))
		}
	}
}

// load makes the simulated machine continue from the frames and a CPU state.
func (d *domain) load(cpu []byte) error {
	whole := guest.Checkpoint{Full: true, Number: 1, Words: make([]uint64, d.guest.Pages()*guest.PageWords)}
	if _, err := binary.Decode(cpu, binary.LittleEndian, &whole.CPU); err != nil {
		return fmt.Errorf("read the CPU state: %w", err)
	}
	for page := range uint32(d.guest.Pages()) {
		whole.Pages = append(whole.Pages, page)
	}
	getWords(whole.Words, d.memory.bytes)
	image, err := guest.NewImage(d.vm.config)
	if err != nil {
		return err
	}
	if err := image.Apply(&whole); err != nil {
		return err
	}
	if missing := slices.Index(d.memory.ballast, false); missing >= 0 {
		d.report("R3", fmt.Sprintf("MiB %d of its memory was never copied", missing))
	}
	d.vm.incarnations++
	d.loaded = true
	return d.guest.LoadImage(image, d.vm.incarnations)
}

func putWords(b []byte, words []uint64) {
	for i, word := range words {
		binary.LittleEndian.PutUint64(b[8*i:], word)
	}
}

func getWords(words []uint64, b []byte) {
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
}

// source is a process's hypervisor.Source and hypervisor.Throttler.
type source struct{ domainHandle }

var _ hypervisor.Throttler = source{}

func (s source) All() (frames []state.Frame, err error) {
	err = s.set(func() {
		for f := range s.d.memory.frames() {
			frames = append(frames, state.Frame(f))
		}
	})
	return frames, err
}

func (s source) Changed() (frames []state.Frame, err error) {
	err = s.set(func() { frames = s.d.takeDirty() })
	return frames, err
}

func (s source) Dirty() (count int, err error) {
	err = s.set(func() {
		s.d.refresh()
		for _, dirty := range s.d.memory.dirty {
			if dirty {
				count++
			}
		}
	})
	return count, err
}

func (s source) Read(frames []state.Frame, pages *state.Pages) error {
	var took time.Duration
	for _, f := range frames {
		if s.d.memory.isBallast(f) {
			took += s.d.m.lan.timePerMiB
		}
	}
	if took > 0 {
		s.p.sleep(took)
	}
	return s.set(func() { s.d.readFrames(frames, pages) })
}

// Stop waits for the disk request under way, as Linux does before it suspends.
func (s source) Stop(ctx context.Context) error {
	d := s.d
	err := s.call(func() error {
		d.suspending = true
		err := s.p.awaitContext(ctx, func() bool { return !d.live() || !d.disk.busy && !d.paused })
		d.suspending, d.suspended = false, err == nil
		d.advance()
		switch {
		case !d.live():
			return hypervisor.ErrGone
		case err != nil:
			return fmt.Errorf("%w: %w", hypervisor.ErrStands, err)
		}
		return nil
	})
	if err == nil {
		s.p.sleep(suspendTime)
	}
	return err
}

// Resume returns after the guest has begun to run, so its next disk requests may overtake the daemon's news of the checkpoint.
func (s source) Resume() error {
	defer s.p.sleep(resumeTime)
	return s.set(func() {
		s.d.suspended = false
		s.d.advance()
	})
}

func (s source) Pause() error { return s.set(func() { s.d.paused = true }) }

func (s source) Unpause() error {
	return s.set(func() {
		s.d.paused = false
		s.d.advance()
	})
}

func (s source) Take(pages *state.Pages) (state.Machine, error) {
	return s.TakeWithin(pages, func([]state.Frame) error { return nil })
}

func (s source) TakeWithin(pages *state.Pages, admit func([]state.Frame) error) (machine state.Machine, err error) {
	changed, err := s.Changed()
	if err != nil {
		return machine, err
	}
	if err := admit(changed); err != nil {
		return machine, err
	}
	err = s.call(func() (err error) {
		s.d.readFrames(changed, pages)
		machine.Context, err = binary.Append(nil, binary.LittleEndian, s.d.guest.CPU())
		return err
	})
	return machine, err
}

func (s source) Close() error { return nil }

// twin is a process's hypervisor.Twin.
type twin struct{ domainHandle }

func (t twin) Write(changes *state.Changes) error {
	return t.call(func() error {
		if t.d.started {
			t.d.report("R3", "a checkpoint was written into its memory while it ran")
		}
		for i, f := range changes.Frames {
			switch m := &t.d.memory; {
			case f >= state.Frame(m.frames()):
				return fmt.Errorf("guest %s has no frame %d", t.d.vm.spec.Name, f)
			case m.isBallast(f):
				m.ballast[int(f)-len(m.dirty)] = true
			default:
				changes.Apply(i, m.frame(f))
			}
		}
		return nil
	})
}

// Load counts as a creation when the toolstack is to fail or hang.
func (t twin) Load(machine *state.Machine) error {
	m := t.p.m
	t.p.sleep(loadTime)
	return t.call(func() error {
		if err := t.p.await(func() bool { return !m.toolstackHangs }); err != nil {
			return err
		}
		if m.failCreates > 0 {
			m.failCreates--
			return errToolstack
		}
		return t.d.load(machine.Context)
	})
}

func (t twin) Close() error { return nil }
