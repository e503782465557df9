package checkpoint

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
)

// An idle guest has a checkpoint every ten seconds, and a busy one hundreds a second. Neither changes its method by one bad moment.
func TestMethodSettlesByTimeAndCount(t *testing.T) {
	for name, c := range map[string]struct {
		every     time.Duration
		fallbacks int
	}{"idle": {10 * time.Second, 2}, "busy": {10 * time.Millisecond, 1000}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var r methodRecord
				r.add(noObstacle, hypervisor.Transparent, "", false)
				fallbacks := 0
				for ; r.add(noObstacle, hypervisor.Cooperative, "a request stalls", false); time.Sleep(c.every) {
					fallbacks++
					require.LessOrEqual(t, fallbacks, c.fallbacks)
				}
				require.Equal(t, c.fallbacks, fallbacks)
				require.Equal(t, usedMethod{method: hypervisor.Cooperative, reason: "a request stalls", lasting: true}, r.get())
			})
		})
	}
}

func TestRepeatedMethodEventIsOnlyPutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := pairedSource(t)
		log := events.Open("a", t.TempDir(), t.TempDir(), slog.New(slog.DiscardHandler))
		defer log.Close()
		s.cfg.Env.Events = log
		cursor := log.Cursor()
		use := func(method hypervisor.Method, d time.Duration) (kinds []string) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				s.copier.methods.add(noObstacle, method, "", false)
				s.reportMethod()
			}
			list, next, _, _ := log.After(cursor)
			cursor = next
			for _, event := range list {
				kinds = append(kinds, event.Kind)
			}
			return kinds
		}
		require.Empty(t, use(hypervisor.Transparent, time.Minute))
		require.Equal(t, []string{"checkpoints-cooperative"}, use(hypervisor.Cooperative, time.Minute))
		require.Equal(t, []string{"checkpoints-transparent"}, use(hypervisor.Transparent, time.Minute))
		require.Empty(t, use(hypervisor.Cooperative, time.Minute))
		require.Equal(t, []string{"checkpoints-cooperative"}, use(hypervisor.Cooperative, 3*events.RepeatAfter))
	})
}
