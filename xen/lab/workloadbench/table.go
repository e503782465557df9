package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// result is one measurement, or the medians of several turns.
type result struct {
	rate     float64
	base     float64 // the rate of the unprotected guest in the same turns; 0 for none
	share    float64 // of that rate
	unsteady bool    // the share did not repeat
	err      error   // if not nil, there is no rate
}

// describe returns the rate, or why there is none.
func (r result) describe() string {
	if r.err != nil {
		return r.err.Error()
	}
	if r.base > 0 {
		return fmt.Sprintf("%s (%.2f)", figure(r.rate), r.share)
	}
	return figure(r.rate)
}

// figure returns a rate with three significant digits, or all of its integer part.
func figure(rate float64) string {
	switch {
	case rate >= 100:
		return fmt.Sprintf("%.0f", rate)
	case rate >= 10:
		return fmt.Sprintf("%.1f", rate)
	}
	return fmt.Sprintf("%.2f", rate)
}

// table collects the results of a run.
type table struct {
	options
	results map[[2]string][]result // by row and column
}

func newTable(o options) *table { return &table{o, map[[2]string][]result{}} }

// add records a measurement.
func (t *table) add(w workload, p protection, r result) {
	if r.base > 0 {
		t.add(w, protection{name: unprotected}, result{rate: r.base})
	}
	key := [2]string{w.name, p.name}
	t.results[key] = append(t.results[key], r)
}

// cell returns the median rate, followed by the median and range of its share of the unprotected one, and by the number of rounds
// in which that did not repeat. One round without a rate leaves the cell without one, because the other rounds would flatter it.
func (t *table) cell(row, column string) string {
	var rates, shares []float64
	unsteady := 0
	for _, r := range t.results[[2]string{row, column}] {
		switch {
		case errors.Is(r.err, errUnfinished):
			return fmt.Sprintf("not finished in %.0f s", t.limit.Seconds())
		case r.err != nil:
			return "failed"
		}
		rates = append(rates, r.rate)
		if r.base > 0 {
			shares = append(shares, r.share)
		}
		if r.unsteady {
			unsteady++
		}
	}
	if len(rates) == 0 {
		return "not measured"
	}
	var notes []string
	if len(shares) > 0 {
		notes = append(notes, fmt.Sprintf("%.2f", median(shares)))
	}
	if len(shares) > 1 {
		notes = append(notes, fmt.Sprintf("%.2f to %.2f", slices.Min(shares), slices.Max(shares)))
	}
	if unsteady > 0 {
		notes = append(notes, fmt.Sprintf("%d unsteady", unsteady))
	}
	if len(notes) == 0 {
		return figure(median(rates))
	}
	return figure(median(rates)) + " (" + strings.Join(notes, ", ") + ")"
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// String returns the table in Markdown, with its conditions.
func (t *table) String() string {
	lines := [][]string{append([]string{"Workload"}, names(t.columns)...)}
	for _, w := range t.rows {
		line := []string{w.title}
		for _, p := range t.columns {
			line = append(line, t.cell(w.name, p.name))
		}
		lines = append(lines, line)
	}
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, text := range line {
			widths[i] = max(widths[i], len(text))
		}
	}
	var b strings.Builder
	for n, line := range lines {
		for i, text := range line {
			fmt.Fprintf(&b, "| %-*s ", widths[i], text)
		}
		b.WriteString("|\n")
		if n == 0 {
			for _, width := range widths {
				b.WriteString("|" + strings.Repeat("-", width+2))
			}
			b.WriteString("|\n")
		}
	}
	fmt.Fprintf(&b, "\nIn parentheses: the share of the unprotected figure in the same turns, its range, and the rounds in which it did not repeat within 15 %%.\n"+
		"Rounds: %d, with turns of %v; figures are medians. Emulated CPUs per host: %d. Holdfast encrypts with ChaCha20; DRBD and Remus do not encrypt.\n"+
		"Debian's xl remus neither holds back replies nor replicates the disk. The clients' congestion control is %s.\n",
		t.rounds, t.length, t.cpus, cmp.Or(t.congestion, defaultCongestionControl()))
	return b.String()
}

// defaultCongestionControl returns this computer's, which a new network namespace inherits.
func defaultCongestionControl() string {
	name, err := os.ReadFile("/proc/sys/net/ipv4/tcp_congestion_control")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(name))
}
