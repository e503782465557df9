package baseline

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/reports"
	"holdfast/reports/history"
	"holdfast/reports/render"
	scripts "holdfast/scenarios/baseline"
	"holdfast/scenarios/script"
	"holdfast/xen/lab/certify"
)

// Case is one script with one driver.
type Case struct {
	Driver string `json:"driver"`
	Script string `json:"script"`
}

// kind returns the end of its script's name, which says where the VM keeps its state.
func (c Case) kind() string { return c.Script[strings.LastIndexByte(c.Script, '-')+1:] }

// Cases returns all scripts with each of the drivers that supports them.
func Cases(drivers []string) ([]Case, error) {
	var list []Case
	for _, name := range scripts.List() {
		s, err := scripts.Get(name)
		if err != nil {
			return nil, err
		}
		for _, driver := range drivers {
			d, err := certify.NewDriver(driver)
			if err != nil {
				return nil, err
			}
			if certify.Supported(s, d, certify.Options{}) == nil {
				list = append(list, Case{driver, name})
			}
		}
	}
	return list, nil
}

// Trial is one run of a case, as its file has it.
type Trial struct {
	Case
	Seed uint64 `json:"seed"`
	// Clients is their number. Results of earlier releases have 0, which means usualClients.
	Clients int `json:"clients,omitempty"`
	// Series tells the trials that Update added to a file from those that it had before, which another build made. It is when the
	// first of them started; zero for those of the first series.
	Series time.Time `json:"series,omitzero"`
	// Hash is that of the script.
	Hash string `json:"hash"`
	// Format is certify.Format when it was made.
	Format  int             `json:"format"`
	Started time.Time       `json:"started"`
	Outcome reports.Outcome `json:"outcome"`
	// Failures are the rules that were broken.
	Failures []reports.Failure `json:"failures"`
	Real     certify.Real      `json:"real"`
}

// usualClients is the number of clients in the scripts.
const usualClients = 4

func (t *Trial) clients() int { return cmp.Or(t.Clients, usualClients) }

// Plan is what shall be run where.
type Plan struct {
	// Out is the folder of the results.
	Out string
	// Drivers to run, in the order of the table.
	Drivers []string
	// Scripts to run; none: all.
	Scripts []string
	// Clients are the numbers of clients with which each case is run; none: the script's own.
	Clients []int
	// Runs of each case, with the seeds 1 to Runs.
	Runs int
	// Try runs one script, on a lab of its own.
	Try func(ctx context.Context, s *script.Script, driver string, seed uint64) (*certify.Result, error)
	// Say is told what happens.
	Say func(format string, args ...any)
}

// tooMany is the number of failures in succession after which a run ends: the next trial would fail as well.
const tooMany = 3

// Run makes the trials that are not done. It goes on after one that could not be run, but not after several in
// succession, and then fails. The end of ctx ends it.
func (p *Plan) Run(ctx context.Context) error {
	cases, err := Cases(p.Drivers)
	if err != nil {
		return err
	}
	if len(p.Scripts) > 0 {
		cases = slices.DeleteFunc(cases, func(c Case) bool { return !slices.Contains(p.Scripts, c.Script) })
	}
	var turns []turn
	for _, clients := range p.clients() {
		for _, c := range cases {
			turns = append(turns, turn{c, clients})
		}
	}
	var failed error
	failures, done := 0, 0
	for seed := uint64(1); seed <= uint64(p.Runs); seed++ {
		for _, c := range turns {
			done++
			if p.done(c, seed) {
				continue
			}
			p.Say("%d of %d: %s, run %d", done, len(turns)*p.Runs, c, seed)
			err := p.try(ctx, c, seed)
			switch {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case err == nil:
				failures = 0
				continue
			}
			failed = fmt.Errorf("%s, run %d: %w", c, seed, err)
			p.Say("it could not be run: %v", failed)
			if failures++; failures == tooMany {
				return fmt.Errorf("%d trials in succession could not be run; the last one: %w", tooMany, failed)
			}
		}
	}
	return failed
}

func (p *Plan) clients() []int {
	if len(p.Clients) == 0 {
		return []int{usualClients}
	}
	return p.Clients
}

// turn is a case with a number of clients.
type turn struct {
	Case
	clients int
}

func (c turn) String() string { return label("driver "+c.Driver+", "+c.Script, c.clients) }

// label adds the number of clients to a name, unless it is the usual one.
func label(name string, clients int) string {
	switch clients {
	case usualClients:
		return name
	case 1:
		return name + ", 1 client"
	}
	return fmt.Sprintf("%s, %d clients", name, clients)
}

// file returns the file of a trial, without the end of its name.
func (p *Plan) file(c turn, seed uint64) string {
	name := fmt.Sprint(seed)
	if c.clients != usualClients {
		name += fmt.Sprintf("-clients-%d", c.clients)
	}
	return filepath.Join(p.Out, c.Driver, c.Script, name)
}

// done reports whether there is a result of a trial with script, driver and measuring as they are.
func (p *Plan) done(c turn, seed uint64) bool {
	now, _, err := c.trialWith(c.clients)
	if err != nil {
		return false
	}
	t, err := read(p.file(c, seed) + ".json")
	return err == nil && t.like(&now)
}

// trialWith returns a case's script for so many clients, and a trial of it that has no result yet.
func (c Case) trialWith(clients int) (t Trial, s *script.Script, err error) {
	if s, err = scripts.WithClients(c.Script, clients); err != nil {
		return t, nil, err
	}
	return Trial{Case: c, Clients: clients, Hash: script.Hash(s), Format: certify.Format}, s, nil
}

// like reports whether two trials were made with the same script, driver and measuring.
func (t *Trial) like(o *Trial) bool { return t.Hash == o.Hash && t.Format == o.Format }

func read(file string) (t Trial, err error) {
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &t)
	}
	return t, err
}

// try makes one trial and keeps its result, the history first.
func (p *Plan) try(ctx context.Context, c turn, seed uint64) error {
	t, s, err := c.trialWith(c.clients)
	if err != nil {
		return err
	}
	t.Seed, t.Started = seed, time.Now().UTC()
	result, err := p.Try(ctx, s, c.Driver, seed)
	if err != nil {
		return err
	}
	if result.Scenario.Outcome == reports.Crash {
		return fmt.Errorf("the script was not run as it says: %v", result.Scenario.Failures)
	}
	t.Outcome, t.Failures, t.Real = result.Scenario.Outcome, result.Scenario.Failures, result.Real
	file := p.file(c, seed)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	var seen bytes.Buffer
	if err := history.Encode(&seen, result.History); err != nil {
		return err
	}
	text, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return err
	}
	if err := render.WriteFile(file+".jsonl", seen.Bytes()); err != nil {
		return err
	}
	return render.WriteFile(file+".json", text)
}
