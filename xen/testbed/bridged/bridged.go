// Package bridged gives a daemon without Xen real bridges, which it probes and repairs as on a host.
package bridged

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
	"holdfast/xen/network/redirect"
	"holdfast/xen/testbed/memory"
)

const (
	variable = "HOLDFAST_TEST_BRIDGED"
	networks = 4
)

// setup gives the hosts 1 and 2 the bridges brHOST-N. Their uplinks ethHOST-N are cabled to the ports toHOST-N of switchN.
const setup = `mount -t tmpfs tmpfs /run
ip link set lo up
for n in 0 1 2 3; do
	ip link add name switch$n up type bridge
	for end in 1-$n 2-$n; do
		ip link add name br$end up type bridge
		ip link add eth$end up master br$end type veth peer name to$end
		ip link set to$end up master switch$n
	done
done
exec "$0" "$@"`

// Inside reports whether this process descends from Rerun.
func Inside() bool { return os.Getenv(variable) != "" }

// Rerun runs the test program with some flags, in namespaces that have the bridges and an empty /run. It returns the output.
func Rerun(t testing.TB, flags ...string) string {
	if exec.Command("unshare", "--net", "--mount", "ip", "link", "add", "type", "bridge").Run() != nil {
		t.Skip("it needs root, namespaces and bridges")
	}
	command := exec.CommandContext(t.Context(), "unshare", append([]string{"--net", "--mount", "sh", "-ec", setup, os.Args[0]}, flags...)...)
	command.Env = append(os.Environ(), variable+"=1")
	output, err := command.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return string(output)
}

// Host is a hypervisor whose guests count as being on those bridges. The last digit of a guest's name, modulo 4, chooses one.
type Host struct {
	*memory.Host
	id    model.NodeID
	links *redirect.Links
}

// NewHost returns one that lasts as long as the process.
func NewHost(host *memory.Host, id model.NodeID) *Host { return &Host{host, id, redirect.Watch()} }

func (h *Host) bridge(guest hypervisor.Definition) string {
	return fmt.Sprintf("br%d-%d", h.id, guest.Name[len(guest.Name)-1]%networks)
}

// Connected looks at the carriers.
func (h *Host) Connected(guests []hypervisor.Definition) (bool, error) {
	var bridges []string
	for _, guest := range guests {
		bridges = append(bridges, h.bridge(guest))
	}
	return h.links.Work(bridges)
}

// NextLinkChange implements hypervisor.Hypervisor.
func (h *Host) NextLinkChange() <-chan struct{} { return h.links.Next() }

// OpenWire implements netprobe.Host.
func (h *Host) OpenWire() netprobe.Wire {
	return h.links.OpenWire(func(guest hypervisor.Definition) []probewire.NIC { return []probewire.NIC{{Bridge: h.bridge(guest)}} })
}

// RepairPorts implements hypervisor.PortKeeper.
func (h *Host) RepairPorts() (hypervisor.PortRepair, error) {
	changed := h.links.Next()
	repair, err := h.links.Repair()
	return hypervisor.PortRepair{Attached: repair.Attached, Checked: repair.Checked, Changed: changed}, err
}
