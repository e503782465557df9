package try

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/vm/guestconfig"
)

const (
	hostMemory = 64 << 30
	dom0Memory = 4 << 30
	hostCPUs   = 16
)

// host is an in-memory hypervisor that accounts for its guests' memory, as if they had what their configurations say.
type host struct {
	*memory.Host
	memory uint64

	mu        sync.Mutex
	needs     map[string]uint64 // bytes of each domain that it has had, by name
	unmanaged []Guest           // those that StartUnmanaged has started
	autostart []Guest           // those of them that the last power cut has ended
}

// newHost returns a host with enough memory for the standard guests and so many small ones. folder has the sockets of their disks.
func newHost(network *memory.Network, folder string, smallGuests int) *host {
	h := &host{Host: network.NewHost(), memory: hostMemory, needs: map[string]uint64{}}
	for h.memory < hostMemory/2+uint64(smallGuests)*2*smallGuestMiB<<20 {
		h.memory *= 2
	}
	h.GiveDisks(func(name string) string {
		if !writesToDisk(name) {
			return ""
		}
		return filepath.Join(folder, name+".disk")
	})
	return h
}

// Create implements hypervisor.Hypervisor.
func (h *host) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	if err := h.account(definition); err != nil {
		return nil, err
	}
	return h.Host.Create(ctx, definition, remember)
}

func (h *host) account(definition hypervisor.Definition) error {
	spec, err := guestconfig.XL(h).Parse(definition)
	if err != nil {
		return fmt.Errorf("the configuration of %s: %w", definition.Name, err)
	}
	h.SetCPULoad(definition.Name, float64(spec.MemoryMiB)/(10<<10)) // larger guests are busier
	h.mu.Lock()
	defer h.mu.Unlock()
	h.needs[definition.Name] = spec.MemoryNeeded()
	return nil
}

// Machine implements hypervisor.Hypervisor.
func (h *host) Machine(ctx context.Context) (hypervisor.Machine, error) {
	m, err := h.Host.Machine(ctx)
	m.Memory, m.Free, m.CPUs = h.memory, h.memory-dom0Memory, hostCPUs
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, bytes := range h.needs {
		if h.Guest(name) != nil {
			m.Free -= min(m.Free, bytes)
		}
	}
	return m, err
}

// startUnmanaged starts a guest as "xl create" does.
func (h *host) startUnmanaged(g Guest) error {
	if err := h.StartAs(g.Name, g.traits()); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.needs[g.Name] = (&guestconfig.Spec{MemoryMiB: g.MemoryMiB, VCPUs: vcpus}).MemoryNeeded()
	h.unmanaged = append(h.unmanaged, g)
	return nil
}

func (h *host) powerOff() {
	h.mu.Lock()
	for _, g := range h.unmanaged {
		if h.Watches(g.Name) { // otherwise the pool has taken it over
			h.autostart = append(h.autostart, g)
		}
	}
	h.unmanaged = nil
	h.mu.Unlock()
	h.PowerOff()
}

// powerOn also starts the unmanaged guests again, so that the visitor still has some to protect.
func (h *host) powerOn() error {
	h.PowerOn()
	h.mu.Lock()
	guests := h.autostart
	h.autostart = nil
	h.mu.Unlock()
	for _, g := range guests {
		if err := h.startUnmanaged(g); err != nil {
			return err
		}
	}
	return nil
}
