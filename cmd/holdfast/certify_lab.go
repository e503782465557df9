//go:build linux && !nolab

package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/reports"
	"holdfast/reports/history"
	"holdfast/reports/render"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/xen/lab"
	"holdfast/xen/lab/certify"
	"holdfast/xen/lab/lock"
)

// labName names the labs in which scenarios run, from 1 on; none is the one of "lab up".
func labName(n int) string {
	if n == 1 {
		return "certify"
	}
	return fmt.Sprint("cert", n)
}

// labRunner is the backend of the lab.
type labRunner struct {
	driver  string
	guest   certify.Options // what the guest is
	cpus    int             // of each host
	stock   *lab.Stock      // nil: small machines
	say     func(format string, args ...any)
	out     string // the report's folder
	several bool   // scenarios run at the same time
	results *results
	idle    chan *certify.Series // wait for their next scenario; nil: each one gets a new lab
}

// driverNames lists the drivers for people.
func driverNames() string { return strings.Join(certify.Drivers(), ", ") }

// checkLab checks the flags that are about the lab.
func (f *certifyFlags) checkLab() error {
	switch {
	case f.kind != "" && !slices.Contains(lab.Kinds(), lab.Kind(f.kind)):
		return fmt.Errorf("--type %s: the types are %q", f.kind, lab.Kinds())
	case f.service != "" && !slices.Contains(lab.ServiceNames(), lab.Service(f.service)):
		return fmt.Errorf("--service %s: the services are %q", f.service, lab.ServiceNames())
	case f.driver == "":
		return fmt.Errorf("--backend lab needs --driver: %s", driverNames())
	}
	return certify.CheckPace(f.pace)
}

// guest returns what the flags say about the lab's guest.
func (f *certifyFlags) guest() certify.Options {
	return certify.Options{Kind: lab.Kind(f.kind), Service: lab.Service(f.service), VCPUs: f.vcpus, Pace: f.pace, Rounds: f.rounds, Stock: f.stock.stock}
}

// openLab returns the lab as a backend. Nothing is started before a scenario runs.
func (a *app) openLab(f *certifyFlags, lines stream) (scenarios.Backend, error) {
	l := &labRunner{
		driver: f.driver, guest: f.guest(), cpus: f.hostCPUs, say: a.steps(lines), out: f.out, several: f.jobs > 1,
	}
	var err error
	if l.stock, err = f.stock.machines(); err != nil {
		return nil, err
	}
	if _, err := certify.NewDriver(l.driver); err != nil {
		return nil, err
	}
	f.begin = func(chosen []source) error { return l.begin(f, chosen) }
	return l, nil
}

// begin opens the results of an interrupted run, and orders the scenarios so that those with equal needs share a pool.
func (l *labRunner) begin(f *certifyFlags, chosen []source) error {
	c, err := l.config(1)
	if err != nil {
		return err
	}
	if l.results, err = openResults(filepath.Join(f.out, "results"), c.Program, cmp.Or(f.stock.deb, hostFiles(c))); err != nil {
		return err
	}
	l.results.machines = f.stock.String()
	f.done, l.results.samePool, l.results.cpus = l.results.done, f.samePool, f.hostCPUs
	if f.samePool {
		l.idle, f.end = make(chan *certify.Series, f.jobs), l.end
		slices.SortStableFunc(chosen, func(a, b source) int { return strings.Compare(certify.Needs(a.Script), certify.Needs(b.Script)) })
	}
	return nil
}

// config returns that of one of the labs, from 1 on.
func (l *labRunner) config(n int) (lab.Config, error) {
	c, err := lab.Default(labName(n))
	if err != nil {
		return c, err
	}
	c.Processors, c.Stock = l.cpus, l.stock
	return c, c.Validate()
}

// Supports implements scenarios.Backend.
func (l *labRunner) Supports(s *script.Script) error {
	d, err := certify.NewDriver(l.driver)
	if err != nil {
		return err
	}
	return certify.Supported(s, d, l.guest)
}

// Run runs one scenario on a lab, and keeps what came of it.
func (l *labRunner) Run(ctx context.Context, s *script.Script, o runOptions) (*reports.Scenario, error) {
	opt := l.guest
	opt.Seed = o.Seed
	circumstances := l.results.circumstances(s, l.driver, opt)
	if kept := l.results.find(s, circumstances); kept != nil {
		l.say("%s was run before the interruption", s.Name)
		return kept, nil
	}
	log, err := l.createLog(s)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	opt.Logs, opt.Say = log, func(format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		fmt.Fprintln(log, time.Now().UTC().Format(certify.LogTime), text)
		if l.several {
			text = s.Name + ": " + text
		}
		l.say("%s", text)
	}
	start := time.Now()
	result, err := l.onFreeLab(ctx, s, opt)
	if err != nil {
		return nil, err
	}
	result.Scenario.WallNS = int64(time.Since(start))
	if err := writeHistory(filepath.Join(l.out, "histories", s.Name+".jsonl"), result.History); err != nil {
		return nil, err
	}
	return result.Scenario, l.results.keep(s, circumstances, result.Scenario)
}

// onFreeLab runs a scenario on the first lab that no other job or command uses.
func (l *labRunner) onFreeLab(ctx context.Context, s *script.Script, opt certify.Options) (*certify.Result, error) {
	select {
	case q := <-l.idle:
		if result, err := l.inSeries(ctx, q, s, opt); !errors.Is(err, lock.ErrHeld) { // it needed a new lab, and another job was quicker
			return result, err
		}
	default:
	}
	for n := 1; ; n++ {
		c, err := l.config(n)
		if err != nil {
			return nil, err
		}
		c.Daemon = hostFiles(c)
		result, err := l.onNewLab(ctx, c, s, opt)
		if !errors.Is(err, lock.ErrHeld) || ctx.Err() != nil {
			return result, err
		}
	}
}

func (l *labRunner) onNewLab(ctx context.Context, c lab.Config, s *script.Script, opt certify.Options) (*certify.Result, error) {
	if l.idle == nil {
		return certify.RunAlone(ctx, c, s, l.driver, opt)
	}
	q, err := certify.NewSeries(c, l.driver)
	if err != nil {
		return nil, err
	}
	return l.inSeries(ctx, q, s, opt)
}

// inSeries runs a scenario, and has its series wait for the next one. After an error a series has no lab.
func (l *labRunner) inSeries(ctx context.Context, q *certify.Series, s *script.Script, opt certify.Options) (*certify.Result, error) {
	result, err := q.Run(ctx, s, opt)
	if err == nil {
		l.idle <- q
	}
	return result, err
}

// end ends the labs that wait.
func (l *labRunner) end() (err error) {
	close(l.idle)
	for q := range l.idle {
		err = errors.Join(err, q.Close())
	}
	return err
}

// createLog makes the file for the steps of a scenario and what its machines logged.
func (l *labRunner) createLog(s *script.Script) (*os.File, error) {
	folder := filepath.Join(l.out, "logs")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(folder, s.Name+".log"))
}

// hostFiles returns the folder with what hosts get of Holdfast, which make build puts beside this program.
func hostFiles(c lab.Config) string { return filepath.Join(filepath.Dir(c.Program), "host") }

// writeHistory writes a history whole or not at all.
func writeHistory(path string, h *history.History) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	var text bytes.Buffer
	if err := history.Encode(&text, h); err != nil {
		return err
	}
	return render.WriteFile(path, text.Bytes())
}
