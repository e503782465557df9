package pair

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

const ms = time.Millisecond

// daemonTiming has the daemon's values.
var daemonTiming = Timing{
	Epoch: ms, EpochMax: time.Second, EpochIdle: 10 * time.Second, DirtyPages: 4096,
	Resend: 2 * time.Second, AckTimeout: 10 * time.Second, EpochStretch: 20 * time.Second,
}

// cost is what each checkpoint of a guest takes.
type cost struct {
	pause, encode, send time.Duration
	pages               uint32
}

var (
	fastGuest = cost{pause: 400 * time.Microsecond, encode: 600 * time.Microsecond, send: ms, pages: 10}
	slowGuest = cost{pause: 150 * ms, encode: 10 * ms, send: 100 * ms, pages: 10}
)

// clocked drives a primary through checkpoints of a fixed cost.
type clocked struct {
	*Primary
	cost
	now model.Time
	out model.Effects
}

// newClocked returns a pair whose first delta has just been acknowledged.
func newClocked(c cost) *clocked {
	p := &clocked{Primary: NewPrimary(vmID, daemonTiming, true, 0), cost: c}
	p.Begin(p.now, 1, secondary, 1, &p.out)
	p.Precopied(p.now, 1, false)
	p.checkpoint()
	p.pages = 0 // the guest has not run since the full checkpoint
	p.checkpoint()
	p.pages = c.pages
	return p
}

// checkpoint waits for the end of the epoch, and returns when its checkpoint is acknowledged.
func (p *clocked) checkpoint() {
	p.now = max(p.now, p.captureAt)
	epoch := p.Epoch()
	p.out.Reset()
	p.Capture(p.now, 1, false, &p.out)
	p.now = p.now.Add(p.pause + p.encode)
	p.Paused(epoch, p.pause)
	p.Captured(p.now, epoch, p.pages, false)
	p.Ship(p.now, 0, false, &p.out)
	p.now = p.now.Add(p.send)
	p.Ack(p.now, &model.Message{From: secondary, Session: 1, Epoch: epoch}, 1, &p.out)
}

func (p *clocked) sleep(d time.Duration) { p.now = p.now.Add(d) }
func (p *clocked) output()               { p.Output(p.now, 1, &p.out) }
func (p *clocked) reply()                { p.output(); p.checkpoint() }
func (p *clocked) target(d time.Duration) {
	p.SetLatencyTarget(p.now, d)
}

func (p *clocked) costs(d time.Duration) { p.SetCost(p.now, d, true) }
func (p *clocked) acks()                 { p.BareACKs(p.now, 1, &p.out) }

func (p *clocked) becomeIdle() {
	for range idleAfter + 1 {
		p.checkpoint()
	}
}

func TestEndOfAnEpoch(t *testing.T) {
	const sinceResume = 1600 * time.Microsecond // of fastGuest, at the acknowledgement
	for name, c := range map[string]struct {
		cost cost
		do   func(*clocked)
		want time.Duration // from then until the capture
	}{
		"output of a fast guest":       {fastGuest, func(p *clocked) { p.reply(); p.output() }, 0},
		"free checkpoints do not spin": {cost{}, func(p *clocked) { p.reply(); p.output() }, ms},
		"encoding is no pause":         {cost{pause: ms, encode: 100 * ms}, func(p *clocked) { p.reply(); p.output() }, 0},
		"half a pause of work":         {cost{pause: 100 * ms, send: 10 * ms}, (*clocked).output, 40 * ms},
		"output of a slow guest":       {slowGuest, func(p *clocked) { p.reply(); p.output() }, 0},

		"no output":            {fastGuest, (*clocked).checkpoint, time.Second - sinceResume},
		"not idle yet":         {fastGuest, func(p *clocked) { p.reply(); p.pages = 0; p.checkpoint() }, time.Second - sinceResume},
		"idle":                 {fastGuest, (*clocked).becomeIdle, 10*time.Second - sinceResume},
		"output ends idleness": {slowGuest, func(p *clocked) { p.becomeIdle(); p.sleep(5 * time.Second); p.output() }, 0},
		"early write":          {fastGuest, func(p *clocked) { p.becomeIdle(); p.Active(p.now) }, time.Second - sinceResume},
		"late write":           {fastGuest, func(p *clocked) { p.becomeIdle(); p.sleep(5 * time.Second); p.Active(p.now) }, 0},
		"hand-over while idle": {fastGuest, func(p *clocked) { p.becomeIdle(); p.HandOver(p.now); p.Active(p.now) }, 0},
		"too many pages":       {cost{pages: 2000}, (*clocked).becomeIdle, time.Second},

		"cheap checkpoint":          {fastGuest, func(p *clocked) { p.checkpoint(); p.costs(10 * ms) }, time.Second - sinceResume},
		"expensive checkpoint":      {cost{pages: 1 << 20}, func(p *clocked) { p.checkpoint(); p.costs(500 * ms) }, 8 * time.Second},
		"stretch has a limit":       {cost{}, func(p *clocked) { p.costs(time.Minute) }, 20 * time.Second},
		"writes are stretched too":  {cost{}, func(p *clocked) { p.costs(500 * ms); p.Active(p.now) }, 8 * time.Second},
		"so are some megabytes":     {cost{}, func(p *clocked) { p.costs(500 * ms); p.Wrote(p.now, stretchSectors) }, 8 * time.Second},
		"more writes end a stretch": {cost{}, func(p *clocked) { p.Wrote(p.now, stretchSectors); p.costs(time.Hour); p.Wrote(p.now, 1) }, time.Second},
		"and prevent one":           {cost{}, func(p *clocked) { p.Wrote(p.now, 2*stretchSectors); p.costs(time.Hour) }, time.Second},
		"only in their own epoch":   {cost{}, func(p *clocked) { p.Wrote(p.now, 2*stretchSectors); p.checkpoint(); p.costs(time.Hour) }, 20 * time.Second},
		"no stretch after a reply":  {cost{}, func(p *clocked) { p.reply(); p.costs(time.Hour) }, time.Second},
		"but in the epoch after it": {cost{}, func(p *clocked) { p.reply(); p.checkpoint(); p.costs(time.Hour) }, 20 * time.Second},
		"recovery copy":             {cost{pages: 1 << 20}, func(p *clocked) { p.checkpoint(); p.SetCost(p.now, time.Minute, false) }, time.Second},
		"cost counts for one epoch": {cost{}, func(p *clocked) { p.reply(); p.costs(time.Minute); p.checkpoint() }, time.Second},
		"output ends a stretch":     {cost{}, func(p *clocked) { p.costs(time.Minute); p.sleep(ms); p.output(); p.costs(time.Hour) }, 0},
		"hand-over ends a stretch":  {cost{}, func(p *clocked) { p.sleep(ms); p.HandOver(p.now); p.costs(time.Minute) }, 0},
		"full ends a stretch":       {cost{}, func(p *clocked) { p.costs(time.Minute); p.Full(p.now) }, ms},

		"bare ACKs":                    {fastGuest, func(p *clocked) { p.becomeIdle(); p.acks(); p.sleep(10 * ms); p.acks() }, 30 * ms},
		"bare ACKs at a high cost":     {fastGuest, func(p *clocked) { p.costs(100 * ms); p.acks(); p.costs(time.Second) }, 100 * ms},
		"bare ACKs within EpochMax":    {fastGuest, func(p *clocked) { p.costs(time.Minute); p.acks() }, time.Second},
		"a reply takes the ACKs along": {fastGuest, func(p *clocked) { p.acks(); p.output() }, 0},

		"target":                 {fastGuest, func(p *clocked) { p.target(50 * ms); p.output() }, 48 * ms},
		"target of oldest reply": {fastGuest, func(p *clocked) { p.target(50 * ms); p.output(); p.sleep(8 * ms); p.output() }, 40 * ms},
		"target below the cost":  {slowGuest, func(p *clocked) { p.target(ms); p.reply(); p.output() }, 0},
		"target is removed":      {fastGuest, func(p *clocked) { p.target(50 * ms); p.output(); p.target(0) }, 0},
		"target beyond EpochMax": {fastGuest, func(p *clocked) { p.target(time.Hour); p.output() }, time.Second - sinceResume},
		"full despite a target":  {fastGuest, func(p *clocked) { p.target(50 * ms); p.output(); p.Full(p.now) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := newClocked(c.cost)
			c.do(p)
			require.Equal(t, c.want, p.NextWake().Sub(p.now))
		})
	}
}

// Whatever a guest costs and does, it gets its share of time, and its output waits no longer than the target or the cost demands.
func TestScheduleKeepsItsBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string, most time.Duration) time.Duration {
			return time.Duration(rapid.Int64Range(1, int64(most)).Draw(t, name))
		}
		p := newClocked(cost{pause: draw("pause", 300*ms), encode: draw("encode", 50*ms), send: draw("send", 200*ms)})
		target := rapid.SampledFrom([]time.Duration{0, 5 * ms, 100 * ms, time.Second}).Draw(t, "target")
		p.target(target)
		share, whole := max(ms, p.pause/2), p.pause+p.encode+p.send
		for range 20 {
			resumed, activity := p.now.Add(-p.encode-p.send), rapid.IntRange(0, 5).Draw(t, "activity")
			p.pages = rapid.Uint32Range(0, 10_000).Draw(t, "pages")
			p.now = min(p.captureAt, p.now.Add(draw("sleep", 10*time.Second)))
			then, longest := p.now, daemonTiming.EpochMax
			switch activity {
			case 0:
				p.output()
			case 1:
				p.Active(p.now)
			default:
				longest = daemonTiming.EpochIdle
			}
			require.GreaterOrEqual(t, p.captureAt.Sub(resumed), share)
			require.LessOrEqual(t, p.captureAt, max(then, resumed.Add(longest)))
			if p.checkpoint(); activity == 0 {
				require.LessOrEqual(t, p.now.Sub(then), max(target, share+whole))
			}
		}
	})
}
