package transparent

import (
	"errors"
	"math/bits"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/dom0/hypercall"
)

// consumers are a guest's vCPUs as they handle events. Each does so in the steps of Linux, with one access to shared memory in a step.
type consumers struct {
	*guest
	next []step          // by vCPU
	owed map[uint32]bool // ports that were raised since their handler last began
}

// step returns the one that follows it. A vCPU without one is idle.
type step func() step

func newConsumers(g *guest) *consumers {
	return &consumers{g, make([]step, g.vcpus), map[uint32]bool{}}
}

func (c *consumers) raise(port uint32) {
	c.owed[port] = true
	c.xen.raise(port)
}

// run reports whether a vCPU had a step to take.
func (c *consumers) run(cpu int) bool {
	switch upcall := c.Bytes(c.perCPU(cpu, "xen_vcpu_info"), 1); {
	case c.next[cpu] != nil:
		c.next[cpu] = c.next[cpu]()
	case upcall[0] != 0:
		upcall[0], c.next[cpu] = 0, c.handler(cpu)
	default:
		return false
	}
	return true
}

// handler keeps the ready bits, and its place in each queue, where Xen cannot see them.
func (c *consumers) handler(cpu int) step {
	var ready, port, priority uint32
	var heads [16]uint32
	var collect, readHead, unlink, handle step
	control := func() []byte { return c.xen.page(c.xen.vcpus[cpu].control) }
	collect = func() step {
		if ready |= shared32(control(), 0).Swap(0); ready == 0 {
			return nil
		}
		return readHead
	}
	readHead = func() step {
		priority = uint32(bits.TrailingZeros32(ready))
		if port = heads[priority]; port == 0 {
			port = order.Uint32(control()[8+4*priority:])
		}
		return unlink
	}
	unlink = func() step {
		if heads[priority] = order.Uint32(c.xen.event(port)) & eventLink; heads[priority] == 0 {
			ready &^= 1 << priority
		}
		c.xen.event(port).clear(eventLinked | eventLink)
		return handle
	}
	handle = func() step {
		if e := c.xen.event(port); !e.has(eventPending) || e.has(eventMasked) {
			return collect
		}
		return func() step {
			c.xen.event(port).clear(eventPending)
			delete(c.owed, port)
			return collect
		}
	}
	return collect
}

// drain runs the guest until it is idle. It must have handled all events then, and must be able to get each again.
func (c *consumers) drain(t require.TestingT) {
	for _, p := range c.openPorts() {
		c.xen.unmask(p.Number)
	}
	for steps, busy := 0, true; busy; steps++ {
		require.Less(t, steps, 10_000, "a queue has a loop")
		busy = false
		for cpu := range c.cpus {
			busy = c.run(cpu) || busy
		}
	}
	require.Empty(t, c.owed, "lost events")
	for _, p := range c.openPorts() {
		require.False(t, c.xen.event(p.Number).has(eventLinked|eventPending), "%v is stuck", p)
	}
}

func TestNoEventIsLostInAFailover(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			p := protect(t, boot(options{vcpus: rapid.IntRange(1, 2).Draw(t, "vCPUs"), queues: 2, gap: 1}))
			c, ports, cpus := newConsumers(p.guest), rapid.SampledFrom(p.openPorts()), rapid.IntRange(0, p.vcpus-1)
			busy := func() bool {
				err := p.snapshot()
				require.True(t, err == nil || errors.Is(err, ErrBusy), err)
				return err != nil
			}
			act := func() {
				for range rapid.IntRange(0, 60).Draw(t, "actions") {
					switch port, cpu := ports.Draw(t, "port"), cpus.Draw(t, "vCPU"); rapid.SampledFrom([]byte("rrrsssssmub")).Draw(t, "action") {
					case 'r':
						c.raise(port.Number)
					case 's':
						c.run(cpu)
					case 'm':
						p.xen.event(port.Number).set(eventMasked)
					case 'u':
						p.xen.unmask(port.Number)
					case 'b':
						if port.Kind == hypercall.PortInterdomain {
							p.xen.ports[port.Number].VCPU = uint32(cpu)
							busy()
						}
					}
				}
			}
			require.False(t, busy())
			act()
			for attempts := 0; busy(); attempts++ {
				require.Less(t, attempts, 1000, "it stays busy")
				c.run(attempts % p.vcpus)
			}
			p.failover(t)
			for _, port := range p.openPorts() { // the other host would have raised these
				if isTimer(port) || port.Kind == hypercall.PortInterdomain {
					c.owed[port.Number] = true
				}
			}
			p.tick()
			p = protect(t, p.guest)
			act()
			c.drain(t)
		})
	})
}

func TestEventInAnUnknownQueueDelaysTheCheckpoint(t *testing.T) {
	for name, change := range map[string]func(x *domain, port uint32){
		"moved to another vCPU":    func(x *domain, port uint32) { x.ports[port].VCPU = 1 },
		"closed":                   func(x *domain, port uint32) { x.ports[port].Kind = hypercall.PortClosed },
		"not announced by Xen yet": func(x *domain, _ uint32) { event(x.page(x.vcpus[0].control)).clear(1 << 7) },
		"being linked by Xen":      func(x *domain, port uint32) { x.event(port).set(eventBusy) },
	} {
		p := protect(t, boot(options{vcpus: 2}))
		c, port := newConsumers(p.guest), uint32(len(p.xen.ports)-1)
		require.NoError(t, p.snapshot())
		c.raise(port)
		require.NoError(t, p.snapshot())
		change(p.xen, port)
		require.ErrorIs(t, p.snapshot(), ErrBusy, name)
		require.ErrorIs(t, p.snapshot(), ErrBusy, name)
		p.xen.event(port).clear(eventBusy)
		event(p.xen.page(p.xen.vcpus[0].control)).set(1 << 7)
		c.drain(t)
		require.NoError(t, p.snapshot(), name)
	}
}

// Each queue then has one tail and is ready, but has the other one's event.
func TestEventsThatSwapTheirVCPUsDelayTheCheckpoint(t *testing.T) {
	p := protect(t, boot(options{vcpus: 2, queues: 2}))
	require.NoError(t, p.snapshot())
	last := p.xen.ports[len(p.xen.ports)-2:]
	p.xen.raise(last[0].Number)
	p.xen.raise(last[1].Number)
	require.NoError(t, p.snapshot())
	last[0].VCPU, last[1].VCPU = last[1].VCPU, last[0].VCPU
	require.ErrorIs(t, p.snapshot(), ErrBusy)
}

// interrupted is a Xen that raises an event while it lists the ports.
type interrupted struct{ *domain }

func (x interrupted) Ports(d hypercall.Domain, list []hypercall.Port) ([]hypercall.Port, error) {
	x.raise(consolePort)
	return x.domain.Ports(d, list)
}

func TestEventDuringTheSnapshotRepeatsIt(t *testing.T) {
	p := protect(t, boot(options{}))
	require.NoError(t, p.snapshot())
	p.source.xen = interrupted{p.xen}
	require.ErrorIs(t, p.source.Snapshot(), ErrDraining)
	require.NoError(t, p.source.Snapshot())
}
