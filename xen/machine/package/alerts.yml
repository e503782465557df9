# Prometheus alert rules for Holdfast. Every member reports the whole pool, so each rule fires once, whichever member fails.
# Planned work raises no alerts: members in maintenance and stopped VMs are excluded.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastAbsent
        expr: absent(holdfast_quorum)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No Holdfast member reports metrics. Check that the members are up and that metrics.listen is set. Run holdfast status on a member.
      - alert: HoldfastPoolSilent
        expr: max by (pool) (max_over_time(holdfast_quorum[7d])) unless on (pool) max by (pool) (holdfast_quorum)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.pool }} reports metrics any more. Check the site's power and network, and run holdfast status on a member. For a pool that was retired, this alert ends after a week."
      - alert: HoldfastNoQuorum
        expr: max by (pool) (holdfast_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pool }} has no quorum, so no VM can start or fail over. Start the failed members. Run holdfast status on a member."
      - alert: HoldfastVMDown
        expr: min by (pool, vm) (holdfast_vm_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} is not running. Run holdfast status {{ $labels.vm }} on a member."
      - alert: HoldfastUnmanagedDomain
        expr: max by (pool, vm) (holdfast_vm_unmanaged_domains) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} was started outside Holdfast, and may be running twice. Run holdfast status on a member."
      - alert: HoldfastSplitBrain
        expr: max by (pool, vm) (holdfast_vm_diverged_copies) > 0
        labels: {severity: critical}
        annotations:
          summary: "The copies of {{ $labels.vm }} have diverged in a split brain. Both are kept until you choose one. Run holdfast status on a member."
      - alert: HoldfastDiskChanged
        expr: max by (pool, vm) (holdfast_vm_changed_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.vm }} was changed from dom0, and is not used until you choose a copy. Run holdfast status on a member."
      - alert: HoldfastNotRedundant
        expr: min by (pool, vm) (holdfast_vm_redundant) == 0 unless on (pool) max by (pool) (holdfast_member_maintenance) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vm }} is not protected at its level: if its host fails now, it stops, or boots if it is UPGRADING. Run holdfast status {{ $labels.vm }} on a member."
      - alert: HoldfastNotRedundantLong
        expr: min by (pool, vm) (holdfast_vm_redundant) == 0 unless on (pool) max by (pool) (holdfast_member_maintenance) == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} has not been protected at its level for 30 minutes, and is not recovering. Run holdfast status on a member."
      - alert: HoldfastRecoveryCopyLate
        expr: max by (pool, vm) (holdfast_vm_recovery_point_age_seconds) > max by (pool, vm) (holdfast_vm_recovery_point_target_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The recovery copy of {{ $labels.vm }} is older than its target, or not complete yet. Check the link to its site. Run holdfast status {{ $labels.vm }} on a member."
      - alert: HoldfastBackupOverdue
        expr: max by (pool, vm) (holdfast_vm_backup_overdue) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backup of {{ $labels.vm }} is overdue. Run holdfast status {{ $labels.vm }} on a member."
      - alert: HoldfastMemberSilent
        expr: max by (pool, member) (holdfast_member_heard) == 0 unless on (pool, member) max by (pool, member) (holdfast_member_maintenance) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is unreachable. Check its power and cables. Run holdfast status on another member."
      - alert: HoldfastMemberCloned
        expr: max by (pool, member) (holdfast_member_cloned) == 1
        labels: {severity: warning}
        annotations:
          summary: "A second machine has the key of {{ $labels.member }}, and is rejected. Power it off. Run holdfast status to see its address."
      - alert: HoldfastLinkDown
        expr: min by (pool, member, link) (holdfast_link_up) == 0 and on (pool, member) min by (pool, member) (holdfast_member_heard) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.member }} is down. Check the cable. Run holdfast status on a member."
      - alert: HoldfastComponentFailed
        expr: max by (pool, component, member) (holdfast_component_failed{peer=""}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} on {{ $labels.member }} does not work. Run holdfast status for the cause."
      - alert: HoldfastOutOfService
        expr: max by (pool, component, host) (holdfast_out_of_service) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} on {{ $labels.host }} failed too often and is out of service. Repair it, then run holdfast clear."
      - alert: HoldfastMaintenanceLong
        expr: max by (pool, member) (holdfast_member_maintenance) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has been in maintenance for 4 hours. When it is ready, run holdfast resume {{ $labels.member }}."
      - alert: HoldfastVersionsDiffer
        expr: count by (pool) (count by (pool, version) (holdfast_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: members run different versions of Holdfast. Install the newest on all, then run holdfast upgrade."
      - alert: HoldfastNotificationsFail
        expr: max by (pool, channel) (holdfast_notification_failing) == 1 or min by (pool, channel) (holdfast_notifications_queued) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: the {{ $labels.channel }} channel has been failing for an hour, so a failure may go unnoticed. Run holdfast alert test on a member."
      - alert: HoldfastToDo
        expr: max by (pool) (holdfast_to_do) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }} has needed an operator's attention for an hour. Run holdfast status to see what to do."
