package ftbench

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"holdfast/xen/hypervisor/state"
)

// table collects the results, and prints them as Markdown.
type table struct {
	results    []result
	references []reference
}

var columns = []string{
	"Row", "Budget, MiB", "Replies", "p50, ms", "p99, ms", "Checkpoints/s", "Pause, ms", "× memcpy", "GB/s",
	"CPU, % of a core", "CPU, s/GB", "× TLS", "× multifd", "Wire, MB each", "Peak, MiB",
}

func referenceName(method string, pages int) string { return fmt.Sprint(method, "-", pages) }

func (t *table) addReference(method string, pages int, r reference) {
	r.name, r.pages = referenceName(method, pages), pages
	t.references = append(t.references, r)
}

// reference returns the zero value if it was not measured.
func (t *table) reference(method string, pages int) reference {
	for _, r := range t.references {
		if r.name == referenceName(method, pages) {
			return r
		}
	}
	return reference{}
}

func (t *table) print(to io.Writer) {
	w := tabwriter.NewWriter(to, 0, 0, 1, ' ', 0)
	line := func(cells []string) { fmt.Fprintf(w, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	line(columns)
	line(slices.Repeat([]string{"---"}, len(columns)))
	for _, r := range t.results {
		line(t.resultCells(r))
	}
	for _, r := range t.references {
		line(referenceCells(r))
	}
	_ = w.Flush()
}

func (t *table) resultCells(r result) []string {
	checkpoints, seconds, pause := float64(len(r.Pauses)), r.elapsed.Seconds(), percentile(r.Pauses, 50)
	dirtyGB := checkpoints * gigabytes(r.Pages)
	copyRatio := pause / milliseconds(t.reference(memcpy, r.Pages).elapsed)
	if r.Idle {
		dirtyGB, copyRatio = math.NaN(), math.NaN()
	}
	cpuPerGB := r.cpu.Seconds() / dirtyGB
	return []string{
		r.Name, fmt.Sprint(r.budget() >> 20), fmt.Sprint(len(r.Latencies)),
		number(percentile(r.Latencies, 50)), number(percentile(r.Latencies, 99)),
		number(checkpoints / seconds), number(pause), number(copyRatio), number(dirtyGB / seconds),
		number(100 * r.cpu.Seconds() / seconds), number(cpuPerGB),
		number(cpuPerGB / t.reference(bareTLS, r.Pages).cpuPerGB()), number(cpuPerGB / t.reference(multifd, r.Pages).cpuPerGB()),
		number(float64(r.wireBytes) / 1e6 / checkpoints), fmt.Sprintf("%d + %d", r.peakBytes[0]>>20, r.peakBytes[1]>>20),
	}
}

func referenceCells(r reference) []string {
	cells := slices.Repeat([]string{missing}, len(columns))
	set := func(column, value string) { cells[slices.Index(columns, column)] = value }
	set("Row", r.name)
	set("GB/s", number(gigabytes(r.pages)/r.elapsed.Seconds()))
	set("CPU, % of a core", number(100*r.cpu.Seconds()/r.elapsed.Seconds()))
	set("CPU, s/GB", number(r.cpuPerGB()))
	if r.name == referenceName(memcpy, r.pages) {
		set("Pause, ms", number(milliseconds(r.elapsed)))
	}
	return cells
}

func gigabytes(pages int) float64 { return float64(pages) * state.PageBytes / 1e9 }

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }

// percentile returns milliseconds, by the nearest rank. It is NaN without samples.
func percentile(samples []time.Duration, percent int) float64 {
	if len(samples) == 0 {
		return math.NaN()
	}
	return milliseconds(slices.Sorted(slices.Values(samples))[(len(samples)*percent+99)/100-1])
}

const missing = "–"

// number formats a figure with at least three significant digits. One that lacks a measurement is NaN or infinite.
func number(x float64) string {
	switch {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return missing
	case x == 0:
		return "0"
	}
	return strconv.FormatFloat(x, 'f', max(0, 2-int(math.Floor(math.Log10(x)))), 64)
}
