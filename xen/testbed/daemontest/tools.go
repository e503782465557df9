package daemontest

import (
	"testing"

	"holdfast/xen/testbed/tools"
)

// Program returns the path of a program that "make test-deps" installs. Without it the test is skipped, or fails if
// HOLDFAST_REQUIRE_TOOLS is 1.
func Program(t testing.TB, name string) string {
	t.Helper()
	return tools.Program(t, name)
}
