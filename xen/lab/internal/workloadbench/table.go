package main

import (
	"errors"
	"fmt"
	"strings"
)

// result is one measurement.
type result struct {
	rate    float64
	claimed float64 // the share that Holdfast's status claims; 0 for none
	err     error   // if not nil, there is no rate
}

// describe returns the rate, or why there is none.
func (r result) describe() string {
	if r.err != nil {
		return r.err.Error()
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
	results map[[2]string]result // by row and column
}

func newTable(o options) *table { return &table{o, map[[2]string]result{}} }

func (t *table) set(w workload, p protection, r result) { t.results[[2]string{w.name, p.name}] = r }

// cell returns a rate, followed by its share of the unprotected one and by the share that status claims.
func (t *table) cell(row, column string) string {
	r, measured := t.results[[2]string{row, column}]
	var text string
	var notes []string
	switch {
	case !measured:
		return "not measured"
	case errors.Is(r.err, errUnfinished):
		text = fmt.Sprintf("not finished in %.0f s", t.limit.Seconds())
	case r.err != nil:
		return "failed"
	default:
		text = figure(r.rate)
		if base := t.results[[2]string{row, unprotected}]; column != unprotected && base.err == nil && base.rate > 0 {
			notes = append(notes, fmt.Sprintf("%.2f", r.rate/base.rate))
		}
	}
	if r.claimed > 0 {
		notes = append(notes, fmt.Sprintf("status %.2f", r.claimed))
	}
	if len(notes) > 0 {
		text += " (" + strings.Join(notes, ", ") + ")"
	}
	return text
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
	fmt.Fprintf(&b, "\nIn parentheses: the share of the unprotected figure, and the share that holdfast status claims.\n"+
		"One run of %v each. Emulated CPUs per host: %d. Holdfast encrypts with ChaCha20; DRBD and Remus do not encrypt.\n"+
		"Debian's xl remus neither holds back replies nor replicates the disk.\n", t.length, t.cpus)
	return b.String()
}
