package physmap

import (
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// Reader is what the package asks of a hypervisor: hypercall.Xen.
type Reader interface {
	Info(d hypercall.Domain) (hypercall.Info, error)
	Frames(d hypercall.Domain) (uint64, error)
	Present(d hypercall.Domain, frames []state.Frame, present []bool) error
}

// maxHoleFrames bounds the holes of a domain's map, 1 TiB in all. A guest chooses its highest frame, and each one below costs dom0 memory and time.
const maxHoleFrames = 1 << 28

// checkEnd fails if a domain with that memory limit must not have frames up to end.
func checkEnd(d hypercall.Domain, end state.Frame, maxPages uint64) error {
	if uint64(end) > maxPages+maxHoleFrames {
		return fmt.Errorf("domain %d: it has memory at frame %#x, more than 1 TiB beyond its RAM", d, end-1)
	}
	return nil
}

// memoryMap is where a domain was last seen to have memory.
type memoryMap struct {
	xen     Reader
	domain  hypercall.Domain
	present frameset.Set
	changed func(f state.Frame, present bool) // nil: nobody is told

	// For one hypercall. Nothing should be allocated while the guest is suspended.
	frames  [hypercall.Batch]state.Frame
	answers [hypercall.Batch]bool
}

func (m *memoryMap) put(f state.Frame, present bool) {
	switch {
	case present == m.present.Has(f):
		return
	case present:
		m.present.Add(f)
	default:
		m.present.Remove(f)
	}
	if m.changed != nil {
		m.changed(f, present)
	}
}

// check looks frames up, and corrects the map.
func (m *memoryMap) check(frames []state.Frame) error {
	for batch := range slices.Chunk(frames, hypercall.Batch) {
		if err := m.xen.Present(m.domain, batch, m.answers[:len(batch)]); err != nil {
			return err
		}
		for i, f := range batch {
			m.put(f, m.answers[i])
		}
	}
	return nil
}

func (m *memoryMap) checkSet(set *frameset.Set) error {
	for f := set.Next(0); f != frameset.None; {
		batch := set.Append(m.frames[:0], f, hypercall.Batch)
		if err := m.check(batch); err != nil {
			return err
		}
		f = set.Next(batch[len(batch)-1] + 1)
	}
	return nil
}

// checkHoles checks the frames from f up to end that had no memory.
func (m *memoryMap) checkHoles(f, end state.Frame) error {
	for f = m.present.NextAbsent(f); f < end; {
		batch := m.frames[:0]
		for ; f < end && len(batch) < hypercall.Batch; f = m.present.NextAbsent(f + 1) {
			batch = append(batch, f)
		}
		if err := m.check(batch); err != nil {
			return err
		}
	}
	return nil
}

func batchesBelow(end state.Frame) int { return int((end + hypercall.Batch - 1) / hypercall.Batch) }

// scan checks the frames below end until all of the domain's pages are found, and so has no need to search the hole below 4 GiB, which is
// far larger than a small guest. It begins where memory was before, and with the RAM from frame 0 on; then it goes down from the end.
func (m *memoryMap) scan(end state.Frame, pages uint64) error {
	done := make([]bool, batchesBelow(end))
	probe := func(batch int) error {
		first := state.Frame(batch) * hypercall.Batch
		frames := m.frames[:min(end-first, hypercall.Batch)]
		for i := range frames {
			frames[i] = first + state.Frame(i)
		}
		done[batch] = true
		return m.check(frames)
	}
	for batch := 0; batch < len(done); batch++ {
		if err := probe(batch); err != nil {
			return err
		}
		if next := m.present.Next(state.Frame(batch)*hypercall.Batch) / hypercall.Batch; next > state.Frame(batch) {
			batch = int(min(next, state.Frame(len(done)))) - 1
		}
	}
	for batch := len(done) - 1; batch >= 0 && uint64(m.present.Len()) != pages; batch-- {
		if !done[batch] {
			if err := probe(batch); err != nil {
				return err
			}
		}
	}
	return nil
}
