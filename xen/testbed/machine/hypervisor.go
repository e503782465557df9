package machine

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	inmemory "holdfast/xen/testbed/memory"
)

// How long the toolstack and the guest take. Where the simulator has such a time, it is the same.
const (
	createTime  = 250 * time.Millisecond
	destroyTime = 10 * time.Millisecond
	loadTime    = 12 * time.Millisecond
	bootTime    = 600 * time.Millisecond
	suspendTime = 1200 * time.Microsecond
	resumeTime  = 500 * time.Microsecond
)

var errToolstack = errors.New("the toolstack failed to create the domain")

// host is a process's hypervisor.Hypervisor.
type host struct{ p *Process }

func (h host) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (created hypervisor.Domain, err error) {
	p, m := h.p, h.p.m
	if err := p.call(func() error { return p.awaitContext(ctx, func() bool { return !m.toolstackHangs }) }); err != nil {
		return nil, err
	}
	p.sleep(createTime)
	err = p.call(func() error {
		if m.failCreates > 0 {
			m.failCreates--
			return errToolstack
		}
		d, err := m.createDomain(definition.Name)
		if err != nil {
			return err
		}
		d.remembered, d.disk.device = &remember, m.devices[definition.Name]
		d.isolated = strings.Contains(definition.Config, "vif = [  ]")
		if m.halfCreates > 0 {
			m.halfCreates--
			return errToolstack
		}
		created = domainHandle{p, d}
		return nil
	})
	return created, err
}

func (h host) Find(name string) (hypervisor.Domain, error) {
	return query(h.p, func() hypervisor.Domain {
		if d := h.p.m.domain(name); d != nil {
			return domainHandle{h.p, d}
		}
		return nil
	})
}

func (h host) Remembered() ([]hypervisor.Remembered, error) {
	return query(h.p, func() (all []hypervisor.Remembered) {
		for _, v := range h.p.m.lan.vms {
			if d := h.p.m.domains[v]; d != nil && d.remembered != nil {
				all = append(all, hypervisor.Remembered{Memory: *d.remembered, Name: v.spec.Name, Domain: domainHandle{h.p, d}})
			}
		}
		return all
	})
}

func (h host) Machine(context.Context) (hypervisor.Machine, error) {
	return query(h.p, h.p.m.describe)
}

func (h host) Prepare(context.Context, hypervisor.Definition) error { return h.p.touch() }
func (h host) Boots(string) (string, error)                         { return "", h.p.touch() }
func (h host) SetAside(string) ([]string, error)                    { return nil, h.p.touch() }
func (h host) Close() error                                         { return nil }

// touch is a call without effect.
func (p *Process) touch() error { return p.call(func() error { return nil }) }

func (h host) Connected([]hypervisor.Definition) (bool, error) {
	down, err := query(h.p, func() bool { return h.p.m.nicDown })
	return !down, err
}

func (h host) Carry(definition hypervisor.Definition, t hypervisor.Tunnel) error {
	return h.p.call(func() error {
		v, err := h.p.m.lan.find(definition.Name)
		if err == nil {
			h.p.m.carried[v] = t
		}
		return err
	})
}

func (h host) Drop(id model.VMID) error {
	return h.p.call(func() error {
		maps.DeleteFunc(h.p.m.carried, func(_ *vm, t hypervisor.Tunnel) bool { return t.VM == id })
		return nil
	})
}

func (h host) WireGuard() hypervisor.WireGuard { return wireGuard{h.p.m.wireGuard, h.p} }

// wireGuard is a machine's device, which a process that was killed no longer changes.
type wireGuard struct {
	*inmemory.WireGuard
	p *Process
}

func (w wireGuard) Open(self netip.Addr) (key hypervisor.TunnelKey, err error) {
	err = w.p.call(func() (err error) {
		key, err = w.WireGuard.Open(self)
		return err
	})
	return key, err
}

func (w wireGuard) SetPeers(peers []hypervisor.TunnelPeer) error {
	return w.p.call(func() error { return w.WireGuard.SetPeers(peers) })
}

func (h host) Watch(call func()) error {
	return h.p.call(func() error {
		h.p.watchers = append(h.p.watchers, call)
		return nil
	})
}

// domainHandle is a process's hypervisor.Domain.
type domainHandle struct {
	p *Process
	d *domain
}

// call is a call that needs the domain to exist.
func (h domainHandle) call(do func() error) error {
	return h.p.call(func() error {
		if h.d.gone {
			return hypervisor.ErrGone
		}
		return do()
	})
}

// set is a call that cannot fail otherwise.
func (h domainHandle) set(do func()) error {
	return h.call(func() error {
		do()
		return nil
	})
}

func (h domainHandle) Remember(m hypervisor.Memory) error {
	return h.set(func() { h.d.remembered = &m })
}

func (h domainHandle) Claim() error { return h.p.touch() }
func (h domainHandle) Run() error   { return h.call(h.d.run) }

// PowerOff is ignored by a guest that hangs or has not booted yet.
func (h domainHandle) PowerOff() error {
	return h.set(func() {
		if h.d.live() && h.d.responds() {
			h.d.end(hypervisor.PoweredOff)
		}
	})
}

func (h domainHandle) State() (hypervisor.Ending, error) {
	return query(h.p, func() hypervisor.Ending {
		if h.d.ending == hypervisor.Alive && h.d.suspended {
			return hypervisor.Suspended
		}
		return h.d.ending
	})
}

func (h domainHandle) Destroy(context.Context) error {
	h.p.sleep(destroyTime)
	return h.p.call(func() error {
		h.d.destroy()
		return nil
	})
}

func (h domainHandle) Traits() (hypervisor.Traits, error) {
	return hypervisor.Traits{UUID: "00000000-0000-4000-8000-000000000001", Memory: 1 << 20}, h.set(func() {})
}

// DiskProperties implements hypervisor.Domain.
func (h domainHandle) DiskProperties() (map[string]hypervisor.DiskProperties, error) {
	return map[string]hypervisor.DiskProperties{diskName: {SectorSize: 512, WriteThrough: h.d.vm.spec.WriteThrough}}, h.p.touch()
}

func (h domainHandle) NICs() ([]hypervisor.NIC, error) {
	if err := h.set(h.d.nic.insertPlug); err != nil {
		return nil, err
	}
	return []hypervisor.NIC{&nicHandle{domainHandle: h}}, nil
}

func (h domainHandle) Source() (hypervisor.Source, error) {
	return source{h}, h.set(func() { h.d.takeDirty() })
}

func (h domainHandle) Twin() (hypervisor.Twin, error) { return twin{h}, h.set(func() {}) }
