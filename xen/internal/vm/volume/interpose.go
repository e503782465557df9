package volume

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"holdfast/xen/internal/core/events"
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
	interposed *[]Disk // the disks to watch, or nil; a pointer, so that a late result can tell that it is out of date
	failures   int     // to interpose, in a row
}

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

func (o *opener) interpose(disks []guestDisk) (interposed []Disk, err error) {
	a := &o.attached
	if a.backingErr != nil || a.err != nil {
		return nil, a.backingErr
	}
	for i, d := range disks {
		if d.Own == "" || o.place.Disks[i].Path == d.Own {
			continue // the guest was booted on the mirror
		}
		if err := o.cfg.interposer().Interpose(d.Disk, a.devices[i].Path); err != nil {
			return nil, err
		}
		interposed = append(interposed, d.Disk)
	}
	return interposed, nil
}

func (v *Volume) interposeDone(interposed []Disk, err error) {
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
	v.monitor.AddOnce("bypass", func() {
		for _, d := range *watched {
			bypassed, err := v.store.cfg.interposer().Bypassed(d)
			if !bypassed && err == nil {
				continue
			}
			v.node.Post(func() {
				if v.bypass.interposed != watched || !v.guest.Domains().Running {
					return
				}
				if v.env.Failed("check that the guest uses the mirror", err); bypassed {
					v.sayBypassed(d)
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
	o.queue.Add(func() {
		interposer := o.cfg.interposer()
		o.place.Beside, o.attached.backingErr = true, nil
		for i, d := range disks {
			if d.Own == "" || !interposer.HasBacking(d.Disk) {
				continue
			}
			backing, err := interposer.Backing(d.Disk)
			o.env.Failed("find the data of the changed volume", err)
			o.attached.backingErr = errors.Join(o.attached.backingErr, err)
			o.place.Disks[i].Path = cmp.Or(backing, o.place.Disks[i].Path)
		}
	})
	v.guest.Interrupt()
}

// noteBypass has the next opening mark the whole copy for resync, unless it is certain that the guest's writes went through the mirror.
func (o *opener) noteBypass(d Disk) {
	if bypassed, err := o.cfg.interposer().Bypassed(d); bypassed || err != nil {
		o.place.Beside = true
	}
}
