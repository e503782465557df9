// Package metrics counts what happens on a member, and writes it in Prometheus's text format. A Set synchronizes itself, so any
// goroutine may update it. Nothing in the daemon reads a metric to make a decision.
package metrics

import (
	"io"
	"strings"
	"time"

	"github.com/VictoriaMetrics/metrics"

	"holdfast/engine/model"
	"holdfast/xen/base/invariants"
)

// Set is what the daemon counts while it runs. The gauges that follow from the status are in package status.
type Set struct {
	pool string
	set  *metrics.Set
}

func init() { metrics.ExposeMetadata(true) }

// New returns the metrics of a member of a pool.
func New(pool string) *Set { return &Set{pool: pool, set: metrics.NewSet()} }

// strict holds only in tests: a wrong metric is no reason to stop a daemon.
var strict = invariants.Enabled

// Name returns the full name of a series. values are those of the labels that the metric has in definitions, in their order.
func (m *Set) Name(name string, values ...string) string {
	labels, defined := labelsOf[name]
	if (!defined || len(values) != len(labels)) && strict() {
		panic("metrics: " + name + " does not match its definition")
	}
	name += "{pool=" + quote(m.pool)
	for i, label := range labels[:min(len(labels), len(values))] {
		name += "," + label + "=" + quote(values[i])
	}
	return name + "}"
}

// labelEscapes are the only ones that Prometheus's text format has. With any other, the whole scrape can fail.
var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func quote(value string) string {
	return `"` + labelEscapes.Replace(strings.ToValidUTF8(value, "\uFFFD")) + `"`
}

// pauseSeconds and delaySeconds are the upper bounds of the histograms' buckets.
var (
	pauseSeconds = []float64{.002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5}
	delaySeconds = []float64{.005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}
)

// quantiles are reported for each phase of the recent checkpoints.
var quantiles = []float64{.5, .99}

// Checkpoint records how long a guest took to suspend, to be copied, and to resume.
func (m *Set) Checkpoint(vm string, suspend, copying, resume time.Duration) {
	for part, d := range map[string]time.Duration{"quiet": suspend, "copy": copying, "resume": resume} {
		m.set.GetOrCreateSummaryExt(m.Name("holdfast_vm_checkpoint_seconds", vm, part), 5*time.Minute, quantiles).Update(d.Seconds())
	}
	m.set.GetOrCreatePrometheusHistogramExt(m.Name("holdfast_vm_pause_seconds", vm), pauseSeconds).Update((copying + resume).Seconds())
}

// CheckpointMethod counts a checkpoint by its method. Both series exist from the first one on, so that a zero can be told from no data.
func (m *Set) CheckpointMethod(vm string, transparent bool) {
	for method, used := range map[string]bool{"transparent": transparent, "cooperative": !transparent} {
		if counter := m.set.GetOrCreateCounter(m.Name("holdfast_vm_checkpoints_total", vm, method)); used {
			counter.Inc()
		}
	}
}

// CheckpointAttempts counts how often a guest was paused in search of a safe moment for one transparent checkpoint.
func (m *Set) CheckpointAttempts(vm string, attempts int) {
	m.set.GetOrCreateCounter(m.Name("holdfast_vm_checkpoint_attempts_total", vm)).Add(attempts)
}

// CheckpointWithoutQEMU counts a checkpoint if it has left QEMU out. The series exists from the first checkpoint on.
func (m *Set) CheckpointWithoutQEMU(vm string, leftOut bool) {
	if counter := m.set.GetOrCreateCounter(m.Name("holdfast_vm_checkpoints_without_qemu_total", vm)); leftOut {
		counter.Inc()
	}
}

// Delayed records how long a guest's first output of an epoch was buffered.
func (m *Set) Delayed(vm string, d time.Duration) {
	m.set.GetOrCreatePrometheusHistogramExt(m.Name("holdfast_vm_output_delay_seconds", vm), delaySeconds).Update(d.Seconds())
}

// Notice counts a notice that was reported as an event.
func (m *Set) Notice(kind model.NoticeKind, vm, host, detail string) {
	switch kind {
	case model.NoticePromoted:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_failovers_total", vm)).Inc()
	case model.NoticeStarted, model.NoticeHung:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_boots_total", vm)).Inc()
	case model.NoticeDamaged, model.NoticeDiffers, model.NoticeUnmended:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_wrong_data_total", vm, host)).Inc()
	case model.NoticeRepaired:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_repairs_total", vm, host)).Inc()
	case model.NoticeFaultCounted:
		m.set.GetOrCreateCounter(m.Name("holdfast_faults_total", detail)).Inc()
	}
}

// Write writes the set, and the metrics of the process, in Prometheus's text format.
func (m *Set) Write(w io.Writer) {
	m.set.WritePrometheus(w)
	metrics.WriteProcessMetrics(w)
}

// Throttled counts a guest's pauses. A VM that was never throttled here has no series.
func (m *Set) Throttled(vm string, now bool, paused time.Duration) {
	gauge := m.Name("holdfast_vm_throttled", vm)
	if !now {
		m.set.UnregisterMetric(gauge)
		return
	}
	m.set.GetOrCreateGauge(gauge, nil).Set(1)
	m.set.GetOrCreateFloatCounter(m.Name("holdfast_vm_throttled_seconds_total", vm)).Add(paused.Seconds())
}

// Overflowed counts a checkpoint that did not fit on this host.
func (m *Set) Overflowed(vm string) {
	m.set.GetOrCreateCounter(m.Name("holdfast_vm_checkpoint_overflows_total", vm)).Inc()
}

// WatchBudget has the metrics show the host's checkpoint memory.
func (m *Set) WatchBudget(usage func() (limit, used, peak int64)) {
	for n, name := range []string{"holdfast_checkpoint_memory_limit_bytes", "holdfast_checkpoint_memory_used_bytes", "holdfast_checkpoint_memory_peak_bytes"} {
		m.set.NewGauge(m.Name(name), func() float64 {
			limit, used, peak := usage()
			return float64([]int64{limit, used, peak}[n])
		})
	}
}

// Watchdog shows whether the watchdog runs. Only a home of a VM on shared storage has the series.
func (m *Set) Watchdog(home, running bool) {
	gauge := m.Name("holdfast_watchdog_running")
	switch {
	case running:
		m.set.GetOrCreateGauge(gauge, nil).Set(1)
	case home:
		m.set.GetOrCreateGauge(gauge, nil).Set(0)
	default:
		m.set.UnregisterMetric(gauge)
	}
}
