package campaign

import (
	"errors"
	"fmt"
	"os"

	"holdfast/xen/hypervisor"
)

// This file has the steps for guests that already run when they are protected.

// startUnmanaged starts a guest that was defined, as xl create does. Its first disk request waits until the pool serves its disk.
func (w *world) startUnmanaged(name string) error {
	m := w.vm(name).origin
	if _, listed := w.configs[name]; listed || m == nil {
		return errors.New("the VM is in the pool, or was not defined")
	}
	config, err := os.ReadFile(m.guestConfig(name))
	if err != nil {
		return err
	}
	number := len(w.vms)
	traits := hypervisor.Traits{
		UUID: fmt.Sprintf("00000000-0000-4000-8000-%012x", number),
		MACs: []string{fmt.Sprintf("00:16:3e:00:00:%02x", number)},
	}
	if err := m.xen.StartAs(name, traits); err != nil {
		return err
	}
	if err := m.newGuest(hypervisor.Definition{Name: name, Config: string(config)}, m.xen.Guest(name)); err != nil {
		return err
	}
	m.guests[name].start()
	return nil
}

// destroyUnmanaged ends such a guest if the pool has not taken it, as xl destroy does.
func (w *world) destroyUnmanaged(name string) error {
	w.settle()
	g := w.vm(name).running()
	if _, listed := w.configs[name]; listed || g == nil {
		return errors.New("the VM is in the pool, or does not run")
	}
	g.end()
	return g.domain.Destroy(w.ctx)
}
