package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// TestDaemonsEndAtAnyMoment: whatever a daemon is just doing when it is told to end, its guest runs on. The next life finds it with all that it
// ever told anybody.
func TestDaemonsEndAtAnyMoment(t *testing.T) { daemontest.Virtual(t, testDaemonsEndAtAnyMoment) }

func testDaemonsEndAtAnyMoment(t *testing.T) {
	p := daemontest.Start(t)
	var last uint64
	p.A.Protect("db", "ft") // its first copy is about to begin
	for wait := range 12 {
		time.Sleep(time.Duration(wait*wait) * time.Millisecond) // the moment is the point: copies and checkpoints are under way
		p.A.Stop()
		domain, err := p.A.Host.Find("db")
		require.NoError(t, err)
		require.NotNil(t, domain)
		state, err := domain.State()
		require.NoError(t, err)
		require.Equal(t, hypervisor.Alive, state, "the guest stands after %d ms", wait*wait)
		p.A.Start()
		counted(t, p, &last)
	}
	_, _, code := holdfast(t, p.A.Socket, "protect", "db", "ft", "--when-ready")
	require.Zero(t, code, "it is redundant again")
}
