package plug

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// modelBand counts packets as sch_plug does.
type modelBand struct {
	packets                 []int
	current, last, released int
	passing, closed         bool
}

// modelKernel is a sch_prio of sch_plugs, for machines whose kernel has neither. Like the real one it sends released packets later.
type modelKernel struct {
	bands    [2]modelBand
	steered  int
	sent     []int
	commands int
}

func (k *modelKernel) enqueue(band, packet int) (accepted bool) {
	b := &k.bands[band]
	if b.closed {
		return false
	}
	if b.packets = append(b.packets, packet); !b.passing {
		b.current++
	}
	return true
}

func (k *modelKernel) drain() {
	for i := range k.bands {
		b := &k.bands[i]
		n := b.released
		if b.passing {
			n = len(b.packets)
		}
		k.sent, b.packets, b.released = append(k.sent, b.packets[:n]...), b.packets[n:], 0
	}
}

func (k *modelKernel) command(band int, action, limit uint32) error {
	k.commands++
	switch b := &k.bands[band]; action {
	case actionMark:
		b.last, b.current, b.passing = b.current, 0, false
	case actionRelease:
		b.released, b.last = b.released+b.last, 0
	case actionPass:
		b.passing, b.current, b.last, b.released = true, 0, 0, 0
	case actionLimit:
		b.closed = limit == 0
	}
	return nil
}

func (k *modelKernel) steer(band int) error {
	k.commands++
	k.steered = band
	return nil
}

func (k *modelKernel) queued(band int) (int, error) {
	k.drain()
	return len(k.bands[band].packets), nil
}

func newModel(bands int) (*buffer, *modelKernel) {
	k := &modelKernel{}
	k.bands[1].closed = true
	return &buffer{kernel: k, bands: bands}, k
}

// The packets that leave are exactly those of the released epochs, in the order in which they came.
func TestBufferIsAFIFOOfEpochs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b, k := newModel(rapid.IntRange(1, 2).Draw(t, "bands"))
		var marks []int
		accepted, released, passing := 0, 0, false
		send := func(band int) {
			if k.enqueue(band, accepted) {
				accepted++
			}
			if passing {
				released = accepted
			}
		}
		drain := func(t *rapid.T) {
			k.drain()
			require.Len(t, k.sent, released)
		}
		t.Repeat(map[string]func(*rapid.T){
			"send": func(t *rapid.T) {
				before := accepted
				send(k.steered)
				require.Equal(t, before+1, accepted)
			},
			"send with the priority of the other band": func(*rapid.T) { send(1 - k.steered) },
			"mark": func(t *rapid.T) {
				if len(marks) == b.bands {
					require.ErrorIs(t, b.mark(), errTooManyMarks)
					return
				}
				if len(marks) == 1 {
					drain(t) // a capture takes far longer than that
				}
				require.NoError(t, b.mark())
				if !passing {
					marks = append(marks, accepted)
				}
			},
			"release": func(t *rapid.T) {
				require.NoError(t, b.release())
				if len(marks) > 0 {
					released, marks = marks[0], marks[1:]
				}
			},
			"pass or hold": func(t *rapid.T) {
				if passing = !passing; passing {
					require.NoError(t, b.pass())
					released, marks = accepted, nil
					return
				}
				drain(t)
				require.NoError(t, b.hold())
			},
			"drain": drain,
			"": func(t *rapid.T) {
				require.LessOrEqual(t, len(k.sent), released)
				for i, packet := range k.sent {
					require.Equal(t, i, packet)
				}
			},
		})
		drain(t)
	})
}

func TestEpochsThatDoNotOverlapNeedTwoCommands(t *testing.T) {
	b, k := newModel(2)
	for range 3 {
		require.NoError(t, b.mark())
		require.NoError(t, b.release())
	}
	require.Equal(t, 6, k.commands)
}

func TestPassFreesWhatAnEarlierDaemonLeftInBothBands(t *testing.T) {
	b, k := newModel(2)
	for packet := range 3 {
		k.enqueue(k.steered, packet)
		if packet < 2 {
			require.NoError(t, b.mark())
		}
	}
	b = &buffer{kernel: k, bands: 2, current: k.steered}
	require.NoError(t, b.hold())
	require.NoError(t, b.release())
	k.drain()
	require.Empty(t, k.sent)
	require.NoError(t, b.pass())
	k.drain()
	require.Equal(t, []int{0, 1, 2}, k.sent)
}
