package daemon

import (
	"fmt"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/vlan"
	"holdfast/xen/xlcfg"
)

// hardware returns that of the running guest. It is empty if the guest does not run, or the hypervisor does not say.
func (g *guest) hardware() *hypervisor.Hardware {
	if g.running == nil || g.running.Hardware == nil {
		return &hypervisor.Hardware{}
	}
	return g.running.Hardware
}

// foreign refuses a guest that belongs to another toolstack.
func (g *guest) foreign() error {
	if manager := g.hardware().Manager; manager != "" {
		return fmt.Errorf("%s belongs to %s, which would start and stop it behind the pool's back. Holdfast supports only guests of xl: shut it down, remove it there, and start it with xl create",
			g.definition.Name, manager)
	}
	return nil
}

// unsupportedDevice refuses a NIC or disk that cannot follow the guest to another host.
func (g *guest) unsupportedDevice() error {
	name := g.definition.Name
	for _, nic := range g.config.NICs() {
		if why := nic.Unsupported(); why != "" {
			return fmt.Errorf("NIC %d of %s %s", nic.ID, name, why)
		}
		if _, err := vlan.Parse(nic.VLAN); err != nil {
			return fmt.Errorf("NIC %d of %s: %w", nic.ID, name, err)
		}
	}
	for _, nic := range g.hardware().NICs {
		if nic.Unsupported != "" {
			return fmt.Errorf("NIC %d of %s %s", nic.ID, name, nic.Unsupported)
		}
	}
	for _, d := range g.hardware().Disks {
		if d.DriverDomain && !d.CD {
			return fmt.Errorf("%s gets its disk %s from a driver domain, and Holdfast mirrors only disks that dom0 serves. Remove its backend and restart the guest", name, d.Name)
		}
	}
	return nil
}

// unsupportedDeviceModel refuses a device model whose state cannot be part of a checkpoint.
func (g *guest) unsupportedDeviceModel() error {
	var what, setting string
	switch {
	case g.config.StubDomain() || g.hardware().StubDomain:
		what, setting = "runs in a stub domain", "device_model_stubdomain_override"
	case g.config.TraditionalQEMU():
		what, setting = "is qemu-xen-traditional", "device_model_version"
	default:
		return nil
	}
	return fmt.Errorf("%s has a device model that %s, and Holdfast cannot checkpoint that. Give it level ha, or restart it without %s", g.definition.Name, what, setting)
}

// targetScripts are Xen's hotplug scripts for disks whose target names something else than a device of dom0.
var targetScripts = []string{"block-drbd", "block-drbd-probe", "block-iscsi", "block-nbd", "block-enbd", "block-dummy"}

// unusableTarget returns why the target of a disk is no path that the pool could open, or nil.
func unusableTarget(d *xlcfg.Disk) error {
	switch {
	case d.Script != "" && (!filepath.IsAbs(d.Target) || slices.Contains(targetScripts, filepath.Base(d.Script))):
		return fmt.Errorf("the script %s provides it from %q, and the pool needs the device itself. Name that in its place: '/dev/…,raw,%s,rw'", d.Script, d.Target, d.Device)
	case !filepath.IsAbs(d.Target):
		return fmt.Errorf("its target %q is no absolute path. Give the whole path, beginning with /", d.Target)
	}
	return nil
}

// screen returns why this host cannot protect a guest even if it could boot it, or nothing.
func (d *Daemon) screen(config string) string {
	if s, can := d.cfg.Hypervisor.(hypervisor.Screener); can {
		if err := s.Screen(hypervisor.Definition{Config: config}); err != nil {
			return reason(err)
		}
	}
	return ""
}

// unsupportedOn returns the first objection that screen had on one of two hosts, or nil.
func (d *Daemon) unsupportedOn(g *guest, first, second model.NodeID, hosts map[model.NodeID]hypervisor.Machine) error {
	for _, id := range []model.NodeID{first, second} {
		if why := hosts[id].Unsupported; why != "" {
			return fmt.Errorf("%s cannot protect %s: %s", d.memberName(id), g.definition.Name, why)
		}
	}
	return nil
}
