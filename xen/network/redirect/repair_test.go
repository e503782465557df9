package redirect

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/ovstest"
)

// repairHost is a host with a guest behind vif7.0, and a client behind the NIC lan.
type repairHost struct {
	t      *testing.T
	root   string
	do     func(func() error)
	client func(func())
	links  *Links
}

const (
	addBridge = "ip link add xenbr0 type bridge; ip link set xenbr0 up\n"
	addNIC    = `ip link add lan type veth peer name eth0 address 02:00:00:00:00:02 netns hf-rclient
ip -n hf-rclient address add 10.9.8.2/24 dev eth0; ip -n hf-rclient link set eth0 up
`
	addGuest = `ip link add vif7.0 type veth peer name eth0 netns hf-rguest; ip link set vif7.0 up
ip -n hf-rguest address add 10.9.8.1/24 dev eth0; ip -n hf-rguest link set eth0 up
`
	connectNIC    = "ip link set lan up master xenbr0\n"
	connectGuest  = "ip link set vif7.0 master xenbr0\n"
	usualNetwork  = addBridge + addNIC + connectNIC + addGuest + connectGuest
	restartBridge = "ip link del xenbr0\n" + addBridge + connectNIC
)

var someTunnel = tunnel.Tunnel{Number: 7 << 4, Here: net.IPv4(10, 9, 1, 1), There: net.IPv4(10, 9, 1, 2)}

func newRepairHost(t *testing.T, network string) *repairHost {
	netns.Need(t)
	enter := netns.Host(t, "hf-r")
	return repairHostOn(t, network, func(do func() error) {
		t.Helper()
		var err error
		enter(func() { err = do() })
		require.NoError(t, err)
	})
}

func repairHostOn(t *testing.T, network string, do func(func() error)) *repairHost {
	netns.Host(t, "hf-rguest")
	h := &repairHost{t: t, root: t.TempDir(), do: do, client: netns.Host(t, "hf-rclient")}
	h.startDaemon()
	h.sh(network)
	return h
}

func (h *repairHost) startDaemon() {
	h.do(func() error { h.links = Watch(); return nil })
	h.t.Cleanup(h.links.Close)
	if err := h.links.Remember(filepath.Join(h.root, "ports.json"), h.root); !os.IsNotExist(err) {
		require.NoError(h.t, err)
	}
}

func (h *repairHost) configure(file, text string) {
	file = filepath.Join(h.root, file)
	require.NoError(h.t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(h.t, os.WriteFile(file, []byte(text), 0o600))
}

func (h *repairHost) sh(text string) string {
	h.t.Helper()
	return netns.Sh(h.t, "ip netns exec hf-r sh -e <<'END'\n"+text+"\nEND")
}

// look does not wait for the kernel's notification, so that a test can assert that nothing happens.
func (h *repairHost) look(at func() error) {
	h.t.Helper()
	h.links.mu.Lock()
	h.links.changed = true
	h.links.mu.Unlock()
	h.do(at)
}

func (h *repairHost) repair() (r Repair) {
	h.t.Helper()
	h.look(func() (err error) { r, err = h.links.Repair(); return err })
	return r
}

func (h *repairHost) works(bridge string) (works bool) {
	h.t.Helper()
	h.look(func() (err error) { works, err = h.links.Work([]string{bridge}); return err })
	return works
}

func (h *repairHost) reached() (is bool) {
	h.client(func() { is = pings("10.9.8.1") })
	return is
}

func (h *repairHost) requireRepairs(devices ...string) {
	h.t.Helper()
	require.Equal(h.t, Repair{Attached: devices, Checked: true}, h.repair())
	require.Eventually(h.t, h.reached, time.Minute, 10*time.Millisecond)
	require.Equal(h.t, Repair{Checked: true}, h.repair())
}

func (h *repairHost) requireDetached(cause string) {
	h.t.Helper()
	r := h.repair()
	require.Empty(h.t, r.Attached)
	require.NotEmpty(h.t, r.Detached)
	require.Equal(h.t, cause, r.Detached[0].Cause)
}

func TestUplinkVanishesAndReturns(t *testing.T) {
	h := newRepairHost(t, usualNetwork+"ip link set lan mtu 9000; ip link add private up type bridge")
	h.requireRepairs()
	h.sh("ip link del lan")
	require.False(t, h.works("xenbr0"))
	require.True(t, h.works("private"), "it is only for guests")
	h.startDaemon()
	require.False(t, h.works("xenbr0"), "the next daemon knows that too")
	h.sh(addNIC)
	h.requireRepairs("lan")
	require.True(t, h.works("xenbr0"))
	require.Contains(t, h.sh("ip link show lan"), "mtu 9000")
}

func TestRepairKeepsAPortIsolated(t *testing.T) {
	h := newRepairHost(t, usualNetwork+"bridge link set dev vif7.0 isolated on")
	h.requireRepairs()
	h.sh(restartBridge)
	h.requireRepairs("vif7.0")
	require.Contains(t, h.sh("bridge -d link show dev vif7.0"), "isolated on")
}

func TestUplinkIsAbsentAtBoot(t *testing.T) {
	h := newRepairHost(t, addBridge+addGuest+connectGuest+"ip link add private up type bridge; ip link add managed up type bridge")
	h.configure("etc/network/interfaces", `iface xenbr0 inet manual
	bridge_ports lan
	bridge_hw lan
	post-up bridge link set dev lan cost 77 || true
	post-up false lan
iface private inet manual
	bridge_ports none
`)
	h.configure("etc/systemd/network/uplink.network", "[Match]\nName=other\n[Network]\nBridge=managed\n")
	require.False(t, h.works("xenbr0"))
	require.False(t, h.works("managed"))
	require.True(t, h.works("private"))
	h.sh(addNIC + "ip link add other up master managed type veth peer name far; ip link set far up")
	h.requireRepairs("lan")
	require.True(t, h.works("xenbr0"))
	require.True(t, h.works("managed"))
	require.Contains(t, h.sh("bridge link show dev lan"), "cost 77")
	require.Equal(t, h.sh("cat /sys/class/net/lan/address"), h.sh("cat /sys/class/net/xenbr0/address"))
}

func TestPortsReturnToARecreatedBridge(t *testing.T) {
	h := newRepairHost(t, usualNetwork+"ip tuntap add vif7.0-emu mode tap; ip link set vif7.0-emu up master xenbr0")
	h.do(func() error { return Carry("xenbr0", someTunnel) })
	h.requireRepairs()
	h.sh("ip link del xenbr0")
	h.requireDetached("there is no bridge xenbr0")
	require.Equal(t, someTunnel.Number, h.repair().Detached[0].Tunnel)
	require.False(t, h.works("xenbr0"))
	h.sh("ip link add xenbr0 type bridge")
	h.requireDetached("the bridge xenbr0 is down")
	require.False(t, h.works("xenbr0"))
	h.sh(connectNIC + "ip link set xenbr0 up")
	h.requireRepairs("hfx112", "vif7.0", "vif7.0-emu")

	h.sh(restartBridge)
	h.startDaemon()
	h.requireRepairs("hfx112", "vif7.0", "vif7.0-emu")
}

func TestInterruptedRepairIsCompleted(t *testing.T) {
	h := newRepairHost(t, usualNetwork)
	h.requireRepairs()
	require.NoError(t, h.links.update(func(stored *history) {
		p := stored.Ports["vif7.0"]
		p.Attaching = true
		stored.Ports["vif7.0"] = p
	}))
	h.sh(restartBridge + "ip link set vif7.0 state dormant\n" + connectGuest)
	require.Contains(t, h.sh("bridge link show dev vif7.0"), "state disabled", "no frame passes before it has its VLANs")
	h.startDaemon()
	h.requireRepairs("vif7.0")
}

func TestRedirectedCardStaysRedirected(t *testing.T) {
	h := newRepairHost(t, usualNetwork)
	h.requireRepairs()
	h.sh("ip link del xenbr0")
	for range 2 {
		h.look(func() error { return h.links.Lead("vif7.0", someTunnel) })
		require.False(t, h.works("xenbr0"))
	}
	h.sh("ip link add xenbr0 type bridge")
	var tooEarly error
	h.do(func() error { tooEarly = Back("vif7.0"); return nil })
	require.ErrorContains(t, tooEarly, "is down")
	h.sh(connectNIC + "ip link set xenbr0 up")
	require.Equal(t, Repair{Checked: true}, h.repair())
	require.Contains(t, h.sh("ip link show vif7.0"), "master hf7.0b")
	h.do(func() error { return Back("vif7.0") })
	h.requireRepairs()
}

func TestAdministratorIsNotOverruled(t *testing.T) {
	const spare = "ip link add spare up master xenbr0 type veth peer name far; ip link set far up"
	moveGuest := func(to string) string {
		return "ip link add " + to + " up type bridge; ip link set vif7.0 master " + to
	}
	for name, c := range map[string]struct {
		steps    []string
		works    bool
		detached string
	}{
		"takes the uplink off":       {steps: []string{"ip link set lan nomaster"}},
		"replaces the uplink":        {steps: []string{"ip link del lan", spare, addNIC}, works: true},
		"retires one of two uplinks": {steps: []string{spare, "ip link set lan nomaster", "ip link del lan", addNIC}, works: true},
		"uses a former uplink again": {
			steps: []string{spare, "ip link set spare nomaster", "ip link del lan", "ip link set spare master xenbr0", addNIC}, works: true,
		},
		"uses the NIC otherwise":      {steps: []string{"ip link del lan", addNIC + "ip address add 10.9.7.1/24 dev lan"}},
		"makes the bridge guest-only": {steps: []string{"ip link del xenbr0\n" + addBridge + connectGuest}, works: true},
		"takes a guest off":           {steps: []string{"ip link set vif7.0 nomaster"}, works: true, detached: "it was taken off xenbr0"},
		"sets a guest's port down":    {steps: []string{"ip link set vif7.0 down", restartBridge}, works: true, detached: "it was set down"},
		"moves a guest":               {steps: []string{moveGuest("other"), restartBridge}, works: true},
		"disconnects a guest":         {steps: []string{moveGuest(xlcfg.Disconnected), "ip link del " + xlcfg.Disconnected, restartBridge}, works: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRepairHost(t, usualNetwork)
			h.requireRepairs()
			for _, step := range c.steps {
				h.sh(step)
				require.Empty(t, h.repair().Attached)
			}
			require.Equal(t, c.works, h.works("xenbr0"))
			if c.detached != "" {
				h.requireDetached(c.detached)
			} else {
				require.Empty(t, h.repair().Detached)
			}
		})
	}
}

func TestRepairKeepsVLANs(t *testing.T) {
	h := newRepairHost(t, usualNetwork)
	const filter = "ip link set xenbr0 type bridge vlan_filtering 1\n"
	if exec.Command("ip", "netns", "exec", "hf-r", "sh", "-c", filter).Run() != nil {
		netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
	}
	const trunk = "bridge vlan add dev lan vid 2-4094; bridge vlan add dev lan vid 30 pvid untagged\n"
	const show = "bridge -compressvlans vlan show dev lan; bridge vlan show dev vif7.0"
	before := h.sh(trunk + "bridge vlan del dev vif7.0 vid 1; bridge vlan add dev vif7.0 vid 30 pvid untagged\n" + show)
	h.requireRepairs()
	h.sh("ip link del lan")
	require.False(t, h.works("xenbr0"))
	h.sh(addNIC)
	h.startDaemon()
	h.requireRepairs("lan")
	require.Equal(t, before, h.sh(show))
	h.sh(restartBridge)
	h.requireDetached("xenbr0 no longer filters VLANs")
	h.sh(filter + trunk)
	h.requireRepairs("vif7.0")
	require.Equal(t, before, h.sh(show))

	h.look(func() error { return h.links.Lead("vif7.0", someTunnel) })
	h.sh(restartBridge)
	h.do(func() error { return Back("vif7.0") })
	h.requireDetached("xenbr0 no longer filters VLANs")
	h.sh(filter + trunk)
	h.requireRepairs("vif7.0")
	require.Equal(t, before, h.sh(show), "also after a redirection")

	h.sh("ip link del lan\n" + addNIC + "ip link set lan up; ip link add link lan name lan.40 up master xenbr0 type vlan id 40")
	require.Empty(t, h.repair().Attached)
	h.sh("ip link del lan\n" + addNIC)
	h.repair()
	require.Equal(t, []string{"lan.40"}, h.repair().Attached, "a VLAN device returns with its NIC")
}

func TestRepairOnOpenVSwitch(t *testing.T) {
	host := ovstest.Start(t, "hf-r")
	host.AddBridge("sw0")
	h := repairHostOn(t, addGuest+`ovs-vsctl add-port sw0 lan tag=30
ovs-vsctl add-port sw0 vif7.0 tag=30 -- set Interface vif7.0 'external_ids:attached-mac="00:16:3e:00:00:07"'
ovs-vsctl add-port sw0 crashed tag=31 -- set Interface crashed external_ids:attached-mac=any`, host.Do)
	const show = "ovs-vsctl get Port vif7.0 tag -- get Interface vif7.0 external_ids"
	before := h.sh(show)
	for _, lose := range []string{"true", "ip link del lan"} { // first it is absent from the start
		h.sh(lose)
		h.repair()
		require.False(t, h.works("sw0.30"))
		require.True(t, h.works("sw0.31"), "the port that a guest has left behind is no uplink")
		h.sh(addNIC)
		host.Restart() // unlike the kernel's datapath, this one keeps its socket on the old device
		h.requireRepairs("lan")
		require.True(t, h.works("sw0.30"))
	}
	h.sh("ovs-vsctl del-br sw0")
	h.requireDetached("there is no bridge sw0")
	host.AddBridge("sw0")
	h.sh("ovs-vsctl add-port sw0 lan tag=30")
	h.requireRepairs("vif7.0")
	require.Equal(t, before, h.sh(show))
	h.sh("ovs-vsctl del-port vif7.0")
	h.requireDetached("it was taken off sw0")
}

func TestWhichNICHasReturned(t *testing.T) {
	own, other := net.HardwareAddr{2, 0, 0, 0, 0, 1}, net.HardwareAddr{2, 0, 0, 0, 0, 2}
	for _, c := range []struct {
		why, was, is string
		mac          net.HardwareAddr
		want         bool
	}{
		{"in another slot", "ens1", "ens2", own, true},
		{"a new card in its slot", "ens1", "ens1", other, true},
		{"udev has yet to name it", "ens1", "eth0", own, false},
		{"with another number", "eth0", "eth1", own, true},
		{"another NIC has its number", "eth0", "eth0", other, false},
	} {
		now := newTopology([]netlink.Link{&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 9, Name: c.is, PermHWAddr: c.mac}}}, nil)
		require.Equal(t, c.want, now.returned(c.was, port{Index: 2, PermanentMAC: own}) != nil, c.why)
	}
}

func TestStoppedSwitchIsNoticed(t *testing.T) {
	host := ovstest.Start(t, "hf-r")
	host.AddBridge("sw0")
	h := repairHostOn(t, addGuest+"ovs-vsctl add-port sw0 vif7.0", host.Do)
	require.NoError(t, h.links.CheckSwitch())
	h.sh("ovs-appctl exit")
	require.Eventually(t, func() bool { return h.links.CheckSwitch() != nil }, time.Minute, 10*time.Millisecond)
	host.Restart()
	require.NoError(t, h.links.CheckSwitch())
}
