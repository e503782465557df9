package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// The witness is upgraded first, and serves the console for hosts whose release has none. Then it is downgraded again.
func TestWatchReleasedHosts(t *testing.T) {
	t.Parallel()
	released := programOf(t, firstRelease)
	p := newPool(t, released, released, todaysProgram(t))
	p.found()
	p.a.protect("db", "ha", 1)
	p.awaitRedundant(1)
	client := api.Dial(p.w.socket())
	watch := api.ServiceClient(client, holdfastv1connect.NewWatchClient)

	var snapshot *v1.Snapshot
	explained := func() bool {
		return len(snapshot.GetGuests()) > 0 && strings.Contains(snapshot.Guests[0].Problem, "earlier release")
	}
	for request, end := (&v1.PollRequest{}), time.Now().Add(timeout); !explained(); {
		require.True(t, time.Now().Before(end), "%v", snapshot)
		if r, err := watch.Poll(t.Context(), connect.NewRequest(request)); err == nil && r.Msg.Snapshot != nil {
			snapshot, request = r.Msg.Snapshot, &v1.PollRequest{Revision: r.Msg.Revision, After: r.Msg.Cursor}
		}
	}
	require.Equal(t, v1.MemberLink_NOT_KNOWN, snapshot.Links[0].State, "between a and b")
	history, err := watch.History(t.Context(), connect.NewRequest(&v1.HistoryRequest{Vm: "db"}))
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b"}, history.Msg.Missing)

	do := func(r *v1.DoRequest) *v1.DoResponse {
		answer, err := client.Do(t.Context(), connect.NewRequest(r))
		require.NoError(t, err)
		return answer.Msg
	}
	guest := &v1.ProtectGuest{Vm: "web", On: "a", Level: "ha"}
	require.Equal(t, "OLD_MEMBER", do(&v1.DoRequest{Order: &v1.DoRequest_ProtectGuest{ProtectGuest: guest}}).Code)

	do(&v1.DoRequest{Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}})
	p.w.awaitStored("asked to put everything")
	p.w.awaitStored(`"author"`)
	p.w.kill()
	p.w.program = released
	p.w.start()
	events, err := api.Dial(p.w.socket()).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{}))
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(events.Msg.Events, func(e *v1.Event) bool { return strings.Contains(e.Text, "asked to put everything") }))
}

// awaitStored waits until the member's file of events has a text.
func (m *process) awaitStored(text string) {
	m.await("a stored event", func(*v1.StatusResponse) bool {
		stored, err := os.ReadFile(filepath.Join(m.state, "events"))
		return err == nil && strings.Contains(string(stored), text)
	})
}
