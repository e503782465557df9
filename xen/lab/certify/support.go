package certify

import (
	"cmp"
	"errors"
	"fmt"

	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/xen/lab"
	"holdfast/xen/lab/disk"
)

// ErrUnsupported is wrapped by the error for a script that cannot be run here. Nothing was done then.
var ErrUnsupported = errors.New("not on the lab")

// Supported fails with ErrUnsupported if a driver, or the lab with such a guest, cannot do or see something in the script.
// It names the first such thing, and why.
func Supported(s *script.Script, d Driver, opt Options) error {
	refuse := func(line int, what fmt.Stringer, err error) error {
		return fmt.Errorf("%w with driver %s: line %d: %s: %w", ErrUnsupported, d.Name(), line, what, err)
	}
	if err := poolSupported(s); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	if err := stockSupported(s, d, opt); err != nil {
		return fmt.Errorf("%w with stock machines: %w", ErrUnsupported, err)
	}
	if err := d.Supports(&s.VMs[0]); err != nil {
		return fmt.Errorf("%w with driver %s: line %d: vm %s: %w", ErrUnsupported, d.Name(), s.VMs[0].Note.Line, s.VMs[0].Name, err)
	}
	if err := cmp.Or(guestSupported(s, d, opt), roundsSupported(s, opt)); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	for i := range s.Actions {
		a := &s.Actions[i]
		if a.Trigger.Kind == script.TriggerWhen {
			err := inside(d, func(i insider) error { return i.Halts(a.Trigger.Stage) })
			if err == nil && a.Trigger.Nth > 1 && !a.Trigger.Stage.FTOnly() {
				err = errors.New("each host counts how often it was there, and a VM comes there on both")
			}
			if err != nil {
				return refuse(a.Note.Line, a.Trigger.Stage, err)
			}
		}
		if err := actionSupported(s, &a.Fault, d); err != nil {
			return refuse(a.Note.Line, a.Fault, err)
		}
	}
	for i := range s.Expects {
		if err := expectSupported(&s.Expects[i], d); err != nil {
			return refuse(s.Expects[i].Note.Line, &s.Expects[i], err)
		}
	}
	return nil
}

// poolSupported checks what the pool consists of.
func poolSupported(s *script.Script) error {
	switch {
	case len(s.Hosts) != 2:
		return fmt.Errorf("pool of %d hosts: the drivers are made for two", len(s.Hosts))
	case len(s.VMs) != 1:
		return fmt.Errorf("%d VMs: the drivers protect one", len(s.VMs))
	case len(s.Clients) == 0:
		return errors.New("no clients: nothing would be seen")
	case s.Clients[0].Keys > maxKeys:
		return fmt.Errorf("line %d: %d keys: writing each once takes too long on an emulated host; at most %d", s.Clients[0].Note.Line, s.Clients[0].Keys, maxKeys)
	case len(s.Policies) > 0:
		return fmt.Errorf("line %d: policy: nobody here knows policies", s.Policies[0].Note.Line)
	case len(s.Tunes) > 0:
		return fmt.Errorf("line %d: tune: only the simulator changes the settings of the engine", s.Tunes[0].Note.Line)
	case s.Voters != 0:
		return fmt.Errorf("line %d: voters: the drivers vote on nothing", s.VotersNote.Line)
	case s.Bandwidth != 0:
		return fmt.Errorf("line %d: bandwidth: the lab's links are as fast as the machine that emulates them", s.BandwidthNote.Line)
	case s.VMs[0].WriteThrough:
		return fmt.Errorf("line %d: vm %s: write-through: the drivers give the guest a disk with a write cache", s.VMs[0].Note.Line, s.VMs[0].Name)
	case s.VMs[0].Memory != 0:
		return fmt.Errorf("line %d: vm %s: memory: a guest of the lab has as much as its saved state", s.VMs[0].Note.Line, s.VMs[0].Name)
	}
	for _, h := range s.Hosts {
		switch {
		case h.Site != "":
			return fmt.Errorf("line %d: host %s: site: the lab's hosts stand side by side", h.Note.Line, h.Name)
		case h.Memory != 0:
			return fmt.Errorf("line %d: host %s: memory: a host of the lab has as much as its saved state", h.Note.Line, h.Name)
		}
	}
	return nil
}

// programs reports whether the guest serves something else than the lab's registers.
func (o *Options) programs() bool { return o.Service != "" && o.Service != lab.Registers }

// guestSupported checks what is asked of the guest besides the script.
func guestSupported(s *script.Script, d Driver, opt Options) error {
	if vm := &s.VMs[0]; opt.programs() && vm.Service != script.ServiceLog {
		return fmt.Errorf("line %d: service %s: %s takes the place of a log on a disk only", vm.Note.Line, vm.Service, opt.Service)
	}
	g := GuestFor(s, d, opt)
	return g.Validate()
}

// maxKeys is the largest number of keys: each is written once before a run and read once afterwards.
const maxKeys = 64

// actionSupported checks one action.
func actionSupported(s *script.Script, f *faults.Fault, d Driver) error {
	for _, role := range rolesOf(f) {
		if s.Leads(role) {
			return errors.New("who leads the pool's log is told by no member, and a peer has none")
		}
		witness := role.Kind == faults.RoleWitness || role.Kind == faults.RoleName && role.Name == s.Witness.Name && role.Name != ""
		if witness && !d.Members() {
			return errors.New("the driver has no use for a witness, and the run has none")
		}
	}
	switch f.Kind.Class() {
	case faults.ClassNetwork:
		return nil
	case faults.ClassHost:
		return hostSupported(f)
	case faults.ClassDaemon:
		switch f.Kind {
		case faults.CrashDaemon:
			return errors.New("only the simulator can end a daemon between two of its effects")
		case faults.OldDaemon:
			return errors.New("there is no earlier version of the daemon here")
		}
		return d.Does(&s.VMs[0], f)
	case faults.ClassToolstack:
		if f.Kind == faults.ShutDownVM {
			return errors.New("the lab's guest does not power itself off, also when dom0 asks it to")
		}
		return d.Does(&s.VMs[0], f)
	case faults.ClassDisk:
		if err := diskSupported(s, f); err != nil {
			return err
		}
		if s.OnSystemDisk(f) && !d.Members() {
			return errors.New("the driver keeps nothing on a disk of a member's own")
		}
		return d.Does(&s.VMs[0], f)
	case faults.ClassClock:
		return errors.New("the lab's hosts have the clocks of their emulator, which cannot be changed")
	}
	return inside(d, func(i insider) error { return i.Takes(f) })
}

// inside asks a driver that has a daemon of Holdfast's.
func inside(d Driver, ask func(insider) error) error {
	if i, ok := d.(insider); ok {
		return ask(i)
	}
	return errOutside
}

// rolesOf returns all roles that a fault names.
func rolesOf(f *faults.Fault) []faults.Role {
	roles := []faults.Role{f.Member, f.Peer}
	for _, g := range f.Groups {
		roles = append(roles, g...)
	}
	return roles
}

func hostSupported(f *faults.Fault) error {
	switch {
	case f.Kind == faults.ShutDown:
		return errors.New("the lab's dom0 has no way to shut itself down: its first process is the lab's own")
	case f.Kind == faults.SlowCPU:
		return errors.New("an emulated processor has no speed that could be set")
	case f.Kind == faults.SaveDisk || f.OldDisk:
		return errors.New("the lab does not remember what a system disk held")
	case f.OldImage:
		return errors.New("the lab keeps no image of a host that it could put back")
	case f.Kind == faults.Clone:
		return errors.New("the lab has no spare machine for a clone")
	}
	return nil
}

// diskSupported checks a fault of the disk that a host has for the guest.
func diskSupported(s *script.Script, f *faults.Fault) error {
	if s.VMs[0].Service == script.ServiceRegisters && !s.OnSystemDisk(f) {
		return errors.New("a guest that keeps its state in memory has no disk")
	}
	return disk.Possible(*f)
}

// expectSupported checks whether an expectation can be judged from outside.
func expectSupported(e *script.Expect, d Driver) error {
	switch e.Kind {
	case script.ExpectEvent, script.ExpectNoEvent:
		return inside(d, func(i insider) error { return i.Tells(e.Event) })
	case script.ExpectRefused:
		return errors.New("the daemon words its reasons for people, and the engine for scripts")
	case script.ExpectRPO:
		return errors.New("the age of a recovery point cannot be seen from outside")
	case script.ExpectApart:
		return errors.New("there is one VM")
	}
	return nil
}
