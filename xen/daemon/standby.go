package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/replica"
	"holdfast/xen/state"
)

// standby is the twin of a VM on its second home, and what has arrived for it.
type standby struct {
	v    *vm
	ctx  context.Context
	end  context.CancelFunc
	made chan struct{} // closed when the toolstack is done

	// These belong to the worker.
	shell
	twin    hypervisor.Twin
	number  uint64 // of the twin, so that who sends a copy knows what it has already
	failure error
	machine state.Machine // of the newest checkpoint in the twin
	epoch   model.Epoch   // that one; 0: it has none

	broken   error // why it has only half of a checkpoint
	failures int   // to wake

	// These belong to the loop.
	hello   replica.Hello
	whole   map[model.Epoch]*replica.Checkpoint // arrived, and not in the twin
	newest  model.Epoch                         // that arrived
	refused bool                                // a checkpoint of this copy did not fit
	hears   hypervisor.Tunnel                   // through it comes what clients ask the guest
	alert   bool                                // its cards keep what comes for the guest

	serving  sync.Mutex // held while a connection writes into the twin
	mu       sync.Mutex
	conn     net.Conn           // the newest one
	hangUp   context.CancelFunc // ends its wait for memory
	receiver *replica.Receiver  // of the newest copy; the loop replaces it
}

// needStandby returns the twin, and has it made if there is none.
func (v *vm) needStandby() *standby {
	if v.standby != nil {
		return v.standby
	}
	v.endDraft()
	s := &standby{v: v, number: rand.Uint64() | 1, made: make(chan struct{}), whole: map[model.Epoch]*replica.Checkpoint{}}
	s.ctx, s.end = context.WithCancel(v.d.ctx)
	v.standby = s
	v.memory.Open()
	if v.storage != nil {
		v.storage.offer(false)
	}
	v.worker.add(func() {
		defer close(s.made)
		if s.failure = s.make(); s.failure == nil {
			return
		}
		s.void("its twin cannot be created", s.failure)
	})
	return s
}

func (s *standby) make() (err error) {
	ctx, cancel := context.WithTimeout(s.ctx, toolTime)
	defer cancel()
	if err := s.build(ctx, s.v, hypervisor.Memory{VM: s.v.id, Role: hypervisor.Standby}); err != nil {
		return err
	}
	if s.twin, err = s.domain.Twin(); err != nil {
		s.twin = nil
	}
	return err
}

// errNotNow is the answer to a copy in a session that this host does not follow: not yet, or not any more.
var errNotNow = errors.New("this member does not follow that session")

// receive takes a guest's state from one connection.
func (d *Daemon) receive(conn net.Conn) error {
	hello, err := replica.ReadHello(conn)
	if err != nil {
		return err
	}
	var s *standby
	var r *replica.Receiver
	answer := make(chan struct{})
	if !d.call(func() {
		if s = d.welcome(hello); s != nil {
			r = s.receiver
		}
		close(answer)
	}) {
		return d.ctx.Err()
	}
	select {
	case <-answer:
	case <-d.ctx.Done(): // the loop may have ended before it came to that
		return d.ctx.Err()
	}
	if s == nil {
		return fmt.Errorf("%w: %d", errNotNow, hello.Session)
	}
	defer context.AfterFunc(s.ctx, func() { _ = conn.Close() })()
	select {
	case <-s.made:
	case <-s.ctx.Done():
	}
	s.v.worker.wait() // nothing of an earlier session touches the twin any more
	if err = s.serve(conn, r); errors.Is(err, replica.ErrTooLarge) {
		d.call(func() { s.refuse(r) })
	}
	return err
}

// serve has conn bring a copy, unless another one has begun since: that would have pages of both.
func (s *standby) serve(conn net.Conn, r *replica.Receiver) error {
	ctx, hangUp := context.WithCancel(s.ctx)
	defer hangUp()
	if !s.replace(conn, hangUp, r) {
		return errNotNow
	}
	s.serving.Lock()
	defer s.serving.Unlock()
	if s.failure != nil || s.ctx.Err() != nil {
		return errors.Join(s.failure, s.ctx.Err())
	}
	return r.ServeContext(ctx, conn)
}

// replace ends the connection before conn: its other end is gone, though nothing here may have told so. nil: there is none from now on. It returns
// false if conn brings an earlier copy than the newest one.
func (s *standby) replace(conn net.Conn, hangUp context.CancelFunc, r *replica.Receiver) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if conn != nil && r != s.receiver {
		return false
	}
	if s.conn != nil {
		_ = s.conn.Close()
		s.hangUp()
	}
	s.conn, s.hangUp = conn, hangUp
	return true
}

// welcome returns the twin for a copy that this host is to take, or nil.
func (d *Daemon) welcome(hello replica.Hello) *standby {
	v := d.vm(hello.VM)
	if v == nil || v.instance != nil || hello.Session == 0 || d.node.Follows(hello.VM) != hello.Session {
		return nil
	}
	if v.standby == nil && time.Now().Before(v.twinTrouble.retryAt) {
		return nil
	}
	s := v.needStandby()
	if !s.admit(hello) {
		return nil
	}
	return s
}

// admit reports whether a connection of the followed session belongs to the twin's copy, or begins a newer one. Within a session, a delayed connection of
// an earlier copy must not start over, and neither may any other once a checkpoint has arrived: the pool may count on it (R3).
func (s *standby) admit(hello replica.Hello) bool {
	switch {
	case hello == s.hello:
	case hello.Session == s.hello.Session && (hello.Copy <= s.hello.Copy || s.newest != 0):
		return false
	default:
		s.follow(hello)
	}
	return true
}

// dropCopy forgets what has arrived and is not in the twin, and returns its memory.
func (s *standby) dropCopy() {
	s.hello, s.newest, s.refused = replica.Hello{}, 0, false
	clear(s.whole)
	if r := s.receiver; r != nil {
		s.v.worker.add(r.Close) // after the checkpoints that are being applied
	}
}

// follow begins with nothing.
func (s *standby) follow(hello replica.Hello) {
	s.dropCopy()
	s.hello = hello
	s.v.worker.add(func() { s.epoch = 0 })
	d := s.v.d
	r := &replica.Receiver{
		Twin: s.number, Memory: receiveMemory{&s.v.memory}, Extended: hello.Extended,
		Write: func(changes *state.Changes) error {
			err := s.twin.Write(changes)
			if err != nil {
				s.void("its twin does not take the copy", err)
			}
			return err
		},
		Whole: func(c *replica.Checkpoint, m *model.Message) {
			d.call(func() {
				if s.hello != hello || s.v.standby != s || m.Epoch <= s.newest {
					c.Release()
					return
				}
				s.whole[m.Epoch], s.newest = c, m.Epoch
				s.forget()
				s.v.at(api.StageReceived)
				d.step(&model.Event{Kind: model.EventMessage, Message: *m})
			})
		},
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.receiver = r
}

// has reports whether the checkpoint that a message is about arrived.
func (s *standby) has(m *model.Message) bool {
	return m.Session == s.hello.Session && m.Epoch <= s.newest
}

// seal makes a checkpoint one unit with what the guest wrote to its disk. Without a disk it is one as soon as it is whole.
func (v *vm) seal(e *model.Effect) {
	if v.standby == nil || v.standby.whole[e.Epoch] == nil {
		return
	}
	ev := model.Event{Kind: model.EventSealed, VM: v.id, ID: e.Session, Epoch: e.Epoch}
	if v.storage == nil {
		v.at(api.StageSealed)
		v.d.later(ev)
		return
	}
	v.storage.seal(e.Seq, e.Flags.Has(model.FlagDurable), func(err error) {
		v.failed("make a checkpoint one with the disk", err)
		if err != nil {
			ev.Flags = model.FlagError
		}
		v.at(api.StageSealed)
		v.d.step(&ev)
	})
}

// apply writes a checkpoint into the twin.
func (v *vm) apply(e *model.Effect) {
	s, epoch, session := v.standby, e.Epoch, e.Session
	if s == nil || s.whole[epoch] == nil {
		return
	}
	c := s.whole[epoch]
	delete(s.whole, epoch)
	settled := func() error { return nil }
	if v.storage != nil {
		settled = v.storage.apply(e.Seq)
	}
	v.worker.add(func() {
		if s.broken != nil {
			return
		}
		if s.broken = s.write(c); s.broken != nil {
			s.void("its twin does not take a checkpoint", s.broken)
			return
		}
		if s.epoch == 0 {
			v.d.soon(func() { v.twinTrouble = twinTrouble{reports: v.twinTrouble.reports} })
		}
		s.machine, s.epoch = c.Machine, epoch
		ev := model.Event{Kind: model.EventApplied, ID: session, Epoch: epoch}
		if err := settled(); err != nil {
			v.failed("write what belongs to a checkpoint", err)
			ev.Flags = model.FlagError
		}
		v.tell(ev)
	})
}

// write puts a checkpoint into the twin, and releases it. After an error the twin has half of it.
func (s *standby) write(c *replica.Checkpoint) error {
	defer c.Release()
	for _, changes := range c.Changes {
		if err := s.twin.Write(changes); err != nil {
			return err
		}
	}
	if twin, can := s.twin.(hypervisor.Configurable); can {
		return twin.Configure(&c.Machine)
	}
	return nil
}

// discard forgets what arrived. The twin stays, for the next copy.
func (v *vm) discard() {
	if s := v.standby; s != nil {
		s.dropCopy()
	}
}

// endStandby ends the twin.
func (v *vm) endStandby() {
	s := v.standby
	if s == nil {
		return
	}
	v.standby = nil
	s.end()
	if v.storage != nil && v.instance == nil {
		v.storage.withdraw()
		v.storage.unplug()
	}
	v.worker.add(s.remove)
}

// remove ends what there is of the twin.
func (s *standby) remove() {
	s.end()
	s.serving.Lock()
	defer s.serving.Unlock()
	if s.twin != nil {
		s.v.failed("close the twin", s.twin.Close())
	}
	s.leaveBudget()
	s.dismantle(s.v)
}

// leaveBudget returns the memory and the share of a twin that receives nothing more.
func (s *standby) leaveBudget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receiver != nil {
		s.receiver.Close()
	}
	s.v.memory.Close()
}

// activate lets the twin run. If that fails the twin stays, and the engine asks for it again, unless it is void.
func (v *vm) activate(gen model.Gen, epoch model.Epoch) {
	v.endDraft()
	i, s := v.newInstance(gen), v.standby
	v.standby = nil
	ended, refresh := func() {}, func() error { return nil }
	if v.storage != nil {
		v.storage.discard()
		ended, refresh = v.storage.end(), v.storage.refresh()
	}
	self := v.d.memberName(v.d.cfg.Engine.ID)
	v.d.operators.say(detail, "decided", v.definition.Name, self, "The pool has decided that %s goes on at %s.", v.definition.Name, self)
	v.worker.add(func() {
		if s == nil {
			err := errors.New("there is no twin")
			i.launched(gen, err, func() { v.notWoken(nil, err, true) })
			return
		}
		s.replace(nil, nil, nil)
		s.serving.Lock()
		defer s.serving.Unlock()
		ended()
		err := refresh()
		if err == nil {
			err = s.wake(i, gen, epoch)
		}
		if err != nil {
			i.shell, i.deaf = shell{}, nil // they are the twin's again
			s.failures++
		}
		final := s.failures >= mostFailures || s.broken != nil
		i.launched(gen, err, func() { v.notWoken(s, err, final) })
	})
}

// mostFailures is how often a twin may fail to wake before it counts as void.
const mostFailures = 3

// wake turns the twin into the instance.
func (s *standby) wake(i *instance, gen model.Gen, epoch model.Epoch) error {
	if s.broken != nil {
		return s.broken
	}
	if s.epoch != epoch {
		return fmt.Errorf("the twin has checkpoint %d, not %d", s.epoch, epoch)
	}
	i.shell = s.shell
	if err := s.twin.Load(&s.machine); err != nil {
		return err
	}
	i.deaf = s.deafCards()
	if err := i.run(gen); err != nil {
		return errors.Join(err, s.domain.Remember(hypervisor.Memory{VM: s.v.id, Role: hypervisor.Standby}))
	}
	s.end()
	s.leaveBudget()
	i.was = s.twin
	time.AfterFunc(deafness, func() { s.v.worker.add(i.leaveTwin) })
	s.v.at(api.StagePromoted)
	return nil
}
