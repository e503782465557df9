package watch

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
)

const (
	// roundInterval is how often the members are asked. With roundWait, it bounds the delay of a change that comes without a notice.
	roundInterval = 500 * time.Millisecond
	// roundWait is how long a round's snapshot waits for the reports.
	roundWait = 200 * time.Millisecond
	// settleTime is how long a snapshot waits after a notice. Notices come in bursts, and a failover has better uses for the loop.
	settleTime = 100 * time.Millisecond
)

// builder makes snapshots for as long as somebody polls. Its goroutine owns it.
type builder struct {
	*Service
	reports map[model.NodeID]received
	replies chan received // has room for a reply of each member

	lastGuests map[model.NodeID][]guest // of each host's last report, even if that has expired

	heard      model.NodeSet // as of the last snapshot
	asking     model.NodeSet // the members with a call in flight
	refreshing atomic.Bool   // status.Reporter.Refresh is running
}

// received is the outcome of asking a member for its report.
type received struct {
	report
	from model.NodeID
	at   time.Time
	err  error
}

func newBuilder(s *Service) *builder {
	return &builder{
		Service: s, reports: map[model.NodeID]received{}, replies: make(chan received, model.MaxNode+1), lastGuests: map[model.NodeID][]guest{},
	}
}

func (b *builder) run() {
	ctx, cancel := context.WithCancel(b.node.Context())
	defer cancel()
	if b.node.Inspect(func(n *node.Snapshot) { b.heard, _ = n.Reach() }) != nil {
		return
	}
	rounds := time.NewTicker(roundInterval)
	defer rounds.Stop()
	b.round(ctx)
	for b.build() == nil && !b.stopIfIdle() {
		select {
		case <-rounds.C:
			b.round(ctx)
		case <-b.noticed:
			b.node.Sleep(settleTime)
		case <-ctx.Done():
			return
		}
	}
}

// round asks each member that is heard and has answered the last call, and waits briefly for the replies.
func (b *builder) round(ctx context.Context) {
	b.collect()
	refreshed := b.refresh(ctx)
	asked := b.heard &^ b.asking
	b.asking |= asked
	for id := range asked.All() {
		go func() {
			r, err := b.askReport(ctx, id)
			b.replies <- received{r, id, time.Now(), err}
		}()
	}
	wait, cancel := context.WithTimeout(ctx, roundWait)
	defer cancel()
	b.cfg.Status.Gather(wait, 0)
	for asked&b.asking != 0 || refreshed != nil {
		select {
		case r := <-b.replies:
			b.take(r)
		case <-refreshed:
			refreshed = nil
		case <-wait.Done():
			return
		}
	}
}

// refresh has the rest of the status brought up to date. The channel is closed after that, and nil if the last refresh still runs.
func (b *builder) refresh(ctx context.Context) <-chan struct{} {
	if b.refreshing.Swap(true) {
		return nil
	}
	done := make(chan struct{})
	go func() {
		b.cfg.Status.Refresh(ctx)
		b.refreshing.Store(false)
		close(done)
	}()
	return done
}

// collect takes the replies that have arrived.
func (b *builder) collect() {
	for len(b.replies) > 0 {
		b.take(<-b.replies)
	}
}

// take keeps a reply. After a failure the last report stays, until it is too old.
func (b *builder) take(r received) {
	b.asking = b.asking.Without(r.from)
	if r.err == nil {
		b.reports[r.from], b.lastGuests[r.from] = r, r.Guests.Guests
	}
}

// build publishes a snapshot. Its error is node.ErrStopping.
func (b *builder) build() error {
	b.collect()
	snapshot := &v1.Snapshot{}
	var at time.Time
	if err := b.node.Inspect(func(n *node.Snapshot) {
		select {
		case <-b.noticed: // this snapshot has it
		default:
		}
		at = time.Now()
		b.heard, _ = n.Reach()
		for id, r := range b.reports {
			if !b.heard.Has(id) || at.Sub(r.at) > maxReportAge {
				delete(b.reports, id)
			}
		}
		snapshot.Status = b.cfg.Status.Cached()
		snapshot.Links, snapshot.Guests = b.links(n), b.guests(n, snapshot.Status)
	}); err != nil {
		return err
	}
	snapshot.Operations = b.cfg.Operations.Recent(b.heard)
	b.publish(published{snapshot, revisionOf(snapshot), at})
	return nil
}

// revisionOf returns a hash of what a snapshot says about the pool. Unlike a counter, it stays valid when the daemon restarts.
func revisionOf(snapshot *v1.Snapshot) string {
	s := snapshot.Status
	asOf, cursor := s.AsOf, s.Cursor
	s.AsOf, s.Cursor = nil, ""
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(snapshot) // it fails only for text that the API could not send either
	s.AsOf, s.Cursor = asOf, cursor
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:12])
}
