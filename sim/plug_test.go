package sim

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
)

// What a release lets go is what net/sched/sch_plug.c counts: "block" sets pkts_last_epoch = pkts_current_epoch.
func TestPlugCountsAsTheKernel(t *testing.T) {
	for name, c := range map[string]struct {
		commands string // o: a packet comes, m: mark, r: release, p: pass
		left     int
	}{
		"nothing is marked":                          {"oor", 2},
		"what came after the mark stays":             {"oomor", 1},
		"a mark is released once":                    {"oomorr", 1},
		"marks and releases in turn":                 {"omromrom", 1},
		"the second mark forgets the first":          {"ooomomr", 3},
		"and what it forgot stays behind":            {"ooomomromromr", 3},
		"until everything passes":                    {"ooomomrp", 0},
		"a mark to a plug that passes makes it hold": {"opmoo", 2},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.left, packetsLeft(plug{}, c.commands))
		})
	}
}

func TestPlugWithTwoMarksReleasesTheOlderOne(t *testing.T) {
	for commands, left := range map[string]int{"ooomoomor": 3, "ooomoomorr": 1, "ooomoomorrr": 1, "ooomoomromr": 1, "opmoomr": 0} {
		assert.Equal(t, left, packetsLeft(plug{twoMarks: true}, commands), commands)
	}
}

// packetsLeft returns how many packets are in a plug after some commands.
func packetsLeft(g plug, commands string) int {
	for i, command := range commands {
		switch command {
		case 'o':
			g.take(output{})
		case 'm':
			g.mark(model.Epoch(i + 1))
		case 'r':
			g.queue = g.queue[g.count():]
		case 'p':
			g.unplug()
			g.queue = g.queue[:0]
		}
	}
	return len(g.queue)
}
