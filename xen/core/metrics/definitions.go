package metrics

import "strings"

// definition declares a metric. Its name, type and labels are a compatibility promise.
type definition struct {
	name, kind string
	labels     string // separated by spaces; every metric also has the label pool
	meaning    string
}

// labelsOf has the labels of each metric, by its name.
var labelsOf = func() map[string][]string {
	labels := map[string][]string{}
	for _, group := range definitions {
		for _, d := range group.metrics {
			labels[d.name] = strings.Fields(d.labels)
		}
	}
	return labels
}()

// definitions has every metric, by topic. docs/reference/metrics.md is generated from it.
var definitions = []struct {
	topic   string
	metrics []definition
}{
	{"The pool and its members", []definition{
		{"holdfast_pool_survives_host_loss", "gauge", "",
			"1 if any one host can fail, exactly when `holdfast status` says `REDUNDANT`. Absent without quorum"},
		{"holdfast_quorum", "gauge", "", "1 if this member has quorum"},
		{"holdfast_to_do", "gauge", "", "Problems that need an operator"},
		{"holdfast_broken_rules", "gauge", "", "Policies that do not hold"},
		{"holdfast_build_info", "gauge", "version", "Always 1"},
		{"holdfast_member_heard", "gauge", "member", "1 if the member is reachable"},
		{"holdfast_member_maintenance", "gauge", "member", "1 if the member is in maintenance"},
		{"holdfast_member_cloned", "gauge", "member", "1 while a second machine uses the member's key"},
		{"holdfast_member_memory_capacity_bytes", "gauge", "member", "Memory that VMs may take on the host"},
		{"holdfast_member_memory_committed_bytes", "gauge", "member", "Memory that VMs use or reserve on the host"},
		{"holdfast_member_snapshot_bytes", "gauge", "member", "Disk space that only snapshots use, on a host with snapshots or clones"},
		{"holdfast_member_disk_unreserved_bytes", "gauge", "member", "Free space on such a host beyond what is reserved for its VMs; may be negative"},
		{"holdfast_component_failed", "gauge", "component member name peer", "1 for each component that has failed, or is not known to work; `peer` is the other end of a link"},
		{"holdfast_link_up", "gauge", "member link", "1 if the link from the reporting member is up"},
		{"holdfast_faults_total", "counter", "component", "Component failures"},
		{"holdfast_out_of_service", "gauge", "component host", "1 while the component is out of service, otherwise absent"},
		{"holdfast_watchdog_running", "gauge", "", "On the hosts of a VM on shared storage: 1 while the watchdog runs"},
	}},
	{"VMs", []definition{
		{"holdfast_vm_up", "gauge", "vm level",
			"1 if the VM's host confirms that it runs. " +
				"Absent for a stopped VM, and on a member that gets no answer from a host which others still reach"},
		{"holdfast_vm_redundant", "gauge", "vm level", "1 if the VM is redundant. Absent at level `none`, and whenever `holdfast_vm_up` is"},
		{"holdfast_vm_failovers_total", "counter", "vm", "Failovers. A live migration counts as one"},
		{"holdfast_vm_boots_total", "counter", "vm", "Boots"},
		{"holdfast_vm_config_pending", "gauge", "vm", "1 while changes to its configuration wait for its next start"},
		{"holdfast_vm_wrong_data_total", "counter", "vm host", "Corrupt regions that reads and scrubs found"},
		{"holdfast_vm_repairs_total", "counter", "vm host", "Repairs of such regions"},
		{"holdfast_vm_unmanaged_domains", "gauge", "vm", "Hosts on which the VM was started with `xl`"},
		{"holdfast_vm_changed_copies", "gauge", "vm", "Copies that were modified from dom0, and need your decision"},
		{"holdfast_vm_diverged_copies", "gauge", "vm", "Copies that were kept after a split brain or as leftovers, and need your decision"},
	}},
	{"Checkpoints at level ft", []definition{
		{"holdfast_vm_speed_ratio", "gauge", "vm",
			"On the primary: the share of the last 10 s in which checkpoints did not hold the VM up. " +
				"It measures time, not throughput. Absent unless it is redundant"},
		{"holdfast_vm_checkpoints_total", "counter", "vm method", "On the primary: checkpoints by method, `transparent` or `cooperative`"},
		{"holdfast_vm_checkpoint_attempts_total", "counter", "vm",
			"On the primary: attempts to pause the VM at a moment that is safe for a transparent checkpoint"},
		{"holdfast_vm_checkpoints_without_qemu_total", "counter", "vm",
			"On the primary: transparent checkpoints of an HVM guest that did not have to stop its QEMU"},
		{"holdfast_vm_pause_seconds", "histogram", "vm", "How long each checkpoint pauses the VM"},
		{"holdfast_vm_checkpoint_seconds", "summary", "vm part",
			"The phases of a checkpoint: `quiet` until the VM has stopped, then `copy` and `resume`"},
		{"holdfast_vm_output_delay_seconds", "histogram", "vm", "How long the VM's network output is held back"},
		{"holdfast_vm_throttled", "gauge", "vm", "On the primary: 1 while the VM is throttled, otherwise absent"},
		{"holdfast_vm_throttled_seconds_total", "counter", "vm", "Time for which throttling has paused the VM"},
		{"holdfast_vm_checkpoint_overflows_total", "counter", "vm", "Checkpoints that exceeded this host's memory budget"},
		{"holdfast_checkpoint_memory_limit_bytes", "gauge", "", "This host's memory budget for checkpoints"},
		{"holdfast_checkpoint_memory_used_bytes", "gauge", "", "The part of the budget that is reserved now"},
		{"holdfast_checkpoint_memory_peak_bytes", "gauge", "", "The most that was reserved since the daemon started"},
	}},
	{"Backups, imports and recovery copies", []definition{
		{"holdfast_vm_backups_total", "counter", "vm result", "Backups on this host, `done` or `failed`"},
		{"holdfast_vm_last_backup_timestamp_seconds", "gauge", "vm", "The point in time of the newest backup that this daemon has completed"},
		{"holdfast_vm_stored_backup_timestamp_seconds", "gauge", "vm", "The point in time of the newest scheduled backup, whichever host has stored it"},
		{"holdfast_vm_backup_overdue", "gauge", "vm", "1 if a VM with a schedule has had no backup for one and a half intervals, in any of its destinations"},
		{"holdfast_vm_destination_overdue", "gauge", "vm destination", "The same for one destination"},
		{"holdfast_vm_destination_failing", "gauge", "vm destination", "1 if the last attempt at a scheduled backup there has failed"},
		{"holdfast_vm_destination_backup_timestamp_seconds", "gauge", "vm destination", "The point in time of the newest scheduled backup there"},
		{"holdfast_vm_snapshot_overdue", "gauge", "vm", "1 if a VM has had no scheduled snapshot for one and a half intervals"},
		{"holdfast_vm_restores_total", "counter", "vm result", "Restores on this host, `done` or `failed`"},
		{"holdfast_imports_total", "counter", "result", "VMs imported to or created on this host, `done` or `abandoned`"},
		{"holdfast_vm_recovery_point_age_seconds", "gauge", "vm host",
			"The work that starting from the recovery copy would lose; `+Inf` without a usable copy. " +
				"The VM's host and the recovery host report it, also without quorum. Absent for a stopped VM"},
		{"holdfast_vm_recovery_point_target_seconds", "gauge", "vm host", "The recovery point objective"},
	}},
	{"Alerts", []definition{
		{"holdfast_notifications_total", "counter", "channel result", "This member's attempts to deliver a message, `success` or `failure`"},
		{"holdfast_notifications_queued", "gauge", "channel", "Messages that no member has delivered yet"},
		{"holdfast_notification_failing", "gauge", "channel",
			"1 if this member's last attempt failed, or the channel has dropped a message since its last delivery"},
		{"holdfast_notification_last_success_timestamp_seconds", "gauge", "channel", "The time of this member's last delivery"},
	}},
}
