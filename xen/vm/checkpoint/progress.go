package checkpoint

import (
	"sync/atomic"
	"time"
)

// progress is how far the first copy of a guest's memory is. The worker updates it, the loop reads it.
type progress struct{ all, done, began atomic.Int64 } // pages, and when in nanoseconds of the clock

// begin says how many pages there are to copy; 0: no copy is under way.
func (p *progress) begin(all int) {
	p.done.Store(0)
	p.began.Store(time.Now().UnixNano())
	p.all.Store(int64(all))
}

// add counts pages that were copied. It reports whether they take the copy past its half.
func (p *progress) add(pages int) (half bool) {
	done, all := p.done.Add(int64(pages)), p.all.Load()
	return 2*done >= all && 2*(done-int64(pages)) < all
}

// percent returns how much is copied. It stays below 100 while dirtied pages are sent again.
func (p *progress) percent() (percent uint32, underWay bool) {
	all := p.all.Load()
	if all == 0 {
		return 0, false
	}
	return uint32(min(99, 100*p.done.Load()/all)), true
}

// remaining estimates how long the copy still takes; 0: it is too early to tell.
func (p *progress) remaining() time.Duration {
	all, done, since := p.all.Load(), p.done.Load(), time.Since(time.Unix(0, p.began.Load()))
	if done == 0 || done >= all || since < estimateAfter {
		return 0
	}
	return time.Duration(float64(since) * float64(all-done) / float64(done))
}

// estimateAfter is how long a copy has to run before its speed is meaningful.
const estimateAfter = 2 * time.Second
