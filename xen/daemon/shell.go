package daemon

import (
	"context"

	"holdfast/xen/hypervisor"
)

// shell is a domain with its network cards. A draft or a twin has it while it stands, and hands it to the instance that runs in it.
type shell struct {
	domain hypervisor.Domain // nil: there is none
	cards  []hypervisor.Card
	direct bool // bypassHostCache was done
}

// build has the toolstack make a paused domain. What there is of it after a failure is for dismantle.
func (s *shell) build(ctx context.Context, v *vm, memory hypervisor.Memory) (err error) {
	definition := v.definition
	if v.storage != nil {
		if definition, err = v.storage.withDevices(definition); err != nil {
			return err
		}
	}
	domain, err := v.d.cfg.Hypervisor.Create(ctx, definition, memory)
	if err != nil {
		return err
	}
	s.domain = domain
	s.bypassHostCache(v)
	s.cards, err = domain.Cards() // now: it takes longer than all else that lets the domain run
	return err
}

// dismantle ends the domain, and then its plugs: a guest that runs would speak without them.
func (s *shell) dismantle(v *vm) {
	if s.domain == nil || v.remove(s.domain) {
		v.each(s.cards, "remove its plug", hypervisor.Card.Remove)
	}
}
