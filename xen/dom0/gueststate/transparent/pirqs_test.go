package transparent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

func TestEmulatedLinesComeFromTheKernelsList(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	u16, u64 := g.Int(2), g.Int(8)
	line := g.Struct("", 4, member("pirq", 0, u16), member("gsi", 2, u16))
	g.Struct("irq_info", 8, member("port", 0, u64)) // another driver's
	g.Struct("irq_info", 32, member("list", 0, g.Struct("", 16, member("next", 0, u64))), member("type", 16, u16), member("evtchn", 18, u16),
		member("u", 20, g.Union("", 4, member("pirq", 0, line))))
	head := g.Variable("xen_irq_list_head", make([]byte, 16))
	last := head
	for _, irq := range [][3]uint32{{1, 16, 9}, {2, 5, 7}, {1, 55, 0}, {1, 17, 12}} { // a line, a VIRQ, an MSI, a line
		info := g.Allocate(32)
		g.Write(info+16, words(irq[0], irq[1]|irq[2]<<16))
		g.PutUint64(last, info)
		last = info
	}
	g.PutUint64(last, head)
	g.PutUint64(head+8, last)
	tables, err := linux.Open(g, g.Boot())
	require.NoError(t, err)

	layout, v := resolveIRQs(tables), &virtual{space: tables.Space(g)}
	s := setup{Upcall: true, EventArray: []state.Frame{1}, PIRQs: layout.pirqs(v)}
	require.NoError(t, v.err)
	require.Equal(t, []pirq{{16, 9}, {17, 12}}, s.PIRQs)
	require.Equal(t, last, layout.newest(v))

	s.Ports = []hypercall.Port{{Number: 1, Kind: hypercall.PortPIRQ, VCPU: 1, Source: 17}}
	require.NoError(t, s.checkPorts())
	require.Equal(t, []call{eventCall("bind a PIRQ", 2, words(17, 0, 0)), portCall("set the vCPU of", 8, 1, 1)}, s.bindings(nil))
	s.Ports[0].Source = 55
	require.ErrorContains(t, s.checkPorts(), "not an emulated line")

	g.PutUint64(last, last)
	layout.pirqs(v)
	require.ErrorContains(t, v.err, "more than 4096 interrupts")
}
