package operate

import (
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	"holdfast/xen/testbed/daemontest"
)

// An operator's dry run does not refresh the versions, so the command must not report that there is nothing to upgrade.
func TestUpgradeRole(t *testing.T) {
	t.Parallel()
	handler := api.Handler(daemontest.Start(t).A.Daemon.Operators())
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(api.WithPrincipal(r.Context(), api.Principal{Name: "night-shift", Role: api.Operator})))
	})}
	socket := filepath.Join(t.TempDir(), "sock")
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	go func() { _ = server.Serve(listener) }()
	defer server.Close()

	_, errs, code := holdfast(t, socket, "upgrade")
	require.Equal(t, exitRefused, code, errs)
	require.Contains(t, errs, "requires an administrator")
}
