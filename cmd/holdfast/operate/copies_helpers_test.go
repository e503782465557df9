package operate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// tries runs a command that may be refused, and reports whether it succeeded.
func tries(t *testing.T, at *daemontest.Member, args ...string) bool {
	t.Helper()
	_, _, code := holdfast(t, at.Socket, args...)
	return code == 0
}

// configWithDisk writes the configuration of a guest with one disk.
func configWithDisk(t *testing.T, name, image string) string {
	path := filepath.Join(t.TempDir(), name+".cfg")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "name = '%s'\ntype = 'pvh'\nmemory = 1\ndisk = [ '%s,raw,xvda,rw' ]\n", name, image), 0o600))
	return path
}

// loseSite gives db a recovery copy, cuts the power of a and b, and starts db on c.
func (s twoSites) loseSite() {
	succeeds(s.t, s.A, "recovery", "add", "db", "--on", "c")
	awaitRecovery(s.C, v1.Recovery_ON_TARGET)
	s.B.PowerOff()
	s.A.PowerOff()
	s.C.Await(func(s *v1.StatusResponse) bool { return !s.Majority })
	succeeds(s.t, s.C, "declare-dead", "a", "--confirm", "a")
	succeeds(s.t, s.C, "fail-over", "db", "--confirm", "db")
}

// regainSite switches a and b on, and waits until a has all that db has written on c.
func (s twoSites) regainSite() {
	s.A.PowerOn()
	s.B.PowerOn()
	awaitCompleteUntil(s.C, time.Now().Add(time.Second))
}

func cannotCreateDomains(m *daemontest.Member) {
	m.Host.Load(func(string) error { return errors.New("xl create has failed") })
}
