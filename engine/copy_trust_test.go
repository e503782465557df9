package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/vm"
)

func emptyHost(t *testing.T) *Node {
	n, err := New(Config{
		ID: 1, Hosts: model.Nodes(1, 2), Timing: DefaultTiming(), Pair: DefaultPair(),
		Mirror: mirror.Config{Extents: 3, ExtentSectors: 1, ActiveExtents: 2, CopyDepth: 2, IOTimeout: time.Second, Resend: time.Second / 10},
	}, nil)
	require.NoError(t, err)
	return n
}

// TestStoredNote: these bytes are on hosts' disks, so every later release has to read them.
func TestStoredNote(t *testing.T) {
	stored := []byte{
		1, 1, // version 1; the log is behind
		7, 2, 9, 0, 0, 0, 0, // VM 7 diverged in generation 9
		8, 0, 0xac, 2, 4, 2, 1, 1, // VM 8 was written to in generation 300, after an override
	}
	n := emptyHost(t)
	require.NoError(t, n.readNote(stored))
	require.True(t, n.behind)
	require.Equal(t, vm.CopyTrust{Trust: vm.Diverged, Gen: 9}, n.vm(7).CopyTrust())
	require.Equal(t, vm.CopyTrust{Gen: 300, Unheard: 4, InSync: 2, Overrode: true, Wrote: true}, n.vm(8).CopyTrust())
	n.writeNote()
	require.Equal(t, stored, n.log.Note())
}

func TestDamagedNote(t *testing.T) {
	for want, note := range map[string][]byte{
		"ends early":        {1, 0x80},
		"is of version 2":   {2, 0},
		"has 3 numbers":     {1, 0, 7},
		"trust 9 for VM 7":  {1, 0, 7, 9, 1, 0, 0, 0, 0},
		"trust 1 for VM 0":  {1, 0, 0, 1, 1, 0, 0, 0, 0},
		"trust 2 for VM 20": {1, 0, 20, 1, 1, 0, 0, 0, 0, 20, 2, 1, 0, 0, 0, 0},
	} {
		require.ErrorContains(t, emptyHost(t).readNote(note), want)
	}
}
