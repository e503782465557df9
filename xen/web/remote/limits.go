package remote

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// The limits that docs/reference/sizes.md states. They protect a daemon whose first job is to run VMs.
const (
	maxHeaderBytes        = 32 << 10 // browsers send the cookies of other services on the same address too
	maxBodyBytes          = 256 << 10
	maxAnonymousBodyBytes = 4 << 10
	maxStreams            = 32 // requests on one HTTP/2 connection
	// receiveWindowBytes is what an upload can send in one round trip. It is the most that package http allows.
	receiveWindowBytes = 4<<20 - 1

	headerTimeout = 10 * time.Second // and for the TLS handshake
	bodyTimeout   = 30 * time.Second
	answerTimeout = 10 * time.Minute
	idleTimeout   = 2 * time.Minute
	closeTimeout  = 200 * time.Millisecond

	// maxBuckets bounds the memory of one rate limit.
	maxBuckets = 4096
)

type limits struct {
	connections gate // by address
	anonymous   gate // requests under way without a log-in, by address
	requests    gate // requests under way, by user
	hashes      gate // requests that wait for a password's hash, by address

	addressRate, userRate buckets
	failedLogIns          buckets // by address
	// logIns counts links too, by user. Each is an event, and a viewer must not be able to push the history out.
	logIns buckets
	// wrongCodes is by user. Wrong passwords have no such limit, because a stranger could lock a user out with it.
	wrongCodes buckets
	// failureEvents keeps strangers from pushing the history out.
	failureEvents rate.Sometimes
}

func newLimits() *limits {
	return &limits{
		connections: gate{total: 256, each: 32},
		anonymous:   gate{total: 256, each: 64},
		requests:    gate{total: 256, each: 64},
		hashes:      gate{total: 128, each: 2},

		addressRate:   buckets{rate: 100, burst: 400},
		userRate:      buckets{rate: 50, burst: 200},
		failedLogIns:  buckets{rate: rate.Every(6 * time.Second), burst: 10},
		logIns:        buckets{rate: rate.Every(5 * time.Minute), burst: 30},
		wrongCodes:    buckets{rate: rate.Every(10 * time.Minute), burst: 5},
		failureEvents: rate.Sometimes{Interval: time.Hour},
	}
}

// gate limits how many things are open at once, in total and for each key.
type gate struct {
	total, each int

	mu    sync.Mutex
	open  int
	byKey map[string]int
}

func (g *gate) enter(key string) (leave func(), ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open >= g.total || g.byKey[key] >= g.each {
		return nil, false
	}
	if g.byKey == nil {
		g.byKey = map[string]int{}
	}
	g.open++
	g.byKey[key]++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.open--
		if g.byKey[key]--; g.byKey[key] == 0 {
			delete(g.byKey, key)
		}
	}, true
}

// buckets has a token bucket for each key.
type buckets struct {
	rate  rate.Limit
	burst int

	mu    sync.Mutex
	byKey map[string]*rate.Limiter
}

func (b *buckets) of(key string) *rate.Limiter {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bucket := b.byKey[key]; bucket != nil {
		return bucket
	}
	// Starting over gives everybody one more burst, which gains nothing for somebody who has thousands of addresses anyway.
	if b.byKey == nil || len(b.byKey) >= maxBuckets {
		b.byKey = map[string]*rate.Limiter{}
	}
	b.byKey[key] = rate.NewLimiter(b.rate, b.burst)
	return b.byKey[key]
}
