package volume

import (
	"errors"
	"fmt"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/disk"
)

var errNotOpen = errors.New("the copy is not open")

// ioFence orders the operations on the copy. They run in parallel, but none begins before the fences that were set before it are lifted.
// It belongs to the loop.
type ioFence struct {
	round   uint64          // the results of earlier rounds are dropped
	running *sync.WaitGroup // the operations of this round
	lifted  <-chan struct{} // closed when all fences so far are lifted
}

func newIOFence() ioFence { return ioFence{running: &sync.WaitGroup{}, lifted: closedChannel()} }

// set holds back all later operations until wait has returned and all earlier fences are lifted.
func (f *ioFence) set(wait func()) {
	earlier, lifted := f.lifted, make(chan struct{})
	f.lifted = lifted
	go func() {
		<-earlier
		wait()
		close(lifted)
	}()
}

// drain holds back all later operations until those in flight have ended.
func (f *ioFence) drain() {
	f.set(f.running.Wait)
	f.running = &sync.WaitGroup{}
}

// endIO ends the operations in flight; the engine hears no more of them. A stalled disk may still carry them out much later, so nothing
// else begins until the returned channel is closed.
func (v *Volume) endIO() (drained <-chan struct{}) {
	v.loseLiveImage(errCopyReopens)
	v.loseImage(errStarted)
	v.trackers = nil
	v.afterHolds(func() {})
	f := &v.io
	f.drain()
	f.round++
	return f.lifted
}

// operation is one access to the copy.
type operation struct {
	do func(*disk.Copy) error
	// done is called in the loop, unless endIO came first.
	done func(error)
	// outsideEpoch marks a write that belongs to no checkpoint. The checkpoint journal must not bring older data back over it.
	outsideEpoch bool
	// queue runs it; nil: a goroutine of its own.
	queue *worker.Queue
}

// start begins an operation. It sees the writes of all checkpoints that were applied before.
func (v *Volume) start(op operation) {
	c, fence := v.copy.open, v.io
	if c == nil {
		v.node.Soon(func() { op.done(errNotOpen) })
		return
	}
	fence.running.Add(1)
	v.inFlight.Add(1)
	waiting := v.progress.begin()
	run := func() {
		<-fence.lifted
		err := v.held.writes.Settle(c, op.outsideEpoch)
		if err == nil {
			v.env.Stall.AddOperations(1)
			err = op.do(c)
			v.env.Stall.AddOperations(-1)
		}
		waiting.Add(-1)
		fence.running.Done()
		done, last := v.inRound(fence.round, op.done, err), v.inFlight.Add(-1) == 0
		if !last || !v.node.TryInline(done) {
			v.node.Soon(done)
		}
	}
	if op.queue == nil {
		go run()
	} else {
		op.queue.Add(run)
	}
}

// post calls done in the loop, unless its round of I/O has been ended. It does not wait, because a closed write-intent log
// answers in the loop itself.
func (v *Volume) post(round uint64, done func(error), err error) {
	v.node.Soon(v.inRound(round, done, err))
}

func (v *Volume) inRound(round uint64, done func(error), err error) func() {
	return func() {
		if v.io.round == round {
			done(err)
		}
	}
}

// startDetached begins an operation whose result does not go to the engine, and so also arrives after endIO.
func (v *Volume) startDetached(do func(*disk.Copy) error) <-chan error {
	c, lifted, result := v.copy.open, v.io.lifted, make(chan error, 1)
	if c == nil {
		result <- errNotOpen
		return result
	}
	waiting := v.progress.begin()
	v.io.running.Go(func() {
		defer waiting.Add(-1)
		<-lifted
		result <- do(c)
	})
	return result
}

// completion returns the event for the end of an operation, and records its failure.
func (v *Volume) completion(kind model.EventKind, id uint64, err error) model.Event {
	if at, isWrong := disk.WrongAt(err); isWrong {
		err = fmt.Errorf("%s: %w", v.describe(at), err)
	}
	if err != nil {
		v.env.Failed("I/O on the copy", err)
		v.copy.ioFailed = v.copy.ioFailed || kind == model.EventDisk && !errors.Is(err, errNotOpen)
	}
	return model.Event{Kind: kind, VM: v.env.ID, ID: id, Flags: errorFlags(err)}
}

// report gives the engine the end of an operation. It is not for use inside an effect.
func (v *Volume) report(kind model.EventKind, id uint64, err error) {
	ev := v.completion(kind, id, err)
	v.node.Step(&ev)
}

// reportRun is report for an effect with a model.Effect.Run.
func (v *Volume) reportRun(id uint64, run uint32, err error) {
	ev := v.completion(model.EventDisk, id, err)
	ev.Run = run
	v.node.Step(&ev)
}

func errorFlags(err error) model.Flags {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, disk.ErrNowhere):
		return model.FlagError | model.FlagUnsure
	}
	return model.FlagError
}
