package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestCalm: the runtime's watch wakes less often while something is done every few milliseconds. So it is the right thread, which no documentation promises.
func TestCalm(t *testing.T) {
	if !inOwnProcess(t) { // other tests keep their process busy
		return
	}
	all, err := threads()
	require.NoError(t, err)
	wakes := func() (n int) {
		text, err := os.ReadFile("/proc/self/task/" + all[watch] + "/status")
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
	calm(t, 50*time.Microsecond) // as the kernel has it
	often := busy()
	calm(t, 100*time.Millisecond)
	require.Less(t, 5*busy(), often)
}

// TestCalmLeavesTimersPunctual: the watch starts a thread in place of each that waits in the kernel, and the kernel passes its slack on to them.
func TestCalmLeavesTimersPunctual(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	calm(t, time.Millisecond)
	var waiting sync.WaitGroup
	const many = 32
	for range many {
		waiting.Go(func() {
			for left := unix.NsecToTimespec(int64(300 * time.Millisecond)); unix.Nanosleep(&left, &left) == unix.EINTR; {
			}
		})
	}
	waiting.Wait()
	all, err := threads()
	require.NoError(t, err)
	require.Greater(t, len(all), many/4)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for i, thread := range all {
			slack, err := os.ReadFile(slackOf(thread))
			require.NoError(t, err)
			assert.Equal(t, i == watch, string(slack) == "1000000\n", "thread %d has %s", i, slack)
		}
	}, 10*time.Second, 100*time.Millisecond)
}

func calm(t *testing.T, every time.Duration) {
	err := Calm(t.Context(), every)
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("only root may do that, and so may the daemon")
	}
	require.NoError(t, err)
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
