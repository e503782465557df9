package snapstore

import (
	"bytes"
	"errors"
	"slices"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// Share calls fill with targets that take no space for a block which they have already, or which another snapshot of the VM has at the
// same position. So fetched snapshots share their blocks as the originals do, in whichever order they arrive.
func (s *Store) Share(m *Manifest, to []Target, fill func(to []Target) error) error {
	siblings := s.OpenAll(m.Owner)
	for _, other := range siblings {
		defer other.Close() // it is only read
	}
	to = slices.Clone(to)
	for i, d := range m.Disks {
		w := &sharingWriter{Device: to[i].Data, buffer: make([]byte, Chunk)}
		for _, other := range siblings {
			if disk := slices.IndexFunc(other.Disks, func(theirs archive.Disk) bool { return theirs.Name == d.Name }); disk >= 0 {
				w.siblings = append(w.siblings, sibling{other, disk})
			}
		}
		to[i].Data = w
	}
	return fill(to)
}

// sibling is a disk of another snapshot.
type sibling struct {
	*Snapshot
	disk int
}

// sharingWriter is the device of such a target. It is written chunk by chunk.
type sharingWriter struct {
	device.Device
	siblings []sibling
	buffer   []byte
}

// NextData is device.NextData.
func (w *sharingWriter) NextData(at int64) int64 { return device.NextData(w.Device, at) }

func (w *sharingWriter) WriteAt(chunk []byte, at int64) (int, error) {
	present := w.buffer[:len(chunk)]
	_, unreadable := w.ReadAt(present, at)
	if unreadable == nil && device.IsBlank(chunk) {
		return len(chunk), device.Discard(w.Device, at, int64(len(chunk)))
	}
	lacking := make([]sums.Sum, Span{Size: int64(len(chunk))}.Blocks()) // 0 for a block that the device has
	for i := range lacking {
		if unreadable != nil || !bytes.Equal(BlockOf(present, i), BlockOf(chunk, i)) {
			lacking[i] = sums.Of(BlockOf(chunk, i))
		}
	}
	for _, from := range w.siblings {
		err := w.reflink(from, chunk, at, lacking)
		if errors.Is(err, errors.ErrUnsupported) {
			w.siblings = nil
			break
		}
		if err != nil || slices.Max(lacking) == 0 {
			return len(chunk), err
		}
	}
	return len(chunk), eachRun(len(lacking), func(i int) bool { return lacking[i] != 0 }, func(first, end int) error {
		_, err := device.WriteExactly(w.Device, chunk[first*sums.Block:min(len(chunk), end*sums.Block)], at+int64(first)*sums.Block)
		return err
	})
}

// reflink takes the lacking blocks of a chunk that a sibling has. Checksums only find the candidates: they can collide, and the sibling
// may be damaged.
func (w *sharingWriter) reflink(from sibling, chunk []byte, at int64, lacking []sums.Sum) error {
	size := min(int64(len(chunk)), from.Disks[from.disk].Size-at) / sums.Block * sums.Block
	if size <= 0 {
		return nil
	}
	stored, err := from.storedSums(Span{Disk: from.disk, Offset: at, Size: size})
	if err != nil {
		return nil // the blocks are written instead
	}
	source, theirs := from.disks[from.disk].data, w.buffer[:sums.Block]
	has := func(i int) bool {
		if lacking[i] == 0 || lacking[i] != stored[i] {
			return false
		}
		_, err := source.ReadAt(theirs, at+int64(i)*sums.Block)
		return err == nil && bytes.Equal(theirs, BlockOf(chunk, i))
	}
	return eachRun(len(stored), has, func(first, end int) error {
		position := at + int64(first)*sums.Block
		err := device.Clone(w.Device, source, position, position, int64(end-first)*sums.Block)
		if err == nil {
			clear(lacking[first:end])
		}
		return err
	})
}

// eachRun calls do for each run of consecutive numbers below n that match.
func eachRun(n int, matches func(int) bool, do func(first, end int) error) error {
	first := 0
	for i := 0; i <= n; i++ {
		if i < n && matches(i) {
			continue
		}
		if first < i {
			if err := do(first, i); err != nil {
				return err
			}
		}
		first = i + 1
	}
	return nil
}
