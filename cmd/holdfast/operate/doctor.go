package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

func doctorCommand(t Terminal) *cobra.Command {
	a := asking{Terminal: t}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check the pool's hosts and networks, and say how to fix problems",
		Long: `Checks links, MTU, dom0's memory, capacity for a lost host, write caches, free space, versions, clocks,
the witness, notifications, the last drill and the qualification, on all members. It changes nothing, and takes a few seconds.

Exit codes: 0 nothing needs attention, 1 there is a problem or a check could not be made, 4 no response.`,
		Args: names(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.doctor(cmd.Context()) },
	}
	a.flags(cmd)
	return cmd
}

func (a *asking) diagnostics() holdfastv1connect.DiagnosticsClient {
	return api.ServiceClient(a.client(), holdfastv1connect.NewDiagnosticsClient)
}

// doctorTimeout is more than the daemon's own limit at the highest patience, so it only ends the wait for a frozen process.
const doctorTimeout = 5 * time.Minute

func (a *asking) askDoctor(ctx context.Context) (*v1.DoctorResponse, error) {
	limited, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	r, err := a.diagnostics().Doctor(limited, connect.NewRequest(&v1.DoctorRequest{}))
	if err != nil && ctx.Err() == nil && errors.Is(limited.Err(), context.DeadlineExceeded) {
		return nil, &Exit{exitNoAnswer, fmt.Sprintf("the daemon did not answer within %v", doctorTimeout)}
	}
	if err != nil {
		return nil, a.failed(ctx, err)
	}
	return r.Msg, nil
}

func (a *asking) doctor(ctx context.Context) error {
	done := a.whileWaiting("Waiting for the members...")
	r, err := a.askDoctor(ctx)
	if done(); err != nil {
		return err
	}
	if !a.json {
		a.printFindings(r)
	} else if err := a.printJSON(r); err != nil {
		return err
	}
	if r.NeedsAttention {
		return &Exit{Code: exitRefused}
	}
	return nil
}

// whileWaiting prints a line on standard error, unless done is called within 2 s.
func (a *asking) whileWaiting(line string) (done func()) {
	printed := make(chan struct{})
	timer := time.AfterFunc(2*time.Second, func() {
		defer close(printed)
		fmt.Fprintln(a.Err, line)
	})
	return func() {
		if !timer.Stop() {
			<-printed
		}
	}
}

var severityWords = map[v1.Finding_Severity]string{
	v1.Finding_CRITICAL: "CRITICAL", v1.Finding_WARNING: "WARNING", v1.Finding_NOT_CHECKED: "NOT CHECKED", v1.Finding_ADVICE: "advice",
	v1.Finding_NOT_APPLICABLE: "n/a", v1.Finding_PASSED: "ok",
}

// printFindings prints a paragraph for each finding that has something to explain, and a row of a table for each other one.
func (a *asking) printFindings(r *v1.DoctorResponse) {
	wrap(a.Out, r.Pool+"   ", r.Summary)
	fmt.Fprintf(a.Out, "  checked by %s at %s\n", r.By, r.AsOf.AsTime().Local().Format(time.TimeOnly))
	inTable := false
	for _, f := range r.Findings {
		word := severityWords[f.Severity]
		painted := word
		if f.Severity == v1.Finding_PASSED || f.Severity >= v1.Finding_NOT_CHECKED {
			painted = a.paint(word, f.Severity == v1.Finding_PASSED)
		}
		row := f.Severity <= v1.Finding_NOT_APPLICABLE || f.Severity == v1.Finding_NOT_CHECKED && f.Remedy == ""
		if !row || !inTable {
			fmt.Fprintln(a.Out)
		}
		if inTable = row; row {
			var text strings.Builder
			wrap(&text, fmt.Sprintf("%-3s  %-13s  ", word, f.Check), f.Text)
			fmt.Fprint(a.Out, painted, strings.TrimPrefix(text.String(), word))
			continue
		}
		fmt.Fprintf(a.Out, "%s  %s\n", painted, strings.TrimSuffix(f.Check+": "+f.Subject, ": "))
		wrap(a.Out, "  ", f.Text)
		wrap(a.Out, "  to do: ", f.Remedy)
		if f.Command != "" {
			fmt.Fprintf(a.Out, "    %s\n", f.Command) // in one line, to be pasted
		}
	}
}

// wrap prints text after a prefix, in lines that fit a terminal of 80 columns and are indented like the first.
func wrap(w io.Writer, prefix, text string) {
	const columns = 79
	line, separator := prefix, ""
	for word := range strings.FieldsSeq(text) {
		if separator != "" && utf8.RuneCountInString(line+separator+word) > columns {
			fmt.Fprintln(w, line)
			line, separator = strings.Repeat(" ", utf8.RuneCountInString(prefix)), ""
		}
		line, separator = line+separator+word, " "
	}
	if separator != "" {
		fmt.Fprintln(w, line)
	}
}
