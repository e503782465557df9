package vm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestShutdownTime: the runner may allow a guest more or less time than the default, once it has been asked to shut down.
func TestShutdownTime(t *testing.T) {
	for _, allowed := range []time.Duration{time.Second, time.Hour} {
		v := homes(1, 2)
		v.instance.state = running
		event := &model.Event{Kind: model.EventShutdownTime, Count: uint32(allowed / time.Second)}
		v.Event(event)
		require.False(t, v.instance.shutDown(), "nobody has asked it")

		v.cfg.Off = true
		require.False(t, v.instance.shutDown())
		v.Event(event)
		v.n().now = model.Time(allowed - 1)
		require.False(t, v.instance.shutDown())
		v.n().now++
		require.True(t, v.instance.shutDown())
	}
}

// TestGuestThatObeysAnEarlierStop: its end does not switch off a VM that has been started since.
func TestGuestThatObeysAnEarlierStop(t *testing.T) {
	v := homes(1, 2)
	v.instance.found(v.cfg.Gen)
	v.instance.inherit(model.FlagOff)
	require.False(t, v.instance.shutDown(), "it may complete its shutdown")
	v.instance.died(model.FlagOff)
	require.False(t, v.instance.stopped())
}
