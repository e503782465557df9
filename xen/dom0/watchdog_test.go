package dom0

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestNMIWatchdogTimeout(t *testing.T) {
	for commandLine, seconds := range map[string]time.Duration{
		"placeholder dom0_mem=1G":                 0,
		"placeholder watchdog":                    5,
		"watchdog watchdog_timeout=3":             3,
		"watchdog_timeout=3":                      3,
		"watchdog_timeout=3 watchdog=force":       3,
		"watchdog watchdog_timeout=0":             0,
		"watchdog watchdog_timeout=soon":          0,
		"watchdog_timeout=3 watchdog=off":         0,
		"watchdog watchdog_timeout=3 no-watchdog": 0,
		"nowatchdog xwatchdog":                    0,
	} {
		assert.Equal(t, seconds*time.Second, nmiWatchdogTimeout(commandLine), commandLine)
	}
}
