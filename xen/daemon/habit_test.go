package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd"
)

func TestHabit(t *testing.T) {
	requests := map[rune]nbd.Request{
		'w': {Op: nbd.Write}, 'W': {Op: nbd.Write}, 'U': {Op: nbd.Write, FUA: true}, 'l': {Op: nbd.Write, Length: 2 * pieceBytes},
		'f': {Op: nbd.Flush}, 'r': {Op: nbd.Read, FUA: true},
	}
	for name, guest := range map[string]string{ // capitals are durable at once
		"a log":                      "wfwfwfwfWfWf",
		"reads and idle flushes":     "wfrwffwrfwfWrffW",
		"a second write ends it":     "wfwfwfwfWwwfwfwfwfwfW",
		"several writes each time":   "wwfwwfwwfwwfwwfw",
		"large writes":               "lflflflflflf",
		"what the guest asks counts": "UwwUf",
	} {
		var h habit
		for i, letter := range guest {
			r := requests[letter]
			require.Equal(t, letter == 'W' || letter == 'U', h.durable(&r), "%s: request %d", name, i)
		}
	}
}
