package daemon_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestLostWithItsOnlyCopy: a VM whose host died with the only complete copy is down, and whoever watches the pool is told so, although nobody can be certain.
func TestLostWithItsOnlyCopy(t *testing.T) { daemontest.Virtual(t, testLostWithItsOnlyCopy) }

func testLostWithItsOnlyCopy(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.B.Stop()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].State == v1.VM_ONE_COPY })
	p.A.PowerOff()
	p.B.Start()
	p.W.Await(func(s *v1.StatusResponse) bool {
		return s.Summary == "db is down: no member can reach a, and no other host has a usable copy."
	})
	answer := httptest.NewRecorder()
	p.W.Monitor.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Contains(t, answer.Body.String(), `holdfast_vm_up{pool="plant",vm="db",level="ft"} 0`+"\n")
}
