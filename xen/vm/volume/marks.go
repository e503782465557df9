package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/xen/disk"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
)

// A backup stores a mark for each copy that is known to equal it, apart from what that copy has noted as changed since (see disk.Mark).
// For the copy that the backup reads, it is enough that the mark begins before the image's instant.
//
// The other copy may lack writes that the image has, or have some that the image lacks. By the argument in package snapshots, those are in
// this host's write intent since before the marks began, in the other host's, or held there. So ConfirmMark counts all of them as changed.

// mostFingerprints bounds a call of Unchanged, which a closing copy has to wait for.
const mostFingerprints = 1024

// markFormat has a mark's nonce, its period, and the hash of the layout.
const markFormat = "%016x-%d-%016x"

// layoutHash tells apart the ways in which disks can lie in a copy, so that a mark is void once a disk is added, removed or grown.
func (g *geometry) layoutHash() uint64 {
	var text strings.Builder
	for _, d := range g.disks {
		fmt.Fprintf(&text, "%q %q %d\n", d.vdev, d.file, d.Size)
	}
	for _, p := range g.parts {
		fmt.Fprintln(&text, p.Disk, p.From, p.At, p.Size)
	}
	return xxhash.Sum64String(text.String())
}

// parseMarks returns those marks that were made for a layout. It skips any other text, which a later release may have stored.
func parseMarks(texts []string, layoutHash uint64) (marks []disk.Mark) {
	for _, text := range texts {
		var mark disk.Mark
		_, err := fmt.Sscanf(text, "%x-%d-", &mark.Nonce, &mark.Period)
		if err == nil && text == fmt.Sprintf(markFormat, mark.Nonce, mark.Period, layoutHash) {
			marks = append(marks, mark)
		}
	}
	return marks
}

// withChanges calls use on the opener, with the open copy or in a visit to the closed one. That may still happen after ctx has ended.
func (v *Volume) withChanges(ctx context.Context, use func(*disk.Copy, *geometry) error) error {
	o, result := v.opener, make(chan error, 1)
	if err := v.node.Do(func() {
		g := v.geometry
		if v.released {
			result <- errNotWanted
			return
		}
		o.queue.Add(func() {
			if o.copy != nil {
				result <- use(o.copy, &g)
			} else {
				result <- disk.VisitChanges(o.place, g.head, func(c *disk.Copy) error { return use(c, &g) })
			}
		})
	}); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// BeginMark returns a new mark of this host's copy. It is not for the loop.
func (v *Volume) BeginMark(ctx context.Context) (string, error) {
	var text string
	if err := v.withChanges(ctx, func(c *disk.Copy, g *geometry) error {
		mark, err := c.BeginMark()
		text = fmt.Sprintf(markFormat, mark.Nonce, mark.Period, g.layoutHash())
		return err
	}); err != nil {
		return "", err
	}
	return text, nil
}

// TrackIntent begins a tracker without an image. It is not for the loop.
func (v *Volume) TrackIntent(ctx context.Context) (*Tracker, error) {
	v.TrimIntent() // or the extents that only linger in the write intent would count as changed
	var t *Tracker
	err := v.node.Do(func() {
		if v.copy.open != nil || v.Closed() { // the tracker would miss an opening that has begun
			t = (&backgroundReader{v: v, open: v.copy.open}).track()
		}
	})
	if t == nil {
		return nil, cmp.Or(err, errNotOpen)
	}
	var marked model.Bitmap // of a closed copy, which the tracker cannot ask
	if err := v.withChanges(ctx, func(c *disk.Copy, _ *geometry) error {
		marked = c.Marked()
		return nil
	}); err != nil {
		return nil, err
	}
	return t, v.node.Do(func() {
		if t.intent != nil {
			t.add(marked)
		}
	})
}

var errMayDiffer = errors.New("the copy may differ from the other one outside the write intent")

// ConfirmMark makes the mark that BeginMark has returned true of the other host's image. theirs is that host's Intent from before the
// mark began until after the image's instant. It is not for the loop.
func (v *Volume) ConfirmMark(ctx context.Context, theirs *Intent) error {
	var ours *Intent
	var head intentlog.Head
	var stale bool
	if err := v.node.Do(func() { ours, head, stale = v.emptyIntent(), v.head, v.node.Engine().StaleWhileOff(v.env.ID) }); err != nil {
		return err
	}
	if ours == nil || stale || !ours.comparable(theirs) {
		return errMayDiffer
	}
	// A held write that reaches the copy after this is noted then. But a crash may lose it first.
	select {
	case <-addJob(v.held.queue, func() { ours.Extents.Union(v.held.writes.Extents(head)) }):
	case <-ctx.Done():
		return ctx.Err()
	}
	ours.Extents.Union(theirs.Extents)
	return v.withChanges(ctx, func(c *disk.Copy, _ *geometry) error {
		marked := c.Marked()
		if len(marked) != len(ours.Extents) { // it has yet to grow
			return errMayDiffer
		}
		marked.Union(ours.Extents)
		return c.NoteChanged(marked)
	})
}

// Unchanged reports which of the pieces of 1 MiB of a disk, from offset on, are known to be as in the backup that has marks. The last
// piece of a disk may be shorter. The image no longer keeps those pieces. offset is a multiple of 1 MiB, and there are at most 1,024
// fingerprints: for each piece, its sums.Fingerprint in the backup, or 0 if it was all zeros.
func (i *Image) Unchanged(marks []string, index int, offset int64, fingerprints []uint64) ([]bool, error) {
	if offset%disk.PieceBytes != 0 || len(fingerprints) > mostFingerprints {
		return nil, fmt.Errorf("cannot compare %d pieces from byte %d on", len(fingerprints), offset)
	}
	pieces := make([][]layout.Part, len(fingerprints))
	for n := range pieces {
		from := offset + int64(n)*disk.PieceBytes
		if pieces[n] = i.placesOf(index, from); pieces[n] == nil {
			return nil, fmt.Errorf("disk %d has no byte %d", index, from)
		}
	}
	unchanged, parsed := make([]bool, len(pieces)), parseMarks(marks, i.layoutHash)
	compare := func(changes *disk.ChangesSince) {
		for n := 0; changes != nil && n < len(pieces); n++ {
			unchanged[n] = changes.Unchanged(pieces[n], fingerprints[n])
			if !unchanged[n] && !i.forgotChange && planted.On(planted.DaemonForgetsChange) {
				unchanged[n], i.forgotChange = true, true
			}
		}
	}
	var err error
	if i.closed != nil {
		compare(i.closed.ChangesSince(parsed))
	} else {
		err = i.withOpen(func(c *disk.Copy) error { // which waits for the writes that were in flight at the instant
			compare(c.ChangesSince(parsed))
			return nil
		})
	}
	if err := cmp.Or(i.view.Err(), err); err != nil {
		return nil, err
	}
	for n, places := range pieces {
		for _, place := range places {
			if unchanged[n] {
				i.view.Release(place.At, place.Size)
			}
		}
	}
	return unchanged, nil
}

// placesOf returns where the piece of a disk that begins at an offset lies in the copy, or nil if the disk ends before it.
func (i *Image) placesOf(index int, offset int64) (places []layout.Part) {
	for end := offset + disk.PieceBytes; offset < end; {
		at, contiguous := layout.Place(i.parts, index, offset)
		if contiguous == 0 {
			break
		}
		size := min(contiguous, end-offset)
		places = append(places, layout.Part{Disk: index, From: offset, At: at, Size: size})
		offset += size
	}
	return places
}
