package daemon_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// coldPool returns a pool with the large ft VM db on a, at the start of a long epoch, and the VM's guest and twin.
func coldPool(t *testing.T) (p *daemontest.Pool, guest, twin *memory.Domain) {
	p = poolWithBudgets(t, 1<<30, 1<<30)
	p.A.Protect("db", "ft")
	p.A.Await(oneRedundantVM)
	answers(t, p, "db")
	time.Sleep(100 * time.Millisecond)
	return p, p.A.Host.Guest("db"), p.B.Host.Guest("db")
}

// requireEqualTwin has a checkpoint taken of a guest that has stopped writing, and compares the twin's memory with the guest's.
func requireEqualTwin(t *testing.T, p *daemontest.Pool, guest, twin *memory.Domain) {
	t.Helper()
	answers(t, p, "db")
	time.Sleep(10 * time.Millisecond) // it is applied after its acknowledgement
	require.True(t, slices.Equal(guest.AddedMemory(), twin.AddedMemory()), "the twin's memory differs")
}

// TestColdPagesAreSentAhead: the pause does not copy what has changed long before, and the twin gets it only with its checkpoint.
func TestColdPagesAreSentAhead(t *testing.T) { daemontest.Virtual(t, testColdPagesAreSentAhead) }

func testColdPagesAreSentAhead(t *testing.T) {
	p, guest, twin := coldPool(t)
	before := twin.AddedMemory()
	guest.RewriteAll()
	time.Sleep(500 * time.Millisecond)
	require.True(t, slices.Equal(before, twin.AddedMemory()), "the twin has pages of an incomplete checkpoint")

	guest.BalloonOut(100, 200) // these were sent already
	guest.BalloonIn(300, 400)
	requireEqualTwin(t, p, guest, twin)
	require.LessOrEqual(t, guest.LargestCheckpoint(), 200+memory.Pages, "of %d changed pages", largeGuest/state.PageBytes)
}

// TestSendingAheadWhileTheGuestWrites: the guest also writes between the reading of its dirty log and that of its pages.
func TestSendingAheadWhileTheGuestWrites(t *testing.T) {
	daemontest.Virtual(t, testSendingAheadWhileTheGuestWrites)
}

func testSendingAheadWhileTheGuestWrites(t *testing.T) {
	p, guest, twin := coldPool(t)
	for i := range 4 {
		guest.Churn(64)
		for range 5 + i {
			time.Sleep(90 * time.Millisecond)
			guest.BalloonIn(1000*i, 1000*i+50)
		}
		guest.Churn(0)
		requireEqualTwin(t, p, guest, twin)
	}
	require.Less(t, guest.LargestCheckpoint(), 2000, "each epoch changes more than 3000 pages")
	failsOverWhole(t, p, "db", p.A, p.B)
}

// TestPagesSentAheadAreResynced: they are gone from the dirty log, and the twin drops them with a checkpoint that fails.
func TestPagesSentAheadAreResynced(t *testing.T) {
	daemontest.Virtual(t, testPagesSentAheadAreResynced)
}

func testPagesSentAheadAreResynced(t *testing.T) {
	p, guest, twin := coldPool(t)
	guest.RewriteAll()
	time.Sleep(500 * time.Millisecond)
	p.A.Host.Fail(memory.Balking, 1)
	awaitEventText(t, p.A, "restless")
	answers(t, p, "db")
	failsOverWhole(t, p, "db", p.A, p.B)
	require.Same(t, twin, p.B.Host.Guest("db"), "it got only what it lacked")
}
