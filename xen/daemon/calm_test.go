package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestCalm: the runtime's watch wakes less often while something is done every few milliseconds. So it is the right thread, which no documentation promises.
func TestCalm(t *testing.T) {
	if !inOwnProcess(t) { // other tests keep their process busy
		return
	}
	watch, err := watchThread()
	require.NoError(t, err)
	wakes := func() (n int) {
		text, err := os.ReadFile("/proc/self/task/" + watch + "/status")
		require.NoError(t, err)
		_, after, _ := strings.Cut(string(text), "\nvoluntary_ctxt_switches:")
		_, err = fmt.Sscan(after, &n)
		require.NoError(t, err)
		return n
	}
	busy := func() int {
		before := wakes()
		for range 100 {
			for began := time.Now(); time.Since(began) < 2*time.Millisecond; {
				wakes()
			}
			time.Sleep(2 * time.Millisecond)
		}
		return wakes() - before
	}
	err = Calm(50 * time.Microsecond) // as the kernel has it
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("only root may do that, and so may the daemon")
	}
	require.NoError(t, err)
	often := busy()
	require.NoError(t, Calm(100*time.Millisecond))
	require.Less(t, 5*busy(), often)
}

// inOwnProcess reports whether this process is there for one test. If not, it has the test done in such a one.
func inOwnProcess(t *testing.T) bool {
	const alone = "HOLDFAST_TEST_ALONE"
	if os.Getenv(alone) != "" {
		return true
	}
	command := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
	command.Env = append(os.Environ(), alone+"=yes")
	said, err := command.CombinedOutput()
	require.NoError(t, err, "%s", said)
	return false
}
