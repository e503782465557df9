package volume

import (
	"errors"
	"fmt"
	"time"

	"holdfast/xen/core/events"
)

// A guest that was protected while it ran reaches the mirror through its own device. If something redirects that device past the mirror,
// the guest's writes are on that device alone, so the mirror is interposed again:
//
//	remirror ─► Backing ─► Interrupt ─► the engine reopens the copy, all of it marked ─► the pool drops the other copy ─► Adopt

const (
	// maxInterposeFailures is how often in a row interposing may fail before the guest is rebooted on its mirrored disks.
	maxInterposeFailures = 3
	// interposeRetry is the pause after each failure.
	interposeRetry = 500 * time.Millisecond
)

// bypassState is what the loop knows of the present domain's own devices.
type bypassState struct {
	interposed *[]guestDisk // the disks to watch, or nil; a pointer, so that a late result can tell that it is out of date
	failures   int          // to interpose, in a row

	// At the last look for a bypass.
	deviceEvents uint64
	lookedAt     time.Time
}

// bypassRecheck is how often the devices are looked at although the kernel has reported no change.
const bypassRecheck = 10 * time.Second

// Adopt gives the mirror to a running guest that the engine has taken on, or has confirmed after an interruption.
func (v *Volume) Adopt() {
	v.interpose()
	v.resize()
	v.node.Soon(v.Serve)
}

// interpose redirects the guest's own devices to the mirror. I/O on the copy waits for that, because until then the guest writes past it.
func (v *Volume) interpose() {
	if v.store.cfg.Attacher == nil {
		return
	}
	o, disks, front := v.opener, v.disks, v.front
	done := addJob(o.queue, func() {
		interposed, err := o.interpose(disks)
		if err != nil {
			v.node.Sleep(interposeRetry)
		}
		v.node.Post(func() {
			if v.front == front && v.guest.Domains().Running { // it is still the same instance
				v.interposeDone(interposed, err)
			}
		})
	})
	v.io.set(func() { <-done })
}

func (o *opener) interpose(disks []guestDisk) (interposed []guestDisk, err error) {
	a := &o.attached
	if a.backingErr != nil || a.err != nil {
		return nil, a.backingErr
	}
	for i, d := range disks {
		if !o.onBacking(i) {
			continue // the guest was booted on the mirror
		}
		located, err := o.locate(d)
		if err != nil {
			return nil, err
		}
		if err := o.cfg.Attacher.Interpose(located, a.devices[i].Path); err != nil {
			return nil, err
		}
		interposed = append(interposed, d)
	}
	return interposed, nil
}

func (v *Volume) interposeDone(interposed []guestDisk, err error) {
	if err == nil {
		v.bypass = bypassState{interposed: &interposed}
		return
	}
	v.env.Failed("interpose the mirror", err)
	if v.bypass.failures++; v.bypass.failures < maxInterposeFailures {
		v.remirror()
		return
	}
	v.guest.Abort(fmt.Errorf("switch it to its mirrored disk: %w", err))
}

// watchForBypass checks that the guest's own devices still lead to the mirror. It does not use the opener, which a slow disk can hold up.
func (v *Volume) watchForBypass() {
	watched := v.bypass.interposed
	if watched == nil || len(*watched) == 0 || !v.guest.Domains().Running {
		return
	}
	count := v.store.cfg.Attacher.DeviceEvents()
	if count != 0 && count == v.bypass.deviceEvents && time.Since(v.bypass.lookedAt) < bypassRecheck {
		return
	}
	v.bypass.deviceEvents, v.bypass.lookedAt = count, time.Now()
	v.monitor.AddOnce("bypass", func() {
		for _, d := range *watched {
			bypassed, err := v.opener.bypassed(d)
			if !bypassed && err == nil {
				continue
			}
			v.node.Post(func() {
				if v.bypass.interposed != watched || !v.guest.Domains().Running {
					return
				}
				v.bypass.deviceEvents = 0 // the next poll looks again
				if v.env.Failed("check that the guest uses the mirror", err); bypassed {
					v.sayBypassed(d.Disk)
					v.remirror()
				}
			})
		}
	})
}

func (v *Volume) sayBypassed(d Disk) {
	v.env.Say(events.MirrorBypassed, d.Own)
}

// remirror starts over with a running guest that writes past its mirror.
func (v *Volume) remirror() {
	o, disks := v.opener, v.disks
	v.bypass.interposed, v.resizePending = nil, true // most often its volume was extended
	v.scrub.served = false
	o.queue.Add(func() {
		interposer := o.cfg.Attacher
		o.place.Beside, o.attached.backingErr = true, nil
		for i, d := range disks {
			if d.Own == "" || !interposer.HasBacking(d.Disk) {
				continue
			}
			err := o.useBacking(i, d)
			o.env.Failed("find the data of the changed volume", err)
			o.attached.backingErr = errors.Join(o.attached.backingErr, err)
		}
	})
	v.guest.Interrupt()
}

// noteBypass has the next opening mark the whole copy for resync, unless it is certain that the guest's writes went through the mirror.
func (o *opener) noteBypass(d guestDisk) {
	if bypassed, err := o.bypassed(d); bypassed || err != nil {
		o.place.Beside = true
	}
}

// bypassed is Attacher.Bypassed. Any goroutine but the loop may call it.
func (o *opener) bypassed(d guestDisk) (bool, error) {
	located, err := o.locate(d)
	if err != nil {
		return false, err
	}
	return o.cfg.Attacher.Bypassed(located)
}

// useBacking has the copy opened on the backing device of the ith disk from now on.
func (o *opener) useBacking(i int, d guestDisk) error {
	located, err := o.locate(d)
	if err != nil {
		return err
	}
	backing, err := o.cfg.Attacher.Backing(located)
	if backing != "" && backing != located.Own {
		o.access.UseBacking(d.file, backing)
		o.place.Disks[i].Path = backing
	}
	return err
}
