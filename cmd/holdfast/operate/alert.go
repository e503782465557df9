package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

func alertCommand(t Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "alert", Short: "Test, inspect or mute notifications",
		Long: `The pool tells people of failures by mail and through a webhook. "holdfast settings" sets that up.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("alert needs one of test, status, mute and unmute")
		},
	}
	cmd.AddCommand(alertTestCommand(t), alertStatusCommand(t), muteCommand(t), unmuteCommand(t))
	return cmd
}

func (a *asking) alerts() holdfastv1connect.AlertsClient {
	return api.ServiceClient(a.client(), holdfastv1connect.NewAlertsClient)
}

func alertTestCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use: "test", Short: "Send a test message from every member",
		Long: `Has every member send a message over every channel, because each may be the last one that can. Waits until the
servers have accepted them. The exit code is 1 if any of that fails.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.testAlerts(cmd.Context()) },
	}
	a.flags(cmd)
	return cmd
}

func (a *asking) testAlerts(ctx context.Context) error {
	if !a.json {
		fmt.Fprintln(a.Err, "Sending from every member. This takes up to 30 s.")
	}
	answer, err := a.alerts().Test(ctx, connect.NewRequest(&v1.AlertTestRequest{}))
	if err != nil {
		return a.failed(ctx, err)
	}
	rows, code := [][]string{{"MEMBER", "CHANNEL", "RESULT"}}, 0
	for _, r := range answer.Msg.Results {
		result := "accepted"
		if !r.Ok {
			result, code = "FAILED: "+r.Error, exitRefused
		}
		rows = append(rows, []string{r.Member, cmp.Or(r.Channel, "-"), result})
	}
	if !a.json {
		a.table(rows)
	} else if err := a.printJSON(answer.Msg); err != nil {
		return err
	}
	return exit(code)
}

func alertStatusCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use: "status", Short: "Show who sends, and what waits for delivery",
		Long: `Shows the open incident, and the channels of each member. The exit code is 1 if there is no channel, if a message is
waiting, or if one was dropped and none has been delivered since.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.showAlerts(cmd.Context()) },
	}
	a.flags(cmd)
	return cmd
}

func (a *asking) showAlerts(ctx context.Context) error {
	answer, err := a.alerts().Status(ctx, connect.NewRequest(&v1.AlertStatusRequest{}))
	if err != nil {
		return a.failed(ctx, err)
	}
	s, code := answer.Msg, 0
	rows := [][]string{{"MEMBER", "CHANNEL", "QUEUED", "LAST DELIVERY", "NOTE"}}
	for _, m := range s.Members {
		if m.Error != "" {
			rows = append(rows, []string{m.Name, "-", "-", "-", m.Error})
		}
		for _, c := range m.Channels {
			note := ""
			if c.FailingSince != nil {
				note = fmt.Sprintf("failing since %s: %s", dateAndTime(c.FailingSince), c.Error)
			}
			if c.Dropped {
				note = "a message was dropped; " + note
			}
			if c.Queued > 0 || c.Dropped {
				code = exitRefused
			}
			rows = append(rows, []string{m.Name, c.Name, strconv.Itoa(int(c.Queued)), dateAndTime(c.LastSuccess), note})
		}
	}
	head := s.Sender + " sends the notifications. No incident is open."
	if s.Sender == "" {
		head, code = "No alerts configured. To set up mail: holdfast settings mail.server=HOST mail.to=ADDRESS", exitRefused
	} else if s.Incident != "" {
		head = fmt.Sprintf("%s sends the notifications. Open since %s: %s", s.Sender, dateAndTime(s.IncidentSince), s.Incident)
	}
	if !a.json {
		fmt.Fprintln(a.Out, head)
		a.table(rows)
	} else if err := a.printJSON(s); err != nil {
		return err
	}
	return exit(code)
}

func dateAndTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().Local().Format("2006-01-02 15:04")
}

func muteCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	var length time.Duration
	var reason string
	cmd := &cobra.Command{
		Use: "mute [NAME]", Short: "Send no notifications about a VM, a member or the pool for some time",
		Long: `Suppresses the notifications about a VM or a member, or without a name, about the whole pool. What is still wrong
when the mute ends is reported then. Muting a host does not hide that a VM is down.`,
		Example: "  holdfast alert mute b --for 2h --reason \"new switch\"",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if length < time.Second {
				return errors.New("--for takes a time such as 30m or 2h. To end a mute: holdfast alert unmute")
			}
			return o.mute(cmd.Context(), args, &v1.Mute{Seconds: uint32(min(length/time.Second, math.MaxUint32)), Reason: reason})
		},
	}
	o.flags(cmd)
	cmd.Flags().DurationVar(&length, "for", 2*time.Hour, "how long the mute lasts, up to 720h")
	cmd.Flags().StringVar(&reason, "reason", "", "a note for others, which the status shows")
	return cmd
}

func unmuteCommand(t Terminal) *cobra.Command {
	o := submission{asking: asking{Terminal: t}}
	cmd := &cobra.Command{
		Use: "unmute [NAME]", Short: "End a mute", Long: "Ends the mute of a VM or a member, or without a name, that of the whole pool.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return o.mute(cmd.Context(), args, &v1.Mute{}) },
	}
	o.flags(cmd)
	return cmd
}

func (o *submission) mute(ctx context.Context, args []string, m *v1.Mute) error {
	if len(args) > 0 {
		if m.Name = args[0]; m.Name == "" { // an unset variable in a script must not silence the pool
			return errors.New("the name is empty; leave it out to mean the whole pool")
		}
	}
	return o.submit(ctx, &v1.DoRequest{Order: &v1.DoRequest_Mute{Mute: m}})
}

func describeMute(m *v1.Muted) string {
	text := cmp.Or(m.Name, "the whole pool") + " until " + dateAndTime(m.Until)
	if m.Author != "" {
		text += ", by " + m.Author
	}
	if m.Reason != "" {
		text += ": " + m.Reason
	}
	return text
}
