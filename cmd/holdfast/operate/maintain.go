package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "holdfast/xen/api/holdfast/v1"
)

func maintainCommand(t Terminal) *cobra.Command {
	o, untilBoot := ordering{asking: asking{Terminal: t}}, false
	cmd := &cobra.Command{
		Use: "maintain HOST", Short: "Move all VMs off a host for maintenance",
		Long: `Migrates all VMs off a host, and waits until none runs there. The host keeps its disk copies. A VM at level ft
pauses briefly. At the other levels it is stopped without a shutdown, as by a power cut, and booted on its other host.
VMs outside the pool do not move.
To end the maintenance, run: holdfast resume HOST

With --until-boot, the command applies to this host, and maintenance ends at its next boot. VMs that cannot move
are stopped until then. Under systemd, a host does this automatically whenever it shuts down.`,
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
	maintain := &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: self}}}
	failure := o.order(ctx, maintain, moved(self))
	if o.dryRun || o.noWait || ctx.Err() != nil {
		return failure
	}
	// Also when it was refused, for instance because the host is in maintenance already, or no majority answers.
	if status, err = o.status(ctx); err != nil {
		return err
	}
	return errors.Join(failure, o.stopUntilBoot(ctx, left(status, self)))
}

// stopUntilBoot switches VMs off, all at the same time.
func (o *ordering) stopUntilBoot(ctx context.Context, vms []*v1.VM) (failure error) {
	ctx, cancel := o.limited(ctx)
	defer cancel()
	answers := make([]*v1.DoResponse, len(vms))
	for i, v := range vms {
		answer, err := o.give(ctx, &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: v.Name}}})
		answers[i], failure = answer, errors.Join(failure, err)
	}
	for i, v := range vms {
		if answers[i] != nil {
			failure = errors.Join(failure, o.finish(ctx, answers[i], ended(v.Name)))
		}
	}
	return failure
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
			return false, fmt.Sprintf("%s still runs: %s", host, listed(vms))
		}
		if vms := arriving(s, host); len(vms) > 0 {
			return false, "still starting: " + listed(vms)
		}
		if i := slices.IndexFunc(s.Vms, func(v *v1.VM) bool { return v.RunsOn == host && v.Ending }); i >= 0 {
			return false, s.Vms[i].Name + " is still shutting down"
		}
		return true, fmt.Sprintf("No VM runs on %s any more, so it is ready for maintenance. Run \"holdfast resume %s\" afterwards.", host, host)
	}
}

// moved is the goal that no VM runs on a host which another one could run at once.
func moved(host string) goal {
	return func(s *v1.StatusResponse) (bool, string) {
		var movable, stuck []*v1.VM
		for _, v := range left(s, host) {
			if v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING { // that one moves when it has reached ft
				movable = append(movable, v)
			} else {
				stuck = append(stuck, v)
			}
		}
		switch {
		case len(movable) > 0:
			return false, fmt.Sprintf("%s still runs: %s", host, listed(movable))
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
