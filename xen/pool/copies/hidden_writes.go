package copies

import (
	"context"
	"errors"
	"fmt"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// An override can make the log forget that one copy of a VM went on alone. The engine notices that when the VM starts while both its homes
// are up. Whatever else relies on the in-sync set after an override asks here, and the copies' own records answer (R11).

// comparison is what was found about the two in-sync copies of a VM that is off. They do not change within a generation.
type comparison struct {
	gen     model.Gen
	lacking model.NodeSet
}

// ErrRecordLost follows the name of a home that answers, but whose copy cannot be compared.
var ErrRecordLost = errors.New("has lost the record of its copy")

// MayHideWrites reports whether the log can be wrong about which home of a VM has the newest data.
func MayHideWrites(c *pool.Config) bool {
	return c.Gen.Era() != 0 && !c.Shared && c.Homes.Len() == 2
}

// HiddenWrites returns the homes of a VM whose copy lacks writes that the other home has, whatever the log says. That is both of them
// after a split brain. The error says which home could not be asked. Without an override nobody is asked, and the set is empty, because
// the in-sync set is true.
func (k *Keeper) HiddenWrites(ctx context.Context, c *pool.Config) (lacking model.NodeSet, err error) {
	if !MayHideWrites(c) {
		return 0, nil
	}
	var known bool
	if err := k.node.Do(func() { lacking, known = k.KnownHiddenWrites(c) }); err != nil || known {
		return lacking, err
	}
	if lacking, err = k.compareHomes(ctx, c); err != nil {
		return 0, err
	}
	if c.Off && c.InSync == c.Homes {
		err = k.node.Do(func() {
			if k.node.Pool().VM(c.VM).Gen == c.Gen {
				k.compared[c.VM] = comparison{gen: c.Gen, lacking: lacking}
			}
		})
	}
	return lacking, err
}

// KnownHiddenWrites returns what HiddenWrites has found for a VM that is off with both copies in sync, if it was called in the present
// generation. It is for the loop.
func (k *Keeper) KnownHiddenWrites(c *pool.Config) (lacking model.NodeSet, known bool) {
	found := k.compared[c.VM]
	if found.gen != c.Gen {
		return 0, false
	}
	return found.lacking, true
}

func (k *Keeper) compareHomes(ctx context.Context, c *pool.Config) (lacking model.NodeSet, err error) {
	records := map[model.NodeID]*model.CopyRecord{}
	var unanswered error
	var resyncedSinceOverride bool
	for host := range c.Homes.All() {
		record, err := k.recordOn(ctx, host, c)
		if err != nil {
			if unanswered == nil || errors.Is(unanswered, ErrRecordLost) { // a host that is down has to come back first
				unanswered = err
			}
			continue
		}
		if record == nil {
			return 0, nil // there is nothing to compare
		}
		records[host] = record
		if c.InSync == c.Homes && record.Newest().Gen.Era() == c.Gen.Era() {
			resyncedSinceOverride = true
		}
	}
	if unanswered != nil && resyncedSinceOverride {
		return 0, nil // the engine has compared the copies, and the log has been true since
	}
	if unanswered != nil {
		return 0, unanswered
	}
	for host := range c.Homes.All() {
		other := c.Homes.Other(host)
		_, err := mirror.Gate(&model.Proof{Host: other, Copy: records[other], Source: records[host]})
		// An incomplete copy is no secret while the log has it out of sync.
		if errors.Is(err, mirror.ErrUnproven) || err != nil && c.InSync.Has(host) {
			lacking = lacking.With(host)
		}
	}
	return lacking, nil
}

// recordOn returns the record of a host's copy. It is nil if the host needs no copy and has none.
func (k *Keeper) recordOn(ctx context.Context, host model.NodeID, c *pool.Config) (*model.CopyRecord, error) {
	var name string
	var heard model.NodeSet
	if err := k.node.Do(func() {
		name = k.node.MemberName(host)
		heard, _ = k.node.Reach()
	}); err != nil {
		return nil, err
	}
	if host != k.node.Self() && !heard.Has(host) {
		return nil, errors.New(name + " is unreachable")
	}
	contents, err := k.Contents(ctx, host, c.VM)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s cannot examine its copy: %w", name, err)
	case contents.Record == nil && c.InSync.Has(host): // its data may have outlasted the record
		return nil, fmt.Errorf("%s %w", name, ErrRecordLost)
	}
	return contents.Record, nil
}
