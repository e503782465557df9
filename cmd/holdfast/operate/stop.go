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
	o := ordering{asking: asking{Terminal: t}}
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "stop VM", Short: "Shut a VM down and keep it off",
		Long: `Asks the guest to shut down, and waits until it is off. A guest that takes longer than --timeout is destroyed, as in
a power cut, and the output says so. The VM stays off, also across reboots, until "holdfast start". Its copies are kept.
While the guest shuts down, another stop with --timeout replaces the time that is left.`,
		Example: "  holdfast stop db\n  holdfast stop db --timeout 15m",
		Args:    names(1, "the name of one VM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: args[0]}}}
			var err error
			if r.ShutdownSeconds, err = shutdownSeconds(cmd, timeout); err != nil {
				return err
			}
			return o.order(cmd.Context(), r, stopped(args[0]))
		},
	}
	o.flags(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "how long the guest may take to shut down before it is destroyed; 0 destroys it at once (default: its shutdown-timeout)")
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

// stopped is the goal that the guest of a VM that was switched off has ended.
func stopped(vm string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		v := find(s, vm)
		switch {
		case v.State != v1.VM_OFF:
			return true, vm + " was switched off, but has since been started or removed from the pool: holdfast events " + vm
		case v.Ending:
			return false, vm + " is shutting down"
		case v.ForcedOff:
			return true, vm + " did not shut down in time and was destroyed. It stays off until it is started again."
		}
		for _, m := range s.Members {
			if m.Name == v.RunsOn && m.State == v1.Member_SILENT {
				return true, fmt.Sprintf("%s is switched off, but %s does not answer. If the VM still runs there, it is shut down when %[2]s is back.", vm, m.Name)
			}
		}
		return true, vm + " is switched off and stays off until it is started again."
	}
}
