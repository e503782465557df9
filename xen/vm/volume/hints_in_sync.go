package volume

import "holdfast/xen/disk"

// A difference that looks like damage raises a to-do only if the other copy was in sync when the checksum was lost. The resync may come
// after further power cuts, or go to another host, so the record remembers that.

// noteCut follows an opening, and reports whether the copy's hints date from a time when the other one was in sync. paired says that it
// is in sync now.
func (o *opener) noteCut(c *disk.Copy, paired bool) bool {
	if !paired {
		return o.record.get().CutInSync
	}
	o.env.Failed("store the record of the copy", o.record.setCutInSync(c.HasVoidChecksums()))
	return true
}

// noteResync is told that both copies are equal somewhere, so the hints are being judged. Later ones may be of writes to one copy.
func (v *Volume) noteResync() {
	if !v.copy.cutRecorded {
		return
	}
	v.copy.cutRecorded = false
	running := v.io.running
	running.Add(1) // the copy is not closed meanwhile
	v.recorder.Add(func() {
		defer running.Done()
		v.env.Failed("store the record of the copy", v.opener.record.setCutInSync(false))
	})
}

func (r *openRecord) setCutInSync(cut bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stored.CutInSync == cut {
		return nil
	}
	r.stored.CutInSync = cut
	return r.stored.write(r.place)
}
