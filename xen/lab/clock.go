package lab

import (
	"context"
	"fmt"
	"math"

	"holdfast/xen/lab/agent"
)

// dom0 counts time with the TSC, at a frequency that it reads from Xen once, early in its boot. The emulated processor
// has no constant TSC, so Xen estimates that frequency anew every second against the HPET, whose counter wraps after
// 43 s. If Xen is busy for longer while it builds dom0, the next estimate is many times too high. Xen recovers, but
// dom0's clock stays that much too slow, and with it every timeout of the daemon.

// Shell commands for dom0's clock.
const (
	// printFrequencies prints the TSC's frequency in MHz as Xen calibrated it at boot, and as dom0 assumes it.
	printFrequencies = `xl info cpu_mhz; sed -n 's/^cpu MHz.*: //p' /proc/cpuinfo`
	// useXenClock has dom0 take the time from Xen. That is right at any frequency, but costs a system call each time.
	useXenClock = "echo xen >/sys/devices/system/clocksource/clocksource0/current_clocksource"
)

// clockTolerance is the fraction by which the two frequencies may differ.
const clockTolerance = 0.1

// shell runs shell text on a machine and returns its output.
type shell func(ctx context.Context, text string) (string, error)

func shellOf(a *agent.Client) shell {
	return func(ctx context.Context, text string) (string, error) { return output(ctx, a, "sh", "-ec", text) }
}

// correctClock makes sure that the clock of a host's dom0 runs at the right rate.
func correctClock(ctx context.Context, run shell, host string, say func(string, ...any)) error {
	text, err := run(ctx, printFrequencies)
	if err != nil {
		return fmt.Errorf("checking the clock of host %s: %w", host, err)
	}
	var xen, dom0 float64
	if _, err := fmt.Sscan(text, &xen, &dom0); err != nil {
		return fmt.Errorf("checking the clock of host %s: no frequencies in %q: %w", host, text, err)
	}
	if math.Abs(dom0-xen) <= clockTolerance*xen {
		return nil
	}
	say("host %s: dom0 took its %.0f MHz processor for one of %.0f MHz, and now uses Xen's clock, which is slower to read", host, xen, dom0)
	if _, err := run(ctx, useXenClock); err != nil {
		return fmt.Errorf("correcting the clock of host %s: %w", host, err)
	}
	return nil
}
