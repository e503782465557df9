// Package netns gives tests hosts of their own: network namespaces of this machine.
package netns

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Need skips a test where there are no namespaces, or no tunnels between them.
func Need(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		Unsupported(t, "network namespaces want root")
	}
	if exec.Command("sh", "-c", "n=hf-try$$; ip netns add $n && ip -n $n link add x type vxlan id 1 remote 10.0.0.2 dstport 4789; code=$?; ip netns del $n; exit $code").Run() != nil {
		Unsupported(t, "this machine has no network namespaces, or no tunnels")
	}
}

// Unsupported skips a test because the kernel lacks something. The test fails instead if HOLDFAST_REQUIRE_KERNEL is 1, as it is under
// xen/lab/kerneltest, whose kernel has all that hosts need.
func Unsupported(t testing.TB, reason ...any) {
	t.Helper()
	if os.Getenv("HOLDFAST_REQUIRE_KERNEL") == "1" {
		t.Fatal(append([]any{"HOLDFAST_REQUIRE_KERNEL=1, but"}, reason...)...)
	}
	t.Skip(reason...)
}

// Sh runs shell text.
func Sh(t *testing.T, text string) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", text).CombinedOutput()
	require.NoError(t, err, "%s\n%s", text, out)
	return string(out)
}

// Host makes a host and returns a function that does something there. The host goes with the test.
func Host(t *testing.T, name string) func(do func()) {
	t.Helper()
	Sh(t, "ip netns add "+name)
	t.Cleanup(func() { Sh(t, "ip netns del "+name) })
	return func(do func()) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
			space, err := os.Open("/run/netns/" + name)
			if err != nil {
				t.Error(err)
				return
			}
			defer space.Close()
			if err := unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err != nil {
				t.Error(err)
				return
			}
			do()
		}()
		<-done
	}
}
