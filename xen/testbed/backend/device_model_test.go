package backend

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
)

const deviceModelScript = `scenario killed-device-model
purpose "A guest stops because its QEMU is gone, and its domain stays alive."

host a
host b
witness w
vm db level %s service log on a
clients db count 2 rate 20/s keys 8

run 12s

expect pause(db) < 10s
expect converged within 10s
`

// TestKilledDeviceModel: clients get answers again and lose no acknowledged write. At level ft they keep their connections.
func TestKilledDeviceModel(t *testing.T) {
	for level, expectations := range map[string]string{
		"ha": "expect restarts(db) = 1\n",
		"ft": "expect restarts(db) = 0\nexpect resets(db) = 0\nexpect primary(db) = b\n",
	} {
		t.Run(level, func(t *testing.T) {
			s, err := script.Parse("killed-device-model.hfs", fmt.Sprintf(deviceModelScript, level)+expectations)
			require.NoError(t, err)
			synctest.Test(t, func(t *testing.T) {
				opt := scenarios.Options{Seed: *seed}
				p := newPool(s, opt, t.TempDir())
				defer p.close()
				kill := func() { require.True(t, p.memberNamed("a").machine.KillDeviceModel("db")) }
				result, err := scenarios.Drive(t.Context(), s, onBegin{p, func() { p.after(time.Second, kill) }}, opt)
				require.NoError(t, err)
				require.Equal(t, reports.Pass, result.Outcome, "%v", result.Failures)
			})
		})
	}
}
