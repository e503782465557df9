package operate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api/goal"
	v1 "holdfast/xen/api/holdfast/v1"
)

func maintainCommand(t Terminal) *cobra.Command {
	o, untilBoot := submission{asking: asking{Terminal: t}}, false
	cmd := &cobra.Command{
		Use: "maintain HOST", Short: "Move all VMs off a host for maintenance",
		Long: `Migrates all VMs off a host, and waits until none runs there. The host keeps its disk copies. Guests migrate live
if they can. The others are shut down and booted on their other host; --dry-run names them, and says why.
VMs at level none and VMs outside the pool do not move.
To end the maintenance, run: holdfast resume HOST

With --until-boot, the command applies to this host, and maintenance ends at its next boot. Guests that have not
moved when --within is over are shut down, and boot on their other host or else stay off until then. The command waits
for every shutdown, however long it takes, and until the paused twins of ft VMs are gone from this host.
Under systemd, a host does this automatically whenever it shuts down.`,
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
			return o.submit(cmd.Context(), &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: args[0]}}})
		},
	}
	o.flags(cmd)
	cmd.Flags().BoolVar(&untilBoot, "until-boot", false, "move or stop all VMs on this host until its next boot")
	return cmd
}

// maintainUntilBoot empties this machine: first of VMs that another host can take, then of the others.
func (o *submission) maintainUntilBoot(ctx context.Context, host string) error {
	status, err := o.status(ctx)
	if err != nil {
		return err
	}
	self := status.By
	if host != "" && host != self {
		return &Exit{exitUsage, fmt.Sprintf("--until-boot is for this machine, %s; run it on %s", self, host)}
	}
	switch down, err := o.awaitPowerDown(ctx, status); {
	case err != nil:
		return err
	case down:
		return o.dropTwins(ctx, self)
	}
	maintain := &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: self}}}
	failure := o.submit(ctx, maintain)
	if o.dryRun || o.noWait || ctx.Err() != nil {
		return failure
	}
	// Also when it was refused, for instance because the host is in maintenance already.
	if status, err = o.status(ctx); err != nil {
		return err
	}
	if failure != nil && !status.Majority { // every further command would fail in the same way
		return joinExits(failure, &Exit{exitNoAnswer, "without quorum, guests and twins stay on " + self}, o.awaitShutdowns(ctx, self))
	}
	if exit, is := errors.AsType[*Exit](failure); is && exit.Code == exitRefused && inState(status, self, v1.Member_MAINTENANCE) {
		limited, cancel := o.limited(ctx)
		_, err := o.follow(limited, maintain, &v1.DoResponse{}) // the earlier maintenance may still be migrating guests
		failure = joinExits(failure, err)
		cancel()
	}
	// A guest that was shut down for its other host is booted here again if that host fails it.
	failure = joinExits(failure, o.shutDownGuests(ctx, self, true), o.shutDownGuests(ctx, self, false))
	return joinExits(failure, o.dropTwins(ctx, self))
}

// dropTwins waits until this host has no twins, which would hold up its shutdown. It prints only a failure.
func (o *submission) dropTwins(ctx context.Context, host string) error {
	if o.dryRun || o.noWait {
		return nil
	}
	r := &v1.DoRequest{OrderId: rand.Text(), Order: &v1.DoRequest_DropTwins{DropTwins: &v1.AboutMember{Member: host}}}
	for {
		answer, err := o.client().Do(ctx, connect.NewRequest(r))
		switch {
		case err != nil:
			return o.interrupted(ctx, err, exitUnfinished, host+" may still have twins")
		case answer.Msg.State == v1.DoResponse_DONE:
			return nil
		case answer.Msg.State != v1.DoResponse_ACCEPTED:
			return &Exit{exitUnfinished, answer.Msg.Text}
		}
	}
}

// joinExits returns the exit code of the first failure with the texts of all. One that was printed already has no text.
func joinExits(failures ...error) error {
	first, is := errors.AsType[*Exit](errors.Join(failures...))
	if !is {
		return errors.Join(failures...)
	}
	var texts []string
	for _, err := range failures {
		if err != nil && err.Error() != "" {
			texts = append(texts, err.Error())
		}
	}
	return &Exit{first.Code, strings.Join(slices.Compact(texts), "; ")}
}

// shutDownGuests shuts all guests of a host down at the same time, and waits for them and for those that were shutting down already.
// With mayMove, those that can boot on their other host do so. The others are switched off until this machine has booted.
func (o *submission) shutDownGuests(ctx context.Context, host string, mayMove bool) (failure error) {
	status, err := o.status(ctx)
	if err != nil {
		return err
	}
	vms := left(status, host)
	answers, failures, requests := make([]*v1.DoResponse, len(vms)), make([]error, len(vms)), make([]*v1.DoRequest, len(vms))
	quiet := *o
	quiet.Err = io.Discard // the commands' progress would be interleaved
	var commands sync.WaitGroup
	for i, v := range vms {
		r := &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: v.Name}}}
		if mayMove && goal.CanMove(status, v) && v.Level != "ft" && v.Migration != nil {
			r = &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: v.Name, To: v.OtherCopy, Method: v1.Migration_SHUTDOWN}}}
		}
		requests[i] = r
		commands.Go(func() { answers[i], failures[i] = quiet.give(ctx, r) })
	}
	commands.Wait()
	for i, answer := range answers {
		if answer != nil {
			failures[i] = o.complete(ctx, requests[i], answer)
		}
	}
	return joinExits(append(failures, o.awaitShutdowns(ctx, host))...)
}

// awaitShutdowns waits for the guests that are shutting down on a host.
func (o *submission) awaitShutdowns(ctx context.Context, host string) error {
	return o.reach(ctx, func(s *v1.StatusResponse) (bool, string) {
		text := stillEnding(s, host)
		return text == "", text
	})
}

func inState(s *v1.StatusResponse, member string, state v1.Member_State) bool {
	return slices.ContainsFunc(s.Members, func(m *v1.Member) bool { return m.Name == member && m.State == state })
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

// left returns the VMs that a host is to run.
func left(s *v1.StatusResponse, host string) (vms []*v1.VM) {
	for _, v := range s.Vms {
		if v.RunsOn == host && v.State != v1.VM_OFF && v.State != v1.VM_OUT_OF_SERVICE {
			vms = append(vms, v)
		}
	}
	return vms
}
