// Package tools finds the programs and files that tests need beyond Go, which "make test-deps" installs. A test that lacks one is
// skipped, or fails if HOLDFAST_REQUIRE_TOOLS is 1, as it is in CI. The package has no state, and installs nothing.
package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Program returns the path of the first of some programs that is in out/tools/bin or on PATH.
func Program(t testing.TB, names ...string) string {
	t.Helper()
	for _, name := range names {
		for _, candidate := range []string{filepath.Join(folder(t), "bin", name), name} {
			if path, err := exec.LookPath(candidate); err == nil {
				return path
			}
		}
	}
	missing(t, strings.Join(names, " or "), "test-deps")
	return ""
}

// NodeFile returns the content of a file of an npm package, such as axe-core/axe.min.js.
func NodeFile(t testing.TB, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(folder(t), "npm", "node_modules", name))
	if err != nil {
		missing(t, name, "test-deps")
	}
	return content
}

// FileServers returns the folder with Debian 13's servers and clients for NFS and SMB, in which they run with chroot.
func FileServers(t testing.TB) string {
	t.Helper()
	root := filepath.Join(folder(t), "file-servers")
	if _, err := os.Stat(root); err != nil {
		missing(t, "file-servers", "lab-deps")
	}
	return root
}

func missing(t testing.TB, what, target string) {
	t.Helper()
	if os.Getenv("HOLDFAST_REQUIRE_TOOLS") == "1" {
		t.Fatalf("%s is not installed, and HOLDFAST_REQUIRE_TOOLS=1; run make %s", what, target)
	}
	t.Skipf("%s is not installed; run make %s", what, target)
}

// folder returns out/tools of the module in which the test runs.
func folder(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "out", "tools")
		}
	}
	t.Fatal("the test does not run inside the module's folder")
	return ""
}

// PublicFolder is like t.TempDir, for a program that a test runs as another user.
func PublicFolder(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "holdfast-test-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
