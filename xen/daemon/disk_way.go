package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/xen/disk"
	"holdfast/xen/disk/direct"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xlcfg"
)

// DiskWay brings a served disk to a guest: package kernel does it on real hosts. A test's guest finds the socket by itself.
// A guest whose disks are all emulated does without it: see package direct.
//
//	guest is to start:  Attach ─► Create with that device ─► … ─► Detach
//	guest runs:         Attach, Below ─► the copy opens what is below ─► StepIn ─► … ─► Detach, StepOut
type DiskWay interface {
	// Prepare gets the host ready for Attach, or returns why that would fail.
	Prepare() error
	// Attach makes the disk that is served on a socket a device, Detach takes it away. The name is that of the guest, and for another disk than the first
	// one it ends with a slash and the disk's own. A guest that runs keeps the device that it has.
	Attach(name, socket string, size int64, running bool) (device string, err error)
	Detach(name string) error
	// Grow makes such a device larger while the guest uses it, also by way of its own one. What the guest wants must not wait for that.
	Grow(name, own string, size int64) error
	// Refresh has the host forget what it has read from such a device.
	Refresh(name string) error
	// Below returns a device with what is on the guest's own device, StepIn leads the guest from there to another one, and StepOut undoes both.
	Below(name, device string) (data string, err error)
	StepIn(device, to string, size int64) error
	StepOut(name, device string) error
	// Strayed reports whether something else led the guest back to its own device, as LVM does when it changes a
	// volume.
	Strayed(device string) (bool, error)
	// Stepped reports whether Below was called and StepOut was not.
	Stepped(name string) bool
}

// attachment is how the instance is attached. It belongs to the opener.
type attachment struct {
	devices []string // of the served disks, or their doors; nil: there are none
	direct  bool     // its device model is the client
	err     error
	below   error // why the copy does not lie on what a changed volume has now
}

// attach makes the served disks devices. running: the guest does, on devices of its own if it was taken in so.
func (s *storage) attach(running bool) {
	way := s.v.d.cfg.Disks.Way
	if way == nil {
		return
	}
	disks, taken := s.disks, running && s.v.d.node.Pool().VM(s.v.id).Gen == 0 // just now
	s.grew = running && !taken                                                // perhaps, when an earlier life had not told it yet
	config, _ := xlcfg.Parse(s.v.definition.Config)                           // withDevices says what is wrong with it
	doors := !running && config.OnlyEmulated() && !slices.ContainsFunc(disks, func(d served) bool { return !direct.Fits(d.socket) })
	s.opener.add(func() {
		s.attached = attachment{direct: doors}
		for i, d := range disks {
			device, err := d.attach(way, running, taken, doors)
			if d.own != "" && (taken || running && way.Stepped(d.name)) {
				strayed, unseen := way.Strayed(d.own)
				s.place.Beside = s.place.Beside || !taken && (strayed || unseen != nil)
				data, wrong := way.Below(d.name, d.own)
				s.place.Disks[i].Path, err = cmp.Or(data, d.own), errors.Join(err, wrong)
			}
			s.attached.devices, s.attached.err = append(s.attached.devices, device), errors.Join(s.attached.err, err)
		}
		s.v.failed("give the guest its disks", s.attached.err)
	})
}

// attach makes one of them a device, or a door. A guest that runs, and is not just taken in, had it from an earlier life of the daemon, and keeps its way.
func (d *served) attach(way DiskWay, running, taken, door bool) (string, error) {
	if running && !taken {
		if found, err := direct.Resume(d.socket); found || err != nil {
			return "", err
		}
	} else if err := direct.Close(d.socket); err != nil { // of a guest that ended while there was no daemon
		return "", err
	}
	if door {
		return direct.Open(d.socket)
	}
	return way.Attach(d.name, d.socket, d.size, running)
}

// detach takes it away, whichever it is.
func (d *served) detach(way DiskWay) error {
	return errors.Join(direct.Close(d.socket), way.Detach(d.name))
}

// ready waits until the guest can have its disks, or returns why it cannot.
func (s *storage) ready() error {
	s.opener.wait()
	return s.attached.err
}

// stepIn leads a guest that runs to the served disks. Operations on the copy wait for that: until then the guest writes beside them.
func (s *storage) stepIn() {
	way := s.v.d.cfg.Disks.Way
	if way == nil {
		return
	}
	done, disks, front := make(chan struct{}), s.disks, s.front
	s.fence(func() { <-done })
	s.opener.add(func() {
		defer close(done)
		var led []string
		err := s.attached.below
		for i, d := range disks {
			if err == nil && s.attached.err == nil && d.own != "" && s.place.Disks[i].Path != d.own {
				err = way.StepIn(d.own, s.attached.devices[i], d.size)
				led = append(led, d.own)
			}
		}
		if err != nil {
			time.Sleep(stepInDelay)
		}
		s.v.d.call(func() {
			if s.front == front { // the instance is still that one
				s.steppedIn(led, err)
			}
		})
	})
}

// unplug takes the devices of a twin away.
func (s *storage) unplug() {
	if way, disks := s.v.d.cfg.Disks.Way, s.disks; way != nil {
		s.opener.add(func() {
			for _, d := range disks {
				s.v.failed("take the twin's disk away", d.detach(way))
			}
			s.attached = attachment{}
		})
	}
}

// lookAtDisks finds out whether running guests use the disks that they were led to.
func (d *Daemon) lookAtDisks() {
	for _, v := range d.vms {
		if v.storage == nil || v.instance == nil {
			continue
		}
		for _, device := range v.storage.led {
			strayed, err := d.cfg.Disks.Way.Strayed(device)
			if v.failed("see whether the guest uses its mirrored disk", err); !strayed {
				continue
			}
			d.operators.say(warning, "strayed", v.definition.Name, d.memberName(d.cfg.Engine.ID),
				"%s was changed while %s used it, so its other copy is made anew. Once %s was started anew, that is not necessary any more.", device, v.definition.Name, v.definition.Name)
			v.storage.remirror()
			break
		}
	}
}

// detach takes the guest's devices away. The guest is about to end: what it still wants fails.
func (s *storage) detach() {
	way := s.v.d.cfg.Disks.Way
	if way == nil {
		return
	}
	ended, disks := s.end(), s.disks
	s.copy, s.opening = nil, 0 // the engine opens it again before it needs it
	s.opener.add(func() {
		ended()
		s.v.failed("close the copy of its disk", s.shut((*disk.Copy).Close))
		for i := range disks {
			s.takeAway(i, &disks[i])
		}
		s.attached = attachment{}
	})
}

// takeAway takes one of the guest's devices away, and leads its own one back to what is on it. It is for the opener.
func (s *storage) takeAway(i int, d *served) {
	way := s.v.d.cfg.Disks.Way
	err := d.detach(way)
	if err == nil && d.own != "" && way.Stepped(d.name) {
		strayed, unseen := way.Strayed(d.own)
		s.place.Beside = s.place.Beside || strayed || unseen != nil
		s.place.Disks[i].Path = d.own // the copy is opened there next
		err = way.StepOut(d.name, d.own)
	}
	s.v.failed("take the guest's disk away", err)
}

// sweep does so for a guest that ended while there was no daemon, and of which nothing is left. Its own device still leads to the served one, and so the copy
// would lie on itself; or its device model, and whoever reads its device, would wait for the disk without end. twin: there is one, whose way stays.
// It is for the opener.
func (s *storage) sweep(disks []served, twin bool) {
	for i := range disks {
		switch d := &disks[i]; {
		case d.own != "" && s.place.Disks[i].Path == d.own && s.v.d.cfg.Disks.Way.Stepped(d.name):
			s.takeAway(i, d)
		case !twin:
			s.v.failed("take away the disk of a guest that is gone", d.detach(s.v.d.cfg.Disks.Way))
		}
	}
}

// refresh returns what has the host forget what it read of the disks while their guest was a twin: a device model would take that for their content.
// The guest must not run after an error.
func (s *storage) refresh() func() error {
	way, disks := s.v.d.cfg.Disks.Way, slices.Clone(s.disks)
	if way == nil {
		return func() error { return nil }
	}
	return func() error {
		for _, d := range disks {
			if err := way.Refresh(d.name); err != nil {
				return fmt.Errorf("invalidate dom0's cache of disk %s: %w", d.name, err)
			}
		}
		return nil
	}
}

// withDevices returns a definition whose guest has its disks on the served devices, as soon as those are there.
func (s *storage) withDevices(d hypervisor.Definition) (hypervisor.Definition, error) {
	if s.v.d.cfg.Disks.Way == nil {
		return d, nil
	}
	if err := s.ready(); err != nil {
		return d, err
	}
	config, err := xlcfg.Parse(d.Config)
	if err != nil {
		return d, err
	}
	lines, devices := []string{}, s.attached.devices
	for i, guest := range config.Disks() {
		line := config["disk"][i]
		switch {
		case guest.CD:
			if _, err := os.Stat(guest.Target); err != nil {
				line = guest.On("") // the disc is on another host, and the guest starts without it
			}
		case len(devices) == 0:
			return d, fmt.Errorf("its configuration has more disks than the %d that the pool keeps", len(s.attached.devices))
		case s.attached.direct:
			line, devices = guest.Through(devices[0]), devices[1:]
		default:
			line, devices = guest.On(devices[0]), devices[1:]
		}
		lines = append(lines, xlcfg.Quote(line))
	}
	d.Config += fmt.Sprintf("\ndisk = [ %s ]\n", strings.Join(lines, ", "))
	return d, nil
}
