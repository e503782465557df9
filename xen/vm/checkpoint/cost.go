package checkpoint

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// costWindow is how far back the figures in a Status reach.
const costWindow = time.Minute

// cost records what a guest's checkpoints have cost lately. It is safe for concurrent use, and the zero value is empty.
type cost struct {
	mu      sync.Mutex
	began   time.Time             // of the first record; zero: there is none
	seconds []costSecond          // those within the window in which something happened, the oldest first
	pauses  map[time.Duration]int // the sum of theirs
}

// costSecond is the record of one second.
type costSecond struct {
	began     time.Time
	bytes     int64
	throttled time.Duration
	fallbacks int
	pauses    map[time.Duration]int // how many checkpoints had each pause, rounded
}

func (c *cost) addCheckpoint(pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pause = roundPause(pause)
	c.present().pauses[pause]++
	c.pauses[pause]++
}

// roundPause keeps two significant digits, which bounds the record however many checkpoints there are.
func roundPause(pause time.Duration) time.Duration {
	unit := time.Duration(1)
	for pause/unit >= 100 {
		unit *= 10
	}
	return pause.Round(unit)
}

func (c *cost) addBytes(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.present().bytes += int64(n)
}

func (c *cost) addThrottled(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.present().throttled += d
}

func (c *cost) addFallback() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.present().fallbacks++
}

func (c *cost) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.began, c.seconds, c.pauses = time.Time{}, nil, nil
}

// present returns the record of the present second. mu is held.
func (c *cost) present() *costSecond {
	now := time.Now()
	if c.began.IsZero() {
		c.began, c.pauses = now, map[time.Duration]int{}
	}
	if n := len(c.seconds); n == 0 || now.Sub(c.seconds[n-1].began) >= time.Second {
		c.expire(now)
		c.seconds = append(c.seconds, costSecond{began: now, pauses: map[time.Duration]int{}})
	}
	return &c.seconds[len(c.seconds)-1]
}

// expire drops the seconds that have left the window. mu is held.
func (c *cost) expire(now time.Time) {
	for ; len(c.seconds) > 0 && now.Sub(c.seconds[0].began) > costWindow; c.seconds = c.seconds[1:] {
		for pause, n := range c.seconds[0].pauses {
			if c.pauses[pause] -= n; c.pauses[pause] == 0 {
				delete(c.pauses, pause)
			}
		}
	}
}

// fill sets the figures of a Status.
func (c *cost) fill(s *Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.expire(now); len(c.seconds) == 0 {
		return
	}
	var bytes int64
	var throttled time.Duration
	for _, second := range c.seconds {
		bytes, throttled = bytes+second.bytes, throttled+second.throttled
		s.Fallbacks += second.fallbacks
	}
	checkpoints, median := countAndMedian(c.pauses)
	span := min(max(now.Sub(c.began), time.Second), costWindow).Seconds()
	s.Pause, s.CheckpointsPerSecond = median, float64(checkpoints)/span
	s.BytesPerSecond, s.ThrottledShare = float64(bytes)/span, min(throttled.Seconds()/span, 1)
}

func countAndMedian(histogram map[time.Duration]int) (count int, median time.Duration) {
	for _, n := range histogram {
		count += n
	}
	below := 0
	for _, value := range slices.Sorted(maps.Keys(histogram)) {
		if below += histogram[value]; 2*below >= count {
			return count, value
		}
	}
	return 0, 0
}

// meteredConn counts what is written to a connection.
type meteredConn struct {
	net.Conn
	cost *cost
}

func (c meteredConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.cost.addBytes(n)
	return n, err
}
