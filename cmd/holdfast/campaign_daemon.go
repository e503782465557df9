//go:build linux && !nolab

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/operate"
	"holdfast/reports"
	"holdfast/reports/textfile"
	"holdfast/scenarios/campaign"
	daemoncampaign "holdfast/xen/testbed/campaign"
)

var plans = daemoncampaign.Runner{Worker: []string{"campaign", "worker"}}

func seededPlans(seed uint64) daemoncampaign.Runner {
	runner := plans
	runner.Seed = seed
	return runner
}

func daemonCampaign() (campaign.Backend, error) { return plans, nil }

func drawPlan(seed uint64) (string, error) { return daemoncampaign.Draw(seed).String(), nil }

func planCommands() []*cobra.Command {
	return []*cobra.Command{{Use: "worker", Hidden: true, Args: cobra.NoArgs, Run: func(*cobra.Command, []string) { plans.Work(commandInPlan) }}}
}

// commandInPlan runs a command on a machine of a plan's pool.
func commandInPlan(ctx context.Context, on daemoncampaign.Shell, args []string) int {
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(operate.Commands(operate.Terminal{
		In: strings.NewReader(on.Input), Out: on.Output, Err: on.Output, Now: time.Now, Dial: on.Dial, Restart: on.Restart,
		Unchanged: on.Unchanged,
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

func readPlan(file string) (*daemoncampaign.Plan, error) {
	text, _, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("the plan cannot be read: %w", err)
	}
	return daemoncampaign.Parse(file, text)
}

func (a *app) replayPlan(ctx context.Context, file string, seed uint64, trace, asJSON bool) error {
	p, err := readPlan(file)
	if err != nil {
		return err
	}
	result, log, err := seededPlans(seed).Run(ctx, p)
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
		if again := (reports.Scenario{Path: file, Seed: seed}); outcome != reports.Pass {
			fmt.Fprintf(a.out, "  %s: %s\n  %s --trace\n  %s\n", result.Rule, result.Text, again.Replay(), again.Reduce())
		} else if !result.Seeded {
			fmt.Fprintln(a.out, `  Runs of this program vary. "make seeded" builds one that repeats a failure exactly.`)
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
	r := seededPlans(f.seed).Reduction(func(steps int) {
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
		Script: small.Failing(&r.Failure), Seed: f.seed, Rule: r.Rule, Before: len(p.Steps), After: len(small.Steps), Runs: r.Runs, Finished: err == nil,
		WallNS: a.clock.Since(began).Nanoseconds(),
	})
}

// daemons returns the backend that stores each failing plan.
func (e *exploration) daemons(ctx context.Context) (campaign.Backend, error) {
	runner := plans
	runner.Found = func(seed uint64, p *daemoncampaign.Plan, result daemoncampaign.Result, trace []byte) error {
		return e.foundPlan(ctx, seed, p, result, trace)
	}
	return runner, nil
}

func (e *exploration) foundPlan(ctx context.Context, seed uint64, p *daemoncampaign.Plan, result daemoncampaign.Result, trace []byte) error {
	f := finding{backend: daemonBackend, seed: seed, outcome: result.Outcome(), rule: result.Rule, text: result.Text}
	f.path = filepath.Join(e.plans, f.name()+reports.PlanExtension)
	if err := e.store(f, p.Failing(&result)); err != nil {
		return err
	}
	// The report gets the trace too, but only if the campaign lasts until this seed is counted.
	log := filepath.Join(e.reportFolder(daemonBackend), "failures", fmt.Sprintf("seed-%d.log", seed))
	if err := writeWithFolder(log, trace); err != nil || e.reduce == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, e.reduce)
	defer cancel()
	r := plans.Reduction(func(int) {})
	r.Rule, r.Jobs = result.Rule, e.jobs
	small, err := r.Reduce(ctx, p)
	if small == nil {
		e.say("%s was not reduced: %v", f.path, err)
		return nil
	}
	return e.storeReduced(f, small.Failing(&r.Failure), len(p.Steps), len(small.Steps))
}
