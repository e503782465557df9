package try

import (
	"sync"
	"time"
)

// ClientState is what the client of a guest has seen.
type ClientState struct {
	VM string `json:"vm"`
	// Acknowledged is how many writes the guest has confirmed, and Lost how many of those it did not have later.
	Acknowledged uint64 `json:"acknowledged"`
	Lost         uint64 `json:"lost"`
	// LongestPauseSeconds is the longest wait for a reply since the last power cut, including one that still lasts.
	LongestPauseSeconds float64 `json:"longestPauseSeconds"`
}

// client has a guest increment a counter, one request at a time. A request that is repeated may be counted twice, so the counter can
// skip a value. But it falls back only if the guest has lost an acknowledged write.
type client struct {
	mu      sync.Mutex
	state   ClientState
	count   uint64    // the last one that the guest confirmed
	waiting time.Time // since when a request is open; zero: none is
}

func (p *Pool) startClients() {
	for _, g := range standardGuests {
		c := &client{state: ClientState{VM: g.Name}}
		if writesToDisk(g.Name) {
			p.clients = append(p.clients, c)
		}
		p.workers.Go(func() {
			for sleep(p.ctx, g.interval) == nil {
				c.sent(time.Now())
				if count, err := p.guests.Count(p.ctx, g.Name); err == nil {
					c.acknowledged(count, time.Now())
				}
			}
		})
	}
}

func (c *client) sent(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = now
}

func (c *client) acknowledged(count uint64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if count <= c.count {
		c.state.Lost += c.count - count + 1
	}
	c.state.Acknowledged++
	c.state.LongestPauseSeconds = c.longestPause(now)
	c.count, c.waiting = count, time.Time{}
}

// longestPause includes the open request. mu is held.
func (c *client) longestPause(now time.Time) float64 {
	if c.waiting.IsZero() {
		return c.state.LongestPauseSeconds
	}
	return max(c.state.LongestPauseSeconds, now.Sub(c.waiting).Seconds())
}

func (c *client) resetPause() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.LongestPauseSeconds = 0
}

func (c *client) report(now time.Time) ClientState {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.state
	state.LongestPauseSeconds = c.longestPause(now)
	return state
}
