# Prometheus' rules for Holdfast. Every member tells of the whole pool, so a rule fires once, whoever died.
# Nothing is said of planned work: members in maintenance, and VMs that were switched off.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastAbsent
        expr: absent(holdfast_quorum)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No member of any pool tells how it is. Are the members up, and is [metrics] listen set? On a member, holdfast status.
      - alert: HoldfastNoQuorum
        expr: max by (pool) (holdfast_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pool }}: no member hears a majority, so no VM moves or starts. Bring members back. On a member, holdfast status."
      - alert: HoldfastVMDown
        expr: min by (pool, vm) (holdfast_vm_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} does not run. On a member, holdfast status {{ $labels.vm }}."
      - alert: HoldfastUnmanagedDomain
        expr: max by (pool, vm) (holdfast_vm_unmanaged_domains) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} was started outside Holdfast, and may run twice. On a member, holdfast status."
      - alert: HoldfastSplitBrain
        expr: max by (pool, vm) (holdfast_vm_diverged_copies) > 0
        labels: {severity: critical}
        annotations:
          summary: "The copies of {{ $labels.vm }} have diverged in a split brain. Both are kept until you choose one. On a member, holdfast status."
      - alert: HoldfastDiskChanged
        expr: max by (pool, vm) (holdfast_vm_changed_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.vm }} was changed from dom0, and is not used until you choose a copy. On a member, holdfast status."
      - alert: HoldfastNotRedundant
        expr: min by (pool, vm) (holdfast_vm_redundant) == 0 unless on (pool) max by (pool) (holdfast_member_maintenance) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.vm }} is not protected at its level: if its host fails now, it stops, or boots if it is UPGRADING. On a member, holdfast status {{ $labels.vm }}."
      - alert: HoldfastNotRedundantLong
        expr: min by (pool, vm) (holdfast_vm_redundant) == 0 unless on (pool) max by (pool) (holdfast_member_maintenance) == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.vm }} has not been protected at its level for half an hour, and does not mend itself. On a member, holdfast status."
      - alert: HoldfastMemberSilent
        expr: max by (pool, member) (holdfast_member_heard) == 0 unless on (pool, member) max by (pool, member) (holdfast_member_maintenance) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is silent. Is it switched on, and are its cables in? On another member, holdfast status."
      - alert: HoldfastMemberCloned
        expr: max by (pool, member) (holdfast_member_cloned) == 1
        labels: {severity: warning}
        annotations:
          summary: "A second machine has the key of {{ $labels.member }}, and is refused. Switch it off. For its address, holdfast status."
      - alert: HoldfastLinkDown
        expr: min by (pool, member, link) (holdfast_link_up) == 0 and on (pool, member) min by (pool, member) (holdfast_member_heard) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.member }} is down. Check the cable. On a member, holdfast status."
      - alert: HoldfastOutOfService
        expr: max by (pool, component, host) (holdfast_out_of_service) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.component }} on {{ $labels.host }} failed too often and is out of service. Mend it, then holdfast clear."
      - alert: HoldfastMaintenanceLong
        expr: max by (pool, member) (holdfast_member_maintenance) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} has been in maintenance for 4 hours. When it is ready, holdfast resume {{ $labels.member }}."
      - alert: HoldfastVersionsDiffer
        expr: count by (pool) (count by (pool, version) (holdfast_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: members run different versions of Holdfast. Install the newest on all, and restart holdfastd on one after the other. Which one a member has says holdfast version."
      - alert: HoldfastToDo
        expr: max by (pool) (holdfast_to_do) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }} has waited for a person for an hour. What to do says holdfast status."
