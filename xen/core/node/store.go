package node

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// Journal is the durable store of the control log: see package journal.
type Journal interface {
	Append(records ...model.Record) error
	Sync() error
	// Try checks that the disk still takes a write. It runs beside Append and Sync.
	Try() error
	Close() error
}

// store feeds the journal from another goroutine, one batch at a time: even an append can wait for the disk. probeStore bounds how
// long records pile up.
type store struct {
	unwritten []model.Record
	first     []func() error // see WriteBeforeLog
	wantSync  bool
	writing   bool
	busy      sync.WaitGroup // all who use the journal
	broken    bool           // a write has failed; it belongs to the writer
}

func (n *Node) persist(e *model.Effect) {
	record := e.Record
	record.Data = slices.Clone(record.Data)
	n.store.unwritten = append(n.store.unwritten, record)
}

// WriteBeforeLog has write called outside the loop, before the journal gets any more records. It is for saving what those records
// replace. The calls keep their order, and an error counts as one of the journal.
func (n *Node) WriteBeforeLog(write func() error) {
	n.owner.assertInLoop()
	n.store.first = append(n.store.first, write)
}

func (n *Node) writeBatch(first []func() error, records []model.Record) error {
	for _, write := range first {
		if err := write(); err != nil {
			return err
		}
	}
	return n.cfg.Journal.Append(records...)
}

// flushStore begins to write the next batch, unless one is under way.
func (n *Node) flushStore() {
	s := &n.store
	if s.writing || len(s.first)+len(s.unwritten) == 0 && !s.wantSync {
		return
	}
	first, records, sync := s.first, s.unwritten, s.wantSync
	s.first, s.unwritten, s.wantSync, s.writing = nil, nil, false, true
	s.busy.Go(func() {
		err := n.writeBatch(first, records)
		if err == nil && sync {
			err = n.cfg.Journal.Sync()
		}
		s.broken = err != nil
		n.Soon(func() {
			switch s.writing = false; {
			case err != nil:
				n.storeFailed(err)
			case sync:
				n.Step(&model.Event{Kind: model.EventPersisted, ID: n.effects.Synced()})
			default:
				n.flushStore()
			}
		})
	})
}

// storeFailed tells operators, and ends the daemon.
func (n *Node) storeFailed(err error) {
	n.notify(&model.Notice{Kind: model.NoticeUnwritable, Node: n.Self(), Detail: err.Error()})
	n.Fail(fmt.Errorf("the pool's log cannot be kept: %w", err))
}

// probeStore checks periodically that the disk takes writes. See runner.StoreCheckEvery.
func (n *Node) probeStore() {
	for {
		done := make(chan error, 1)
		go func() { done <- n.cfg.Journal.Try() }()
		var err error
		select { // also if the node ends meanwhile, so that nothing is written after Close
		case err = <-done:
		case <-time.After(runner.StorePatience):
			err = fmt.Errorf("the disk of %s does not answer for %v", n.cfg.State, runner.StorePatience)
		}
		if err != nil {
			n.Post(func() { n.storeFailed(err) })
			return
		}
		if !n.Sleep(runner.StoreCheckEvery) {
			return
		}
	}
}

// Close appends the remaining records and closes the journal. It follows Stop.
func (n *Node) Close() (err error) {
	s := &n.store
	if s.busy.Wait(); !s.broken && len(s.unwritten) > 0 {
		err = n.writeBatch(s.first, s.unwritten)
	}
	return errors.Join(err, n.cfg.Journal.Close())
}
