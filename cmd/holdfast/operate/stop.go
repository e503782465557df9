package operate

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

// longestShutdown is the most that --timeout takes.
const longestShutdown = 24 * time.Hour

func stopCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "stop VM", Short: "Shut a VM down and keep it off",
		Long: `Asks the guest to shut down, and waits until it is off. The VM stays off, also across reboots, until "holdfast start".
Its copies are kept. The guest may take as long as it needs. It is powered off, as in a power cut, after --timeout or
its setting shutdown-timeout, when its host is about to go off, or if it cannot go on, as when the disk of an ft guest
fails. The output then says so. While the guest shuts down, another stop with --timeout replaces the time that is left.

After three minutes without such a limit, or 21 for Windows, the command exits with 3 unless it has --within. The pool
keeps waiting.`,
		Example: "  holdfast stop db\n  holdfast stop db --timeout 15m\n  holdfast stop db --timeout 0",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: args[0]}}}
			var err error
			if r.ShutdownSeconds, err = shutdownSeconds(cmd, timeout); err != nil {
				return err
			}
			return o.submit(cmd.Context(), r)
		},
	}
	o.flags(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "how long the guest may take to shut down before it is powered off; 0 powers it off at once (default: its shutdown-timeout, or no limit)")
	return cmd
}

// shutdownSeconds returns the value of --timeout for a request, or nil if it was not given.
func shutdownSeconds(cmd *cobra.Command, timeout time.Duration) (*uint32, error) {
	switch {
	case timeout < 0 || timeout > longestShutdown:
		return nil, fmt.Errorf("--timeout must be between 0 and 24h, not %v", timeout)
	case !cmd.Flags().Changed("timeout"):
		return nil, nil
	}
	return new(uint32((timeout + time.Second - 1) / time.Second)), nil
}
