package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestWrongClockIsForgottenWithItsMember(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		c := p.Join("c")
		c.Clock = func() time.Time { return time.Now().Add(-2 * time.Hour) }
		restart(c)
		p.A.AwaitToDo("CLOCK_SKEW", "", "c")
		succeeds(t, p.A, "leave", "c")
		awaitLeft(p.A, "c")
		require.NotContains(t, succeeds(t, p.A, "status"), "clocks")
		time.Sleep(20 * time.Second) // c still answers for a moment
		require.NotContains(t, succeeds(t, p.A, "status"), "clocks")
	})
}
