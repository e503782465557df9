package operate

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// scripted is a member that answers as a test wants it.
type scripted struct {
	api.Member
	status *v1.StatusResponse
	do     func(*v1.DoRequest) (*v1.DoResponse, error)
	wait   error        // what whoever waits is told in the end
	news   atomic.Int32 // how often he gets the status before that
}

func (s *scripted) Status(context.Context) (*v1.StatusResponse, error) { return s.status, nil }

func (s *scripted) Do(_ context.Context, _ api.Principal, r *v1.DoRequest) (*v1.DoResponse, error) {
	return s.do(r)
}

func (s *scripted) Wait(context.Context, *v1.WaitRequest) (*v1.WaitResponse, error) {
	if s.wait != nil && s.news.Add(-1) < 0 {
		return nil, s.wait
	}
	return &v1.WaitResponse{Status: s.status}, nil
}

// serve has it answer, and returns where.
func (s *scripted) serve(t *testing.T) (socket string) {
	t.Helper()
	folder, err := os.MkdirTemp("", "op") // a socket's name must be short
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	socket = filepath.Join(folder, "sock")
	server, err := api.Listen(socket, s, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { _ = server.Close() })
	return socket
}

// TestOrderWaitsAsLongAsItIsTold: an order that nobody waits for stays for the time that its giver says. Whoever starts a VM from an old copy needs
// that time to declare the other host dead.
func TestOrderWaitsAsLongAsItIsTold(t *testing.T) {
	t.Parallel()
	var last *v1.DoRequest
	socket := (&scripted{
		status: &v1.StatusResponse{Vms: []*v1.VM{{Name: "db", Revision: "1"}}},
		do: func(r *v1.DoRequest) (*v1.DoResponse, error) {
			if last = r; r.DryRun {
				return &v1.DoResponse{State: v1.DoResponse_POSSIBLE}, nil
			}
			return &v1.DoResponse{State: v1.DoResponse_ACCEPTED}, nil
		},
	}).serve(t)
	for _, c := range []struct {
		within string
		want   uint32
	}{{"10m", 600}, {"5s", 5}, {"1500ms", 1}} {
		_, _, code := holdfast(t, socket, "force-start", "db", "--on", "b", "--no-wait", "--within", c.within, "--confirm", "db")
		require.Zero(t, code)
		require.Equal(t, c.want, last.WithinSeconds, c.within)
	}
}

// TestDaemonThatEnds: the exit code tells whether an order may have been carried out when its daemon is gone. Whoever gives it again must know that.
func TestDaemonThatEnds(t *testing.T) {
	t.Parallel()
	ending := errors.New("the daemon is just ending")
	socket := (&scripted{do: func(*v1.DoRequest) (*v1.DoResponse, error) { return nil, ending }}).serve(t)
	_, errs, code := holdfast(t, socket, "migrate", "db")
	require.Equal(t, exitUnknown, code)
	require.Contains(t, errs, "holdfast events")
	_, _, code = holdfast(t, socket, "migrate", "db", "--dry-run")
	require.Equal(t, exitNoAnswer, code, "that changes nothing")

	socket = (&scripted{wait: ending, do: func(*v1.DoRequest) (*v1.DoResponse, error) { return &v1.DoResponse{State: v1.DoResponse_DONE}, nil }}).serve(t)
	_, errs, code = holdfast(t, socket, "start", "db")
	require.Equal(t, exitUnfinished, code)
	require.Contains(t, errs, "the operation continues")
}

// TestStartThatFails: nobody waits for a VM that the pool does not try to start any more.
func TestStartThatFails(t *testing.T) {
	t.Parallel()
	socket := (&scripted{
		status: &v1.StatusResponse{Vms: []*v1.VM{{Name: "db", Level: "ft", State: v1.VM_OUT_OF_SERVICE, Note: "it failed too often: mend it, then holdfast clear"}}},
		do:     func(*v1.DoRequest) (*v1.DoResponse, error) { return &v1.DoResponse{State: v1.DoResponse_DONE}, nil },
	}).serve(t)
	for _, order := range [][]string{{"start", "db"}, {"protect", "db", "ft"}} {
		_, errs, code := holdfast(t, socket, order...)
		require.Equal(t, exitUnfinished, code)
		require.Contains(t, errs, "holdfast: db: it failed too often: mend it, then holdfast clear")
	}
}

// TestWhoWaitsHearsWhatIsToDo: a copy that cannot be made needs a person, and whoever waits for it is told so, once. What other VMs need is not his.
func TestWhoWaitsHearsWhatIsToDo(t *testing.T) {
	t.Parallel()
	const todo = "the copy of db on b cannot be used: no space left on device"
	member := &scripted{
		wait: errors.New("the daemon is just ending"),
		status: &v1.StatusResponse{
			ToDoItems: []*v1.ToDo{{Vm: "db", Text: todo}, {Vm: "web", Text: "the copy of web on b cannot be used"}},
			Vms:       []*v1.VM{{Name: "db", State: v1.VM_ONE_COPY, Level: "ha"}},
		},
		do: func(*v1.DoRequest) (*v1.DoResponse, error) { return &v1.DoResponse{State: v1.DoResponse_DONE}, nil },
	}
	member.news.Store(3)
	_, said, code := holdfast(t, member.serve(t), "protect", "db", "ha")
	require.Equal(t, exitUnfinished, code)
	require.Equal(t, 1, strings.Count(said, "  to do: "+todo))
	require.NotContains(t, said, "web")
}

// TestWaitEndsInTime: whoever says how long he waits is told that the time is over, however far his order has come by then.
func TestWaitEndsInTime(t *testing.T) {
	t.Parallel()
	socket := (&scripted{
		status: &v1.StatusResponse{Vms: []*v1.VM{{Name: "db", State: v1.VM_ONE_COPY, Level: "ha"}}},
		do:     func(*v1.DoRequest) (*v1.DoResponse, error) { return &v1.DoResponse{State: v1.DoResponse_DONE}, nil },
	}).serve(t)
	for _, within := range []string{"1ns", "1ms", "300ms"} {
		_, said, code := holdfast(t, socket, "protect", "db", "ha", "--within", within)
		require.Equal(t, exitUnfinished, code)
		require.Contains(t, said, "not finished within "+within)
	}
}
