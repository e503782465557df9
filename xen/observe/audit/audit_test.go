package audit_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// actions returns a member's events that have an author.
func actions(t *testing.T, m *daemontest.Member) (all []string) {
	r, err := m.Daemon.Operators().Events(t.Context(), &v1.EventsRequest{})
	require.NoError(t, err)
	for _, e := range r.Events {
		if e.Author != "" {
			all = append(all, e.Kind+" by "+e.Author+": "+e.Text)
		}
	}
	return all
}

// call sends a request through the whole API, and returns the HTTP status.
func call(t *testing.T, m *daemontest.Member, caller api.Principal, route, body string) int {
	r := httptest.NewRequestWithContext(api.WithPrincipal(t.Context(), caller), http.MethodPost, "/holdfast.v1.Pool/"+route, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	api.Handler(m.Daemon.Operators()).ServeHTTP(w, r)
	time.Sleep(100 * time.Millisecond) // virtual: for the copies
	return w.Code
}

var (
	admin    = api.Principal{Name: "it", Role: api.Admin}
	operator = api.Principal{Name: "night-shift", Role: api.Operator}
	viewer   = api.Principal{Name: "ward", Role: api.Viewer}
)

func TestEveryMemberHasEachActionOnce(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		const cleared = "order by night-shift: night-shift asked to put everything back into service. " +
			"All components that had failed too often are back in service."
		call(t, p.B, operator, "Do", `{"clear": {}}`)
		for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
			require.Equal(t, []string{cleared}, actions(t, m), m.Name())
		}

		// The witness is away during an action, and the host that took it is lost before the witness returns.
		p.W.Stop()
		time.Sleep(5 * time.Second)
		call(t, p.B, operator, "Do", `{"clear": {}}`)
		call(t, p.B, admin, "Invite", `{"role": "host", "name": "c"}`)
		p.B.PowerOff()
		p.W.Start()
		time.Sleep(10 * time.Second)
		want := []string{cleared, cleared, "order by it: it invited a machine to join the pool as host c."}
		require.Equal(t, want, actions(t, p.W))

		p.B.PowerOn()
		p.A.Stop()
		p.A.Start()
		time.Sleep(10 * time.Second)
		for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
			require.Equal(t, want, actions(t, m), m.Name())
		}
	})
}

func TestRefusalsAreEvents(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ha")
		time.Sleep(time.Second)
		require.Equal(t, http.StatusForbidden, call(t, p.A, viewer, "Do", `{"clear": {}}`))
		require.Equal(t, http.StatusForbidden, call(t, p.A, api.Principal{Name: "nobody"}, "Status", `{}`), "a question is no action")
		call(t, p.A, operator, "Do", `{"forget": {"vm": "db"}, "dryRun": true}`)
		call(t, p.A, operator, "Do", `{"forget": {"vm": "db"}}`)
		call(t, p.A, operator, "Do", `{"protect": {"vm": "new", "level": "ha", "config": "vncpasswd = 'x'"}}`)
		call(t, p.A, operator, "Do", `{"protectGuest": {"vm": "new", "level": "ha", "on": "b"}}`)
		require.Equal(t, []string{
			"denied by ward: ward was refused the call Pool/Do, for lack of permission.",
			"denied by night-shift: night-shift was refused the operation forget on db, for lack of permission.",
			"denied by night-shift: night-shift was refused the operation protect, for lack of permission.",
			"denied by night-shift: night-shift was refused the operation protectGuest, for lack of permission.",
		}, actions(t, p.W)[1:])
	})
}
