package operate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func (s *site) requireOn(host string, vms ...string) {
	s.t.Helper()
	for _, vm := range vms {
		require.Equal(s.t, host, find(s.A.Status(), vm).RunsOn, vm)
	}
}

func TestResumeMovesBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := startSite(t)
		s.must("maintain", "a")
		holdfast(t, s.W.Socket, "maintain", "a") // a repetition must not forget who has left
		require.Contains(t, succeeds(t, s.W, "resume", "a", "--move-back", "--dry-run"), "migrate live, with a brief pause: db and web.")
		s.requireOn("b", "db", "web")
		succeeds(t, s.W, "resume", "a", "--move-back")
		s.requireOn("a", "db", "web")
		s.requireOn("b", "app")
		require.Empty(t, s.asked, "no guest was shut down")
		require.Contains(t, s.must("resume", "a", "--move-back"), "No VM moves back.")
	})
}

func TestMoveBackAfterAReboot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := startSite(t)
		s.must("maintain", "--until-boot")
		s.A.PowerOff()
		succeeds(t, s.B, "stop", "web")
		require.Contains(t, isRefused(t, s.B, "resume", "a", "--move-back"), "a is unreachable")
		s.boot(s.A)
		s.B.Await(func(status *v1.StatusResponse) bool { return inState(status, "a", v1.Member_WELL) })
		require.Contains(t, succeeds(t, s.B, "resume", "a", "--move-back"), "These stay where they are: web (it is off).")
		s.requireOn("a", "db")
	})
}

func TestCancelledMoveBackCanBeRepeated(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := startSite(t)
		s.must("maintain", "a")
		s.awaitRedundancy()
		s.DelayLinks(50 * time.Millisecond)
		s.must("resume", "a")
		answer := &v1.DoResponse{}
		require.NoError(t, protojson.Unmarshal([]byte(s.must("resume", "a", "--move-back", "--no-wait", "--json")), answer))
		synctest.Wait() // until it has turned to the first VM
		s.must("cancel", answer.OperationId)
		time.Sleep(20 * time.Second)
		s.requireOn("b", "web")
		s.must("resume", "a", "--move-back")
		s.requireOn("a", "db", "web")
	})
}
