package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"holdfast/reports"
	"holdfast/reports/check"
	"holdfast/reports/history"
	"holdfast/reports/render"
)

// checkFlags are the flags of check.
type checkFlags struct {
	model   string
	initial string
	stated  bool // --initial was given
	locks   string
	timeout time.Duration
	html    string
	json    bool
}

// checked is the verdict on one file, as --json prints it.
type checked struct {
	File string `json:"file"`
	// Error says why there is no verdict.
	Error    string          `json:"error,omitempty"`
	Verdict  *check.Verdict  `json:"verdict,omitempty"`
	Measures *check.Measures `json:"measures,omitempty"`

	drawn bool // there is a page of it
}

func (a *app) checkCommand() *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:   "check FILE…",
		Short: "Decide whether recorded client histories are linearizable",
		Long: `Reads histories in Holdfast's own format (JSON Lines), or as Jepsen and Knossos write them:
history.edn, history.txt and jepsen.log. It decides whether one correct object could have
given these answers. The format is detected automatically; reports/history/README.md describes it.
The file - is standard input.`,
		Example: "  holdfast check history.jsonl\n  holdfast check --initial 0 --html failure.html history.edn",
		Args:    someArguments("one history file or more"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.stated = cmd.Flags().Changed("initial")
			return a.check(cmd.Context(), args, f)
		},
	}
	cmd.Flags().StringVar(&f.model, "model", "", fmt.Sprintf("check against this `MODEL` instead of the one in the file: %v", history.Models()))
	cmd.Flags().StringVar(&f.initial, "initial", "", "`VALUE` of every key before the first write: an integer, a text, or nil for none")
	cmd.Flags().StringVar(&f.locks, "locks", "", fmt.Sprintf("what values of acquire mean, if the file leaves it open: %v (names of locks, or one lock)", history.KnownLocks()))
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Second, "time limit for each partition, 1ms to 1h")
	cmd.Flags().StringVar(&f.html, "html", "", "visualize the partition that did not pass in this `FILE`; for one history only")
	cmd.Flags().BoolVar(&f.json, "json", false, "print verdicts and measures as JSON")
	return cmd
}

func (f *checkFlags) validate(files int) error {
	switch {
	case f.html != "" && files > 1:
		return fmt.Errorf("--html draws one history, and %d were given", files)
	case f.model != "" && !slices.Contains(history.Models(), history.Model(f.model)):
		return fmt.Errorf("--model %q is unknown; known are %v", f.model, history.Models())
	case f.locks != "" && !slices.Contains(history.KnownLocks(), history.Locks(f.locks)):
		return fmt.Errorf("--locks %q is unknown; known are %v", f.locks, history.KnownLocks())
	case f.timeout < time.Millisecond || f.timeout > time.Hour:
		return fmt.Errorf("--timeout %v: expected 1ms to 1h", f.timeout)
	case f.html != "":
		return render.Writable(f.html) // known before the verdict, whose exit code counts
	}
	return nil
}

// check reads and judges one file after the other. One that cannot be read costs only its own verdict.
func (a *app) check(ctx context.Context, names []string, f checkFlags) error {
	if err := f.validate(len(names)); err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(50) // unlike a simulated pool a history is large, and most of it stays
	}
	var results []checked
	var outcomes []reports.Outcome
	var unread []error
	for _, name := range names {
		stop := spin(a.err, "check "+name)
		result, err := within(ctx, func() (checked, error) { return a.judge(name, f) })
		stop()
		var internal *internalError
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &internal):
			return err
		case err != nil:
			unread = append(unread, err)
			result = checked{File: name, Error: err.Error()}
			if len(names) > 1 {
				fmt.Fprintf(a.err, "holdfast: %v\n", err)
			}
		default:
			outcomes = append(outcomes, outcomeOf(result.Verdict.Result))
			if !f.json {
				a.printVerdict(name, *result.Verdict)
			}
			if result.drawn && !f.json {
				fmt.Fprintf(a.out, "  drawn in %s\n", f.html)
			}
		}
		results = append(results, result)
	}
	if f.json && len(outcomes) > 0 {
		if err := printJSON(a.out, results); err != nil {
			return &internalError{err}
		}
	}
	worst := reports.Worst(outcomes...)
	switch {
	case len(unread) == 0 || worst == reports.Safety:
		return concluded(worst)
	case len(names) == 1:
		return unread[0]
	}
	return fmt.Errorf("%d of %d files could not be judged", len(unread), len(names))
}

// within does work and returns early when ctx ends. What was given up then ends with the process.
func within[T any](ctx context.Context, work func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := work()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// judge reads and checks one history.
func (a *app) judge(name string, f checkFlags) (checked, error) {
	h, err := a.readHistory(name, f)
	if err != nil {
		return checked{}, err
	}
	limits := check.Limits{Time: f.timeout, Workers: runtime.GOMAXPROCS(0)}
	v, err := check.Check(h, limits)
	if err != nil {
		return checked{}, fmt.Errorf("%s: %w", name, err)
	}
	measures := check.Measure(h, 0)
	drawn, err := drawPartition(f.html, h, v, limits)
	return checked{File: name, Verdict: &v, Measures: &measures, drawn: drawn}, err
}

// readHistory reads a file; what flags say replaces what the file says.
func (a *app) readHistory(name string, f checkFlags) (*history.History, error) {
	h, err := history.Options{Locks: history.Locks(f.locks)}.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		if s, found := a.inLibrary(name); found {
			err = fmt.Errorf("%w; %s is a scenario, which \"holdfast replay\" runs", err, s.Script.Name)
		}
	}
	if err != nil {
		return nil, err
	}
	if f.model != "" {
		h.Model = history.Model(f.model)
		if err := h.Validate(); err != nil {
			return nil, fmt.Errorf("%s does not fit --model %s: %w", name, f.model, err)
		}
	}
	if f.stated {
		if err := h.SetFirstValue(f.initial); err != nil {
			return nil, fmt.Errorf("%s does not fit --initial %s: %w", name, f.initial, err)
		}
	}
	return h, nil
}

// printVerdict shows one verdict to a person.
func (a *app) printVerdict(name string, v check.Verdict) {
	fmt.Fprintf(a.out, "%s %s: %s, operations %d, partitions %d, %s\n",
		a.out.paint(outcomeOf(v.Result), fmt.Sprintf("%-12s", v.Result)), name, v.Model, v.Operations, len(v.Partitions),
		reports.FormatNS(v.Duration.Nanoseconds()))
	if v.Message != "" {
		fmt.Fprintf(a.out, "  %s\n", v.Message)
	}
	if v.Assumed != "" {
		fmt.Fprintf(a.out, "  assumed: every key began with %s; --initial VALUE states it\n", v.Assumed)
	}
}

// drawPartition writes the page of the partition that decided, if there is one and a file was asked for.
func drawPartition(file string, h *history.History, v check.Verdict, limits check.Limits) (drawn bool, err error) {
	part := v.Deciding()
	if file == "" || part == nil {
		return false, nil
	}
	var page bytes.Buffer
	if err := check.Render(&page, h, part.Key, limits); errors.Is(err, check.ErrNothingToRender) {
		return false, nil
	} else if err != nil {
		return false, &internalError{err}
	}
	err = render.WriteFile(file, page.Bytes())
	return err == nil, err
}

// outcomeOf returns what a verdict means for the exit code.
func outcomeOf(r check.Result) reports.Outcome {
	switch r {
	case check.Linearizable:
		return reports.Pass
	case check.Illegal:
		return reports.Safety
	}
	return reports.Inconclusive
}
