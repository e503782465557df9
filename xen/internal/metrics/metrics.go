// Package metrics counts what happens on a member, and writes it in the format of Prometheus.
package metrics

import (
	"fmt"
	"io"
	"time"

	"github.com/VictoriaMetrics/metrics"

	"holdfast/engine/model"
)

// Set is what the daemon counts while it runs. Any goroutine may use it. The gauges that follow from the status are in package status.
type Set struct {
	pool string
	set  *metrics.Set
}

func init() { metrics.ExposeMetadata(true) }

// New returns the metrics of a member of a pool.
func New(pool string) *Set { return &Set{pool: pool, set: metrics.NewSet()} }

// Name returns the full name of a series. labels are pairs of a label and its value, which follow the pool's.
func (m *Set) Name(name string, labels ...string) string {
	name += fmt.Sprintf("{pool=%q", m.pool)
	for i := 0; i < len(labels); i += 2 {
		name += fmt.Sprintf(",%s=%q", labels[i], labels[i+1])
	}
	return name + "}"
}

// pauseSeconds and delaySeconds are the upper ends of what a guest's pauses and delays are sorted into.
var (
	pauseSeconds = []float64{.002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5}
	delaySeconds = []float64{.005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}
)

// quantiles are told of the parts of the checkpoints of the last minutes.
var quantiles = []float64{.5, .99}

// Checkpoint counts how long a guest took to get quiet, and then stood still while it was copied and let go on.
func (m *Set) Checkpoint(vm string, quiet, copying, resume time.Duration) {
	for part, d := range map[string]time.Duration{"quiet": quiet, "copy": copying, "resume": resume} {
		m.set.GetOrCreateSummaryExt(m.Name("holdfast_vm_checkpoint_seconds", "vm", vm, "part", part), 5*time.Minute, quantiles).Update(d.Seconds())
	}
	m.set.GetOrCreatePrometheusHistogramExt(m.Name("holdfast_vm_pause_seconds", "vm", vm), pauseSeconds).Update((copying + resume).Seconds())
}

// Delayed counts for how long the first thing that a guest said in an epoch waited.
func (m *Set) Delayed(vm string, d time.Duration) {
	m.set.GetOrCreatePrometheusHistogramExt(m.Name("holdfast_vm_output_delay_seconds", "vm", vm), delaySeconds).Update(d.Seconds())
}

// Notice counts what people are told.
func (m *Set) Notice(kind model.NoticeKind, vm, host, detail string) {
	switch kind {
	case model.NoticePromoted:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_failovers_total", "vm", vm)).Inc()
	case model.NoticeStarted, model.NoticeHung:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_boots_total", "vm", vm)).Inc()
	case model.NoticeDamaged, model.NoticeDiffers, model.NoticeUnmended:
		m.set.GetOrCreateCounter(m.Name("holdfast_vm_wrong_data_total", "vm", vm, "host", host)).Inc()
	case model.NoticeFaultCounted:
		m.set.GetOrCreateCounter(m.Name("holdfast_faults_total", "component", detail)).Inc()
	}
}

// Write writes the set, and the metrics of the process, in Prometheus's text format.
func (m *Set) Write(w io.Writer) {
	m.set.WritePrometheus(w)
	metrics.WriteProcessMetrics(w)
}

// Throttled counts a guest's pauses. A VM that was never throttled here has no series.
func (m *Set) Throttled(vm string, now bool, paused time.Duration) {
	gauge := m.Name("holdfast_vm_throttled", "vm", vm)
	if !now {
		m.set.UnregisterMetric(gauge)
		return
	}
	m.set.GetOrCreateGauge(gauge, nil).Set(1)
	m.set.GetOrCreateFloatCounter(m.Name("holdfast_vm_throttled_seconds_total", "vm", vm)).Add(paused.Seconds())
}

// Overflowed counts a checkpoint that did not fit on this host.
func (m *Set) Overflowed(vm string) {
	m.set.GetOrCreateCounter(m.Name("holdfast_vm_checkpoint_overflows_total", "vm", vm)).Inc()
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
