package status

import (
	"io"
	"math"
	"slices"

	prometheus "github.com/VictoriaMetrics/metrics"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/metrics"
	"holdfast/xen/observe/redundancy"
)

// gauges are the metrics that follow from one status. They are made anew for each scrape, so no series outlives its VM or member.
type gauges struct {
	values *prometheus.Set
	names  *metrics.Set
}

func (g gauges) set(value float64, name string, labels ...string) {
	g.values.GetOrCreateGauge(g.names.Name(name, labels...), nil).Set(value)
}

func (g gauges) count(n int, name string, labels ...string) { g.set(float64(n), name, labels...) }

func (g gauges) flag(on bool, name string, labels ...string) {
	n := 0
	if on {
		n = 1
	}
	g.count(n, name, labels...)
}

// writeMetrics writes all metrics in Prometheus's text format. It may be called from any goroutine.
func (r *Reporter) writeMetrics(w io.Writer, s snapshot) {
	g := gauges{prometheus.NewSet(), r.cfg.Metrics}
	g.flag(true, "holdfast_build_info", r.cfg.Version)
	g.flag(s.Majority, "holdfast_quorum")
	g.count(len(s.ToDo), "holdfast_to_do")
	g.count(len(s.BrokenRules), "holdfast_broken_rules")
	for _, c := range s.FailedComponents {
		g.flag(true, "holdfast_component_failed", c.Component, c.Member, c.Name, c.Peer)
	}
	for _, m := range s.Members {
		g.member(m)
	}
	for _, v := range s.Vms {
		if s.By == v.RunsOn || s.By == v.RecoveryCopy { // these two know without asking, and without quorum
			g.recovery(v)
		}
		if share := v.Cost.GetSpeedShare(); share > 0 && s.By == v.RunsOn {
			g.set(share, "holdfast_vm_speed_ratio", v.Name)
		}
	}
	if s.Majority { // without quorum, other members may know better
		g.flag(s.Redundant, "holdfast_pool_survives_host_loss")
		for _, v := range s.Vms {
			g.alarms(v)
			g.backups(v)
			g.flag(v.ConfigPending, "holdfast_vm_config_pending", v.Name)
			if v.State != v1.VM_NOT_KNOWN || slices.Contains(s.unreachable, v.RunsOn) { // otherwise another member knows
				g.availability(v)
			}
		}
	}
	g.values.WritePrometheus(w)
	r.cfg.Metrics.Write(w)
}

func (g gauges) member(m *v1.Member) {
	g.flag(m.State != v1.Member_SILENT, "holdfast_member_heard", m.Name)
	g.flag(m.State == v1.Member_MAINTENANCE, "holdfast_member_maintenance", m.Name)
	g.flag(len(m.Clones) > 0, "holdfast_member_cloned", m.Name)
	if m.CapacityBytes != 0 {
		g.set(float64(m.CapacityBytes), "holdfast_member_memory_capacity_bytes", m.Name)
		g.set(float64(m.CommittedBytes), "holdfast_member_memory_committed_bytes", m.Name)
	}
	if m.SnapshotBytes+m.SnapshotReservedBytes != 0 {
		g.set(float64(m.SnapshotBytes), "holdfast_member_snapshot_bytes", m.Name)
		g.set(float64(m.GetDiskFreeBytes())-float64(m.SnapshotReservedBytes), "holdfast_member_disk_unreserved_bytes", m.Name)
	}
	for _, l := range m.Links {
		g.flag(l.Up, "holdfast_link_up", m.Name, l.Name)
	}
	for _, component := range m.OutOfService {
		g.flag(true, "holdfast_out_of_service", component, m.Name)
	}
}

func (g gauges) alarms(v *v1.VM) {
	g.count(len(v.UnmanagedOn), "holdfast_vm_unmanaged_domains", v.Name)
	g.count(len(v.ChangedOn), "holdfast_vm_changed_copies", v.Name)
	g.count(len(v.DivergedOn), "holdfast_vm_diverged_copies", v.Name)
}

// availability reports whether a VM has what its level promises. Nothing is promised for one that is switched off.
func (g gauges) availability(v *v1.VM) {
	switch v.State {
	case v1.VM_OFF:
		return
	case v1.VM_OUT_OF_SERVICE:
		g.flag(true, "holdfast_out_of_service", v.Name, v.RunsOn)
	}
	labels := []string{v.Name, v.Level}
	g.flag(redundancy.HasBothDisks(v.State) || v.State == v1.VM_ONE_COPY || v.State == v1.VM_UNPROTECTED, "holdfast_vm_up", labels...)
	if v.Level != model.LevelNone.String() {
		g.flag(v.State == v1.VM_REDUNDANT, "holdfast_vm_redundant", labels...)
	}
}

// recovery reports the age of a VM's recovery copy, which is infinite while there is no usable one or its age is unknown. Nothing is
// sent for a VM that is not running, so it has no age.
func (g gauges) recovery(v *v1.VM) {
	r := v.Recovery
	if r == nil || r.State == v1.Recovery_PAUSED || r.State == v1.Recovery_NOT_KNOWN {
		return
	}
	age := math.Inf(1)
	if r.AgeMs != nil {
		age = float64(r.GetAgeMs()) / 1000
	}
	labels := []string{v.Name, v.RecoveryCopy}
	g.set(age, "holdfast_vm_recovery_point_age_seconds", labels...)
	g.set(float64(r.TargetMs)/1000, "holdfast_vm_recovery_point_target_seconds", labels...)
}

// backups reports a VM's scheduled backups and snapshots.
func (g gauges) backups(v *v1.VM) {
	if s := v.SnapshotSchedule; s != nil {
		g.flag(s.Overdue, "holdfast_vm_snapshot_overdue", v.Name)
	}
	if b := v.Backups; b.GetTo() != "" {
		g.flag(b.Overdue, "holdfast_vm_backup_overdue", v.Name)
	}
	if last := v.Backups.GetLast(); last != nil {
		g.set(float64(last.Time.Seconds), "holdfast_vm_stored_backup_timestamp_seconds", v.Name)
	}
	for _, b := range api.EachDestination(v.Backups) {
		if b.To == "" {
			continue
		}
		g.flag(b.Overdue, "holdfast_vm_destination_overdue", v.Name, b.To)
		g.flag(b.Failure != "", "holdfast_vm_destination_failing", v.Name, b.To)
		if b.Last.GetTo() == b.To {
			g.set(float64(b.Last.Time.Seconds), "holdfast_vm_destination_backup_timestamp_seconds", v.Name, b.To)
		}
	}
}
