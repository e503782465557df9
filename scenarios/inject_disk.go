package scenarios

import (
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/sim/disk"
)

var unsynced = map[faults.Unsynced]disk.Loss{
	faults.UnsyncedSeeded: disk.LossDraw, faults.UnsyncedTorn: disk.TornAll,
	faults.UnsyncedKept: disk.KeepAll, faults.UnsyncedLost: disk.LoseAll,
}

// hitDisk handles a disk copy, a member's own disk, or a host's way to shared storage.
func (w *simulation) hitDisk(f *faults.Fault, m model.NodeID) error {
	vm := w.VM(f.VM)
	if f.Kind == faults.StorageCut {
		w.cutStorage(f.Storage, m, true)
		ends(w, f, 0, func() { w.cutStorage(f.Storage, m, false) })
		return nil
	}
	if w.script.OnSystemDisk(f) {
		InjectHealth(w, w.script, f, func(change func(*disk.Health)) { w.ChangeSystemDisk(m, change) })
		return nil
	}
	h := w.Disk(m, vm)
	if h == nil {
		return ErrNoCopy
	}
	switch f.Kind {
	case faults.DiskCorrupt:
		w.CorruptDisk(m, vm)
	case faults.DiskLyingFlush:
		w.LieAboutFlushes(m, vm, true)
		ends(w, f, 0, func() { w.LieAboutFlushes(m, vm, false) })
	case faults.DiskHeal:
		w.HealDisk(m, vm)
	default:
		InjectHealth(w, w.script, f, func(change func(*disk.Health)) {
			hung := h.Hang
			if change(h); hung && !h.Hang {
				w.ResumeDisk(m, vm)
			}
		})
	}
	return nil
}

// cutStorage cuts a host's way to a shared storage, or to all of them, or mends it.
func (w *simulation) cutStorage(storage string, m model.NodeID, cut bool) {
	for _, name := range w.script.Storages() {
		if storage == "" || storage == name {
			w.CutStorage(m, name, cut)
		}
	}
}

// InjectHealth is the part of Pool.Inject for a fault of the health of a disk, which only change may touch.
func InjectHealth(p Pool, s *script.Script, f *faults.Fault, change func(func(*disk.Health))) {
	count := f.Count
	if count == 0 {
		count = -1
	}
	set := func(begin, end func(*disk.Health)) {
		change(begin)
		ends(p, f, 0, func() { change(end) })
	}
	switch f.Kind {
	case faults.DiskError:
		fails := func(h *disk.Health) *int {
			if f.IO == faults.IORead {
				return &h.FailReads
			}
			return &h.FailWrites
		}
		set(func(h *disk.Health) { *fails(h) = count }, func(h *disk.Health) { *fails(h) = 0 })
	case faults.DiskHang:
		set(func(h *disk.Health) { h.Hang = true }, func(h *disk.Health) { h.Hang = false })
	case faults.DiskSlow:
		set(func(h *disk.Health) { h.Slow = f.Amount }, func(h *disk.Health) { h.Slow = 0 })
	case faults.DiskFull:
		set(func(h *disk.Health) { h.Full = true }, func(h *disk.Health) { h.Full = false })
	case faults.DiskHeal:
		change(func(h *disk.Health) { *h = disk.Health{} })
	case faults.IODelay:
		d := time.Duration(f.Timeouts)*s.Value(script.SettingIOTimeout)/1000 + f.Amount
		change(func(h *disk.Health) {
			if f.IO == faults.IORead {
				h.NextReadDelay = d
			} else {
				h.NextWriteDelay = d
			}
		})
	}
}
