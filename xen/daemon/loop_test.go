package daemon

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLoopDoesOneCallAtATime: calls of many come one after the other, none is lost, and what is left beside the loop is done as well.
func TestLoopDoesOneCallAtATime(t *testing.T) {
	l := newLoop()
	calls, soon, busy := 0, 0, false // no lock: the race detector looks
	var beside, group sync.WaitGroup
	var left atomic.Int64
	const callers, each = 8, 1000
	for c := range callers {
		group.Go(func() {
			for range each {
				beside.Add(1)
				require.True(t, l.call(func() {
					require.False(t, busy)
					busy = true
					calls++
					l.soon(func() { soon++ })
					l.beside(func() {
						left.Add(1)
						beside.Done()
					})
					busy = false
				}, caller(c%3)))
			}
		})
	}
	l.release()
	group.Wait()
	beside.Wait()
	l.end()
	require.Equal(t, []int{callers * each, callers * each, callers * each}, []int{calls, soon, int(left.Load())})
	require.False(t, l.call(func() { t.Error("it has ended") }, idle))
}

// TestErrandStandsAsItsCall: the answer to a single durable write leaves at once, and those to many leave together.
func TestErrandStandsAsItsCall(t *testing.T) {
	for from, want := range map[caller]caller{many: many, one: one, idle: one} {
		l, stands := newLoop(), make(chan caller, 1)
		l.release()
		require.True(t, l.call(func() { l.leave(errand{do: func(c caller) { stands <- c }}) }, from))
		require.Equal(t, want, <-stands)
	}
}
