package certify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/scenarios/script"
)

// rounds returns how often the script's faults happen.
func (o *Options) rounds() int { return max(o.Rounds, 1) }

// mostRest is the longest of the script's time that a redundant VM is left alone between two rounds. The seed chooses, so that faults meet every stage of a checkpoint.
const mostRest = 200 * time.Millisecond

// playRounds plays the script, heals, and does so again as soon as the VM is redundant. Guest, clients and history stay the same. A round that
// breaks a rule is the last one. It fails only if ctx ends.
func (r *run) playRounds(ctx context.Context) error {
	r.before = r.clients.Stats()
	r.zero = time.Now()
	r.opt.Say("the script's clock starts")
	r.step(StepProtected)
	rest := rand.New(rand.NewPCG(r.opt.Seed, 0))
	var begin, slowest time.Duration
	for round := 1; ; round++ {
		if err := r.play(ctx, begin); err != nil || r.opt.Brief {
			return err
		}
		r.heal(ctx)
		if r.converged = -1; r.awaitBoots(ctx) {
			r.converge(ctx)
		}
		if r.converged < 0 {
			return nil
		}
		slowest = max(slowest, r.converged)
		if round == r.opt.rounds() || r.failed() {
			r.converged = slowest
			r.takeStock(ctx, &r.left)
			r.tellPeak(ctx)
			return nil
		}
		r.opt.Say("round %d of %d", round+1, r.opt.rounds())
		begin = r.now() + time.Duration(rest.Int64N(int64(mostRest)))
	}
}

// failed reports whether a rule was broken so far.
func (r *run) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) > 0
}

// roundsSupported refuses what cannot be said of several rounds together.
func roundsSupported(s *script.Script, opt Options) error {
	instants := []script.ExpectKind{script.ExpectServed, script.ExpectStalled, script.ExpectRedundant}
	for i := range s.Expects {
		if x := &s.Expects[i]; opt.rounds() > 1 && slices.Contains(instants, x.Kind) {
			return fmt.Errorf("line %d: %s: rounds have no instants in common; leave out this line or --rounds", x.Note.Line, x)
		}
	}
	return nil
}
