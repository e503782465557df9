package ftbench

import (
	"context"
	"errors"
	"fmt"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/memory"
)

// host is a hypervisor. Package memory manages its domains, but their memory and NICs are the benchmark's.
type host struct {
	*memory.Host
	guests map[string]*guest // on the primary
	twins  map[string]*twin  // on the secondary
	bytes  int64             // of their memory
}

func guestName(i int) string { return fmt.Sprintf("vm%d", i) }

func newHost() *host {
	return &host{Host: new(memory.Network).NewHost(), guests: map[string]*guest{}, twins: map[string]*twin{}}
}

// startGuests starts the guests of a row, unprotected.
func (h *host) startGuests(r row, folder string) error {
	for i := range r.Guests {
		images, err := newImages(r.Pages, r.Changed, uint64(i))
		if err != nil {
			return err
		}
		h.guests[guestName(i)] = newGuest(images)
		if r.Devices != "" {
			if h.guests[guestName(i)].qemu, err = startDeviceModel(folder, r.Devices); err != nil {
				return err
			}
		}
		h.bytes += int64(len(images) * r.Pages * state.PageBytes)
		if err := h.Start(guestName(i)); err != nil {
			return err
		}
	}
	return nil
}

// allocateTwins provides the memory for the twins of a row.
func (h *host) allocateTwins(r row) error {
	for i := range r.Guests {
		pages, err := newRAM(r.Pages)
		if err != nil {
			return err
		}
		h.twins[guestName(i)] = newTwin(pages, r.Lossy)
		h.bytes += int64(len(pages))
	}
	return nil
}

func (h *host) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	d, err := h.Host.Create(ctx, definition, remember)
	return h.wrap(definition.Name, d), err
}

func (h *host) Find(name string) (hypervisor.Domain, error) {
	d, err := h.Host.Find(name)
	return h.wrap(name, d), err
}

func (h *host) wrap(name string, d hypervisor.Domain) hypervisor.Domain {
	if d == nil {
		return nil
	}
	return &domain{d, h.guests[name], h.twins[name]}
}

// domain has either a guest or a twin.
type domain struct {
	hypervisor.Domain
	guest *guest
	twin  *twin
}

var errMoved = errors.New("the benchmark's guests cannot change hosts")

func (d *domain) NICs() ([]hypervisor.NIC, error) {
	if d.guest == nil {
		return d.Domain.NICs()
	}
	return []hypervisor.NIC{d.guest.plug}, d.guest.plug.Hold()
}

func (d *domain) Source() (hypervisor.Source, error) {
	if d.guest == nil {
		return nil, errMoved
	}
	return d.guest, nil
}

func (d *domain) Twin() (hypervisor.Twin, error) {
	if d.twin == nil {
		return nil, errMoved
	}
	return d.twin, nil
}

// RTC implements hypervisor.Domain.
func (*domain) RTC() hypervisor.RealTimeClock { return nil }

// AgentPort implements hypervisor.Domain.
func (*domain) AgentPort() hypervisor.AgentPort { return nil }

// DeviceModelMeter implements hypervisor.Domain.
func (*domain) DeviceModelMeter() hypervisor.DeviceModelMeter { return nil }
