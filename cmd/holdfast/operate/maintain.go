package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

func maintainCommand(t Terminal) *cobra.Command {
	o, untilBoot := ordering{asking: asking{Terminal: t}}, false
	cmd := &cobra.Command{
		Use: "maintain HOST", Short: "Move all VMs off a host for maintenance",
		Long: `Migrates all VMs off a host, and waits until none runs there. The host keeps its disk copies. Guests migrate live
if they can. The others are shut down and booted on their other host; --dry-run names them, and says why.
VMs at level none and VMs outside the pool do not move.
To end the maintenance, run: holdfast resume HOST

With --until-boot, the command applies to this host, and maintenance ends at its next boot. Guests that have not
moved when --within is over are shut down, and boot on their other host or else stay off until then. The command waits
for every shutdown, however long it takes. Under systemd, a host does this automatically whenever it shuts down.`,
		Example: "  holdfast maintain b\n  holdfast maintain --until-boot && reboot",
		Args: func(cmd *cobra.Command, args []string) error {
			if untilBoot && len(args) == 0 {
				return nil
			}
			return names(1, "the name of one HOST")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if untilBoot {
				return o.maintainUntilBoot(cmd.Context(), strings.Join(args, ""))
			}
			return o.order(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: args[0]}}}, empty(args[0]))
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&untilBoot, "until-boot", false, "move or stop all VMs on this host until its next boot")
	return cmd
}

// maintainUntilBoot empties this machine: first of VMs that another host can take, then of the others.
func (o *ordering) maintainUntilBoot(ctx context.Context, host string) error {
	status, err := o.status(ctx)
	if err != nil {
		return err
	}
	self := status.By
	if host != "" && host != self {
		return &Exit{exitUsage, fmt.Sprintf("--until-boot is for this machine, %s; run it on %s", self, host)}
	}
	if down, err := o.awaitPowerDown(ctx, status); down || err != nil {
		return err
	}
	maintain := &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: self}}}
	failure := o.order(ctx, maintain, moved(self))
	if o.dryRun || o.noWait || ctx.Err() != nil {
		return failure
	}
	// Also when it was refused, for instance because the host is in maintenance already, or no majority answers.
	if status, err = o.status(ctx); err != nil {
		return err
	}
	if exit, is := errors.AsType[*Exit](failure); is && exit.Code == exitRefused && inState(status, self, v1.Member_MAINTENANCE) {
		limited, cancel := o.limited(ctx)
		_, err := o.reach(limited, moved(self)) // the earlier maintenance may still be migrating guests
		failure = errors.Join(failure, err)
		cancel()
	}
	// A guest that was shut down for its other host is booted here again if that host fails it.
	return errors.Join(failure, o.shutDownGuests(ctx, self, true), o.shutDownGuests(ctx, self, false))
}

// shutDownGuests shuts all guests of a host down at the same time, and waits for them and for those that were shutting down already.
// With mayMove, those that can boot on their other host do so. The others are switched off until this machine has booted.
func (o *ordering) shutDownGuests(ctx context.Context, host string, mayMove bool) (failure error) {
	status, err := o.status(ctx)
	if err != nil {
		return err
	}
	vms := left(status, host)
	answers, failures, goals := make([]*v1.DoResponse, len(vms)), make([]error, len(vms)), make([]goal, len(vms))
	quiet := *o
	quiet.Err = io.Discard // the orders' progress would be interleaved
	var orders sync.WaitGroup
	for i, v := range vms {
		r := &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: v.Name}}}
		goals[i] = ended(v.Name)
		if mayMove && canMove(status, v) && v.Level != "ft" && v.Migration != nil {
			r = &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: v.Name, To: v.OtherCopy, Method: v1.Migration_SHUTDOWN}}}
			goals[i] = nil
		}
		orders.Go(func() { answers[i], failures[i] = quiet.give(ctx, r) })
	}
	orders.Wait()
	for i, answer := range answers {
		if answer != nil {
			failures[i] = o.finish(ctx, answer, goals[i])
		}
	}
	_, err = o.reach(ctx, func(s *v1.StatusResponse) (bool, string) {
		text := stillEnding(s, host)
		return text == "", text
	})
	return errors.Join(append(failures, err)...)
}

func inState(s *v1.StatusResponse, member string, state v1.Member_State) bool {
	return slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == member && m.State == state })
}

// canMove reports whether a VM is moving, or its other host could take it without a resync. One that is upgrading moves when it has
// reached ft, and one whose migration has failed after the short resync that this may cost.
func canMove(s *v1.StatusResponse, v *v1.VM) bool {
	ready := v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING || v.Migration.GetFailed()
	unavailable := slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == v.OtherCopy && m.State != v1.Member_WELL })
	return v.Migration.GetActive() || ready && v.OtherCopy != "" && !unavailable
}

// stillEnding names a guest that is shutting down on a host, or returns "".
func stillEnding(s *v1.StatusResponse, host string) string {
	for _, v := range s.Vms {
		if v.RunsOn == host && (v.Ending || v.Migration.GetActive() && v.Migration.Method == v1.Migration_SHUTDOWN) {
			return v.Name + " is still shutting down"
		}
	}
	return ""
}

// stillRuns names the VMs that a host still runs, and says how far each move is.
func stillRuns(host string, vms []*v1.VM) string {
	text := fmt.Sprintf("%s still runs: %s", host, listed(vms))
	for _, v := range vms {
		if progress := api.DescribeMigration(v.Migration); progress != "" {
			text += fmt.Sprintf("; %s %s", v.Name, progress)
		} else if v.State == v1.VM_UNPROTECTED {
			text += fmt.Sprintf("; %s is unprotected, and stays until you stop or protect it", v.Name)
		}
	}
	return text
}

// left returns the VMs that a host is to run.
func left(s *v1.StatusResponse, host string) (vms []*v1.VM) {
	for _, v := range s.Vms {
		if v.RunsOn == host && v.State != v1.VM_OFF && v.State != v1.VM_OUT_OF_SERVICE {
			vms = append(vms, v)
		}
	}
	return vms
}

// arriving returns the VMs that are starting on their other host, or that it has yet to confirm. They come back to this one if they
// do not boot there. That cannot happen at level none, nor while that host is unreachable.
func arriving(s *v1.StatusResponse, host string) (vms []*v1.VM) {
	for _, v := range s.Vms {
		reachable := slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == v.RunsOn && m.State != v1.Member_SILENT })
		if v.OtherCopy == host && v.Level != "none" && (v.State == v1.VM_STARTING || v.State == v1.VM_NOT_KNOWN && reachable) {
			vms = append(vms, v)
		}
	}
	return vms
}

// listed returns the names of VMs for people.
func listed(vms []*v1.VM) string {
	all := make([]string, len(vms))
	for i, v := range vms {
		all[i] = v.Name
	}
	return strings.Join(all, ", ")
}

// empty is the goal that no VM runs on a host.
func empty(host string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		if vms := left(s, host); len(vms) > 0 {
			return false, stillRuns(host, vms)
		}
		if vms := arriving(s, host); len(vms) > 0 {
			return false, "still starting: " + listed(vms)
		}
		if text := stillEnding(s, host); text != "" {
			return false, text
		}
		return true, fmt.Sprintf("No VM runs on %s any more, so it is ready for maintenance. Run \"holdfast resume %s\" afterwards.", host, host)
	}
}

// moved is the goal that no VM runs on a host which another one could run at once.
func moved(host string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		var movable, stuck []*v1.VM
		for _, v := range left(s, host) {
			if canMove(s, v) {
				movable = append(movable, v)
			} else {
				stuck = append(stuck, v)
			}
		}
		switch {
		case len(movable) > 0:
			return false, stillRuns(host, movable)
		case len(arriving(s, host)) > 0:
			return false, "still starting: " + listed(arriving(s, host))
		case len(stuck) > 0:
			return true, fmt.Sprintf("Cannot be moved to another host now: %s", listed(stuck))
		}
		return true, fmt.Sprintf("No VM runs on %s any more. Its maintenance ends at its next boot.", host)
	}
}

// ended is the goal that a VM which was switched off has ended.
func ended(vm string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		switch v := find(s, vm); {
		case v.Ending || v.State != v1.VM_OFF:
			return false, vm + " is being switched off"
		case v.ForcedOff:
			return true, vm + " did not shut down in time and was destroyed. It is off until this machine has booted."
		}
		return true, vm + " is off until this machine has booted."
	}
}
