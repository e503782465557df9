package netprobe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnswersToThePartnerDoNotCount(t *testing.T) {
	w := newWorld(t, referees["neighbour"])
	w.a.mute = true
	answerToB := w.routers[0].Answer(w.b.find(vlan10).neighbours[0].question(w.b.address()))
	require.NotNil(t, answerToB)
	for range 2 * lostAfter {
		w.a.queue = append(w.a.queue, arrival{10, answerToB}, arrival{20, answerToB}) // the switch floods it
		w.run(1)
	}
	require.True(t, w.a.Bypass())
}
