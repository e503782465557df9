package remote

import (
	"context"
	"net/http"
	"time"

	"holdfast/xen/api"
)

// methodOf returns the only method that a route accepts.
func methodOf(path string) string {
	if api.IsGuestConsole(path) {
		return http.MethodGet
	}
	return http.MethodPost
}

// checkOrigin refuses a request from another site. A WebSocket begins with a GET, which would pass as harmless.
func checkOrigin(r *http.Request) error {
	if api.IsGuestConsole(r.URL.Path) {
		r = r.Clone(r.Context())
		r.Method = http.MethodPost
	}
	return sameOrigin.Check(r)
}

// whileAdmitted returns a context for a WebSocket, which outlives the listener. It ends when remote access is switched off, or when the member
// loses quorum and could miss the caller's removal.
func (c *call) whileAdmitted(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(checkInterval):
			}
			if c.cfg.Access.Effective(c.caller).Demoted || !c.plain && !c.cfg.Access.State().Enabled {
				return
			}
		}
	}()
	return ctx, cancel
}
