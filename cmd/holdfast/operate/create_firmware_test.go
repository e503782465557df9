package operate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

func TestCreateChoosesFirmware(t *testing.T) {
	for _, c := range []struct {
		flags, hostsWithUEFI, says string
		refused, uefi              bool
	}{
		{flags: "--os linux", hostsWithUEFI: "ab"},
		{flags: "--firmware uefi", hostsWithUEFI: "ab", uefi: true},
		{flags: "--os windows", hostsWithUEFI: "ab", uefi: true, says: "boots with UEFI"},
		{flags: "--os windows --firmware bios", hostsWithUEFI: "ab"},
		{flags: "--os windows --second b", hostsWithUEFI: "a", says: "boots with a BIOS"},
		{flags: "--os windows", hostsWithUEFI: "b", says: "boots with a BIOS"},
		{flags: "--firmware uefi", hostsWithUEFI: "a", refused: true, says: "b could not boot db"},
		{flags: "--firmware uefi", hostsWithUEFI: "b", refused: true, says: "a could not boot db"},
	} {
		t.Run(c.flags+" "+c.hostsWithUEFI, func(t *testing.T) {
			daemontest.Virtual(t, func(t *testing.T) {
				p := daemontest.Start(t)
				for _, host := range []*daemontest.Member{p.A, p.B} {
					host.Host.Change(func(m *hypervisor.Machine) { m.UEFI = strings.Contains(c.hostsWithUEFI, host.Name()) })
				}
				args := strings.Fields("create db --on a --disk 2M --memory 256M --when-ready " + c.flags)
				if c.refused {
					require.Contains(t, agrees(t, p.W, exitRefused, args...), c.says)
					require.Empty(t, importedFiles(t, p.A))
					return
				}
				require.Contains(t, succeeds(t, p.W, append(args, "--dry-run")...), c.says)
				require.Contains(t, succeeds(t, p.W, args...), c.says)
				require.Equal(t, c.uefi, strings.Contains(p.A.Host.Config("db"), `bios = "ovmf"`))
			})
		})
	}
}

func TestCreateWithVLANs(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft", "--bridge", "br0,br1", "--vlan", "0,30")
		require.Regexp(t, `(?s)bridge=br0".*bridge=br1,vlan=30"`, g.B.Host.Config("db"))

		g.A.Host.Change(func(m *hypervisor.Machine) { m.Unsupported = "the bridge does not filter VLANs" })
		for flags, want := range map[string]string{
			"--vlan 4095":            "from 1 to 4094",
			"--vlan 4294967326":      "from 1 to 4094",
			"--vlan 10,20":           "one VLAN for each NIC",
			"--vlan 10 --level none": "does not filter VLANs",
			"--firmware efi":         "bios or uefi",
			"--firmware uefi":        "at least 256 MiB",
		} {
			require.Contains(t, agrees(t, g.A, exitRefused, strings.Fields("create web --disk 2M --memory 64M "+flags)...), want)
		}
	})
}
