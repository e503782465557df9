// Package intentlog keeps beside a copy of a disk what has to survive a loss of power. The write intent is which extents
// may differ from the other copy. The change record is which ones a copy at another place may lack. It is also how
// often the copy promised that something is durable.
//
//	┌──────┬───────────────┬───────────────┐
//	│ head │ log, area 0   │ log, area 1   │   one is in use; it begins with everything that is known
//	└──────┴───────────────┴───────────────┘
//
// Each change is a record behind the others. When an area is full, the other one begins with a new summary. Jobs are done in the order in which they
// come; those that wait for durability share a sync.
package intentlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
)

// State is what is known of a copy.
type State struct {
	// Marked are the extents that may differ from the other copy, Changed those that a copy at another place may lack.
	Marked, Changed model.Bitmap
	// DurabilityCount is how many records were called durable.
	DurabilityCount uint64
	// Lost says that the copy was found to lack what it had promised, and that the pool does not count on it again yet.
	Lost bool
	// Clean says that the copy was closed and has not been opened since: what belongs to it is as complete as the copy. Blind are the extents of
	// which that is not so.
	Clean bool
	Blind model.Bitmap
	// Unrecorded says that the log was found as a release left it that does not keep the copy's record.
	Unrecorded bool
	// Opening identifies the last use of the copy. It is 0 for a new log, and after a release without digests has written to it.
	Opening uint64
}

// Log is the open log of one copy. Its methods may be called from several goroutines.
type Log struct {
	d    device.Device
	head Head

	mu      sync.Mutex
	durable uint64 // so many records are
	state   State  // with all jobs that are done
	queue   []job
	more    *sync.Cond
	ended   bool
	done    chan struct{}

	// These belong to the worker.
	area   int
	serial uint64
	at     int64 // where the next record of the area goes
	buffer []byte
	stays  bool  // nothing is forgotten before the copy is opened anew: what had to be durable for that may never be
	untold error // why, until somebody waits who can be told
}

// job is one change. then is called when it is durable; without it nobody waits.
type job struct {
	kind kind
	body []byte
	// before is done first: it makes durable what the record says.
	before func() error
	then   func(error)
	// bystander says that then does not act on a failure, so that one of before is kept for whoever does.
	bystander bool
}

// Create begins the log of a new copy, all of which differs from any other. Until it returns there is no copy.
func Create(d device.Device, head Head) (*Log, error) {
	s := State{Marked: model.NewBitmap(int(head.Extents)), Changed: model.NewBitmap(int(head.Extents))}
	s.Marked.Fill(int(head.Extents))
	return create(d, head, s)
}

// Grow begins the log of a copy that has got more extents, with what was known of it. The new ones are as good as equal
// on all copies.
func Grow(d device.Device, head Head, known State) (*Log, error) {
	for _, set := range []*model.Bitmap{&known.Marked, &known.Changed, &known.Blind} {
		more := model.NewBitmap(int(head.Extents))
		copy(more, *set)
		*set = more
	}
	return create(d, head, known)
}

func create(d device.Device, head Head, known State) (*Log, error) {
	m := &Log{d: d, head: head, state: known}
	if d.Size() < head.Bytes() {
		return nil, fmt.Errorf("the copy's write-intent log: %w: %d bytes of %d", device.ErrSize, d.Size(), head.Bytes())
	}
	if _, err := d.WriteAt(make([]byte, HeadBytes), 0); err != nil {
		return nil, err
	}
	if err := d.Sync(); err != nil { // what was there is void before anything of the new one is there
		return nil, err
	}
	if _, err := d.WriteAt(make([]byte, head.Bytes()-HeadBytes), HeadBytes); err != nil { // else its records would count again behind this head
		return nil, err
	}
	if err := m.begin(1); err != nil {
		return nil, err
	}
	if _, err := d.WriteAt(head.encode(), 0); err != nil {
		return nil, err
	}
	if err := d.Sync(); err != nil {
		return nil, err
	}
	m.start()
	return m, nil
}

// Open reads the log of a copy, and writes nothing before it is asked to. What it read may be in the kernel's memory alone, after a sync that failed:
// with the first record everything is written anew. ErrNone: there is none.
func Open(d device.Device) (*Log, error) {
	m := &Log{d: d}
	var err error
	if m.head, err = ReadHead(d); err != nil {
		return nil, err
	}
	if d.Size() < m.head.Bytes() {
		return nil, fmt.Errorf("%w: it ends after %d bytes of %d", ErrDamaged, d.Size(), m.head.Bytes())
	}
	if err := m.read(); err != nil {
		return nil, err
	}
	m.at = m.head.areaBytes() // the next record begins another area
	m.start()
	return m, nil
}

// Head returns what the copy is.
func (m *Log) Head() Head { return m.head }

// State returns what is known now. The sets are copies.
func (m *Log) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.state
	s.Marked, s.Changed, s.Blind = s.Marked.Clone(), s.Changed.Clone(), s.Blind.Clone()
	return s
}

// DurabilityCount returns how many records were called durable.
func (m *Log) DurabilityCount() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.durable
}

// Intend records that the extents from first to last are about to be written. then is called when that is durable, or failed.
func (m *Log) Intend(first, last uint32, then func(error)) {
	m.add(job{kind: intent, body: appendRange(nil, first, last), then: then})
}

// IntendAll does so for a set of extents.
func (m *Log) IntendAll(set model.Bitmap, then func(error)) {
	m.add(job{kind: intent, body: appendSet(nil, set), then: then})
}

// Forget takes extents out of the write intent, as recorded by what came before, and puts them into the change record.
// before makes durable what has to be so by then.
func (m *Log) Forget(set model.Bitmap, before func() error) {
	m.add(job{kind: forget, body: appendSet(nil, set), before: before})
}

// Settle returns when all that was asked for is recorded durably, or has failed.
func (m *Log) Settle() {
	_ = m.wait(job{kind: forget, body: appendSet(nil, nil), bystander: true})
}

// Change puts an extent into the change record. then is called when that is durable.
func (m *Log) Change(extent uint32, then func(error)) {
	m.add(job{kind: change, body: appendRange(nil, extent, extent), then: then})
}

// Unchange takes extents out of the change record.
func (m *Log) Unchange(set model.Bitmap) { m.add(job{kind: unchange, body: appendSet(nil, set)}) }

// Lose records that the copy lacks what it had promised, Trust that the pool counts on it again.
func (m *Log) Lose() { m.add(job{kind: lose}) }
func (m *Log) Trust() { // durably: else a person might have to say so again
	m.add(job{kind: trust, then: func(error) {}, bystander: true})
}

// NewOpening draws another State.Opening, and returns it. It must come before the first record, with which it becomes durable.
func (m *Log) NewOpening() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Opening = rand.Uint64() | 1<<63
	m.at = m.head.areaBytes() // only a summary has it
	return m.state.Opening
}

// Begin records that the copy is in use. Rest records that it is not, and that what belongs to it is complete but for the extents
// in blind.
func (m *Log) Begin() error { return m.wait(job{kind: inUse}) }
func (m *Log) Rest(blind model.Bitmap) error {
	return m.wait(job{kind: clean, body: appendSet(nil, blind)})
}

func (m *Log) wait(j job) error {
	failure := make(chan error, 1)
	j.then = func(err error) { failure <- err }
	m.add(j)
	return <-failure
}

// errClosed is told to whoever comes too late.
var errClosed = errors.New("the copy is closed")

func (m *Log) add(j job) {
	m.mu.Lock()
	if !m.ended {
		m.queue = append(m.queue, j)
		m.more.Signal()
		m.mu.Unlock()
		return
	}
	m.mu.Unlock()
	if j.then != nil {
		j.then(errClosed)
	}
}

func (m *Log) start() {
	m.more, m.done = sync.NewCond(&m.mu), make(chan struct{})
	go m.work()
}

// Close ends the log when everything is done that was asked for.
func (m *Log) Close() error { return errors.Join(m.Detach(), m.d.Close()) }

// Detach does so too, and leaves the device open.
func (m *Log) Detach() error {
	m.mu.Lock()
	m.ended = true
	m.more.Signal()
	m.mu.Unlock()
	<-m.done
	return nil
}

// work does the jobs, all that wait at once.
func (m *Log) work() {
	defer close(m.done)
	var jobs []job
	for {
		m.mu.Lock()
		for len(m.queue) == 0 && !m.ended {
			m.more.Wait()
		}
		jobs, m.queue = m.queue, jobs[:0]
		m.mu.Unlock()
		if len(jobs) == 0 {
			return
		}
		err := m.do(jobs)
		for i := range jobs {
			if jobs[i].then != nil {
				jobs[i].then(err)
			}
			jobs[i] = job{}
		}
	}
}

// do writes records and makes them durable if somebody waits. After an error it is not known what the device has. So the next records begin another area,
// with everything: a disk that works again takes them.
func (m *Log) do(jobs []job) error {
	err := m.write(jobs)
	if err != nil {
		m.at = m.head.areaBytes()
	} else if slices.ContainsFunc(jobs, func(j job) bool { return j.then != nil && !j.bystander }) {
		err, m.untold = m.untold, nil
	}
	if err != nil {
		return fmt.Errorf("write the write-intent log: %w", err)
	}
	return nil
}

func (m *Log) write(jobs []job) error {
	b, awaited := m.buffer[:0], false
	for i := range jobs {
		j := &jobs[i]
		if j.before != nil && !m.stays {
			m.untold = j.before()
			m.stays = m.untold != nil
		}
		if j.before != nil && m.stays {
			continue
		}
		awaited = awaited || j.then != nil
		b = appendRecord(b, m.serial, j.kind, j.body)
		m.mu.Lock()
		m.state.apply(j.kind, j.body, int(m.head.Extents))
		m.mu.Unlock()
	}
	m.buffer = b
	if m.at+int64(len(b)) > m.head.areaBytes() {
		return m.begin(m.serial + 1) // its summary has them
	}
	if _, err := m.d.WriteAt(b, m.head.areaAt(m.area)+m.at); err != nil {
		return err
	}
	m.at += int64(len(b))
	if !awaited {
		return nil
	}
	if err := m.d.Sync(); err != nil {
		return err
	}
	m.noteDurable()
	return nil
}

// noteDurable notes that all records so far are durable.
func (m *Log) noteDurable() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.durable = m.state.DurabilityCount
}
