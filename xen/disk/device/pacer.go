package device

import (
	"cmp"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

// Medium is what lies below the page cache of a Device.
type Medium interface {
	// Flush is Device.Sync without a Pacer.
	Flush() error
	// Completed returns how many requests the disk has completed, whoever made them. It returns zeros if that is not known.
	Completed() (reads, writes uint64)
}

// Pacer bounds what a Device has in the page cache to about a second of its medium's work.
//
// Writes complete at the speed of memory, so without a bound the next flush could take minutes. At half of the limit the Pacer
// starts a flush in the background, and at the limit writes wait for it. The duration of each flush adjusts the limit.
//
// A Device calls BeginWrite and EndWrite around each write, BeginRead and EndRead around each read, and implements Sync and Progress with
// the methods of those names. The zero value is ready for use. Its methods may be called from several goroutines.
type Pacer struct {
	reads atomic.Int32 // under way

	mu      sync.Mutex
	flushed sync.Cond
	limit   load
	open    batch            // written since the last flush began
	dirty   map[int64]uint64 // the blocks of that batch, with a bit for each
	closed  load             // what the running flush writes
	running bool

	writes int // under way
	syncs  int // callers that wait for their turn

	// The kernel reports a failed writeback once, so the failure of a background flush is kept for the next Sync.
	// The next write fails too, because a crash of the program would lose it until then.
	syncFailure, writeFailure error

	progressAt time.Time
	counters   counters
}

// load is work for a medium. Scattered writes cost seeks and long ones cost bandwidth, and neither speed says anything about the other.
type load struct {
	runs   int64 // of adjacent blocks, up to a stretch
	blocks int64
}

func (l load) plus(other load) load    { return load{l.runs + other.runs, l.blocks + other.blocks} }
func (l load) reaches(limit load) bool { return l.runs >= limit.runs || l.blocks >= limit.blocks }

type batch struct {
	load
	began time.Time
}

// backlogTime is the work that the limit stands for.
const backlogTime = time.Second

var (
	// firstLimit suits a hard disk. A faster device outgrows it within a few flushes.
	firstLimit = load{runs: 256, blocks: 32 << 20 / block}
	minLimit   = load{runs: 16, blocks: 1 << 20 / block}
	// maxLimit bounds the flush that finds a device suddenly slower, as when an SSD's cache is full.
	maxLimit = load{runs: 32 << 10, blocks: 512 << 20 / block}
)

func (p *Pacer) lock() {
	p.mu.Lock()
	if p.flushed.L == nil {
		p.flushed.L, p.limit, p.dirty = &p.mu, firstLimit, map[int64]uint64{}
	}
}

// BeginWrite waits until there is room for a write. EndWrite has to follow, unless it returns an error.
func (p *Pacer) BeginWrite() error {
	p.lock()
	defer p.mu.Unlock()
	for p.open.plus(p.closed).reaches(p.limit) {
		p.flushed.Wait()
	}
	if err := p.writeFailure; err != nil {
		p.writeFailure = nil
		return err
	}
	p.writes++
	return nil
}

// EndWrite takes the bytes that the write has left in the page cache.
func (p *Pacer) EndWrite(m Medium, at, size int64) {
	p.lock()
	defer p.mu.Unlock()
	p.writes--
	if size > 0 {
		p.add(at/block, (at+size-1)/block)
		p.flushIfDue(m)
	}
}

// add counts only new blocks. Otherwise a guest that rewrites the same ones would make its device look fast.
func (p *Pacer) add(first, last int64) {
	const perWord = stretch / block
	if p.open.blocks == 0 {
		p.open.began = time.Now()
	}
	for word := first / perWord; word <= last/perWord; word++ {
		from, to := max(first-word*perWord, 0), min(last-word*perWord, perWord-1)
		before := p.dirty[word]
		after := before | ^uint64(0)>>(perWord-1-to+from)<<from
		p.dirty[word] = after
		p.open.runs += countRuns(after) - countRuns(before)
		p.open.blocks += int64(bits.OnesCount64(after &^ before))
	}
}

func countRuns(word uint64) int64 { return int64(bits.OnesCount64(word &^ (word << 1))) }

// BeginRead reports whether other reads are under way.
func (p *Pacer) BeginRead() (others bool) { return p.reads.Add(1) > 1 }

// EndRead follows BeginRead.
func (p *Pacer) EndRead() { p.reads.Add(-1) }

// Sync implements Device.Sync. Flushes do not overlap, so none can take the error that is due to another.
func (p *Pacer) Sync(m Medium) error {
	p.lock()
	defer p.mu.Unlock()
	p.syncs++
	for p.running {
		p.flushed.Wait()
	}
	p.syncs--
	err := p.flush(m, p.closeBatch())
	err = cmp.Or(p.syncFailure, err)
	p.syncFailure, p.writeFailure = nil, nil
	p.flushIfDue(m)
	return err
}

func (p *Pacer) flushIfDue(m Medium) {
	halfFull := p.open.plus(p.open.load).reaches(p.limit)
	if !halfFull || p.running || p.syncs > 0 {
		return
	}
	b := p.closeBatch()
	go func() {
		p.lock()
		defer p.mu.Unlock()
		if err := p.flush(m, b); err != nil {
			p.syncFailure, p.writeFailure = err, err
		}
		p.flushIfDue(m)
	}()
}

// closeBatch returns what the flush that begins now has to write.
func (p *Pacer) closeBatch() batch {
	b := p.open
	p.open, p.closed, p.running = batch{}, b.load, true
	if int64(len(p.dirty)) > firstLimit.runs {
		p.dirty = map[int64]uint64{} // an idle device should not keep the memory
	}
	clear(p.dirty)
	return b
}

// flush releases the lock meanwhile.
func (p *Pacer) flush(m Medium, b batch) error {
	p.mu.Unlock()
	began := time.Now()
	err := m.Flush()
	ended := time.Now()
	p.mu.Lock()
	if err == nil && b.blocks > 0 {
		if substantial := b.plus(b.load).reaches(p.limit); substantial {
			p.progressAt = ended // the only evidence where there are no counters
		}
		p.adjust(b.load, ended.Sub(began), ended.Sub(b.began))
	}
	p.closed, p.running = load{}, false
	p.flushed.Broadcast()
	return err
}

// adjust follows a flush that took some time, and whose oldest write had an age at its end.
//
// The limit grows by the age, because the kernel may have written old data before the flush. It also stays near what was really
// written, because a controller's cache takes a small batch much faster than a large one.
func (p *Pacer) adjust(written load, took, age time.Duration) {
	next := func(limit, written, least, most int64) int64 {
		if took > backlogTime {
			return max(least, int64(float64(limit)*backlogTime.Seconds()/took.Seconds()))
		}
		// A batch fills while the one before it is flushed, so a busy medium spends half of its age on it.
		work := max(took, age/2, backlogTime/4)
		return min(most, max(limit, int64(float64(written)*backlogTime.Seconds()/work.Seconds())))
	}
	p.limit.runs = next(p.limit.runs, written.runs, minLimit.runs, maxLimit.runs)
	p.limit.blocks = next(p.limit.blocks, written.blocks, minLimit.blocks, maxLimit.blocks)
}
