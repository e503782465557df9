package runner_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// TestEpochGate: no request passes between Close and Open, none is lost, and they stay in order.
func TestEpochGate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var gate runner.EpochGate[int]
		var made, passed []int
		closed := false
		t.Repeat(map[string]func(*rapid.T){
			"close": func(*rapid.T) { gate.Close(); closed = true },
			"open":  func(*rapid.T) { passed, closed = append(passed, gate.Open()...), false },
			"request": func(t *rapid.T) {
				request := len(made)
				made = append(made, request)
				require.Equal(t, closed, gate.Hold(request))
				if !closed {
					passed = append(passed, request)
				}
			},
		})
		require.Equal(t, made, append(passed, gate.Open()...))
	})
}

// TestEpochWithAGapIsNeverSealed compares EpochGaps with the list of all missing writes.
func TestEpochWithAGapIsNeverSealed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var gaps runner.EpochGaps
		missing := map[model.Seq]error{}
		write := rapid.Map(rapid.IntRange(1, 20), func(n int) model.Seq { return model.Seq(n) })
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				seq := write.Draw(t, "write")
				missing[seq] = fmt.Errorf("write %d", seq)
				gaps.Add(seq, missing[seq])
			},
			"discard": func(*rapid.T) { gaps.Discard(); clear(missing) },
			"seal": func(t *rapid.T) {
				last := write.Draw(t, "last")
				for seq := range last + 1 {
					if err := missing[seq]; err != nil {
						require.EqualError(t, gaps.Check(last), err.Error())
						return
					}
				}
				require.NoError(t, gaps.Check(last))
				gaps.Sealed()
			},
		})
	})
}

func TestCauseOfAGapLastsUntilAnEpochIsSealed(t *testing.T) {
	var gaps runner.EpochGaps
	full := errors.New("no space left")
	gaps.Add(7, full)
	gaps.Sealed() // an earlier epoch
	gaps.Discard()
	require.NoError(t, gaps.Check(7))
	require.Equal(t, full, gaps.Cause())
	gaps.Sealed()
	require.NoError(t, gaps.Cause())
}
