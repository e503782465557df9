package transparent

import (
	"bytes"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

// primary is a guest with its Source.
type primary struct {
	*guest
	source *Source
}

// protect returns when the first attempt to verify the guest's kernel has ended.
func protect(t require.TestingT, g *guest) primary {
	x := g.xen
	source, err := newSource(x, x.store, x.id, x, func() func() (*kernel, error) {
		return func() (*kernel, error) { return loadKernel(g.Guest, x, g.registers) }
	})
	require.NoError(t, err)
	require.ErrorIs(t, source.Ready(), errUnverified)
	source.verifier.running.Wait()
	return primary{g, source}
}

// snapshot makes one attempt to stop the guest where it is.
func (p primary) snapshot() error {
	err := p.source.Ready()
	if err == nil {
		err = p.source.Inspect(p.context())
	}
	if err == nil {
		err = p.source.Snapshot()
	}
	return err
}

// patched returns a ring as the last snapshot has it.
func (p primary) patched(r guestRing) []byte {
	copied := make([]byte, r.pages*state.PageBytes)
	p.source.Patch(func(f state.Frame, page []byte) {
		if i := f - p.frame(r.address); i < state.Frame(r.pages) {
			copy(copied[addressOf(i):], page)
		}
	})
	return copied
}

// secondary is a twin with its Target, and the checkpoint that it has got.
type secondary struct {
	*domain
	target  *Target
	machine *state.Machine
}

func newSecondary(x *domain, machine *state.Machine) secondary {
	return secondary{x, &Target{xen: x, store: x.store, domain: x.id, memory: x}, machine}
}

// replicate takes a checkpoint, and gives it to a new twin on another host.
func (p primary) replicate(t require.TestingT) secondary {
	require.NoError(t, p.snapshot())
	_, err := p.source.Frames(nil)
	require.NoError(t, err)
	x := newDomain(p.xen.id+1000, bytes.Clone(p.Memory), p.options)
	p.source.Patch(func(f state.Frame, page []byte) { copy(x.page(f), page) })
	return newSecondary(x, &state.Machine{Context: p.context(), Transparent: p.source.Encode()})
}

// resume lets a guest continue in the twin. It stays paused.
func (s secondary) resume(t require.TestingT, g *guest) {
	context, err := s.target.Restore(s.machine)
	require.NoError(t, s.crashed)
	require.NoError(t, err)
	require.Equal(t, 1, s.pauses)
	require.NoError(t, s.SetContext(s.id, context))
	g.xen, g.Memory = s.domain, s.ram
}

// failover moves the guest to another host.
func (p primary) failover(t require.TestingT) secondary {
	s := p.replicate(t)
	require.NoError(t, s.target.Check(s.machine))
	s.resume(t, p.guest)
	return s
}
