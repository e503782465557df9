package daemon_test

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestClientsNeedNotAskAgain: what clients had asked when the guest's host was lost, the guest is asked again where it goes on. That holds
// also if the decision takes a while.
func TestClientsNeedNotAskAgain(t *testing.T) { daemontest.Virtual(t, testClientsNeedNotAskAgain) }

func testClientsNeedNotAskAgain(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for range 4 {
		go func() {
			for ctx.Err() == nil {
				_, _ = p.Network.Count(ctx, "db")
			}
		}()
	}
	require.Eventually(t, func() bool { return p.Network.Mirrored("db") }, time.Minute, 10*time.Millisecond)
	p.W.Stop()
	p.A.PowerOff()
	var since time.Time
	p.B.Await(func(s *v1.StatusResponse) bool {
		if s.Majority || since.IsZero() {
			since = time.Now()
		}
		return time.Since(since) > 2*time.Second // without a majority
	})
	p.W.Start()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
	require.Eventually(t, func() bool { return p.Network.Repeated() > 0 }, time.Minute, 10*time.Millisecond)
}

// TestAnswersGoWithTheirCheckpoint: what waited in the plug of a host that is lost leaves the other host, if that has the checkpoint.
func TestAnswersGoWithTheirCheckpoint(t *testing.T) {
	daemontest.Virtual(t, testAnswersGoWithTheirCheckpoint)
}

func testAnswersGoWithTheirCheckpoint(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	go func() {
		for ctx.Err() == nil {
			_, _ = p.Network.Count(ctx, "db")
		}
	}()
	var waits uint64
	for b := daemontest.Client(p.B.Socket); waits == 0; {
		_, err := b.Halt(ctx, connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: string(api.StageSealed)}))
		require.NoError(t, err)
		if waits = p.Network.Taken(); waits > 0 {
			p.A.PowerOff()
		}
		_, err = b.GoOn(ctx, connect.NewRequest(&v1.GoOnRequest{}))
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return p.Network.AnsweredAgain() == waits }, time.Minute, 10*time.Millisecond)
}

// TestQuestionsStayHere: a host can be told to copy nothing of what clients ask, also while it does.
func TestQuestionsStayHere(t *testing.T) { daemontest.Virtual(t, testQuestionsStayHere) }

func testQuestionsStayHere(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 }
	p.A.Await(redundant)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for range 4 {
		go func() {
			for ctx.Err() == nil {
				_, _ = p.Network.Count(ctx, "db")
			}
		}()
	}
	require.Eventually(t, func() bool { return p.Network.Mirrored("db") }, time.Minute, 10*time.Millisecond)
	p.A.Stop()
	p.A.Quiet = true
	p.A.Start()
	p.A.Await(redundant)
	time.Sleep(2 * time.Second) // checkpoints forget what was heard before
	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
	time.Sleep(time.Second)
	require.Zero(t, p.Network.Repeated())
}

// TestTwinListensWhileItsGuestIsOverdue: it begins before anything is decided, and ends when nothing is decided for long.
func TestTwinListensWhileItsGuestIsOverdue(t *testing.T) {
	daemontest.Virtual(t, testTwinListensWhileItsGuestIsOverdue)
}

func testTwinListensWhileItsGuestIsOverdue(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.W.Stop()
	p.A.Stop()
	require.Eventually(t, p.Network.Alert, time.Minute, 10*time.Millisecond)
	require.Eventually(t, func() bool { return !p.Network.Alert() }, time.Minute, 10*time.Millisecond)
}
