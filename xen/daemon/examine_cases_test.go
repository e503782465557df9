package daemon_test

import (
	"math"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// submitProtect gives a protect command as an administrator, and returns the answer.
func submitProtect(t *testing.T, m *daemontest.Member, p *v1.Protect) *v1.DoResponse {
	t.Helper()
	answer, err := daemontest.Client(m.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: p}}))
	require.NoError(t, err)
	return answer.Msg
}

// TestOrdinaryConfigurationsAreAccepted: the domain that the pool creates has the disks and NICs that xl would have made of the file.
func TestOrdinaryConfigurationsAreAccepted(t *testing.T) {
	daemontest.Virtual(t, testOrdinaryConfigurationsAreAccepted)
}

func testOrdinaryConfigurationsAreAccepted(t *testing.T) {
	p := daemontest.Start(t)
	noteWay(p.A)
	for name, c := range map[string]struct {
		disks string
		want  []xlcfg.Disk
	}{
		"empty-drive": {"'phy:IMAGE,hda,w', ',hdd:cdrom,r'", []xlcfg.Disk{{Device: "hda"}, {Device: "hdd", CD: true, ReadOnly: true}}},
		"old-form":    {"'phy:IMAGE,ioemu:hda,w'", []xlcfg.Disk{{Device: "hda"}}},
		"flag":        {"'IMAGE,raw,xvda,rw,untrusted'", []xlcfg.Disk{{Device: "xvda", Untrusted: true}}},
	} {
		image := p.A.Image(name)
		require.NoError(t, os.WriteFile(image, make([]byte, 1<<20), 0o600))
		config := "name = '" + name + "'; type = 'hvm'; memory = 1; vif = [ 'bridge=lan,vifname=web0' ]\ndisk = [ " + strings.Replace(c.disks, "IMAGE", image, 1) + " ]\n"
		answer := submitProtect(t, p.A, &v1.Protect{Vm: name, Level: "ha", Config: config, Boot: true})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		p.A.Await(func(*v1.StatusResponse) bool { return p.A.Host.Config(name) != "" })

		require.NoError(t, xlcfg.Check(p.A.Host.Config(name)))
		created, err := xlcfg.Parse(p.A.Host.Config(name))
		require.NoError(t, err)
		require.Equal(t, "web0", created.NICs()[0].Name)
		disks := created.Disks()
		for i := range disks {
			require.NotEqual(t, image, disks[i].Target, "the guest bypasses the mirror")
			require.Equal(t, disks[i].CD, disks[i].Target == "")
			disks[i].Target, disks[i].Format = "", ""
		}
		require.Equal(t, c.want, disks, name)
	}
}

// TestUnsupportedGuestsAreRefused: each refusal has its true reason, and leaves nothing in the pool.
func TestUnsupportedGuestsAreRefused(t *testing.T) {
	daemontest.Virtual(t, testUnsupportedGuestsAreRefused)
}

func testUnsupportedGuestsAreRefused(t *testing.T) {
	p := daemontest.Start(t)
	refused := func(name, settings, want string) {
		t.Helper()
		config := "name = '" + name + "'; type = 'pvh'; memory = 512\n" + settings
		answer := submitProtect(t, p.A, &v1.Protect{Vm: name, Level: "ft", Config: config, Boot: true})
		require.Equal(t, v1.DoResponse_REFUSED, answer.State, answer.Text)
		require.Contains(t, answer.Text, want)
	}
	refused("db", "disk = [ 'drbd:ledger,xvda,w' ]", `xvda of db: the script block-drbd provides it from "ledger", and Holdfast needs the device itself`)
	refused("db", "disk = [ 'images/dns.img,raw,xvda,rw' ]", "Specify the full path")
	refused("db", "vif = [ 'script=vif-openvswitch,bridge=sw0,vlan=30' ]", "which the script vif-openvswitch ignores. Write bridge=NAME.TAG")
	refused("db", "vif = [ 'script=vif-route' ]", "is routed")
	refused("db", "disk = '/dev/vg/db,raw,xvda,rw'", "line 2: xl ignores disk unless it is a list")

	require.NoError(t, p.A.Host.StartAs("large", hypervisor.Traits{Memory: 4096 << 20}))
	refused("large", "", "large was not started with this configuration")
	require.NoError(t, p.A.Host.StartAs("owned", hypervisor.Traits{Hardware: &hypervisor.Hardware{Manager: "libvirt"}}))
	refused("owned", "", "owned is managed by libvirt")

	// Either host may be the one with XAPI, an old kernel or another kind of bridge.
	for _, m := range []*daemontest.Member{p.A, p.B} {
		m.Host.Fail(memory.Screening, math.MaxInt)
		refused("db", "", m.Name()+" cannot protect db: "+memory.ErrTold.Error())
		m.Host.Fail(memory.Screening, 0)
	}
	require.Empty(t, p.A.Status().Vms)
}

// TestLeftoverFileBlocksNoChangeOfLevel: nobody named the file, so the level changes, and the answer says that the file was not applied.
func TestLeftoverFileBlocksNoChangeOfLevel(t *testing.T) {
	daemontest.Virtual(t, testLeftoverFileBlocksNoChangeOfLevel)
}

func testLeftoverFileBlocksNoChangeOfLevel(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(allIsWell)
	order := &v1.Protect{Vm: "db", Level: "ha", Config: "name = 'db'; type = 'pvh'; memory = 2", ConfigIsDefault: true}
	require.Equal(t, v1.DoResponse_REFUSED, submitProtect(t, p.A, order).State, "the file is all that such an order can be about")
	order.Level = "restart"
	answer := submitProtect(t, p.A, order)
	require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
	require.Contains(t, answer.Warning, "the file differs in memory")
}
