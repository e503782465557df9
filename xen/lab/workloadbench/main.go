// Command workloadbench measures what protection costs ordinary programs, on real Xen hosts in emulated machines.
// "make workload-bench" runs it.
//
// One Debian guest with 512 MiB runs the workloads, which are the rows of the table. The columns are the ways to protect
// it. Clients run on this computer, outside the hosts, with its kernel's TCP. Rates are counted by the receiver, in real time.
//
// Every lab resumes the same saved state of the running guest, and first runs each workload briefly, because the
// emulator translates code when it first runs. Holdfast's levels share a lab. DRBD and Remus get new ones, so that
// nothing has to be undone. The speed of the emulator drifts, so the guest takes short turns with an unprotected clone on a
// third host, until its share repeats. The table has the medians of several rounds.
//
// With -keep, the lab stays up at the end until "holdfast lab --lab bench down". Further runs find it, replace its daemons if
// they have other ones, and so measure Holdfast's levels without another first copy of the disk.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options are what the command line chooses.
type options struct {
	rows       []workload
	columns    []protection
	daemon     string        // folder with the files that hosts get
	out        string        // folder for logs, statuses and profiles
	length     time.Duration // of one measurement
	limit      time.Duration // after which a workload counts as not finished
	rounds     int
	turns      int // the most for one figure
	cpus       int
	machine    string // one of machines
	congestion string // of the clients; empty: this computer's default
	labName    string
	profile    bool
	keep       bool
	guest      string // a script to run in the guest, instead of measuring
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	o, err := parseOptions(os.Args[1:])
	if err == nil {
		err = run(ctx, o)
	}
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "workload-bench:", err)
		os.Exit(1)
	}
}

func parseOptions(args []string) (o options, err error) {
	f := flag.NewFlagSet("workload-bench", flag.ContinueOnError)
	rows := f.String("rows", strings.Join(names(workloads), ","), "workloads, separated by commas")
	columns := f.String("columns", "unprotected,ha,barriers,ft,drbd,remus", "ways to protect the guest, separated by commas; there is also restart")
	f.StringVar(&o.daemon, "daemon", "bin/host", "`folder` with the files that hosts get of Holdfast")
	f.StringVar(&o.out, "out", "out/workload-bench", "`folder` for the daemons' logs, statuses and profiles")
	f.DurationVar(&o.length, "time", 3*time.Second, "length of one measurement, in whole seconds")
	f.DurationVar(&o.limit, "limit", 2*time.Minute, "time after which a workload counts as not finished")
	f.IntVar(&o.rounds, "rounds", 1, "how often the whole table is measured, each time in new labs")
	f.IntVar(&o.turns, "turns", 5, "most turns with the unprotected guest, for a share that does not repeat within 15 %")
	f.IntVar(&o.cpus, "host-cpus", 1, "CPUs of each host; with more, dom0 needs a system call to read the clock, and the hosts need a core for each")
	f.StringVar(&o.machine, "machine", pvh, "the guest: pvh, or the HVM machine of holdfast create with PV drivers (hvm) or without (emulated)")
	f.StringVar(&o.congestion, "congestion", "", "the clients' TCP congestion control, such as cubic (default: this computer's)")
	f.StringVar(&o.labName, "lab", "bench", "`name` of the lab")
	f.BoolVar(&o.profile, "profile", false, "print where each host's CPU time went, and save the CPU profiles of daemons that were built with the tag profile")
	f.BoolVar(&o.keep, "keep", false, "keep the last lab up for further runs, and wait until it is ended")
	f.StringVar(&o.guest, "guest", "", "run a shell `script` in the guest of a kept lab, and measure nothing")
	switch err := f.Parse(args); {
	case err != nil:
		return o, err
	case f.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q; -h lists the flags", f.Arg(0))
	case o.length < time.Second || o.length%time.Second != 0 || o.limit <= o.length:
		return o, fmt.Errorf("-time %v -limit %v: the time is in whole seconds, and the limit is longer", o.length, o.limit)
	case !slices.Contains(machines, o.machine):
		return o, fmt.Errorf("-machine %q: choose from %s", o.machine, strings.Join(machines, ", "))
	case o.turns < 1:
		return o, fmt.Errorf("-turns %d: expected at least 1", o.turns)
	case o.rounds < 1 || o.rounds > 1 && o.keep:
		return o, fmt.Errorf("-rounds %d: expected at least 1, and only 1 with -keep", o.rounds)
	}
	if o.rows, err = choose(workloads, *rows); err != nil {
		return o, fmt.Errorf("-rows: %w", err)
	}
	if o.columns, err = choose(protections, *columns); err != nil {
		return o, fmt.Errorf("-columns: %w", err)
	}
	return o, nil
}

func names[T fmt.Stringer](all []T) (list []string) {
	for _, item := range all {
		list = append(list, item.String())
	}
	return list
}

// choose returns the items that a list with commas names, in their own order.
func choose[T fmt.Stringer](all []T, list string) ([]T, error) {
	wanted := strings.Split(list, ",")
	for _, name := range wanted {
		if !slices.Contains(names(all), name) {
			return nil, fmt.Errorf("unknown name %q; choose from %s", name, strings.Join(names(all), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !slices.Contains(wanted, item.String()) }), nil
}

var started = time.Now()

// say reports progress.
func say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0f s  %s\n", time.Since(started).Seconds(), fmt.Sprintf(format, args...))
}

// labs returns the columns that each lab of a run measures. The unprotected guest is measured along with the others, if there are any.
func (o *options) labs() [][]protection {
	columns := o.columns
	if columns[0].name == unprotected && len(columns) > 1 {
		columns = columns[1:]
	}
	var round [][]protection
	for i, p := range columns {
		if p.ownLab || i == 0 {
			round = append(round, nil)
		}
		round[len(round)-1] = append(round[len(round)-1], p)
	}
	return slices.Repeat(round, o.rounds)
}

// run measures all columns. A column that fails does not keep the others from being measured.
func run(ctx context.Context, o options) (err error) {
	b, err := attach(ctx, o)
	if err != nil {
		return err
	}
	if o.guest != "" {
		if b == nil {
			return errors.New("-guest needs a lab that -keep has left up")
		}
		out, err := b.inGuest(ctx, o.guest)
		fmt.Print(out)
		return err
	}
	if b != nil && (o.rounds > 1 || slices.ContainsFunc(o.columns, func(p protection) bool { return p.ownLab })) {
		return fmt.Errorf(`a kept lab measures only Holdfast's levels, in one round; "holdfast lab --lab %s down" ends it`, o.labName)
	}
	for _, w := range o.rows {
		if _, err := exec.LookPath(w.client); err != nil && w.client != "" {
			return fmt.Errorf("%w; \"make workload-deps\" installs it", err)
		}
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	t := newTable(o)
	for i, columns := range o.labs() {
		if b == nil || i > 0 {
			if err = errors.Join(err, b.close()); ctx.Err() != nil {
				break
			}
			var failed error
			if b, failed = start(ctx, o, columns); failed != nil {
				err = errors.Join(err, failed)
				break
			}
		}
		for _, p := range columns {
			if failed := b.column(ctx, p, t); failed != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", p, failed))
			}
		}
	}
	if len(t.results) > 0 {
		fmt.Print(t)
	}
	if o.keep && b != nil && b.ended != nil {
		say("the lab stays up")
		<-b.ended
	}
	return err
}

// column protects the guest in one way, and measures all rows.
func (b *bench) column(ctx context.Context, p protection, t *table) error {
	if p.holdfast {
		defer b.saveLogs(ctx, p)
	}
	say("%s: setting up", p)
	if err := p.enter(ctx, b); err != nil {
		return err
	}
	for _, w := range b.rows {
		if w.onlyFT && p.name != "ft" {
			continue
		}
		if err := b.settle(ctx); err != nil {
			return err
		}
		r := b.measureCell(ctx, w, p)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// A figure counts only if the guest is still protected.
		status, err := p.check(ctx, b)
		if p.holdfast {
			err = errors.Join(err, os.WriteFile(filepath.Join(b.out, p.name+"-"+w.name+"-status.json"), []byte(status), 0o644))
		}
		if err != nil {
			r = result{err: err}
		}
		t.add(w, p, r)
		say("%s: %s: %s", p, w.title, r.describe())
	}
	return nil
}

// measureCell measures a workload, in turns with the unprotected guest if that is a column too.
func (b *bench) measureCell(ctx context.Context, w workload, p protection) result {
	length := cmp.Or(w.length, b.length)
	baseline := func() result { return b.baseline().measure(ctx, w, length) }
	protected := func() result {
		if b.profile {
			defer b.startProfile(ctx, p.name+"-"+w.name, p.holdfast)()
		}
		return b.measure(ctx, w, length)
	}
	switch {
	case p.name == unprotected:
		return baseline()
	case b.columns[0].name == unprotected && !w.onlyFT:
		return alternate(b.turns, baseline, protected)
	}
	return protected()
}
