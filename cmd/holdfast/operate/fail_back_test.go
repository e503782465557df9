package operate

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

// The guest has just written more than the link carries in a minute.
func TestFailBackWaitsForItsBacklog(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		s.regainSite()
		// The link's speed is judged by the last two seconds, so the copy has to be current for longer than that after its catch-up.
		awaitCompleteUntil(s.C, time.Now().Add(2*time.Second))
		succeeds(t, s.C, "recovery", "add", "db", "--bandwidth", "128kbit", "--when-ready")
		data, c := make([]byte, diskBlocks*blockBytes), s.dial(s.C)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		require.NoError(t, errors.Join(c.Write(0, data), c.Close()))

		before := s.C.Host.Guest("db")
		isRefused(t, s.C, "fail-back", "db", "--within", "10s")
		require.Same(t, before, s.C.Host.Guest("db"))

		succeeds(t, s.C, "recovery", "add", "db", "--bandwidth", "100mbit")
		succeeds(t, s.C, "fail-back", "db", "--when-ready")
	})
}

// Until the copy at its own site has caught up, a VM cannot fail back. Once it is stopped, it cannot either.
func TestStatusSaysWhatKeepsAVMFromFailingBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		s.regainSite()
		succeeds(t, s.C, "recovery", "add", "db", "--rpo", "5s", "--bandwidth", "128kbit", "--when-ready")
		data, c := make([]byte, diskBlocks*blockBytes), s.dial(s.C)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		require.NoError(t, errors.Join(c.Write(0, data), c.Close()))
		require.Contains(t, s.C.AwaitToDo("RECOVERY_LATE", "db", "a").Text, "the recovery copy of db on a is older than its target")

		succeeds(t, s.C, "recovery", "add", "db", "--bandwidth", "100mbit")
		succeeds(t, s.C, "stop", "db")
		require.Contains(t, s.C.AwaitToDo("FAILED_OVER_OFF", "db", "c").Text, "db is off on its recovery host c, and can return to a only while it runs. Start it first: holdfast start db")
		succeeds(t, s.C, "start", "db")
		require.Contains(t, s.C.AwaitToDo("CAN_FAIL_BACK", "db", "c").Command, "holdfast fail-back db")
	})
}

// The former primary fails after it has answered the probe, so the guest is stopped in vain.
func TestFailBackThatStoppedTheGuestIsNoRefusal(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		s.regainSite()
		s.DelayLinks(50 * time.Millisecond)
		c, lost := s.dial(s.C), make(chan struct{})
		go func() {
			defer close(lost)
			for block := make([]byte, blockBytes); c.Write(0, block) == nil && s.C.Host.Guest("db") != nil; {
				time.Sleep(10 * time.Millisecond)
			}
			_ = c.Close() // its disk is gone
			s.A.Stop()
		}()
		out, errs, code := holdfast(t, s.C.Socket, "fail-back", "db", "--within", "2m")
		<-lost
		require.Equal(t, exitUnknown, code)
		require.Contains(t, out+errs, "The guest was stopped")
		require.NotContains(t, out+errs, "nothing was changed")
		awaitGuestOn(s.C)
	})
}
