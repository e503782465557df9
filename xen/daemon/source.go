package daemon

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/replica"
	"holdfast/xen/state"
)

// source is the way of an instance's state to the other home. It belongs to the VM's worker, but for the sender, which the loop
// ends when the partner is of no use any more.
type source struct {
	guest     hypervisor.Source // nil: not begun
	pages     state.Pages
	twin      uint64        // the twin that has the guest's memory, but for lacks and what the guest changed since; 0: none
	lacks     []state.Frame // pages of which it is not certain that the twin has them
	mostDirty int           // changed pages above which a round of the first copy ends early; 0: it does not
	link      atomic.Int32  // the network that the next connection takes
	capturing atomic.Bool   // the guest stands still, or is about to, for a checkpoint
	copying   progress
	buffers   sendBuffers
	throttle  throttle

	mu     sync.Mutex
	sender *replica.Sender
	sent   model.Epoch // the checkpoint whose parts are under way and whose message is not
}

// use replaces the way to the other home.
func (s *source) use(sender *replica.Sender) {
	s.mu.Lock()
	old := s.sender
	s.sender, s.sent = sender, 0
	s.mu.Unlock()
	if old != nil {
		old.Close()
	}
}

// cancel ends what is on its way, from the loop.
func (s *source) cancel() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sender != nil {
		go s.sender.Close()
	}
}

// stopSending ends a copy for which nobody waits any more: the guest runs freely, and the memory is returned. Its changes are still logged.
func (i *instance) stopSending() {
	s := &i.source
	s.throttle.set(nil)
	s.use(nil)
	s.releaseBuffers()
}

func (i *instance) closeSource() {
	i.stopSending()
	i.source.buffers.close()
	i.closeTwin()
	if i.source.guest != nil {
		i.v.failed("end the captures", i.source.guest.Close())
		i.source.guest, i.source.twin = nil, 0 // what changes from now on nobody notes
	}
}

// precopy begins the first copy for a session, or ends everything that is on its way in it.
func (v *vm) precopy(e *model.Effect) {
	i := v.instance
	if i == nil || !i.ready {
		return
	}
	if !e.Flags.Has(model.FlagOn) {
		i.source.mu.Lock()
		if s := i.source.sender; s != nil && s.Session() == e.Session {
			go s.Close() // it may just be connecting
		}
		i.source.mu.Unlock()
		v.worker.add(i.stopSending) // no EffectPass follows if the pair goes on with barriers
		return
	}
	i.copied = true
	session, node := e.Session, e.Node
	i.source.link.Store(int32(v.d.node.StreamWay(node, e.Link)))
	v.worker.add(func() {
		if i.ctx.Err() != nil {
			return
		}
		err := i.begin(session, node)
		if err != nil {
			i.stopSending()
			v.d.call(func() { i.overflowed(err) })
		}
		if errors.Is(err, replica.ErrClosed) && !errors.Is(err, replica.ErrForgotten) {
			return // the engine ended it
		}
		v.failed("the first copy of the guest's memory", err)
		ev := model.Event{Kind: model.EventPrecopied, ID: session}
		if err != nil {
			ev.Flags = model.FlagError
		}
		v.tell(ev)
		if errors.Is(err, hypervisor.ErrBroken) {
			i.died()
		}
	})
}

// begin makes the first copy: all of the memory, or what a twin lacks that has had a copy before.
func (i *instance) begin(session uint64, node model.NodeID) (err error) {
	s := &i.source
	i.stopSending()
	s.buffers.open(&i.v.memory)
	s.use(i.connect(session, node)) // first: the other home makes the twin meanwhile
	if s.guest == nil {
		i.closeTwin() // what it has written would count as changed once more
		if s.guest, err = i.awaitSource(session); err != nil {
			s.guest = nil
			return err
		}
	}
	twin, err := s.sender.Twin()
	if err != nil {
		return err
	}
	changed, err := s.guest.Changed()
	if err != nil {
		s.twin = 0
		return err
	}
	if twin == s.twin {
		s.lack(changed)
		return i.copyRunning()
	}
	all, err := s.guest.All()
	if err != nil {
		return err
	}
	s.twin, s.lacks = twin, append(s.lacks[:0], all...)
	return i.copyRunning()
}

// lack adds frames to those that the twin may lack.
func (s *source) lack(frames []state.Frame) {
	s.lacks = append(s.lacks, frames...)
	slices.Sort(s.lacks)
	s.lacks = slices.Compact(s.lacks)
}

// bootTime is how long a guest may take to load its drivers before people are told that it has none.
const bootTime = time.Minute

// awaitSource waits until the guest's state can be taken. To fail instead would have both hosts begin anew each second, disks too, while the guest needs the processor.
func (i *instance) awaitSource(session uint64) (hypervisor.Source, error) {
	for began := time.Now(); ; {
		guest, err := i.domain.Source()
		if !errors.Is(err, hypervisor.ErrBoots) || time.Since(began) > bootTime {
			return guest, err
		}
		i.v.tell(model.Event{Kind: model.EventProgress, ID: session})
		if err := i.source.sender.Pause(glance); err != nil {
			return nil, err
		}
	}
}

// connect begins to send to the other home.
func (i *instance) connect(session uint64, node model.NodeID) *replica.Sender {
	var told time.Time
	dial := func(ctx context.Context) (net.Conn, error) {
		l := model.Link(i.source.link.Load())
		conn, err := i.v.d.net.Dial(ctx, node, l)
		if err != nil {
			i.source.link.CompareAndSwap(int32(l), int32((l+1)%model.NumLinks)) // another one, unless the loop has chosen
		}
		return conn, err
	}
	hello := replica.Hello{VM: i.v.id, Session: session, Copy: uint64(i.v.d.now()), Extended: true}
	return replica.NewSender(i.ctx, hello, dial, func(epoch model.Epoch) {
		i.source.throttle.confirmed()
		if time.Since(told) > progressEvery {
			told = time.Now()
			i.v.tell(model.Event{Kind: model.EventProgress, ID: session, Epoch: epoch})
		}
	}, func() { i.v.at(api.StageSent) })
}

// progressEvery is how often the engine is told that a copy gets on. Its time-outs are seconds.
const progressEvery = 250 * time.Millisecond

const (
	// little is how many changed pages are copied while the guest stands rather than in another round.
	little = 2048
	// hardly is the share, in percent, above which a round is no use: the guest changes its memory as fast as it is sent.
	hardly = 80
	// copyStall is how long a guest stays paused for a first copy that makes no progress. Its clients are served meanwhile, and its changes cost no memory.
	copyStall = 2 * time.Second
	// sentPerDirty is how many pages are sent for each one that a throttled guest may change. What is left then costs a third more to send.
	sentPerDirty = 4
)

// copyRunning sends what the twin lacks while the guest runs, then what changed meanwhile, until the rest fits well into a checkpoint and is little
// or does not become less. Once a round cannot halve a rest that does not fit, it ends, and the guest is throttled from then on.
func (i *instance) copyRunning() error {
	s := &i.source
	s.copying.begin(len(s.lacks))
	defer s.copying.begin(0)
	for round, throttled := 1, false; ; round++ {
		before := len(s.lacks)
		i.v.d.log.Info("copying memory", "vm", i.v.definition.Name, "round", round, "pages", before, "throttled", throttled)
		if err := s.reserveWindow(); err != nil {
			return err
		}
		if s.mostDirty = 0; !throttled {
			s.mostDirty = max(before, s.pageLimit(s.sender)) / 2
		}
		if err := i.copyFrames(); err != nil {
			return err
		}
		changed, err := s.guest.Changed()
		if err != nil {
			s.twin = 0
			return err
		}
		s.lack(changed)
		rest, limit := len(s.lacks), s.pageLimit(s.sender)
		stuck := rest*100 > before*hardly
		if rest <= limit/2 && (rest <= little || stuck || throttled) {
			i.limitEpoch(rest)
			return nil
		}
		sent := s.copying.done.Load()
		switch {
		case throttled && stuck && rest <= 8*limit: // it changes that much between two polls, so it waits for one short round
			s.throttle.set(i.newRule(copyStall, func() int { return 0 }, nil))
		case throttled || rest > s.mostDirty:
			throttled = true
			s.throttle.set(i.newRule(copyStall, func() int { return int(s.copying.done.Load()-sent) / sentPerDirty }, nil))
		}
	}
}

// outrun reports whether the guest is known to have changed too many pages for the present round to go on.
func (s *source) outrun() bool {
	guest, can := s.guest.(hypervisor.Throttler)
	if !can || s.mostDirty == 0 {
		return false
	}
	dirty, err := guest.Dirty()
	return err == nil && dirty > s.mostDirty
}

// limitEpoch keeps the next checkpoint within the budget; it has taken pages already. At half the limit the epoch is made as short as when output waits.
// At the limit the guest is paused until the checkpoint can be taken.
func (i *instance) limitEpoch(taken int) {
	s, sender := &i.source, i.source.sender
	s.throttle.set(i.newRule(i.v.d.cfg.Engine.Pair.AckTimeout,
		func() int { return s.pageLimit(sender) - taken },
		func() { i.v.tell(model.Event{Kind: model.EventOutput}) }))
}

// copyFrames sends the pages that the twin lacks, unless the guest outruns it, and returns when it has them. What it may not have stays in the list.
func (i *instance) copyFrames() error {
	s := &i.source
	type batch struct {
		frames int
		parts  uint64 // it has arrived when so many are confirmed
	}
	var underWay []batch
	unsent := s.lacks
	for some := range slices.Chunk(s.lacks, state.PartPages) {
		s.pages.Reset()
		if err := s.guest.Read(some, &s.pages); err != nil {
			return err
		}
		if err := s.sender.Copy(&s.pages); err != nil {
			return err
		}
		if unsent = unsent[len(some):]; s.copying.add(len(some)) {
			i.v.at(api.StageMemoryHalfway)
		}
		queued, confirmed := s.sender.Parts()
		for underWay = append(underWay, batch{len(some), queued}); len(underWay) > 0 && underWay[0].parts <= confirmed; underWay = underWay[1:] {
			s.lacks = s.lacks[underWay[0].frames:]
		}
		if s.outrun() {
			break
		}
	}
	if err := s.sender.Flush(); err != nil {
		return err
	}
	s.lacks = unsent
	return nil
}

// capture has a checkpoint taken.
func (v *vm) capture(e *model.Effect) {
	i := v.instance
	if i == nil || !i.ready {
		return
	}
	i.mark()
	effect := *e
	v.worker.add(func() {
		if i.ctx.Err() != nil {
			return
		}
		i.source.capturing.Store(true)
		machine, err := i.take(&effect)
		i.source.capturing.Store(effect.Flags.Has(model.FlagFinal) && err == nil)
		v.failed("a checkpoint", err)
		ev := model.Event{Kind: model.EventCaptured, Gen: effect.Gen, Epoch: effect.Epoch, Count: uint32(i.source.pages.Len())}
		if err != nil {
			ev.Flags = model.FlagError
		} else {
			v.at(api.StageCaptured)
			if !effect.Flags.Has(model.FlagFinal) {
				i.limitEpoch(0)
			}
			i.source.ship(effect.Epoch, &machine)
		}
		v.d.call(func() {
			ev.VM = v.id
			i.stoodStill(err)
			i.overflowed(err)
			i.listen()
			v.d.step(&ev)
			if v.storage != nil {
				v.storage.late.end()
			}
		})
		if errors.Is(err, hypervisor.ErrBroken) {
			i.died()
		}
	})
}

// stoodStill has people know of a guest that does not stand still: only they can find out why, and it has no second copy until it does.
func (i *instance) stoodStill(err error) {
	if i.restless = errors.Is(err, hypervisor.ErrStands) && i.ctx.Err() == nil; !i.restless { // else it is being ended
		return
	}
	d, name := i.v.d, i.v.definition.Name
	d.operators.say(warning, "restless", name, d.memberName(d.cfg.Engine.ID),
		"%s does not stand still for a checkpoint, so it has one copy only. Perhaps it boots, or a process in it waits for a file server or a disk that does not answer. "+
			"It is tried again, less and less often: the guest may do nothing meanwhile.", name)
}

// ship sends a checkpoint on its way. The engine's message follows it.
func (s *source) ship(epoch model.Epoch, machine *state.Machine) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sender != nil {
		s.sender.Checkpoint(epoch, &s.pages, machine)
		s.sent = epoch
	}
}

// stopTime is how long a guest may take to stand still.
const stopTime = 20 * time.Second

// standTime is how long a daemon that ends waits for a guest that was asked to stand still. It may have seen that, and nobody would let it go on later.
// Mostly it takes a quarter of a second.
const standTime = 5 * time.Second

// take takes the state while the guest stands still. After an error it runs.
func (i *instance) take(e *model.Effect) (machine state.Machine, err error) {
	s, began := &i.source, time.Now()
	if s.guest == nil || s.sender == nil {
		return machine, errors.New("there was no first copy")
	}
	s.beginCheckpoint()
	s.throttle.set(nil) // it has to run to suspend itself
	ctx, cancel := context.WithTimeout(context.WithoutCancel(i.ctx), stopTime)
	defer cancel()
	defer context.AfterFunc(i.ctx, func() {
		if i.v.d.ctx.Err() != nil { // else the guest is being ended
			time.Sleep(standTime)
		}
		cancel()
	})()
	if err := s.guest.Stop(ctx); err != nil {
		return machine, err
	}
	stood := time.Now()
	i.v.at(api.StageCapturing)
	if err = i.ctx.Err(); err == nil { // nobody would send the checkpoint of an instance that has ended, or whose daemon has
		machine, err = s.stage(e.Flags.Has(model.FlagFull))
	}
	if !e.Flags.Has(model.FlagFull) { // without the mark the checkpoint must not be acknowledged, so it fails
		err = errors.Join(err, eachCard(i.cards, hypervisor.Card.Mark))
	}
	for _, card := range i.cards {
		machine.Said = append(machine.Said, card.Said())
	}
	if err == nil {
		err = s.reserveCheckpoint(s.pages.Len(), otherBytes(&s.pages, &machine))
	}
	taken := time.Now()
	if err != nil || !e.Flags.Has(model.FlagFinal) {
		if i.v.storage != nil {
			i.v.storage.late.begin()
		}
		err = errors.Join(err, s.guest.GoOn())
		i.v.at(api.StageEpochStarted)
	}
	i.v.d.measures.checkpoint(i.v.definition.Name, stood.Sub(began), taken.Sub(stood), time.Since(taken))
	i.v.d.log.Debug("checkpoint", "vm", i.v.definition.Name, "epoch", e.Epoch, "pages", s.pages.Len(),
		"quiet", stood.Sub(began), "copy", taken.Sub(stood), "on", time.Since(taken))
	return machine, err
}

// stage copies the state of the suspended guest, if its pages fit into the budget. full adds what the first copy left.
// Afterwards lacks has all that the twin would miss without this checkpoint.
func (s *source) stage(full bool) (machine state.Machine, err error) {
	if !full {
		s.lacks = s.lacks[:0] // the checkpoint before is acknowledged
	}
	if err := s.reserveCheckpoint(len(s.lacks), 0); err != nil {
		return machine, err
	}
	s.pages.Grow(len(s.lacks))
	if err := s.guest.Read(s.lacks, &s.pages); err != nil {
		return machine, err
	}
	if guest, can := s.guest.(hypervisor.Throttler); can {
		machine, err = guest.TakeWithin(&s.pages, func(changed []state.Frame) error {
			err := s.reserveCheckpoint(s.pages.Len()+len(changed), 0)
			if err != nil {
				s.lack(changed)
			}
			return err
		})
	} else {
		machine, err = s.guest.Take(&s.pages)
	}
	switch {
	case err == nil:
		s.lacks = s.pages.AppendFrames(s.lacks[:0])
	case !errors.Is(err, replica.ErrTooLarge):
		s.twin = 0 // what changed is not known any more
	}
	return machine, err
}

// announce sends the engine's word that a checkpoint is whole: behind the checkpoint, and over a link if it was said before.
func (i *instance) announce(l model.Link, m *model.Message) {
	message := *m
	way := i.v.d.node.StreamWay(m.To, l)
	i.v.worker.add(func() {
		i.source.mu.Lock()
		defer i.source.mu.Unlock()
		sender := i.source.sender
		switch {
		case sender == nil:
		case i.source.sent == message.Epoch:
			i.source.sent = 0
			sender.Message(&message)
		default: // nothing got through for a while, or the answer was lost
			i.source.link.Store(int32(way))
			sender.Again()
			i.v.d.net.Send(l, &message, false)
		}
	})
}
