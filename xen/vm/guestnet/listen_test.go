package guestnet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

// plainNIC has sent something or not, and is no AckDetector.
type plainNIC struct {
	NIC
	hasOutput, armed bool
}

func (n *plainNIC) HasOutput(func()) (hasOutput bool) {
	hasOutput, n.hasOutput, n.armed = n.hasOutput, false, !n.hasOutput
	return hasOutput
}

type ackingNIC struct{ plainNIC }

func (*ackingNIC) OnlyAcks() bool { return true }

func TestListeningGoesOnAfterBareAcks(t *testing.T) {
	acking, plain := &ackingNIC{}, &plainNIC{}
	nics := []NIC{plain, acking}
	require.Equal(t, nothing, listen(nics, true, nil))

	acking.hasOutput = true
	require.Equal(t, onlyAcks, listen(nics, true, nil))
	require.True(t, acking.armed && plain.armed, "a reply that follows must be noticed")

	acking.hasOutput, plain.hasOutput = true, true
	require.Equal(t, anyOutput, listen(nics, true, nil))

	acking.hasOutput = true
	require.Equal(t, anyOutput, listen(nics, false, nil), "with barriers")
}

type streamingNIC struct{ plainNIC }

func (*streamingNIC) Streaming() bool { return true }

func TestOnlyStreamsAtBarriersArePaced(t *testing.T) {
	streaming, plain := &streamingNIC{}, &plainNIC{}
	nics := []NIC{plain, streaming}
	streaming.hasOutput = true
	require.Equal(t, onlyStreams, listen(nics, false, nil))

	streaming.hasOutput, plain.hasOutput = true, true
	require.Equal(t, anyOutput, listen(nics, false, nil))

	streaming.hasOutput = true
	require.Equal(t, anyOutput, listen(nics, true, nil), "with checkpoints")
}

func (*plainNIC) Marks() int                   { return 1 }
func (*plainNIC) Back() error                  { return nil }
func (*plainNIC) Tell(hypervisor.Tunnel) error { return nil }
