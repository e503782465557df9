package copies

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
)

// offerPatience is how long an offer may stand still before operators hear of it. A home that is opening its copy refuses for a moment.
const offerPatience = 30 * time.Second

// offer says how far a leftover has come with volume.Volume.OfferVersions, which may need several attempts.
type offer struct {
	gen      model.Gen
	next     uint32        // the extent at which the next attempt starts
	advanced time.Duration // the uptime at which the offer began, or last made progress
	obstacle string        // the first error after offerPatience, so that the published list does not change with each attempt
}

// offerVersions makes one attempt to finish the offer of a leftover to some hosts. stuck says that it has outlasted offerPatience.
func (k *Keeper) offerVersions(ctx context.Context, t *task, hosts model.NodeSet) (stuck bool, err error) {
	var o offer
	if err := k.node.Do(func() { o = k.offers[t.vm.VM] }); err != nil {
		return false, err
	}
	if o.gen != t.vm.Gen {
		o = offer{gen: t.vm.Gen, advanced: k.node.Uptime()}
	}
	next, err := t.volume.OfferVersions(ctx, hosts, o.next)
	switch {
	case err == nil:
		return false, nil
	case next != o.next:
		o = offer{gen: o.gen, next: next, advanced: k.node.Uptime()}
	case o.obstacle == "" && k.node.Uptime()-o.advanced >= offerPatience:
		o.obstacle = err.Error()
		k.node.Log().Warn("an old copy cannot be compared with the current ones", "vm", t.vm.VM, "reason", err)
	}
	return o.obstacle != "", errors.Join(err, k.node.Do(func() { k.offers[t.vm.VM] = o }))
}
