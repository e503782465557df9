package script

import (
	"fmt"
	"slices"

	"holdfast/faults"
	"holdfast/faults/lex"
)

// hitsSomething checks, when the whole pool is known, that a fault can hit something in it. Else the run would prove
// nothing about the fault. t is where its text starts. What a copy's host has is checked where it is named.
func (p *parser) hitsSomething(t lex.Token, f faults.Fault) {
	refuse := func(ok func() bool, problem, expected string) {
		p.later(t, ok, func() (string, string) {
			return fmt.Sprintf("found %s, which can hit nothing: %s", f.Kind, problem), expected
		})
	}
	switch f.Kind {
	case faults.StorageCut:
		if f.Storage != "" {
			refuse(func() bool { return slices.Contains(p.s.Storages(), f.Storage) }, "no VM is on the storage "+f.Storage, "a storage that a vm statement names")
			return
		}
		fallthrough
	case faults.WatchdogDrift:
		refuse(func() bool { return len(p.s.Storages()) > 0 }, "no VM is on shared storage", "a VM with storage shared")
	case faults.CrashVM, faults.HangVM, faults.ShutDownVM:
		refuse(func() bool {
			vm := &p.s.VMs[p.names[f.VM].vm]
			return !vm.Later || slices.ContainsFunc(p.s.Actions, func(a Action) bool { return a.Fault.Kind == faults.CommandVM && a.Fault.VM == f.VM })
		}, f.VM+" comes later and is never ordered", "an order-vm")
	}
}

// Storages returns the names of the shared storages, in the order of the VMs; that without a name is empty.
func (s *Script) Storages() (names []string) {
	for i := range s.VMs {
		if vm := &s.VMs[i]; vm.Shared && !slices.Contains(names, vm.Storage) {
			names = append(names, vm.Storage)
		}
	}
	return names
}

// changesLevel reports whether an action gives the VM another level.
func (s *Script) changesLevel(vm string) bool {
	return slices.ContainsFunc(s.Actions, func(a Action) bool { return a.Fault.Kind == faults.SetLevel && a.Fault.VM == vm })
}
