package certify

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
)

// withMembers keeps something on each host's own disk.
type withMembers struct{ withDaemon }

func (withMembers) Members() bool { return true }

// A full system disk gets its room back once, however the fault ends.
func TestTheEndOfAFullSystemDisk(t *testing.T) {
	const later = "at 80ms power-off b\n"
	for _, c := range []struct{ name, script, want string }{
		{"by itself", "at 20ms disk-full b system for 20ms\n" + later, "fill room off on"},
		{"by name", "at 20ms disk-full b system\nat 40ms disk-heal b system\n" + later, "fill room off on"},
		{"by healing", "at 20ms disk-full b system\n", "fill room"},
		{"with the power", "at 20ms disk-full b system\n" + later, "fill off on"},
		{"its host stands still", "at 20ms disk-full b system for 20ms\nat 30ms freeze b for 30ms\n", "fill freeze thaw room"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := newFakeLab(t)
			var seen []string
			l.onEvent = func(_ *fakeLab, a string) { seen = append(seen, strings.Fields(a)[0]) }
			l.onShell = func(_ *fakeLab, _, text string) (string, int) {
				if strings.Contains(text, "^"+filler) {
					seen = append(seen, "room")
				} else if strings.Contains(text, filler) {
					seen = append(seen, "fill")
				}
				return "", 0
			}
			r := play(t, l, withMembers{}, c.script+"run 100ms\n")
			require.Equal(t, reports.Pass, r.Scenario.Outcome, "%v", r.Scenario.Failures)
			require.Equal(t, strings.Fields(c.want), seen)
		})
	}
}
