package guestconfig

import (
	"fmt"
	"strings"

	"holdfast/xen/hypervisor"
)

// Host is a host's name, and the software and processor that it runs guests with.
type Host struct {
	Name string
	hypervisor.Release
}

// CheckResume returns why the guest cannot be checkpointed on host a and resume on b, or nil.
// What is not known of a host is no obstacle.
func (s *Spec) CheckResume(a, b Host) error {
	if why := VersionConflict(a, b, s.HVM); why != "" {
		return fmt.Errorf("%s, so %s cannot resume from a checkpoint on the other host. Install the same version on both, or use level ha", why, s.Definition.Name)
	}
	return s.CheckProcessors(a, b)
}

// VersionConflict names the versions of Xen, or with deviceModel also of QEMU, that keep a guest from resuming on the other of two hosts.
// It returns "" if there is no conflict. Patch releases do not change the format of a guest's state.
func VersionConflict(a, b Host, deviceModel bool) string {
	conflict := func(x, y string) bool { return x != "" && y != "" && series(x) != series(y) }
	switch {
	case conflict(a.Xen, b.Xen):
		return fmt.Sprintf("%s has Xen %s and %s has %s", a.Name, a.Xen, b.Name, b.Xen)
	case deviceModel && conflict(a.DeviceModel, b.DeviceModel):
		return fmt.Sprintf("%s has QEMU %s and %s has %s", a.Name, a.DeviceModel, b.Name, b.DeviceModel)
	}
	return ""
}

// AllowsLargeGrantTables reports whether a host is known to create a domain whose grant table is above its default size. Before
// release 4.18, Xen refuses that.
func AllowsLargeGrantTables(host hypervisor.Release) bool {
	var major, minor int
	_, _ = fmt.Sscanf(host.Xen, "%d.%d", &major, &minor) // an unknown version stays 0
	return major > 4 || major == 4 && minor >= 18
}

// series returns the first two numbers of a version: 4.17 of 4.17.5.
func series(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}
