package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// TestHotpluggedDevicesRaiseAnAlarm: every member says that such a guest is not redundant, until the device is detached. A CD drive does not count.
func TestHotpluggedDevicesRaiseAnAlarm(t *testing.T) {
	daemontest.Virtual(t, testHotpluggedDevicesRaiseAnAlarm)
}

func testHotpluggedDevicesRaiseAnAlarm(t *testing.T) {
	p := daemontest.Start(t)
	own := hypervisor.AttachedDisk{Name: "xvda"}
	guests := map[string]hypervisor.Hardware{
		"disk": {Disks: []hypervisor.AttachedDisk{own, {Name: "xvdb"}}},
		"nic":  {NICs: []hypervisor.AttachedNIC{{}}},
		"pci":  {Passthrough: true},
		"cd":   {Disks: []hypervisor.AttachedDisk{own, {Name: "hdc", CD: true}}},
	}
	setHardware := func(name string, h hypervisor.Hardware) {
		domain, err := p.A.Host.Find(name)
		require.NoError(t, err)
		domain.(*memory.Domain).SetHardware(h)
	}
	for name := range guests {
		p.A.ProtectDisk(name, "ha", 1<<20)
	}
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == len(guests) })

	for name, hardware := range guests {
		setHardware(name, hardware)
	}
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
		m.Await(func(s *v1.StatusResponse) bool { return !s.Redundant && len(s.ToDo) == 3 })
		require.Contains(t, m.Status().GetSummary(), "has a device that was attached outside Holdfast")
		events := eventsOfKind(t, m, "unmanaged-device")
		require.Len(t, events, 3)
		for _, text := range events {
			require.NotContains(t, text, "attached to cd")
		}
	}

	for name := range guests {
		setHardware(name, hypervisor.Hardware{Disks: []hypervisor.AttachedDisk{own}})
	}
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 })
}
