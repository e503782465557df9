package replica

import (
	"context"
	"errors"
	"net"
	"time"

	"holdfast/xen/hypervisor/state"
)

const (
	// spreadBytes is how much must be under way on the first connection before the second one helps. Less takes 2 ms at 1 Gbit/s.
	spreadBytes = 256 << 10
	// spreadLimit is the least limit, in pages, with which a receiver has room for parts that come early.
	spreadLimit = 4 * state.PartPages
	// patience is how much time one link may cost the other before the stream goes on without it.
	patience = 200 * time.Millisecond
	// slowFactor is how many times slower a link may be. Beyond that, waiting for its last parts takes longer than its help saves.
	slowFactor = 3

	// The pause before the next second connection doubles with each that fails. One that lasted for longestRetry resets it.
	shortestRetry = time.Second
	longestRetry  = 2 * time.Minute
)

// Why a transfer has ended although one of its links works.
var (
	errFirstLags  = errors.New("replica: the first connection holds the second one up")
	errSecondLost = errors.New("replica: the second connection has failed, or holds the first one up")
)

// SecondLink is a Sender's way to the other home beside that of its first connection.
type SecondLink interface {
	// Dial connects over another link than the first connection's. It fails if none is fit for that.
	Dial(ctx context.Context) (net.Conn, error)
	// Prefer has the next first connection take the link of the last Dial, which has turned out to be the better one.
	Prefer()
}

// secondLink is a SecondLink with its backoff.
type secondLink struct {
	SecondLink
	retryAt time.Time
	backoff time.Duration
}

// Spread lets a backlog use a second link. It has an effect only if the Hello has Spread and the receiver agrees. Call it at most once.
func (s *Sender) Spread(link SecondLink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.second.SecondLink = link
}

// dialSecond begins to make the second connection if there is work for one. It then stays open. mu is held.
func (t *transfer) dialSecond() {
	s := t.sender
	possible := s.second.SecondLink != nil && t.offers&spreadBit != 0 && s.limit >= spreadLimit
	if possible && !t.dialled && t.first.bytes >= spreadBytes && !time.Now().Before(s.second.retryAt) {
		t.dialled = true
		t.group.Go(t.serveSecond)
	}
}

func (t *transfer) serveSecond() {
	s, hello := t.sender, t.sender.hello
	hello.Second = true
	f, _, _, err := t.open(s.second.Dial, hello)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		t.dialled, s.second.retryAt = false, time.Now().Add(shortestRetry)
		return
	}
	began := time.Now()
	t.second = f
	s.mu.Unlock()
	_ = t.serve(f) // whatever the reason, the first connection can do the work alone
	s.mu.Lock()
	if t.spreading() {
		t.end(errSecondLost) // its parts cannot follow later ones on the first connection
	}
	if errors.Is(context.Cause(t.ctx), errWorn) {
		return // the link is not to blame, so it gets no backoff
	}
	if time.Since(began) > longestRetry {
		s.second.backoff = 0
	}
	s.second.backoff = min(max(2*s.second.backoff, shortestRetry), longestRetry)
	t.second, t.dialled, s.second.retryAt = nil, false, time.Now().Add(s.second.backoff)
	s.changed.Broadcast()
}

// spreading reports whether the second flow has parts that are not confirmed. mu is held.
func (t *transfer) spreading() bool { return t.second != nil && t.second.after > t.sender.confirmed }

func (t *transfer) other(f *flow) *flow {
	if f == t.first {
		return t.second
	}
	return t.first
}

// nextIsOfOldest reports whether the next part belongs to the oldest checkpoint that is not confirmed. Only such a part may overtake
// others, or it could take the receiver's memory from an earlier checkpoint. mu is held, and a part waits.
func (t *transfer) nextIsOfOldest() bool {
	s := t.sender
	return s.kept[t.next-s.confirmed].epoch == s.kept[0].epoch
}

// suitsSecond reports whether the second flow is to write the next part: if it has less under way, so that each link gets as much as
// it delivers. It never gets the last part of a round or a checkpoint, so the first flow brings a later one, by which judge
// notices a loss. mu is held, and a part waits.
func (t *transfer) suitsSecond() bool {
	if t.second == nil || t.second.writing || t.first.bytes < spreadBytes || t.first.bytes <= t.second.bytes || !t.nextIsOfOldest() {
		return false
	}
	waiting := t.sender.kept[t.next-t.sender.confirmed:]
	kind := kindOf(waiting[0].data)
	return kind == partPages || kind == partCopy && len(waiting) > 1
}

// speed is how a flow delivers while both are in use.
type speed struct {
	since   time.Time     // it has been working on its oldest part
	perByte float64       // nanoseconds, a moving average; 0: not known
	excess  time.Duration // what it has lately taken beyond slowFactor times the other flow's time
}

func (s *speed) timeFor(bytes int) time.Duration { return time.Duration(s.perByte * float64(bytes)) }

// measure notes how long some bytes took.
func (s *speed) measure(bytes int, took time.Duration, other *speed) {
	if other.perByte > 0 { // one sample counts only so much: a host that stood still makes any link look slow once
		s.excess = max(s.excess+min(took-slowFactor*other.timeFor(bytes), patience/2), 0)
	}
	sample := float64(took) / float64(bytes)
	if s.perByte == 0 {
		s.perByte = sample
	}
	s.perByte += (sample - s.perByte) / 4
}

// blockage is a part that the receiver lacks although it has a later one from the other flow.
type blockage struct {
	number   uint64
	deadline time.Time
	timer    *time.Timer // nil: there is no blockage
}

func (b *blockage) clear() {
	if b.timer != nil {
		b.timer.Stop()
	}
	*b = blockage{}
}

// judge ends the transfer if one flow holds the other up. It only ever compares the two, so two slow links are both kept.
func (t *transfer) judge() {
	s, b := t.sender, &t.blockage
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.second == nil || t.ctx.Err() != nil {
		return
	}
	for _, f := range []*flow{t.first, t.second} {
		other := t.other(f)
		blocks := len(f.inFlight) > 0 && f.inFlight[0].number == s.confirmed && other.receipt > s.confirmed
		if blocks && (b.timer == nil || b.number != s.confirmed) {
			b.clear()
			wait := patience + slowFactor*other.timeFor(state.MostBytes)
			*b = blockage{s.confirmed, time.Now().Add(wait), time.AfterFunc(wait, t.judge)}
		}
		switch lags := f.excess > patience || blocks && !time.Now().Before(b.deadline); {
		case lags && f == t.first:
			t.end(errFirstLags)
		case lags:
			t.end(errSecondLost)
		}
	}
}
