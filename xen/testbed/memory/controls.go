package memory

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// RemoveDrivers makes the guest one that cannot be asked to reboot.
func (d *Domain) RemoveDrivers() { d.noDrivers.Store(true) }

// CanReboot implements hypervisor.Domain.
func (d *Domain) CanReboot() (bool, error) { return !d.noDrivers.Load(), nil }

// AskToReboot implements hypervisor.Domain. A guest that would not power off does not reboot either.
func (d *Domain) AskToReboot() error {
	if d.host.fail(Ending) == nil {
		d.Reboot()
	}
	return nil
}

// SetAsleep sets what Sleeps reports.
func (d *Domain) SetAsleep(asleep bool) { d.asleep.Store(asleep) }

// Sleeps implements hypervisor.Domain.
func (d *Domain) Sleeps() (bool, error) { return d.asleep.Load(), nil }

// ChangeDisc implements hypervisor.Domain.
func (d *Domain) ChangeDisc(image string) error {
	if d.isGone() {
		return hypervisor.ErrGone
	}
	d.disc.Store(&image)
	return nil
}

// ChangedDisc returns the image of the last ChangeDisc, or nil if there was none.
func (d *Domain) ChangedDisc() *string { return d.disc.Load() }

// DiscImage returns the smallest file that passes for an ISO image: 16 empty sectors, and a volume descriptor with a label.
func DiscImage(label string) []byte {
	const sector = 2048
	image := make([]byte, 17*sector)
	copy(image[16*sector:], "\x01CD001\x01")
	copy(image[16*sector+40:], label)
	return image
}

// RecordStop implements hypervisor.Domain.
func (d *Domain) RecordStop(gen model.Gen) error {
	d.stoppedIn.Store(uint64(gen))
	return nil
}

// RecordedStop implements hypervisor.Domain.
func (d *Domain) RecordedStop() (model.Gen, error) { return model.Gen(d.stoppedIn.Load()), nil }
