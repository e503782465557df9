# Input for "promtool test rules". TestPromQL writes dashboard.yml.
rule_files: [alerts.yml, dashboard.yml]
evaluation_interval: 10m
tests:
  - name: the first panel through the loss of one host, of quorum, and of all members
    interval: 10m
    input_series:
      - {series: 'holdfast_quorum{pool="plant",instance="w"}', values: 1 1 0 stale}
      - {series: 'holdfast_quorum{pool="plant",instance="a"}', values: 1 0 stale}
      - {series: 'holdfast_pool_survives_host_loss{pool="plant",instance="w"}', values: 1 0 stale}
      - {series: 'holdfast_pool_survives_host_loss{pool="other",instance="x"}', values: 0 1 1 1}
    promql_expr_test:
      - {expr: &first 'sum(panel{title="May a host fail now?"})', eval_time: 0m, exp_samples: [{value: 1}]}
      - {expr: *first, eval_time: 10m, exp_samples: [{value: 0}]}
      - {expr: *first, eval_time: 20m, exp_samples: [{value: -1}]}
      - {expr: *first, eval_time: 30m, exp_samples: []}
      - {expr: &down 'sum(panel{title="VMs down"})', eval_time: 0m, exp_samples: [{value: 0}]}
      - {expr: *down, eval_time: 20m, exp_samples: []}

  - name: the states of VMs
    interval: 10m
    input_series:
      - {series: 'holdfast_vm_up{pool="plant",vm="db"}', values: 1 1 0}
      - {series: 'holdfast_vm_redundant{pool="plant",vm="db"}', values: 1 0 0}
      - {series: 'holdfast_vm_up{pool="plant",vm="test"}', values: 1 1 0}
    promql_expr_test:
      - expr: &state 'sum by (vm) (panel{title="State"})'
        eval_time: 0m
        exp_samples: [{labels: '{vm="db"}', value: 2}, {labels: '{vm="test"}', value: 3}]
      - {expr: *state, eval_time: 10m, exp_samples: [{labels: '{vm="db"}', value: 1}, {labels: '{vm="test"}', value: 3}]}
      - {expr: *state, eval_time: 20m, exp_samples: [{labels: '{vm="db"}', value: 0}, {labels: '{vm="test"}', value: 0}]}

  - name: one member cannot send mail, and nobody delivers the webhook's queue
    interval: 1m
    input_series:
      - {series: 'holdfast_notification_failing{pool="plant",channel="mail",instance="w"}', values: 1+0x90}
      - {series: 'holdfast_notification_failing{pool="plant",channel="mail",instance="a"}', values: 0+0x90}
      - {series: 'holdfast_notification_failing{pool="plant",channel="heartbeat",instance="w"}', values: 1+0x30 0+0x59}
      - {series: 'holdfast_notifications_queued{pool="plant",channel="webhook",instance="w"}', values: 2+0x90}
    promql_expr_test:
      - {expr: &firing 'sum by (channel) (ALERTS{alertname="HoldfastNotificationsFail",alertstate="firing"})', eval_time: 50m, exp_samples: []}
      - {expr: *firing, eval_time: 60m, exp_samples: [{labels: '{channel="mail"}', value: 1}, {labels: '{channel="webhook"}', value: 1}]}

  - name: one of two pools loses a member, and the other loses all
    interval: 10m
    input_series:
      - {series: 'holdfast_quorum{pool="plant",instance="w"}', values: 1+0x200}
      - {series: 'holdfast_quorum{pool="plant",instance="a"}', values: 1 stale}
      - {series: 'holdfast_quorum{pool="ward",instance="x"}', values: 1 0 stale}
    promql_expr_test:
      - {expr: &silent 'sum by (pool) (ALERTS{alertname="HoldfastPoolSilent",alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: *silent, eval_time: 30m, exp_samples: [{labels: '{pool="ward"}', value: 1}]}
      - {expr: *silent, eval_time: 30h, exp_samples: [{labels: '{pool="ward"}', value: 1}]}
