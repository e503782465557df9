package hostwatch

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/core/health"
	"holdfast/xen/disk/filesystem"
)

// Prober is a device.Opener that models a member's disks, and takes the place of filesystem.Probe.
type Prober interface {
	Probe(folder string) error
}

// Disk is the sensor for the disk under a folder.
type Disk struct {
	Folder string
	Sensor *health.Sensor
	MaxAge time.Duration                   // of its evidence
	Tick   func(period time.Duration) bool // that of the node
	// Model is nil on a real machine.
	Model Prober
	// Copies is set for the disk for copies.
	Copies *Copies

	// These belong to the running check.
	device filesystem.Device     // on which the folder has last worked
	seen   filesystem.FileSystem // as last described

	mu     sync.Mutex
	faults []health.Fault // as last reported
	known  bool           // there was a report
}

// busyPatience is how many times MaxAge a check may wait behind other writes that the disk does complete.
const busyPatience = 10

// Run returns when the node ends. A check that hangs is only reported: what a guest waits for has the engine's timeout.
func (d *Disk) Run() {
	for {
		done, device := make(chan struct{}), d.device
		began := time.Now()
		writes, evidenceAt := device.Writes(), began.Add(-checkInterval)
		go func() {
			faults := d.check()
			d.mu.Lock()
			defer d.mu.Unlock()
			d.report(faults...)
			close(done)
		}()
		for pending := true; pending; {
			if !d.Tick(checkInterval) {
				return
			}
			if now := device.Writes(); now != writes && time.Since(began) < busyPatience*d.MaxAge {
				writes, evidenceAt = now, time.Now()
			}
			expired := time.Since(evidenceAt).Round(checkInterval) >= d.MaxAge
			pending = d.reportIfPending(done, device, expired)
		}
	}
}

// reportIfPending reports in place of a check that has not ended. The monitor alone could not name the disk, or tell that it is busy.
func (d *Disk) reportIfPending(done <-chan struct{}, device filesystem.Device, expired bool) (pending bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	select {
	case <-done:
		return false
	default:
	}
	if expired && len(d.faults) == 0 {
		d.report(health.Fault{Name: device.Path, Uncertain: true, Cause: "a write to " + d.Folder + " hangs"})
	} else if d.known {
		d.report(d.faults...)
	}
	return true
}

// report needs the lock.
func (d *Disk) report(faults ...health.Fault) {
	d.faults, d.known = faults, true
	d.Sensor.Report(faults...)
}

func (d *Disk) check() []health.Fault {
	err := d.probe()
	if err != nil {
		err = d.probe() // one error may be that of one sector
	}
	c := d.Copies
	if err == nil {
		d.noteFileSystem()
		return nil
	}
	if c != nil && d.device.Path == "" {
		d.device = c.known.Device
	}
	fault := health.Fault{Name: d.device.Path, Cause: err.Error()}
	if errno, is := errors.AsType[unix.Errno](err); is {
		fault.Cause = fmt.Sprintf("cannot write to %s: %v", d.Folder, errno)
	}
	if d.device.Gone() {
		fault.Cause = "the device has disappeared"
	}
	if c == nil {
		return []health.Fault{fault}
	}
	if !c.failing {
		d.mu.Lock()
		d.report(fault) // a repair can take long
		d.mu.Unlock()
	}
	mounted, obstacle := c.repair(err)
	if mounted && d.probe() == nil {
		d.device = c.known.Device
		return nil
	}
	if obstacle != nil {
		fault.Advice = fmt.Sprintf("It is not mounted again automatically: %v. Resync starts once it is mounted.", obstacle)
	}
	return []health.Fault{fault}
}

func (d *Disk) probe() error {
	if d.Model != nil {
		return d.Model.Probe(d.Folder)
	}
	if d.Copies != nil {
		if err := d.Copies.Place.CheckMounted(); err != nil {
			return err
		}
	}
	return filesystem.Probe(d.Folder)
}

// noteFileSystem follows a write that has succeeded.
func (d *Disk) noteFileSystem() {
	if d.Model != nil {
		return
	}
	f, err := filesystem.Describe(d.Folder)
	if err != nil {
		return // the next check fails
	}
	if !reflect.DeepEqual(f, d.seen) {
		identified := f
		if d.Copies != nil {
			identified = d.Copies.identify(f)
		}
		// What was read while the disk vanished must not replace what is needed to find it again.
		if d.probe() != nil {
			return
		}
		if d.seen, d.device = f, f.Device; d.Copies != nil {
			d.Copies.adopt(identified)
		}
	}
	if d.Copies != nil {
		d.Copies.works()
	}
}
