package lab_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab"
)

// TestBootXLConfigurations: Holdfast reads configurations as a real xl does, and protects a guest whose NIC is renamed and in a VLAN.
func TestBootXLConfigurations(t *testing.T) {
	needLab(t)
	run := tool(t)
	_, err := run("up", "--witness", "--daemon", hostFiles(t))
	require.NoError(t, err)
	t.Run("DryRun", func(t *testing.T) { compareWithDryRun(t, run) })
	t.Run("VLAN", func(t *testing.T) { failOverInVLAN(t, run) })
}

// guestReading is what Holdfast relies on in a configuration.
type guestReading struct {
	Name, UUID, Type            string
	MaxMemoryMiB                uint64
	VCPUs, MaxVCPUs             uint64
	StubDomain, TraditionalQEMU bool
	Disks                       []xlcfg.Disk
	NICs                        []xlcfg.NIC
}

func readByHoldfast(t *testing.T, text string) guestReading {
	c, err := xlcfg.Parse(text)
	require.NoError(t, err)
	r := guestReading{
		Name: c.Text("name"), UUID: c.Text("uuid"), Type: c.Type(), MaxMemoryMiB: c.MaxMemoryMiB(), StubDomain: c.StubDomain(), TraditionalQEMU: c.TraditionalQEMU(),
	}
	r.VCPUs, r.MaxVCPUs = c.VCPUs()
	r.Disks = append(r.Disks, c.Disks()...)
	for _, nic := range c.NICs() {
		r.NICs = append(r.NICs, nic.WithDefaults(nil))
	}
	return r
}

// readByXL converts the output of a dry run, which is a libxl_domain_config. That omits default values.
func readByXL(t *testing.T, output string) guestReading {
	var c struct {
		Create struct{ Name, UUID, Type string } `json:"c_info"`
		Build  struct {
			MaxKiB      uint64 `json:"max_memkb"`
			MaxVCPUs    uint64 `json:"max_vcpus"`
			Online      []int  `json:"avail_vcpus"`
			StubDomain  string `json:"device_model_stubdomain"`
			DeviceModel string `json:"device_model_version"`
		} `json:"b_info"`
		Disks []struct {
			Vdev, Format, Script, Backend string
			Readwrite                     int
			Target                        string `json:"pdev_path"`
			Domain                        string `json:"backend_domname"`
			CD                            int    `json:"is_cdrom"`
			Discard                       string `json:"discard_enable"`
		}
		NICs []struct {
			Devid                       int
			MAC, Bridge, Script, Ifname string
			Domain                      string `json:"backend_domname"`
		}
	}
	require.NoError(t, json.Unmarshal([]byte(output), &c), output)
	r := guestReading{
		Name: c.Create.Name, UUID: c.Create.UUID, Type: c.Create.Type, MaxMemoryMiB: cmp.Or(c.Build.MaxKiB>>10, 32),
		VCPUs: max(uint64(len(c.Build.Online)), 1), MaxVCPUs: max(c.Build.MaxVCPUs, 1),
		StubDomain: c.Build.StubDomain == "True", TraditionalQEMU: c.Build.DeviceModel == "qemu_xen_traditional",
	}
	for _, d := range c.Disks {
		disk := xlcfg.Disk{
			Target: d.Target, Format: strings.Replace(d.Format, "empty", "raw", 1), Device: d.Vdev, Script: d.Script, BackendType: d.Backend,
			CD: d.CD != 0, ReadOnly: d.Readwrite == 0, NoDiscard: d.Discard == "False",
		}
		if d.Domain != "" {
			disk.Special = "backend=" + d.Domain
		}
		r.Disks = append(r.Disks, disk)
	}
	for _, n := range c.NICs {
		nic := xlcfg.NIC{ID: n.Devid, MAC: n.MAC, Bridge: n.Bridge, Script: n.Script, Backend: n.Domain, Name: n.Ifname}
		r.NICs = append(r.NICs, nic.WithDefaults(nil))
	}
	return r
}

// xlConfigurations returns the texts of testdata/xl-configurations.txt, by name.
func xlConfigurations(t *testing.T) map[string]string {
	file, err := os.ReadFile("testdata/xl-configurations.txt")
	require.NoError(t, err)
	all := map[string]string{}
	for _, section := range strings.Split(string(file), "\n== ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		all[name] = fmt.Sprintf("name = %q\nkernel = \"/boot/vmlinux\"\n%s\n", name, text)
	}
	return all
}

func compareWithDryRun(t *testing.T, run func(args ...string) (string, error)) {
	configurations, script := xlConfigurations(t), ""
	for name, text := range configurations {
		script += fmt.Sprintf("cat > /tmp/%s.cfg <<'END'\n%sEND\necho '== %[1]s'; xl -N create -q /tmp/%[1]s.cfg 2>/dev/null || echo rejected\n", name, text)
	}
	file := filepath.Join(t.TempDir(), "dry-runs")
	require.NoError(t, os.WriteFile(file, []byte(script), 0o600))
	_, err := run("push", "a", file, "/tmp/dry-runs")
	require.NoError(t, err)
	out, err := run("exec", "a", "sh /tmp/dry-runs")
	require.NoError(t, err)

	answers := strings.Split("\n"+out, "\n== ")[1:]
	require.Len(t, answers, len(configurations))
	for _, answer := range answers {
		name, output, _ := strings.Cut(answer, "\n")
		t.Run(name, func(t *testing.T) {
			text := configurations[name]
			if strings.HasPrefix(name, "bad-") {
				require.Equal(t, "rejected", output)
				require.ErrorIs(t, xlcfg.Check(text), xlcfg.ErrSyntax)
				return
			}
			require.NoError(t, xlcfg.Check(text))
			want, got := readByXL(t, output), readByHoldfast(t, text)
			got.UUID = cmp.Or(got.UUID, want.UUID) // xl makes one up
			require.Equal(t, want, got)
		})
	}
}

// trunk has a host's bridge filter VLANs, and gives the host an address in VLAN 30, which is tagged on the wire.
const trunk = `set -e
modprobe 8021q
ip link set xenbr0 type bridge vlan_filtering 1
bridge vlan add dev lan vid 30
bridge vlan add dev xenbr0 vid 30 self
ip link add link xenbr0 name vlan30 type vlan id 30
ip link set vlan30 up
ip address add dev vlan30 `

func failOverInVLAN(t *testing.T, run func(args ...string) (string, error)) {
	const address = "10.77.30.101"
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	await := func(host, command string) (out string) {
		require.Eventually(t, func() bool {
			var err error
			out, err = run("exec", host, command)
			return err == nil
		}, 5*time.Minute, 2*time.Second)
		return out
	}
	boot := func() string {
		var client struct{ Boot string }
		require.NoError(t, json.Unmarshal([]byte(await("b", "/init client "+address+":7000 3")), &client))
		require.NotEmpty(t, client.Boot)
		return client.Boot
	}
	ok("exec", "a", trunk+"10.77.30.1/24")
	ok("exec", "b", trunk+"10.77.30.2/24")

	// Only Xen's own script renames a device. It knows nothing of VLANs, so the administrator sets the port's.
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	config := strings.NewReplacer("script=vif-lab", "script=vif-bridge,vifname=db0", lab.GuestAddress(0), address).Replace(g.Config())
	ok("exec", "a", "set -e; cat > /etc/xen/db.cfg <<'END'\n"+config+"END\nxl create /etc/xen/db.cfg\n"+
		"bridge vlan del dev db0 vid 1; bridge vlan add dev db0 vid 30 pvid untagged")
	foundPatientPool(ok)
	first := boot()

	for edit, reason := range map[string]string{
		"s/memory = 128/memory = 96/":   "is 96 in the configuration, and 128 in the running VM",
		"s/vif-bridge/vif-openvswitch/": "is not a bridge of Open vSwitch",
	} {
		out, err := run("exec", "a", "sed '"+edit+"' /etc/xen/db.cfg > /tmp/db.cfg; holdfast protect db ft --from /tmp/db.cfg")
		require.Error(t, err)
		require.Contains(t, out, reason)
	}
	ok("exec", "a", "holdfast protect db ft --when-ready")
	await("a", "holdfast status")
	ok("power", "a", "off")
	require.Equal(t, first, boot(), "the guest answers in its VLAN, without a reboot")
	require.JSONEq(t, `[{"ifname":"db0","vlans":[{"vlan":30,"flags":["PVID","Egress Untagged"]}]}]`, ok("exec", "b", "bridge -j vlan show dev db0"))

	require.NotContains(t, ok("exec", "b", "holdfast events --all"), "outside Holdfast")
	ok("exec", "b", "xl block-attach db format=raw,vdev=xvdb,script=block-lab,target=/dev/lab/data")
	await("b", "holdfast status | grep 'was attached to db on b outside Holdfast'")
}
