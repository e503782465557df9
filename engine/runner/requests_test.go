package runner_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// grownDisk locates a transfer that begins at the sector first of a disk in two parts: 10 sectors at 100, and the rest at 500.
func grownDisk(first uint64) func(uint64) (uint64, uint64) {
	return func(offset uint64) (sector, contiguous uint64) {
		if at := first + offset; at < 10 {
			return 100 + at, 10 - at
		}
		return 500 + first + offset - 10, 1000
	}
}

func write(first, sectors uint64) runner.Transfer {
	return runner.Transfer{Op: model.OpWrite, Sectors: sectors, MaxPiece: 4, Locate: grownDisk(first)}
}

func discard(first, sectors uint64) runner.Transfer {
	t := write(first, sectors)
	t.Discard = true
	return t
}

// issue returns the IDs of the pieces that the engine is told of now.
func issue[T any](q *runner.Requests[T]) (ids []uint64) {
	for io, ok := q.Next(); ok; io, ok = q.Next() {
		ids = append(ids, io.ID)
	}
	return ids
}

func TestSplitting(t *testing.T) {
	type span struct{ offset, sector, count uint64 }
	for name, c := range map[string]struct {
		transfer runner.Transfer
		want     []span
	}{
		"a flush":                {runner.Transfer{Op: model.OpFlush}, []span{{}}},
		"one piece exactly":      {write(2, 4), []span{{0, 102, 4}}},
		"a short last piece":     {write(0, 9), []span{{0, 100, 4}, {4, 104, 4}, {8, 108, 1}}},
		"across parts of a disk": {write(8, 7), []span{{0, 108, 2}, {2, 500, 4}, {6, 504, 1}}},
	} {
		var q runner.Requests[string]
		c.transfer.FUA = true
		added := q.Add(c.transfer, name)
		require.Equal(t, len(c.want), added.Pieces(), name)
		q.Replay()
		var got []span
		for i, id := range issue(&q) {
			r, p := q.Find(id)
			require.Same(t, added, r)
			require.Equal(t, i, p.Index)
			require.True(t, p.IO.FUA && p.IO.Op == c.transfer.Op)
			got = append(got, span{p.Offset, p.IO.Sector, uint64(p.IO.Count)})
		}
		require.Equal(t, c.want, got, name)
	}
}

func TestRequestOutsideItsDiskDoesNotLoop(t *testing.T) {
	var q runner.Requests[int]
	outside := write(0, 4)
	outside.Locate = func(uint64) (uint64, uint64) { return 0, 0 }
	require.Panics(t, func() { q.Add(outside, 0) })
}

// TestReplayAfterTheFirstPiece: the rest of a request is issued again, also if its first piece is complete. Else the guest hangs.
func TestReplayAfterTheFirstPiece(t *testing.T) {
	var q runner.Requests[int]
	r := q.Add(write(0, 9), 0)
	require.Empty(t, issue(&q), "the engine does not serve the instance yet")
	q.Replay()
	require.Equal(t, []uint64{1, 2, 3}, issue(&q))
	require.False(t, q.Complete(1, true))
	require.Empty(t, issue(&q))
	q.Replay()
	require.Equal(t, []uint64{2, 3}, issue(&q))
	require.False(t, q.Complete(3, false))
	require.False(t, q.Complete(3, false), "a repeated completion does not count")
	require.True(t, q.Complete(2, false))
	require.True(t, r.Failed())
}

func TestDiscardsGoOnePieceAtATime(t *testing.T) {
	var q runner.Requests[int]
	q.Replay()
	q.Add(discard(0, 8), 0)
	q.Add(discard(0, 1), 0)
	require.Equal(t, []uint64{1}, issue(&q))
	q.Add(write(0, 1), 0)
	require.Equal(t, []uint64{4}, issue(&q), "a write does not wait for them")
	q.Complete(1, false)
	q.PauseDiscards = true
	require.Empty(t, issue(&q))
	q.PauseDiscards = false
	require.Equal(t, []uint64{2}, issue(&q))
	q.Replay()
	require.Equal(t, []uint64{4, 2}, issue(&q))
	require.True(t, q.Complete(2, false))
	require.Equal(t, []uint64{3}, issue(&q))
}

func TestClear(t *testing.T) {
	var q runner.Requests[int]
	q.Replay()
	old := []*runner.Request[int]{q.Add(write(0, 1), 0), q.Add(discard(0, 1), 0)}
	require.Equal(t, old, q.Clear())
	q.Add(write(0, 1), 0)
	require.Empty(t, issue(&q))
	require.False(t, q.Complete(1, false), "that was a piece of an earlier instance")
	q.Replay()
	require.Equal(t, []uint64{3}, issue(&q))
}

// TestEveryRequestIsAnsweredOnce runs Requests against an engine that completes pieces in any order, and forgets them at any time.
func TestEveryRequestIsAnsweredOnce(t *testing.T) {
	type progress struct {
		discard, failed, answered bool
		done                      []int // completions of each sector
	}
	rapid.Check(t, func(t *rapid.T) {
		var q runner.Requests[*progress]
		var requests []*progress
		var engine []uint64 // the pieces that it knows of
		isDiscard := func(id uint64) bool { r, _ := q.Find(id); return r.Payload.discard }
		next := func() bool {
			io, ok := q.Next()
			if ok {
				require.NotContains(t, engine, io.ID)
				require.False(t, isDiscard(io.ID) && (q.PauseDiscards || slices.ContainsFunc(engine, isDiscard)))
				engine = append(engine, io.ID)
			}
			return ok
		}
		complete := func(i int, failed bool) {
			r, piece := q.Find(engine[i])
			p := r.Payload
			require.False(t, p.answered)
			for sector := range uint64(piece.IO.Count) {
				p.done[piece.Offset+sector]++
			}
			p.failed = p.failed || failed
			p.answered = q.Complete(engine[i], failed)
			require.Equal(t, !slices.Contains(p.done, 0), p.answered)
			require.Equal(t, p.failed, r.Failed())
			engine = slices.Delete(engine, i, i+1)
		}
		q.Replay()
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				transfer := write(rapid.Uint64Range(0, 12).Draw(t, "first"), rapid.Uint64Range(1, 14).Draw(t, "sectors"))
				transfer.Discard = rapid.Bool().Draw(t, "discard")
				p := &progress{discard: transfer.Discard, done: make([]int, transfer.Sectors)}
				requests = append(requests, p)
				q.Add(transfer, p)
			},
			"next": func(*rapid.T) { next() },
			"complete": func(t *rapid.T) {
				if len(engine) == 0 {
					t.Skip()
				}
				complete(rapid.IntRange(0, len(engine)-1).Draw(t, "piece"), rapid.Bool().Draw(t, "failed"))
			},
			"pause":  func(t *rapid.T) { q.PauseDiscards = rapid.Bool().Draw(t, "paused") },
			"replay": func(*rapid.T) { engine = nil; q.Replay() },
		})
		for q.PauseDiscards = false; next() || len(engine) > 0; {
			complete(0, false)
		}
		for _, p := range requests {
			require.True(t, p.answered)
			require.Equal(t, slices.Repeat([]int{1}, len(p.done)), p.done)
		}
		require.Empty(t, q.Clear())
	})
}
