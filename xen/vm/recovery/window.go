package recovery

import "time"

const (
	// chunkBytes is the most that is written to a connection at once.
	chunkBytes = 16 << 10
	// maxWindow fills 1 Gbit/s at a round trip of 130 ms.
	maxWindow = 16 << 20
	// targetDelay is how much a stream may add to the round trip of its link before it slows down.
	targetDelay = 100 * time.Millisecond
)

// window limits the bytes in flight by the delay that they cause, in the manner of LEDBAT (RFC 6817). TCP alone would fill the queue of
// the router in front of a thin link, and the pool's heartbeats would wait in that queue for seconds.
type window struct {
	size           int64
	sent, received int64
	chunks         []chunk       // in flight, oldest first
	base           time.Duration // the round trip without a queue
}

type chunk struct {
	end   int64
	bytes int64
	at    time.Time
	alone bool // nothing else was in flight
}

func newWindow() window { return window{size: 2 * chunkBytes} }

func (w *window) inFlight() int64 { return w.sent - w.received }

// fits reports whether so many bytes, at most chunkBytes, may be sent now.
func (w *window) fits(bytes int) bool { return w.inFlight()+int64(bytes) <= w.size }

func (w *window) send(bytes int, now time.Time) {
	w.chunks = append(w.chunks, chunk{end: w.sent + int64(bytes), bytes: int64(bytes), at: now, alone: w.inFlight() == 0})
	w.sent += int64(bytes)
}

// acknowledge takes the receipt for so many more bytes. The window doubles in a round trip without a queue, and halves in one with a queue.
func (w *window) acknowledge(bytes int64, now time.Time) {
	used := 2*w.inFlight() >= w.size
	for w.received += bytes; len(w.chunks) > 0 && w.chunks[0].end <= w.received; w.chunks = w.chunks[1:] {
		c := w.chunks[0]
		trip := now.Sub(c.at)
		if c.alone || trip < w.base { // a longer route shrinks the window until a chunk travels alone
			w.base = trip
		}
		switch {
		case trip > w.base+targetDelay:
			w.size = max(w.size-c.bytes/2, chunkBytes)
		case used:
			w.size = min(w.size+c.bytes, maxWindow)
		}
	}
}

// pacerBurst is how much unused time a pacer makes up for, so that late timers cost no bandwidth.
const pacerBurst = 20 * time.Millisecond

// pacer keeps a stream within a bandwidth limit.
type pacer struct{ next time.Time }

// delay books so many bytes, and returns how long they have to wait. A limit of 0 is none. It asks for no wait shorter than
// batchTime: the bytes that follow make up for the excess, and need no wake-up of their own.
func (p *pacer) delay(bytes int, bytesPerSecond uint64, now time.Time) time.Duration {
	if bytesPerSecond == 0 {
		return 0
	}
	if earliest := now.Add(-pacerBurst); p.next.Before(earliest) {
		p.next = earliest
	}
	wait := p.next.Sub(now)
	if wait > 0 {
		wait = max(wait, batchTime)
	}
	p.next = p.next.Add(time.Duration(uint64(bytes) * uint64(time.Second) / bytesPerSecond))
	return wait
}
