package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/reports"
	"holdfast/reports/render"
	"holdfast/scenarios/campaign"
	"holdfast/scenarios/campaign/reduce"
	"holdfast/scenarios/campaign/swarm"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

const (
	bothBackends = "both"
	// manySeeds is the size of a campaign that only its time limits.
	manySeeds = 100_000_000
)

// exploration runs campaigns of new seeds, and stores their failures as tests.
type exploration struct {
	app *app

	// These are the flags.
	backend             string
	out, plans, scripts string
	first               uint64
	seeds, jobs         int
	budget, reduce      time.Duration

	mu       sync.Mutex // guards findings and the output while seeds run
	findings []finding
}

// finding is a seed that has failed.
type finding struct {
	backend    string
	seed       uint64
	outcome    reports.Outcome
	rule, text string
	path       string
}

func (f finding) name() string { return fmt.Sprintf("%s-seed-%d", strings.ToLower(f.rule), f.seed) }

func (a *app) exploreCommand() *cobra.Command {
	e := &exploration{app: a}
	cmd := &cobra.Command{
		Use:   "explore",
		Short: "Run seeds that never ran, and store each failure as a test",
		Long: `Runs campaigns of new seeds in the root of Holdfast's source tree, and goes on after a failure.
Each failing plan is stored at once where the tests read it, and then replaced by a reduced one,
so Ctrl-C loses none. Give --time, --seeds or both.`,
		Example: "  holdfast campaign explore --time 8h\n  holdfast campaign explore --backend daemon --seeds 3000 --reduce 0",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return e.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.StringVar(&e.backend, "backend", bothBackends, "what to run on: sim, daemon or both")
	flags.IntVar(&e.seeds, "seeds", 0, "number of seeds for each backend; 0 means no limit")
	flags.DurationVar(&e.budget, "time", 0, "real time limit, which the backends share equally; 0 means no limit")
	flags.DurationVar(&e.reduce, "reduce", time.Minute, "real time limit for reducing one failure; 0 stores it unreduced")
	flags.Uint64Var(&e.first, "first", 0, "first seed; 0 means the current time in microseconds, which no earlier run has reached")
	flags.IntVar(&e.jobs, "jobs", runtime.GOMAXPROCS(0), "seeds to run at a time, 1 or more")
	flags.StringVar(&e.out, "out", "out/explore", "folder that gets a report for each run and backend")
	flags.StringVar(&e.plans, "plans", "xen/testbed/campaign/testdata/found", "folder for failures on daemons")
	flags.StringVar(&e.scripts, "scripts", "scenarios/campaign/testdata/found", "folder for failures on the simulator")
	return cmd
}

// campaigns checks the flags, and returns a campaign for each backend.
func (e *exploration) campaigns() (list []*reports.Campaign, err error) {
	switch {
	case e.seeds == 0 && e.budget == 0:
		return nil, errors.New("say how long to explore, with --time or --seeds")
	case e.reduce < 0:
		return nil, fmt.Errorf("--reduce %s: the time cannot be negative", e.reduce)
	}
	backends := []string{e.backend}
	if e.backend == bothBackends {
		backends = []string{daemonBackend, simBackend}
	}
	for _, backend := range backends {
		f := campaignFlags{backend: backend, first: e.first, seeds: cmp.Or(e.seeds, manySeeds), jobs: e.jobs, budget: e.budget, run: swarm.DefaultRun}
		plan, err := f.plan()
		if err != nil {
			return nil, err
		}
		list = append(list, campaign.Empty(plan))
	}
	return list, nil
}

func (e *exploration) run(ctx context.Context) error {
	e.first = cmp.Or(e.first, uint64(e.app.clock.Now().UnixMicro()))
	campaigns, err := e.campaigns()
	if err != nil {
		return err
	}
	outcome := reports.Pass
	for _, c := range campaigns {
		if err = e.runCampaign(ctx, c, e.budget/time.Duration(len(campaigns))); err != nil {
			break
		}
		outcome = reports.Worst(outcome, c.Outcome)
	}
	e.printFindings()
	if err != nil {
		return err
	}
	return concluded(outcome)
}

func (e *exploration) reportFolder(backend string) string {
	return filepath.Join(e.out, fmt.Sprintf("%d-%s", e.first, backend))
}

func (e *exploration) runCampaign(ctx context.Context, c *reports.Campaign, budget time.Duration) (err error) {
	a, name := e.app, cmp.Or(c.Plan.Backend, simBackend)
	var backend campaign.Backend
	if name == daemonBackend {
		if backend, err = e.daemons(ctx); err != nil {
			return err
		}
	}
	folder, err := render.OpenFolder(e.reportFolder(name))
	if err != nil {
		return err
	}
	c.Tool, c.Started = thisTool(), a.clock.Now().UTC()
	e.say("%s: seeds from %d", name, e.first)
	lastLine := a.clock.Now()
	err = campaign.Run(ctx, c, campaign.Options{
		Backend: backend, Jobs: e.jobs, Budget: budget, Folder: e.reportFolder(name), Now: a.clock.Now, Save: folder.WriteCampaign,
		Failed: func(file string, s *script.Script) error { return writeScript(folder, file, s) },
		Found: func(seed uint64, s *script.Script, outcome reports.Outcome, failure reports.Failure) error {
			return e.foundScript(ctx, finding{backend: name, seed: seed, outcome: outcome, rule: failure.Rule, text: failure.Text}, s)
		},
		Progress: func(c *reports.Campaign, _ uint64, _ reports.Outcome) {
			if a.clock.Since(lastLine) >= betweenLines {
				lastLine = a.clock.Now()
				e.say("%s: %d seeds, %d did not pass", name, c.Done, c.Done-c.Passed())
			}
		},
	})
	if failure := folder.WriteCampaign(c); failure != nil {
		return &internalError{errors.Join(err, failure)}
	}
	if errors.Is(err, context.Canceled) {
		return &interruptedError{fmt.Sprintf("%d seeds ran on %s, and every failure is stored", c.Done, name)}
	}
	if err != nil {
		return &internalError{err}
	}
	a.printCampaign(c, folder)
	return nil
}

func (e *exploration) foundScript(ctx context.Context, f finding, s *script.Script) error {
	text := func(s *script.Script) string {
		return fmt.Sprintf("# %s: %s\n%s", f.rule, strings.ReplaceAll(f.text, "\n", " "), script.Format(s))
	}
	f.path = filepath.Join(e.scripts, f.name()+library.Extension)
	if err := e.store(f, text(s)); err != nil || e.reduce == 0 {
		return err
	}
	// Without Tries and Shakes, the result still fails with the seed that is in the file's name.
	result, err := reduce.Reduce(ctx, s, reduce.Options{
		Seed: f.seed, Rule: f.rule, Jobs: e.jobs, Budget: e.reduce, Now: e.app.clock.Now, Run: reduce.Under(reduce.Bounded),
	})
	if result == nil {
		e.say("%s was not reduced: %v", f.path, err)
		return nil
	}
	return e.storeReduced(f, text(result.Script), result.Before, len(result.Script.Actions))
}

// store prints a failure first, so that its seed is known even if the file cannot be written.
func (e *exploration) store(f finding, plan string) error {
	e.say("%s seed %d  %s: %s\n  %s", e.app.out.paint(f.outcome, fmt.Sprintf("%-12s", f.outcome)), f.seed, f.rule, f.text, f.path)
	if err := writeWithFolder(f.path, []byte(plan)); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.findings = append(e.findings, f)
	return nil
}

func (e *exploration) storeReduced(f finding, plan string, before, after int) error {
	if err := render.WriteFile(f.path, []byte(plan)); err != nil {
		return err
	}
	e.say("%s: %d of %d steps are left", f.path, after, before)
	return nil
}

func (e *exploration) say(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	fmt.Fprintf(e.app.out, format+"\n", args...)
}

// printFindings lists the stored files by rule.
func (e *exploration) printFindings() {
	byRule := map[string][]string{}
	for _, f := range e.findings {
		rule := fmt.Sprintf("%s (%s, on %s)", f.rule, f.outcome, f.backend)
		byRule[rule] = append(byRule[rule], f.path)
	}
	e.say("\nfailures stored: %d", len(e.findings))
	for _, rule := range slices.Sorted(maps.Keys(byRule)) {
		e.say("%s: %d\n  %s", rule, len(byRule[rule]), strings.Join(byRule[rule], "\n  "))
	}
}

func writeWithFolder(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return render.WriteFile(path, data)
}
