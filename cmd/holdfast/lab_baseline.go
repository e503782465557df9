//go:build linux && !nolab

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/reports/render"
	scripts "holdfast/scenarios/baseline"
	"holdfast/scenarios/script"
	"holdfast/xen/lab"
	"holdfast/xen/lab/baseline"
	"holdfast/xen/lab/certify"
)

// baselineFlags are the flags of lab baseline.
type baselineFlags struct {
	out, write string
	kind       string
	runs       int
	pace       float64
	brief      bool
	update     bool
	clients    []int
	drivers    []string
	scripts    []string
}

func (a *app) labBaseline(o *labOptions) *cobra.Command {
	var f baselineFlags
	cmd := &cobra.Command{
		Use:   "baseline",
		Short: "Compare Holdfast with Remus and DRBD under faults",
		Long: `Runs the scripts of scenarios/baseline with each driver, each several times, on a lab of its own, and
prints the results as tables. Results and histories are saved in --out. Completed runs are not
repeated, so an interrupted command can be resumed. The lab's name is "baseline", unless
--lab gives another.`,
		Example: "  holdfast lab baseline --runs 10\n  holdfast lab baseline --runs 0 --out docs/performance.jsonl",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c := o.config
			if !cmd.Flags().Changed("lab") { // the default lab is for people
				var err error
				if c, err = lab.Default("baseline"); err != nil {
					return err
				}
			}
			return a.baseline(cmd.Context(), c, f)
		},
	}
	cmd.Flags().StringVar(&f.out, "out", "out/baseline", "folder for results; with --runs 0 also the file that --write made")
	cmd.Flags().StringVar(&f.write, "write", "", "`PAGE` in which the tables are replaced, with the results beside it in PAGE.jsonl; empty: print them")
	cmd.Flags().IntVar(&f.runs, "runs", 10, "runs of each script with each driver; 0: make the tables only")
	cmd.Flags().Float64Var(&f.pace, "pace", 0, paceHelp)
	cmd.Flags().StringVar(&f.kind, "type", string(lab.PVH), "how the guest is virtualised: pvh, pv or hvm")
	cmd.Flags().BoolVar(&f.brief, "brief", false, "end each run with the last reads, and do not wait until the VM is redundant again")
	cmd.Flags().StringSliceVar(&f.scripts, "script", scripts.List(), "scripts to run (repeatable)")
	cmd.Flags().StringSliceVar(&f.drivers, "driver", certify.Drivers(), "drivers to run (repeatable)")
	cmd.Flags().IntSliceVar(&f.clients, "clients", nil, "numbers of clients to run each script with, 1 to 64 (repeatable; default: the script's 4)")
	cmd.Flags().BoolVar(&f.update, "update", false, "with --write: keep the page's results of the scripts that --out does not have")
	return cmd
}

// baseline makes the trials that are not done, and then the tables of all that are.
func (a *app) baseline(ctx context.Context, c lab.Config, f baselineFlags) error {
	if f.runs < 0 {
		return fmt.Errorf("--runs %d: 0 or more", f.runs)
	}
	if err := certify.CheckPace(f.pace); err != nil {
		return err
	}
	if !slices.Contains(lab.Kinds(), lab.Kind(f.kind)) {
		return fmt.Errorf("--type %s: the types are %q", f.kind, lab.Kinds())
	}
	if _, err := baseline.Cases(f.drivers); err != nil {
		return err
	}
	for _, name := range f.scripts {
		if _, err := scripts.Get(name); err != nil {
			return err
		}
		for _, clients := range f.clients {
			if clients == 0 {
				return errors.New("--clients 0: 1 or more")
			}
			if _, err := scripts.WithClients(name, clients); err != nil {
				return fmt.Errorf("--clients: %w", err)
			}
		}
	}
	if f.update && (f.write == "" || baseline.IsPacked(f.out)) {
		return errors.New("--update needs --write with the page to update, and a folder of results in --out")
	}
	if baseline.IsPacked(f.out) {
		if f.runs > 0 {
			return fmt.Errorf("--out %s: a file takes no new results; name a folder, or give --runs 0", f.out)
		}
		return a.writeTables(f)
	}
	if _, err := render.OpenFolder(f.out); err != nil {
		return err
	}
	say := a.steps(a.err)
	c.Daemon = hostFiles(c)
	p := &baseline.Plan{
		Out: f.out, Drivers: f.drivers, Scripts: f.scripts, Clients: f.clients, Runs: f.runs, Say: say,
		Try: func(ctx context.Context, s *script.Script, driver string, seed uint64) (*certify.Result, error) {
			options := certify.Options{Seed: seed, Kind: lab.Kind(f.kind), Pace: f.pace, Brief: f.brief, Say: say}
			return certify.RunAlone(ctx, c, s, driver, options)
		},
	}
	failed := p.Run(ctx)
	if ctx.Err() != nil {
		return &interruptedError{"completed runs are saved in " + f.out + "; repeat the command to continue"}
	}
	if err := a.writeTables(f); err != nil {
		return err
	}
	return failed
}

// writeTables prints the tables, or puts them into a page.
func (a *app) writeTables(f baselineFlags) error {
	all, err := baseline.Load(f.out, certify.Drivers())
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("there are no results in %s, and so no tables; --out names another folder", f.out)
	}
	if f.update {
		stored, err := baseline.Load(baseline.Beside(f.write), certify.Drivers())
		if err != nil {
			return err
		}
		all = baseline.Update(stored, all)
	}
	var tables bytes.Buffer
	if err := baseline.Write(&tables, all, certify.Drivers()); err != nil {
		return err
	}
	if f.write == "" {
		_, err := a.out.Write(tables.Bytes())
		return err
	}
	page, err := os.ReadFile(f.write)
	if err != nil {
		return err
	}
	text, err := baseline.Replace(string(page), tables.String())
	if err != nil {
		return fmt.Errorf("%s: %w", f.write, err)
	}
	var trials bytes.Buffer
	if err := baseline.Pack(&trials, all); err != nil {
		return err
	}
	if err := render.WriteFile(baseline.Beside(f.write), trials.Bytes()); err != nil {
		return err
	}
	return render.WriteFile(f.write, []byte(text))
}
