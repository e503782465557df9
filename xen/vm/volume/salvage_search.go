package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// A bad block is lost only on evidence. Each of the VM's other copies must have said that it has a bad block or other data there, and
// all other hosts must be reachable, because any of them may have a snapshot or an old copy. Nothing in this file is for the loop.

// repairPatience is how long a reader waits for a bad block that is neither found nor lost.
const repairPatience = 30 * time.Second

// ErrNoAnswer is wrapped by Config.FetchBlocks if the call or its result did not arrive.
var ErrNoAnswer = errors.New("the host did not answer")

// undecidedError is disk.ErrWrong for a bad block that is neither found nor lost.
type undecidedError string

func (e undecidedError) Error() string   { return string(e) }
func (undecidedError) Is(err error) bool { return err == disk.ErrWrong }

// holders is where a VM's blocks may be. No set has this host.
type holders struct {
	reachable model.NodeSet
	inSync    model.NodeSet
	copies    model.NodeSet // must say that they lack a block
	awaited   model.NodeSet // must answer
	absent    model.NodeSet // are unreachable, and may have it
}

func (v *Volume) holders() (h holders, err error) {
	err = v.node.Do(func() {
		c, self := v.env.Config(), v.node.Self()
		heard, _ := v.node.Reach()
		others := v.node.Members().Hosts.Without(self)
		h = holders{reachable: others & heard, inSync: others & c.InSync}
		if c.Level == model.LevelNone { // the operator has given up the second copy
			h.copies = others & model.NodeSet(0).With(c.Recovery)
		} else {
			h.copies, h.awaited, h.absent = others&c.Homes.With(c.Recovery), others, others&^heard
		}
	})
	return h, err
}

// answers is what the hosts that lack a block have said about it.
type answers struct{ bad, different, unheard model.NodeSet }

// searchPatiently returns nil once each of some blocks is found or lost.
func (s *salvager) searchPatiently(blocks []*badBlock) error {
	node := s.reader.v.node
	for began := time.Now(); ; {
		s.reread(blocks)
		missing := s.search(blocks)
		now, err := s.reader.v.holders() // a host may have failed during the search
		for _, b := range blocks {
			if said, isMissing := missing[b]; isMissing && err == nil {
				err = s.checkLost(b, said, now)
			}
		}
		if err == nil || time.Since(began) >= repairPatience {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-s.abandoned:
			return err
		case <-node.Context().Done():
			return err
		}
	}
}

// reread takes the blocks that the mirror has repaired meanwhile. That also repairs those that no checksum identifies.
func (s *salvager) reread(blocks []*badBlock) {
	s.searching.Lock()
	defer s.searching.Unlock()
	for _, b := range blocks {
		if b.data != nil || !s.untouched(b.at(), sums.Block) {
			continue
		}
		var data []byte
		read := func() (err error) {
			data, _, err = s.Salvage(b.Number)
			return err
		}
		if s.reader.access(read) == nil && s.untouched(b.at(), sums.Block) {
			b.data = data
		}
	}
}

// search asks each reachable host once for the blocks that have no data yet, and returns those that still have none.
func (s *salvager) search(blocks []*badBlock) map[*badBlock]answers {
	s.searching.Lock()
	defer s.searching.Unlock()
	missing := map[*badBlock]answers{}
	v := s.reader.v
	h, err := v.holders()
	for _, b := range blocks {
		if b.data == nil {
			missing[b] = answers{unheard: h.absent} // they may return during the search, and then have not been asked
		}
	}
	if err != nil {
		return missing
	}
	for _, hosts := range []model.NodeSet{h.reachable & h.inSync, h.reachable &^ h.inSync, model.Nodes(v.node.Self())} {
		for host := range hosts.All() {
			wanted := slices.DeleteFunc(slices.Clone(blocks), func(b *badBlock) bool { return b.data != nil })
			for batch := range slices.Chunk(wanted, blocksPerRequest) {
				if err := s.ask(host, h, batch, missing); err != nil {
					noteUnheard(missing, host, err)
					break // most hosts have no copy
				}
			}
		}
	}
	return missing
}

// noteUnheard keeps a call that got no answer from counting as a host that has nothing.
func noteUnheard(missing map[*badBlock]answers, host model.NodeID, err error) {
	if errors.Is(err, ErrNoAnswer) {
		for b, said := range missing {
			said.unheard = said.unheard.With(host)
			missing[b] = said
		}
	}
}

// ask gives some blocks the data that a host has for them, or else adds its answer to missing.
func (s *salvager) ask(host model.NodeID, h holders, blocks []*badBlock, missing map[*badBlock]answers) error {
	select {
	case <-s.abandoned:
		return context.Canceled
	default:
	}
	v := s.reader.v
	q := &BlockRequest{VM: v.env.ID}
	for _, b := range blocks {
		q.Blocks = append(q.Blocks, b.BadBlock)
	}
	reply, err := v.store.cfg.FetchBlocks(v.node.Context(), host, q)
	if err != nil {
		return err
	}
	for _, b := range blocks {
		data, said := reply.Data[b.Number], missing[b]
		fromCopy := !slices.Contains(reply.FromSnapshots, b.Number)
		isCurrent := fromCopy && (h.inSync.Has(host) || host == v.node.Self())
		var versions []disk.Version
		if b.Found != nil {
			versions = []disk.Version{{At: b.at(), Data: b.Found}}
		}
		matches := int64(len(data)) == min(sums.Block, s.g.head.Size-b.at()) && b.Matches(data)
		switch {
		case matches && (isCurrent || !v.mayUndoWrite(&s.g, h.inSync&h.reachable == 0, b.BadBlock, versions, data)):
			b.data = b.Complete(data)
			delete(missing, b)
			continue
		case slices.Contains(reply.Bad, b.Number), b.badOn.Has(host) && !s.untouched(b.at(), sums.Block):
			said.bad, b.badOn = said.bad.With(host), b.badOn.With(host)
		case slices.Contains(reply.Different, b.Number), matches && fromCopy:
			said.different = said.different.With(host)
		}
		missing[b] = said
	}
	return nil
}

// checkLost returns why a block that a search has not found cannot be called lost, or nil.
func (s *salvager) checkLost(b *badBlock, said answers, h holders) error {
	v := s.reader.v
	silent := h.absent | h.copies&^(said.bad|said.different) | h.awaited&said.unheard
	// Such a copy may have the right data, and only the checksum does not prove that. If the guest has written there, a retry succeeds.
	unproven := said.different & h.inSync
	if silent.Empty() && unproven.Empty() {
		return nil
	}
	var text string
	if err := v.node.Do(func() {
		text = fmt.Sprintf("%s cannot be read on %s, and ", s.g.describeRange(b.at(), sums.Block), v.node.SelfName())
		if silent.Empty() {
			text += fmt.Sprintf("no checksum confirms the data on %s. Try again when the VM runs, which repairs them", events.List(v.node.MemberNames(unproven)))
			return
		}
		text += fmt.Sprintf("%s may have them, but cannot supply them now. Bring that back. Or give it up with %q, and they are saved as zeros",
			events.List(v.node.MemberNames(silent)), givingUp(v.env.Name, silent, v.env.Config().Recovery))
	}); err != nil {
		return err
	}
	return undecidedError(text)
}

// givingUp returns the command after which a search no longer waits for some hosts.
func givingUp(vm string, hosts model.NodeSet, recovery model.NodeID) string {
	if hosts.Has(recovery) {
		return api.Command("recovery", "remove", vm)
	}
	return api.Command("protect", vm, "none")
}
