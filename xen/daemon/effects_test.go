package daemon_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/engine/model"
	"holdfast/xen/testbed/daemontest"
)

// An effect that is added to the engine needs a handler in the daemon.
func TestEveryEffectHasAHandler(t *testing.T) { daemontest.Virtual(t, testEveryEffectHasAHandler) }

func testEveryEffectHasAHandler(t *testing.T) {
	p := daemontest.Start(t)
	kinds := 0
	for kind := model.EffectKind(1); kind < math.MaxUint8; kind++ {
		if kind.String() != "unknown" {
			kinds++
			assert.True(t, p.A.Daemon.Handles(kind), "a host has no handler for %v", kind)
			assert.True(t, p.W.Daemon.Handles(kind), "a witness has no handler for %v", kind)
		}
	}
	assert.GreaterOrEqual(t, kinds, int(model.EffectExtentSum))
}
