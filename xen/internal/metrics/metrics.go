// Package metrics counts what happens on a member, and writes it in the format of Prometheus.
package metrics

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/VictoriaMetrics/metrics"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

// Set is what the daemon counts while it runs; they may be changed from several goroutines. What holds at one moment is taken from the status.
type Set struct {
	pool string
	set  *metrics.Set
}

func init() { metrics.ExposeMetadata(true) }

// New returns the metrics of a member of a pool.
func New(pool string) *Set { return &Set{pool: pool, set: metrics.NewSet()} }

// labelled returns the full name of a metric: of pairs of a label and its value, after the pool's.
func labelled(name, pool string, labels ...string) string {
	name += fmt.Sprintf("{pool=%q", pool)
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
		m.set.GetOrCreateSummaryExt(labelled("holdfast_vm_checkpoint_seconds", m.pool, "vm", vm, "part", part), 5*time.Minute, quantiles).Update(d.Seconds())
	}
	m.set.GetOrCreatePrometheusHistogramExt(labelled("holdfast_vm_pause_seconds", m.pool, "vm", vm), pauseSeconds).Update((copying + resume).Seconds())
}

// Delayed counts for how long the first thing that a guest said in an epoch waited.
func (m *Set) Delayed(vm string, d time.Duration) {
	m.set.GetOrCreatePrometheusHistogramExt(labelled("holdfast_vm_output_delay_seconds", m.pool, "vm", vm), delaySeconds).Update(d.Seconds())
}

// Notice counts what people are told.
func (m *Set) Notice(kind model.NoticeKind, vm, host, detail string) {
	switch kind {
	case model.NoticePromoted:
		m.set.GetOrCreateCounter(labelled("holdfast_vm_failovers_total", m.pool, "vm", vm)).Inc()
	case model.NoticeStarted, model.NoticeHung:
		m.set.GetOrCreateCounter(labelled("holdfast_vm_boots_total", m.pool, "vm", vm)).Inc()
	case model.NoticeDamaged, model.NoticeDiffers, model.NoticeUnmended:
		m.set.GetOrCreateCounter(labelled("holdfast_vm_wrong_data_total", m.pool, "vm", vm, "host", host)).Inc()
	case model.NoticeFaultCounted:
		m.set.GetOrCreateCounter(labelled("holdfast_faults_total", m.pool, "component", detail)).Inc()
	}
}

// Write writes all metrics as Prometheus reads them. unheard are the members that nobody hears.
func (m *Set) Write(w io.Writer, s *v1.StatusResponse, unheard []string, version string) {
	now := metrics.NewSet()
	set := func(value bool, name string, labels ...string) {
		number := 0.
		if value {
			number = 1
		}
		now.GetOrCreateGauge(labelled(name, m.pool, labels...), nil).Set(number)
	}
	set(true, "holdfast_build_info", "version", version)
	set(s.Majority, "holdfast_quorum")
	now.GetOrCreateGauge(labelled("holdfast_to_do", m.pool), nil).Set(float64(len(s.ToDo)))
	for _, member := range s.Members {
		set(member.State != v1.Member_SILENT, "holdfast_member_heard", "member", member.Name)
		set(member.State == v1.Member_MAINTENANCE, "holdfast_member_maintenance", "member", member.Name)
		set(len(member.Clones) > 0, "holdfast_member_cloned", "member", member.Name)
		for _, l := range member.Links {
			set(l.Up, "holdfast_link_up", "member", member.Name, "link", l.Name)
		}
		for _, part := range member.OutOfService {
			set(true, "holdfast_out_of_service", "component", part, "host", member.Name)
		}
	}
	if s.Majority { // without one, others may know better
		set(s.Redundant, "holdfast_pool_survives_host_loss")
		for _, vm := range s.Vms {
			now.GetOrCreateGauge(labelled("holdfast_vm_unmanaged_domains", m.pool, "vm", vm.Name), nil).Set(float64(len(vm.UnmanagedOn)))
			now.GetOrCreateGauge(labelled("holdfast_vm_changed_copies", m.pool, "vm", vm.Name), nil).Set(float64(len(vm.ChangedOn)))
			now.GetOrCreateGauge(labelled("holdfast_vm_diverged_copies", m.pool, "vm", vm.Name), nil).Set(float64(len(vm.DivergedOn)))
			if vm.State != v1.VM_NOT_KNOWN || slices.Contains(unheard, vm.RunsOn) { // else another member knows
				writeVM(set, vm)
			}
		}
	}
	now.WritePrometheus(w)
	m.set.WritePrometheus(w)
	metrics.WriteProcessMetrics(w)
}

// writeVM tells of a VM what its level promises. One that was switched off promises nothing.
func writeVM(set func(value bool, name string, labels ...string), vm *v1.VM) {
	labels := []string{"vm", vm.Name, "level", vm.Level}
	switch vm.State {
	case v1.VM_OFF:
		return
	case v1.VM_OUT_OF_SERVICE:
		set(true, "holdfast_out_of_service", "component", vm.Name, "host", vm.RunsOn)
	}
	runs := HasBothDisks(vm) || vm.State == v1.VM_ONE_COPY || vm.State == v1.VM_UNPROTECTED
	set(runs, "holdfast_vm_up", labels...)
	if vm.Level != model.LevelNone.String() {
		set(vm.State == v1.VM_REDUNDANT, "holdfast_vm_redundant", labels...)
	}
}

// Throttled counts a guest's pauses. A VM that was never throttled here has no series.
func (m *Set) Throttled(vm string, now bool, paused time.Duration) {
	gauge := labelled("holdfast_vm_throttled", m.pool, "vm", vm)
	if !now {
		m.set.UnregisterMetric(gauge)
		return
	}
	m.set.GetOrCreateGauge(gauge, nil).Set(1)
	m.set.GetOrCreateFloatCounter(labelled("holdfast_vm_throttled_seconds_total", m.pool, "vm", vm)).Add(paused.Seconds())
}

// Overflowed counts a checkpoint that did not fit on this host.
func (m *Set) Overflowed(vm string) {
	m.set.GetOrCreateCounter(labelled("holdfast_vm_checkpoint_overflows_total", m.pool, "vm", vm)).Inc()
}

// WatchBudget has the metrics show the host's checkpoint memory.
func (m *Set) WatchBudget(usage func() (limit, used, peak int64)) {
	for n, name := range []string{"holdfast_checkpoint_memory_limit_bytes", "holdfast_checkpoint_memory_used_bytes", "holdfast_checkpoint_memory_peak_bytes"} {
		m.set.NewGauge(labelled(name, m.pool), func() float64 {
			limit, used, peak := usage()
			return float64([]int64{limit, used, peak}[n])
		})
	}
}

// HasBothDisks reports whether a VM runs, and can at least be booted on its other host.
func HasBothDisks(v *v1.VM) bool { return v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING }
