//go:build linux && !nolab

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/operate"
	"holdfast/reports"
	"holdfast/reports/textfile"
	"holdfast/scenarios/campaign"
	"holdfast/xen/lab/certify"
)

var plans = certify.PlanRunner{Worker: []string{"campaign", "worker"}}

func daemonCampaign() (campaign.Backend, error) { return plans, nil }

func drawPlan(seed uint64) (string, error) { return plans.Draw(seed).String(), nil }

func planCommands() []*cobra.Command {
	return []*cobra.Command{{Use: "worker", Hidden: true, Args: cobra.NoArgs, Run: func(*cobra.Command, []string) { plans.Work(commandInPlan) }}}
}

// commandInPlan runs a command on a machine of a plan's pool.
func commandInPlan(ctx context.Context, on certify.PlanShell, args []string) int {
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(operate.Commands(operate.Terminal{
		In: strings.NewReader(""), Out: on.Output, Err: on.Output, Now: time.Now, Dial: on.Dial, Restart: on.Restart, Installed: on.Installed,
	})...)
	root.SetOut(on.Output)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitPass
	}
	fmt.Fprintln(on.Output, err)
	if code, _, is := asPoolExit(err); is {
		return code
	}
	return exitUsage
}

func readPlan(file string) (*certify.Plan, error) {
	text, _, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("the plan cannot be read: %w", err)
	}
	return plans.Parse(file, text)
}

func (a *app) replayPlan(ctx context.Context, file string, trace, asJSON bool) error {
	p, err := readPlan(file)
	if err != nil {
		return err
	}
	result, log, err := plans.Run(ctx, p)
	switch {
	case err != nil:
		return err
	case trace && asJSON:
		_, err = a.err.Write(log)
	case trace:
		_, err = a.out.Write(log)
	}
	outcome := result.Outcome()
	if asJSON {
		err = errors.Join(err, printJSON(a.out, result))
	} else {
		fmt.Fprintf(a.out, "%s %s\n", a.out.paint(outcome, string(outcome)), file)
		fmt.Fprintf(a.out, "  %d writes, %d faults, %d boots, %s simulated\n", result.Writes, result.Faults, result.Boots, reports.FormatNS(int64(result.Simulated)))
		if again := (reports.Scenario{Path: file}); outcome != reports.Pass {
			fmt.Fprintf(a.out, "  %s: %s\n  %s --trace\n  %s\n", result.Rule, result.Text, again.Replay(), again.Reduce())
		}
	}
	if err != nil {
		return &internalError{err}
	}
	return concluded(outcome)
}

func (a *app) reducePlan(ctx context.Context, file string, f reduceFlags) error {
	p, err := readPlan(file)
	if err != nil {
		return err
	}
	began := a.clock.Now()
	r := plans.Reduction(func(steps int) {
		fmt.Fprintf(a.err, "%6s  %d steps\n", a.clock.Since(began).Round(100*time.Millisecond), steps)
	})
	r.Rule, r.Jobs, r.Tries = f.rule, f.jobs, f.tries
	limited, cancel := context.WithTimeout(ctx, f.budget)
	defer cancel()
	small, err := r.Reduce(limited, p)
	if small == nil || err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: %w", file, err)
	}
	return a.printReduced(f, reduced{
		Script: small.Failing(&r.Failure), Rule: r.Rule, Before: len(p.Steps), After: len(small.Steps), Runs: r.Runs, Finished: err == nil,
		WallNS: a.clock.Since(began).Nanoseconds(),
	})
}
