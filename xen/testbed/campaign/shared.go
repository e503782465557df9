package campaign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"holdfast/xen/hypervisor"
)

// This file has shared storage, which no fault reaches, and the watchdog that a host needs to use it.

func (w *world) sharedFolder() string { return filepath.Join(w.folder, "san") }

// share writes VM.cfg on every host, for a volume on shared storage. It creates the volume unless another VM was given it before.
func (w *world) share(name, volume string) error {
	path := filepath.Join(w.sharedFolder(), volume)
	if !exists(path) {
		image, _ := w.newImage("the image on "+volume, firstDisk)
		if err := cmp.Or(os.MkdirAll(w.sharedFolder(), 0o700), os.WriteFile(path, image, 0o600)); err != nil {
			return err
		}
	}
	content, err := w.writesIn(path)
	w.offer(w.vm(name), content, false)
	for _, m := range w.machines {
		err = errors.Join(err, m.writeGuestConfig(name, path))
	}
	return err
}

// onSharedStorage returns the history of the writes that are there.
func (w *world) onSharedStorage() writes {
	found := writes{}
	paths, _ := filepath.Glob(filepath.Join(w.sharedFolder(), "*")) // the pattern is valid
	for _, path := range paths {
		content, _ := w.writesIn(path) // what cannot be read counts as lost
		maps.Copy(found, content)
	}
	return found.history()
}

// sharedDisk is a guest's access to a volume there. Each write is durable at once.
type sharedDisk struct{ *os.File }

func (d sharedDisk) Read(at int64, data []byte) error {
	_, err := d.ReadAt(data, at)
	return err
}

func (d sharedDisk) Write(at int64, data []byte) error {
	_, err := d.WriteAt(data, at)
	return err
}

func (d sharedDisk) Trim(at int64, length int) error { return d.Write(at, make([]byte, length)) }

func (sharedDisk) Flush() error { return nil }

var (
	_ hypervisor.SharedStorage = hypervisorOf{}
	_ hypervisor.Watchdog      = hypervisorOf{}
)

func (h hypervisorOf) IdentifyDisk(path string) (hypervisor.DiskIdentity, error) {
	info, err := os.Stat(path)
	if err != nil {
		return hypervisor.DiskIdentity{}, err
	}
	id := "naa." + info.Name()
	return hypervisor.DiskIdentity{Size: info.Size(), ID: id, Backing: id, Local: !isBelow(path, h.m.w.sharedFolder())}, nil
}

func (hypervisorOf) ProbeDisk(path string) error {
	_, err := os.Stat(path)
	return err
}

// InvalidateDisk has nothing to do, because guests bypass the host's cache.
func (hypervisorOf) InvalidateDisk(string) error { return nil }

// fencing is what the hypervisor keeps for shared storage until its host boots.
type fencing struct {
	writers map[string]*guest
	timers  [hypervisor.WatchdogTimers]*time.Timer // nil: it is free
	record  []byte
}

func (f *fencing) clear() {
	for _, timer := range f.timers {
		if timer != nil {
			timer.Stop()
		}
	}
	*f = fencing{writers: map[string]*guest{}}
}

// withFencing is call for what cannot fail.
func (h hypervisorOf) withFencing(do func(*fencing)) error {
	return h.call(func() error {
		do(&h.m.fencing)
		return nil
	})
}

func (h hypervisorOf) TrackWriter(name string, d hypervisor.Domain, _ []string) error {
	return h.withFencing(func(f *fencing) { f.writers[name] = d.(domain).g })
}

func (h hypervisorOf) UntrackWriter(name string) error {
	return h.withFencing(func(f *fencing) { delete(f.writers, name) })
}

func (h hypervisorOf) Writers() (names []string, _ error) {
	h.m.w.locked(func() { names = slices.Sorted(maps.Keys(h.m.fencing.writers)) })
	return names, nil
}

func (h hypervisorOf) Fence(ctx context.Context, name string) error {
	return h.call(func() error {
		g := h.m.fencing.writers[name]
		delete(h.m.fencing.writers, name)
		if g == nil || g.ctx.Err() != nil {
			return nil
		}
		g.end()
		return g.domain.Destroy(ctx)
	})
}

func (h hypervisorOf) AllocateTimer(seconds uint32) (number int, err error) {
	m := h.m
	err = h.call(func() error {
		free := slices.Index(m.fencing.timers[:], nil)
		if free < 0 {
			return hypervisor.ErrNoTimer
		}
		m.fencing.timers[free] = time.AfterFunc(time.Duration(seconds)*time.Second, m.crash)
		number = free + 1
		return nil
	})
	return number, err
}

func (h hypervisorOf) SetTimer(number int, seconds uint32) error {
	return h.call(func() error {
		timers := &h.m.fencing.timers
		switch {
		case number < 1 || number > len(timers) || timers[number-1] == nil:
			return fmt.Errorf("watchdog timer %d is not allocated", number)
		case seconds == 0:
			timers[number-1].Stop()
			timers[number-1] = nil
		default:
			timers[number-1].Reset(time.Duration(seconds) * time.Second)
		}
		return nil
	})
}

func (hypervisorOf) CrashKernelLoaded() (bool, error) { return false, nil }

func (hypervisorOf) HangTimeout() (time.Duration, error) { return 3 * time.Second, nil }

func (h hypervisorOf) StoreTimers(record []byte) error {
	return h.withFencing(func(f *fencing) { f.record = record })
}

func (h hypervisorOf) LoadTimers() (record []byte, _ error) {
	h.m.w.locked(func() { record = h.m.fencing.record })
	return record, nil
}
