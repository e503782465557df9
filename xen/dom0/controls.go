package dom0

import (
	"context"

	"holdfast/xen/dom0/capture"
	"holdfast/xen/dom0/devicemodel"
)

// CanReboot implements hypervisor.Domain. ACPI has a button that powers a machine off, but none that asks it to reboot.
func (d *domain) CanReboot() (bool, error) {
	info, err := d.host.xen.Info(d.number)
	if err != nil || !info.Emulated {
		return err == nil, err
	}
	return d.host.xen.HasDrivers(d.number)
}

// AskToReboot implements hypervisor.Domain.
func (d *domain) AskToReboot() error {
	info, err := d.host.xen.Info(d.number)
	if err == nil && info.Emulated {
		err = capture.Wake(context.Background(), d.host.xen, d.number)
	}
	if err != nil { // the request would stay in xenstore for ever
		return err
	}
	return capture.Ask(context.Background(), d.host.store, d.number, capture.Reboot)
}

// Sleeps implements hypervisor.Domain.
func (d *domain) Sleeps() (bool, error) {
	info, err := d.host.xen.Info(d.number)
	if err != nil || !info.Emulated {
		return false, err
	}
	return capture.Sleeps(d.host.xen, d.number)
}

// ChangeDisc implements hypervisor.Domain. Unlike xl cd-insert, it does not depend on the guest to open the tray, which a twin never does.
func (d *domain) ChangeDisc(image string) error { return devicemodel.ChangeDisc(d.number, image) }
