package lab_test

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"holdfast/xen/lab"
	"holdfast/xen/lab/image"
)

const (
	// startSwitch starts the daemons of Open vSwitch, and returns when they have configured all ports.
	startSwitch = `
ovsdb-server /tmp/conf.db --remote=punix:/run/openvswitch/db.sock --pidfile --detach
ovs-vsctl --no-wait init
ovs-vswitchd --log-file=/tmp/vswitchd.log --pidfile --detach
`
	restartSwitch = `set -e
for daemon in ovs-vswitchd ovsdb-server; do
	pid=$(cat /run/openvswitch/$daemon.pid); ovs-appctl -t $daemon exit
	while [ -e /proc/$pid/fd/0 ]; do sleep 0.1; done
done` + startSwitch

	loadSwitch = `set -e
for module in $(cat /etc/lab/modules-openvswitch); do [ -d /sys/module/$(basename $module .ko | tr - _) ] || insmod $module; done
modprobe veth
mkdir -p /run/openvswitch
ovsdb-tool create /tmp/conf.db /usr/share/openvswitch/vswitch.ovsschema` + startSwitch

	// switchHost moves a host's NIC into a bond of Open vSwitch, whose other member has no cable. The host gets an address in VLAN 30,
	// which is tagged on the wire.
	switchHost = loadSwitch + `
ip link set lan nomaster
ip link add spare type veth peer name nowhere
ovs-vsctl add-br sw0 -- add-bond sw0 bond0 lan spare trunks=30 -- add-port sw0 vlan30 tag=30 -- set Interface vlan30 type=internal
ip link set vlan30 up
ip address add dev vlan30 `
)

// hostFilesWithOpenVSwitch is hostFiles, with Debian's Open vSwitch.
func hostFilesWithOpenVSwitch(t *testing.T) string {
	c, err := lab.Default("e2e")
	require.NoError(t, err)
	files, err := image.BuildOpenVSwitch(t.Context(), image.Options{Cache: c.Cache, Mirror: c.Mirror, Say: t.Logf})
	require.NoError(t, err)
	dir := hostFiles(t)
	out, err := exec.Command("cp", "-a", files+"/.", dir).CombinedOutput()
	require.NoError(t, err, string(out))
	return dir
}

// TestBootOpenVSwitch: a guest in a VLAN of Open vSwitch is redirected at level ha, and fails over at level ft after both switches
// have restarted. It never reboots.
func TestBootOpenVSwitch(t *testing.T) {
	needLab(t)
	const address = "10.77.30.101"
	run := tool(t)
	ok := func(t *testing.T, args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	await := func(t *testing.T, host, command string) (out string) {
		require.Eventually(t, func() bool {
			var err error
			out, err = run("exec", host, command)
			return err == nil
		}, 5*time.Minute, 2*time.Second, command)
		return out
	}
	onBoth := func(t *testing.T, a, b string) {
		var hosts errgroup.Group
		for host, command := range map[string]string{"a": a, "b": b} {
			hosts.Go(func() error {
				_, err := run("exec", host, command)
				return err
			})
		}
		require.NoError(t, hosts.Wait())
	}
	boot := func(t *testing.T) string {
		var client struct{ Boot string }
		require.NoError(t, json.Unmarshal([]byte(await(t, "b", "/init client "+address+":7000 3")), &client))
		require.NotEmpty(t, client.Boot)
		return client.Boot
	}
	ok(t, "up", "--witness", "--daemon", hostFilesWithOpenVSwitch(t))
	t.Cleanup(func() {
		for _, host := range []string{"a", "b"} {
			if t.Failed() {
				_, _ = run("exec", host, "holdfast events --all; ovs-vsctl show; ip link; tail -n 60 /var/log/daemon.log /tmp/vswitchd.log /var/log/xen/*.log")
			}
		}
	})
	onBoth(t, switchHost+"10.77.30.1/24", switchHost+"10.77.30.2/24")
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	config := strings.NewReplacer("bridge=xenbr0,script=vif-lab", "bridge=sw0.30,script=vif-openvswitch", lab.GuestAddress(0), address).Replace(g.Config())
	ok(t, "exec", "a", "set -e; cat > /etc/xen/db.cfg <<'END'\n"+config+"END\nxl create /etc/xen/db.cfg")
	foundPatientPool(func(args ...string) string { return ok(t, args...) })
	first := boot(t)
	card := "vif" + ok(t, "exec", "a", "xl domid db") + ".0"

	t.Run("Redirect", func(t *testing.T) {
		ok(t, "exec", "a", "holdfast protect db ha --when-ready --within 10m")
		await(t, "a", "holdfast status")
		ok(t, "exec", "a", "ip link set lan down")
		require.Equal(t, first, boot(t), "the guest answers by way of b")
		require.Contains(t, ok(t, "exec", "b", "ovs-vsctl list-ports sw0"), "hfx")
		ok(t, "exec", "a", "ip link set lan up")
		await(t, "a", "ip link show "+card+" | grep ovs-system")
		await(t, "b", "! ovs-vsctl list-ports sw0 | grep hfx")
		require.Equal(t, first, boot(t), "the guest answers directly")
	})
	t.Run("FailOver", func(t *testing.T) {
		ok(t, "exec", "a", "holdfast protect db ft --when-ready --within 10m")
		await(t, "a", "holdfast status && holdfast status | grep -i '^db .* ft .*redundant'")
		onBoth(t, restartSwitch, restartSwitch)
		ping := "ping -c 1 -w 2 " + address
		await(t, "a", ping)
		// While the daemon is stopped, nothing releases the guest's reply.
		ok(t, "exec", "a", "pid=$(pidof holdfastd); kill -STOP $pid; sleep 0.5; ! "+ping+"; held=$?; kill -CONT $pid; exit $held")
		require.NotContains(t, ok(t, "exec", "a", "holdfast events --all"), "network buffer", "the plug has survived the restart")

		await(t, "a", "holdfast status")
		ok(t, "exec", "a", "tc filter del dev "+card+" ingress")
		await(t, "a", "holdfast events --all | grep 'removed its tc filter'")
		require.Contains(t, ok(t, "exec", "a", "tc filter show dev "+card+" ingress"), "mirred")
		await(t, "a", "holdfast status")

		ok(t, "power", "a", "off")
		require.Equal(t, first, boot(t), "the guest answers in its VLAN, without a reboot")
		require.Equal(t, "30", ok(t, "exec", "b", "ovs-vsctl get Port vif$(xl domid db).0 tag"))
		require.NotContains(t, ok(t, "exec", "b", "holdfast events --all"), "outside Holdfast")
	})
}
