package capture

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/transparent"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

var (
	errBusy     = fmt.Errorf("%w: it held a lock", transparent.ErrBusy)
	errDraining = fmt.Errorf("%w: that of its disk", transparent.ErrDraining)
	errLasting  = errors.New("it has an unknown device")
)

// outcomes are the results of one kind of call, in their order. The last one repeats.
type outcomes struct {
	errs  []error
	calls int
}

func (o *outcomes) next() error {
	if o.calls++; len(o.errs) == 0 {
		return nil
	}
	return o.errs[min(o.calls, len(o.errs))-1]
}

func returns(errs ...error) outcomes { return outcomes{errs: errs} }

// scriptedSource is an inspector.
type scriptedSource struct {
	inspector
	ready, inspect, snapshot, frames outcomes
}

func (s *scriptedSource) Ready() error         { return s.ready.next() }
func (s *scriptedSource) Inspect([]byte) error { return s.inspect.next() }
func (s *scriptedSource) Snapshot() error      { return s.snapshot.next() }

func (s *scriptedSource) Frames(frames []state.Frame) ([]state.Frame, error) {
	return frames, s.frames.next()
}

// scriptedGuest is a freezer, and a Halt.
type scriptedGuest struct {
	Halt
	scriptedSource
	freezes, thaws, contexts outcomes
	frozen                   int // a domain counts its pauses
	suspended                bool
	longest                  time.Duration // that it was frozen for
	since                    time.Time
}

func (s *scriptedGuest) freeze(context.Context) error {
	err := s.freezes.next()
	if err == nil {
		s.frozen, s.since = s.frozen+1, time.Now()
	}
	return err
}

func (s *scriptedGuest) thaw() error {
	err := s.thaws.next()
	if err == nil {
		s.frozen, s.longest = s.frozen-1, max(s.longest, time.Since(s.since))
	}
	return err
}

func (s *scriptedGuest) handOver() error            { return nil }
func (s *scriptedGuest) Stop(context.Context) error { s.suspended = true; return nil }
func (s *scriptedGuest) Resume() error              { s.suspended = false; return nil }

func (s *scriptedGuest) guest() *Guest {
	read := func() ([]byte, error) { return fmt.Append(nil, "context ", s.freezes.calls), s.contexts.next() }
	return &Guest{halt: s, unnoticed: unnoticed{freezer: s, source: &s.scriptedSource, context: read, allowed: true}}
}

// checkpoint stops a guest and lets it go on. It expects a transparent checkpoint, or a cooperative one for a reason.
func (s *scriptedGuest) checkpoint(t *testing.T, g *Guest, reason error) {
	t.Helper()
	require.NoError(t, g.stop(t.Context()))
	method, said := g.Method()
	if reason == nil {
		require.Equal(t, hypervisor.Transparent, method, said)
		require.Empty(t, said)
		require.Equal(t, fmt.Sprint("context ", s.freezes.calls), string(g.unnoticed.stopped))
		require.Equal(t, 1, s.frozen)
	} else {
		require.Equal(t, hypervisor.Cooperative, method)
		require.Contains(t, said, reason.Error())
		require.Nil(t, g.unnoticed.stopped)
		require.Zero(t, s.frozen)
	}
	require.Equal(t, reason != nil, s.suspended)
	require.NoError(t, g.resume())
	require.False(t, s.frozen != 0 || s.suspended, "it does not run")
}

func TestAttemptsForOneCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		source            scriptedSource
		freezes, contexts outcomes
		stops             int
		reason            error
	}{
		"at once":                        {stops: 1},
		"a busy guest runs for a moment": {source: scriptedSource{inspect: returns(errBusy, errBusy, nil)}, stops: 3},
		"so it does for a busy driver":   {source: scriptedSource{snapshot: returns(errBusy, nil)}, stops: 2},
		"it stays stopped for a backend": {source: scriptedSource{snapshot: returns(errDraining, errDraining, nil)}, stops: 1},
		"it is not stopped until ready":  {source: scriptedSource{ready: returns(errBusy, errBusy, errBusy, nil)}, stops: 1},
		"an unverified kernel":           {source: scriptedSource{ready: returns(errLasting)}, reason: errLasting},
		"a lasting reason":               {source: scriptedSource{inspect: returns(errBusy, errLasting)}, stops: 2, reason: errLasting},
		"a snapshot that fails":          {source: scriptedSource{snapshot: returns(errDraining, errLasting)}, stops: 1, reason: errLasting},
		"no context":                     {contexts: returns(errLasting), stops: 1, reason: errLasting},
		"no pause":                       {freezes: returns(errLasting), stops: 1, reason: errLasting},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &scriptedGuest{scriptedSource: c.source, freezes: c.freezes, contexts: c.contexts}
				s.checkpoint(t, s.guest(), c.reason)
				require.Equal(t, c.stops, s.freezes.calls)
			})
		})
	}
}

func TestGuestThatStaysBusyFallsBackForAWhile(t *testing.T) {
	for reason, source := range map[error]scriptedSource{errBusy: {inspect: returns(errBusy)}, errDraining: {snapshot: returns(errDraining)}} {
		synctest.Test(t, func(t *testing.T) {
			s, began := &scriptedGuest{scriptedSource: source}, time.Now()
			g := s.guest()
			s.checkpoint(t, g, reason)
			stops := s.freezes.calls
			require.GreaterOrEqual(t, stops, leastAttempts)
			require.Equal(t, stops, g.Attempts())
			require.WithinRange(t, time.Now(), began.Add(attemptsTime), began.Add(3*attemptsTime))
			require.Less(t, s.longest, 2*drainTime, "it may have to notify its backend")

			s.scriptedSource = scriptedSource{}
			time.Sleep(fallbackTime - time.Millisecond)
			s.checkpoint(t, g, reason)
			require.Equal(t, stops, s.freezes.calls)
			require.Zero(t, g.Attempts())
			time.Sleep(time.Millisecond)
			s.checkpoint(t, g, nil)
			require.Equal(t, 1, g.Attempts())
		})
	}
}

func TestVerifiedKernelIsUsedAtOnce(t *testing.T) {
	s := &scriptedGuest{scriptedSource: scriptedSource{ready: returns(errLasting, nil)}}
	g := s.guest()
	s.checkpoint(t, g, errLasting)
	s.checkpoint(t, g, nil)
}

func TestGuestIsNotStoppedFromOutsideUnlessAllowed(t *testing.T) {
	s := &scriptedGuest{}
	g := s.guest()
	s.checkpoint(t, g, nil)
	g.AllowTransparent(false)
	require.NoError(t, g.stop(t.Context()))
	method, reason := g.Method()
	require.Equal(t, hypervisor.Cooperative, method)
	require.Empty(t, reason)
	require.True(t, s.suspended && s.frozen == 0)
}

func TestAttemptsEndWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := &scriptedGuest{scriptedSource: scriptedSource{inspect: returns(errBusy)}}, time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		require.Error(t, s.guest().unnoticed.stop(ctx))
		require.LessOrEqual(t, time.Since(began), 10*time.Millisecond+retryLast)
		require.Zero(t, s.frozen)
	})
}

func TestGuestRunsAfterAStopThatFailsLate(t *testing.T) {
	s := &scriptedGuest{scriptedSource: scriptedSource{frames: returns(errLasting)}}
	g := s.guest()
	require.ErrorIs(t, g.stop(t.Context()), errLasting)
	require.Zero(t, s.frozen)
	require.Nil(t, g.unnoticed.stopped)
}
