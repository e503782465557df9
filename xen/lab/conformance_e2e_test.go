package lab_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// TestXenConforms runs the checks that the fake hypervisors must pass against Xen.
func TestXenConforms(t *testing.T) {
	l := newTwinLab(t, "--hosts", "1")
	program := filepath.Join(t.TempDir(), "dom0.test")
	cmd := exec.Command("go", "test", "-c", "-trimpath", "-ldflags=-s -w", "-o", program, "../dom0")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	l.ok("push", "a", program, "/root/dom0.test")
	l.ok("guest", "a", "db") // for its configuration
	l.ok("exec", "a", "xl destroy db && chmod +x /root/dom0.test")
	said := l.ok("exec", "a", "HOLDFAST_XEN_GUEST=/etc/xen/db.cfg HOLDFAST_XEN_BOOTED='/init client "+(&lab.Guest{}).Address()+" 3' "+
		"TMPDIR=/root /root/dom0.test -test.v -test.run '^TestConformance$'")
	require.Contains(t, said, "--- PASS: TestConformance ")
	require.NotContains(t, said, "--- SKIP")
}
