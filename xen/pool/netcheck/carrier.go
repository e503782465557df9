package netcheck

import (
	"context"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/network/netprobe"
)

const methodCarrier = "guest-network.carrier"

// A host without a carrier waits so many rounds for evidence that a partner's network works. Then the partner's carrier has to do:
// its referees may all have left, and the guests are unreachable where they are.
const (
	unknownRounds = 4  // by default, TCP's retransmission after 3 s still finds the guest
	silentRounds  = 20 // the partner has asked referees, and none has answered
)

type carrierQuestion struct {
	SpotCheck bool `json:"spotCheck,omitempty"`
}

type carrierState struct {
	// Waiting says that the host lacks a carrier, and redirects nothing to the one that asks.
	Waiting bool `json:"waiting,omitempty"`
	// Bypassed says that it has lost its carrier earlier, and counts that as its own fault.
	Bypassed bool                `json:"bypassed,omitempty"`
	Spot     netprobe.SpotResult `json:"spot,omitempty"`
}

// outage is the newest loss of this host's carrier.
type outage struct {
	began    time.Time // zero: the carrier is back
	doubted  model.NodeSet
	graceEnd [model.MaxNode + 1]time.Time // for each partner that was without a carrier too
}

func (o *outage) inGrace(id model.NodeID) bool { return time.Now().Before(o.graceEnd[id]) }

// WithoutCarrier implements guestnet.Probes. A switch that restarts takes the carrier from its hosts one after the other, and gives it
// back in the same way. That is no fault of any NIC, so the later host gets a grace period.
func (c *Checker) WithoutCarrier() (doubted model.NodeSet, alone bool) {
	f, o := c.facts.Load(), &c.outage
	heard := f.partners & f.Heard
	if o.began.IsZero() {
		o.began, o.doubted = time.Now(), o.doubted|heard
	}
	var wait [model.MaxNode + 1]bool
	var calls sync.WaitGroup
	for id := range (o.doubted & heard).All() {
		calls.Go(func() { wait[id] = c.lacksEvidence(f, id) })
	}
	calls.Wait()
	for id := range o.doubted.All() {
		if !wait[id] && !o.inGrace(id) {
			o.doubted = o.doubted.Without(id)
		}
	}
	return o.doubted, o.doubted == 0 || heard&^o.doubted != 0
}

// WithCarrier implements guestnet.Probes. A grace period goes on until probes pass, because the port may still be blocked, and
// a switch that boots may take the carrier once more.
func (c *Checker) WithCarrier() (doubted model.NodeSet) {
	o := &c.outage
	o.began = time.Time{}
	for id := range o.doubted.All() {
		if !o.inGrace(id) || !c.troubled.Load() {
			o.doubted, o.graceEnd[id] = o.doubted.Without(id), time.Time{}
		}
	}
	return o.doubted
}

// lacksEvidence asks a partner about its network, and reports whether to go on waiting.
func (c *Checker) lacksEvidence(f *facts, id model.NodeID) bool {
	o := &c.outage
	ctx, cancel := context.WithTimeout(c.cfg.Node.Context(), 3*f.Period)
	defer cancel()
	q := &carrierQuestion{SpotCheck: !o.inGrace(id)}
	state, err := ask[carrierState](ctx, c, id, f.linkTo(id), methodCarrier, q)
	waited := time.Since(o.began)
	switch {
	case err != nil:
	case state == nil: // it can give no evidence
		return false
	case state.Waiting:
		o.graceEnd[id] = time.Now().Add(netprobe.Grace(f.Period))
		return true
	case state.Bypassed, state.Spot == netprobe.SpotPassed: // the engine knows of a partner that is bypassed
		return false
	case state.Spot == netprobe.SpotSilent:
		return waited < silentRounds*f.Period
	}
	return waited < unknownRounds*f.Period
}

func (c *Checker) serveCarrier(_ context.Context, from model.NodeID, q *carrierQuestion) (*carrierState, error) {
	f := c.facts.Load()
	state := &carrierState{Bypassed: f.NoCarrier && !f.doubted.Has(from)}
	if state.Bypassed {
		return state, nil
	}
	if q.SpotCheck && c.cfg.Uplink.HasCarrier() {
		state.Spot = c.spotCheck(from, f.Period)
	}
	state.Waiting = !c.cfg.Uplink.HasCarrier()
	return state, nil
}

// spotCheck delays the bypass of a pulled cable, so it ends as soon as the referees have answered.
func (c *Checker) spotCheck(partner model.NodeID, period time.Duration) (result netprobe.SpotResult) {
	c.mu.Lock()
	ping, asked := c.prober.BeginSpotCheck(partner)
	c.mu.Unlock()
	if !asked {
		return netprobe.SpotUnknown
	}
	for id := range ping.All() {
		go c.ping(id)
	}
	end := time.Now().Add(2 * period)
	for pause := time.Millisecond; c.cfg.Node.Sleep(pause); pause = min(2*pause, period/20) {
		c.mu.Lock()
		result = c.prober.SpotCheck()
		c.mu.Unlock()
		if result == netprobe.SpotPassed || time.Now().After(end) {
			break
		}
	}
	return result
}
