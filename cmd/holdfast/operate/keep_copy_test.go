package operate

import (
	"io"
	"testing"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// The daemon that was given keep-copy restarts after it has switched the VM on, and before it has started it.
func TestInterruptedKeepCopyContinues(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"a", "b"} {
		daemontest.RunVirtual(t, "on "+at, func(t *testing.T) {
			g := stoppedGuest(t, "ha")
			m := map[string]*daemontest.Member{"a": g.A, "b": g.B}[at]
			g.fill(g.copyOn(g.B), "R", diskBlocks)
			g.DelayLinks(10 * time.Millisecond)
			restart(g.A, g.W, g.B)
			time.Sleep(3 * time.Second)
			go run(t.Context(), io.Discard, m.Socket, "keep-copy", "db", "--on", "b", "--confirm", "db")
			for end := time.Now().Add(time.Minute); find(m.Status(), "db").State == v1.VM_OFF && time.Now().Before(end); {
				time.Sleep(time.Millisecond)
			}
			restart(m)
			g.serves(g.B, restored)
		})
	}
}
