package daemon_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// stallingWay stalls in Attach and Detach until the test tells each call what to return.
type stallingWay struct {
	hypervisor.Attacher
	calls   chan string
	results chan error
	over    <-chan struct{}
}

func (w *stallingWay) stall(call string) error {
	select {
	case w.calls <- call:
	case <-w.over:
	}
	select {
	case err := <-w.results:
		return err
	case <-w.over:
		return nil
	}
}

func (w *stallingWay) Attach(d hypervisor.ServedDisk, running bool) (string, error) {
	if err := w.stall("attach"); err != nil {
		return "", err
	}
	return w.Attacher.Attach(d, running)
}

func (w *stallingWay) Detach(d hypervisor.ServedDisk) error {
	return errors.Join(w.stall("detach"), w.Attacher.Detach(d))
}

// TestTakingInDoesNotBlockTheLoop: while a block device stalls in being attached or removed, the daemon answers and the guest serves its clients.
func TestTakingInDoesNotBlockTheLoop(t *testing.T) {
	daemontest.Virtual(t, testTakingInDoesNotBlockTheLoop)
}

func testTakingInDoesNotBlockTheLoop(t *testing.T) {
	p := daemontest.Start(t)
	way := &stallingWay{Attacher: noteWay(p.A), calls: make(chan string), results: make(chan error), over: t.Context().Done()}
	p.A.Stop()
	p.A.Attacher = way
	p.A.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	require.NoError(t, os.WriteFile(p.A.Image("db"), make([]byte, 1<<20), 0o600))
	require.NoError(t, p.A.Host.Start("db"))

	protect := func() <-chan *v1.DoResponse {
		answer := make(chan *v1.DoResponse, 1)
		command := &v1.Protect{Vm: "db", Level: "ha", Config: "name = 'db'\ndisk = [ '" + p.A.Image("db") + ",raw,xvda,rw' ]"}
		go func() {
			r, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: command}, WithinSeconds: 45}))
			if err != nil {
				r = connect.NewResponse(&v1.DoResponse{Text: err.Error()})
			}
			answer <- r.Msg
		}()
		return answer
	}
	stalled := func(call string, result error) {
		t.Helper()
		require.Equal(t, call, <-way.calls)
		require.Eventually(t, func() bool { return p.A.Status() != nil }, 10*time.Second, 10*time.Millisecond, "the loop waits for %s", call)
		_, err := p.Network.Count(t.Context(), "db")
		require.NoError(t, err)
		assert.Contains(t, (<-protect()).Text, "being added to the pool")
		way.results <- result
	}

	answer := protect()
	stalled("attach", errors.New("no free device"))
	stalled("detach", nil)
	require.Contains(t, (<-answer).Text, "No free device")

	answer = protect()
	stalled("attach", nil)
	require.Equal(t, v1.DoResponse_DONE, (<-answer).State)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
}
