package daemon

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/buffer"
	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/disk/sums"
)

// frontend is a guest's way to its disks: for each an export on a socket of this host, which the guest's device is a client of. It belongs to the loop.
//
//	client ──► call ──► waiting ── the instance is served ──► engine ──► complete ──► client
type frontend struct {
	s      *storage
	ctx    context.Context
	cancel context.CancelFunc
	serves bool // the engine takes requests of the instance

	exports   []*nbd.Export // of each disk
	listeners []net.Listener

	habit   habit
	flushed []bool // by disk: the guest has sent a flush
	next    uint64
	calls   map[uint64]*call

	discards      []*call       // those among the calls, oldest first
	discardPause  time.Duration // that discards owe to their rate limit
	discardPaused bool
}

// call is a request of the guest. The engine hears of it in pieces, because a request may be large.
type call struct {
	request *nbd.Request
	data    sums.Data // of a write; the call holds their lease until the guest has its answer
	alone   bool      // the guest seems to ask for one thing after the other
	pieces  []piece
	left    int
	failed  bool
	over    atomic.Bool // the guest has its answer
	read    [][]byte    // by piece
}

// piece is what the engine takes for one request.
type piece struct {
	io   model.IO
	at   int // where its data are among those of the request
	done bool
}

const (
	// pieceBytes is the most that the engine hears of at once. At level ft, and while a copy is brought up to date, the guest may be 256 writes ahead of the
	// other home, which have room so.
	pieceBytes = room / 256
	// largePiece is the same for a guest that is never ahead. Each piece wakes both hosts.
	largePiece = 1 << 20
)

// largest returns how large the pieces of a request may be for a VM.
func largest(c *pool.Config) int64 {
	if c.Level == model.LevelNone || c.Level != model.LevelFT && c.InSync == c.Homes {
		return largePiece
	}
	return pieceBytes
}

// underway is how many bytes the requests of a guest may take that have no answer yet.
const underway = 32 << 20

func (s *storage) newFrontend() *frontend {
	f := &frontend{s: s, calls: map[uint64]*call{}, flushed: make([]bool, len(s.disks))}
	f.ctx, f.cancel = context.WithCancel(s.v.d.ctx)
	together := nbd.NewRoom(underway)
	for i := range s.disks {
		f.offer(i, together)
	}
	return f
}

// offer offers one of the disks.
func (f *frontend) offer(which int, together *nbd.Room) {
	s, d := f.s, &f.s.disks[which]
	e := &nbd.Export{Name: d.name, Size: d.size, SectorSize: d.properties.SectorSize, Trim: d.properties.Discard, Room: together, Readers: &s.v.d.readers}
	f.exports = append(f.exports, e)
	listen := s.v.d.cfg.ListenDisk
	if listen == nil {
		listen = listenUnix
	}
	l, err := listen(d.socket)
	if err != nil {
		s.v.failed("offer the guest its disk", err)
		return
	}
	f.listeners = append(f.listeners, l)
	e.Handle = func(r *nbd.Request, alone bool) {
		c := &call{request: r, alone: alone, data: sums.Summed(r.Offset, r.Data)} // beside the loop, and while the processor's cache has them
		if r.Op == nbd.Write {
			c.data.Lease = buffer.NewLease(r.Data)
		}
		ask, from := func() { f.ask(which, c) }, many
		if alone {
			from = idle
		}
		if !s.late.keep(ask) && !s.v.d.callFrom(ask, from) {
			r.Reply(net.ErrClosed)
		} else if alone && r.Op == nbd.Write {
			s.v.d.net.Await(c.over.Load)
		}
	}
	go f.accept(l, e)
}

// listenUnix listens on a Unix socket, in place of one that an earlier daemon left.
func listenUnix(path string) (net.Listener, error) {
	_ = os.Remove(path)
	return net.Listen("unix", path)
}

// acceptRetry is the pause after a failed accept.
const acceptRetry = 100 * time.Millisecond

// accept serves the clients of an export until the listener is closed. Other errors, such as EMFILE, are transient.
func (f *frontend) accept(l net.Listener, e *nbd.Export) {
	for failing := false; ; {
		conn, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err == nil:
			go func() { f.s.v.failed("serve the guest's disk", e.Serve(f.ctx, conn)) }()
		default:
			if !failing {
				f.s.v.failed("accept a client of the guest's disk; retrying", err)
			}
			time.Sleep(acceptRetry)
		}
		failing = err != nil
	}
}

// operations are what the engine calls a client's.
var operations = [...]model.IOOp{nbd.Read: model.OpRead, nbd.Write: model.OpWrite, nbd.Flush: model.OpFlush, nbd.Trim: model.OpWrite}

// ask takes a request for one of the disks.
func (f *frontend) ask(which int, c *call) {
	r := c.request
	if f.calls == nil { // it is closed
		r.Reply(net.ErrClosed)
		return
	}
	if i := f.s.v.instance; r.Op == nbd.Read && (i == nil || i.being.Load()) {
		f.look(which, r)
		return
	}
	if r.Op == nbd.Trim && f.s.ignoresDiscards() {
		r.Reply(nil)
		return
	}
	writes := operations[r.Op] == model.OpWrite
	if writes {
		f.s.requests.forget(f.s.v.d.node.Oldest(f.s.v.id)) // else a busy guest's earlier writes would fill their room
		f.s.v.at(api.StageWriteIssued)
	}
	config := f.s.v.d.node.Pool().VM(f.s.v.id)
	through, expected, most := f.writesThrough(which, r), f.habit.durable(r), largest(&config)
	durable := writes && (through || expected || r.FUA)
	if r.Op == nbd.Trim {
		most, f.discards = discardPiece, append(f.discards, c)
	}
	for at := 0; at < r.Length || len(c.pieces) == 0; { // a flush is one piece without data
		f.next++
		p := piece{io: model.IO{ID: f.next, Op: operations[r.Op], FUA: durable}, at: at}
		if r.Length > 0 {
			place, together := layout.Place(f.s.parts, which, r.Offset+int64(at))
			n := int(min(together, most, int64(r.Length-at)))
			p.io.Sector, p.io.Count = uint64(place)/disk.Sector, uint32(n/disk.Sector)
			at += n
		}
		c.pieces = append(c.pieces, p)
		f.calls[p.io.ID] = c
	}
	if c.left = len(c.pieces); r.Op == nbd.Read {
		c.read = make([][]byte, c.left)
	}
	if f.serves {
		f.tell(c)
	}
}

// look reads what is on this host for whoever makes the domain: a boot loader, or the device model. For a twin that may be old, and it is blank while
// there is no copy. Every other failure is an error: a guest must not boot from zeros.
func (f *frontend) look(which int, r *nbd.Request) {
	data, parts, standby := make([]byte, r.Length), f.s.parts, f.s.v.instance == nil
	outcome := f.s.always(func(c *disk.Copy) error {
		for at := 0; at < r.Length; {
			place, together := layout.Place(parts, which, r.Offset+int64(at))
			n := int(min(together, int64(r.Length-at)))
			if err := c.Read(uint64(place)/disk.Sector, data[at:at+n]); err != nil {
				return err
			}
			at += n
		}
		return nil
	})
	go func() {
		if err := <-outcome; err != nil && !(standby && errors.Is(err, errNotOpen)) {
			f.s.v.failed("read the disk while the domain is created", err)
			r.Reply(errDisk)
			return
		}
		r.Reply(nil, data)
	}()
}

// tell tells the engine of a request.
func (f *frontend) tell(c *call) {
	if c.request.Op == nbd.Trim {
		f.tellDiscard()
		return
	}
	for i := range c.pieces {
		if p := &c.pieces[i]; !p.done {
			f.s.v.d.step(&model.Event{Kind: model.EventRequest, VM: f.s.v.id, IO: p.io})
		}
	}
}

// serve has the engine hear of every request that waits.
func (f *frontend) serve() {
	f.serves = true
	var last *call // the pieces of a call have consecutive numbers, and any of them may be complete
	for _, id := range slices.Sorted(maps.Keys(f.calls)) {
		if c := f.calls[id]; c != nil && c != last {
			last = c
			f.tell(c)
		}
	}
}

// written returns the data of a write that the guest waits for.
func (f *frontend) written(id uint64) sums.Data {
	c := f.calls[id]
	if c == nil || c.request.Op != nbd.Write {
		return sums.Data{Discard: c != nil && c.request.Op == nbd.Trim}
	}
	p := &c.pieces[id-c.pieces[0].io.ID]
	return c.data.Part(p.at, int(p.io.Count)*disk.Sector)
}

// only reports whether the guest waits for a piece and nothing else, and is not expected to ask for more meanwhile.
func (f *frontend) only(id uint64) bool {
	return f != nil && len(f.calls) == 1 && f.calls[id] != nil && f.calls[id].alone
}

// errDisk is told to a guest of which no copy could do what it wanted.
var errDisk = errors.New("no copy of the disk can do that")

// complete answers the guest.
func (f *frontend) complete(e *model.Effect) {
	c := f.calls[e.IO.ID]
	if c == nil {
		return
	}
	delete(f.calls, e.IO.ID)
	n := e.IO.ID - c.pieces[0].io.ID
	p := &c.pieces[n]
	p.done = true
	if e.Flags.Has(model.FlagError) {
		c.failed = true
	} else if c.request.Op == nbd.Read {
		c.read[n] = f.s.answers.take(0, e.ID).Bytes
		c.failed = c.failed || len(c.read[n]) != int(p.io.Count)*disk.Sector
	}
	if c.left--; c.request.Op == nbd.Trim {
		f.discarded(&p.io)
	}
	if c.left > 0 {
		return
	}
	c.over.Store(true)
	c.data.Lease.Release()
	switch {
	case !c.failed && c.request.Op == nbd.Write:
		f.s.v.d.written = append(f.s.v.d.written, c.request)
	case !c.failed:
		c.request.Reply(nil, c.read...)
	case c.request.Op == nbd.Flush:
		c.request.Reply(net.ErrClosed)
		f.s.cannotFlush()
	default:
		c.request.Reply(errDisk)
	}
}

// cannotFlush ends a guest whose flush no copy could do: to it that is a loss of power, which it is made for. An error is no way to tell it. Linux's
// blkfront takes a failed flush for done, and asks for no other one until it boots.
func (s *storage) cannotFlush() {
	s.withdraw() // a later flush may succeed, although what this one was about is lost
	d, name, i := s.v.d, s.v.definition.Name, s.v.instance
	d.operators.say(warning, "flush-failed", name, d.memberName(d.cfg.Engine.ID),
		"The only copy of %s could not make its writes durable. So it is ended, and boots when a disk works again, with all that it had flushed before. Look at the disk.", name)
	if i != nil {
		d.soon(i.die)
	}
}

// close hangs up. What the instance wanted may happen or not, and nobody tells it.
func (f *frontend) close() {
	f.cancel()
	for _, l := range f.listeners {
		_ = l.Close() // now: it removes the socket's name, which the next frontend has a moment later
	}
	f.serves = false
	for _, c := range f.calls {
		if !c.over.Swap(true) {
			c.request.Reply(net.ErrClosed)
		}
	}
	f.calls = nil
}
