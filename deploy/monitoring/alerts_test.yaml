# Run with: promtool test rules deploy/monitoring/alerts_test.yaml
rule_files: [alerts.yaml]
tests:
  - name: a total outage is critical, whether the targets fail or disappear
    interval: 1m
    input_series:
      - {series: 'up{job="failing",instance="a"}', values: "1x4 0x30"}
      - {series: 'kvorum_build_info{job="failing",instance="a"}', values: "1x4 stale"}
      - {series: 'up{job="gone",instance="a"}', values: "1x4 stale"}
      - {series: 'kvorum_build_info{job="gone",instance="a"}', values: "1x4 stale"}
      - {series: 'up{job="degraded",instance="a"}', values: "1x4 0x30"}
      - {series: 'kvorum_build_info{job="degraded",instance="a"}', values: "1x4 stale"}
      - {series: 'up{job="degraded",instance="b"}', values: "1x34"}
      - {series: 'kvorum_build_info{job="degraded",instance="b"}', values: "1x34"}
    promql_expr_test:
      - expr: count by (job) (ALERTS{severity="critical",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="failing"}', value: 1}, {labels: '{job="gone"}', value: 1}]
  - name: the rules fire for Kvorum and not for etcd
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: "0x30"}
      - {series: 'etcd_server_has_leader{job="etcd",instance="b"}', values: "0x30"}
      - {series: 'etcd_debugging_server_alarms{job="etcd",instance="b"}', values: "1x30"}
      - {series: 'kvorum_health_finding{job="kvorum",instance="c",code="no_leader",local="true"}', values: "1x30"}
      - {series: 'kvorum_health_finding{job="kvorum",instance="c",code="quorum_lost"}', values: "1x30"}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{job="kvorum",alertname="KvorumNoQuorumLeft"}', value: 1}
          - {labels: '{job="kvorum",alertname="KvorumMemberWithoutLeader"}', value: 1}
  - name: a failing witness and writes on one disk are reported
    interval: 1m
    input_series:
      - {series: 'kvorum_health_finding{job="bad",instance="a",code="witness_unusable",local="true"}', values: "1x15"}
      - {series: 'kvorum_health_finding{job="bad",instance="a",code="single_copy",local="true"}', values: "1x15"}
      - {series: 'kvorum_health_finding{job="restart",instance="b",code="single_copy",local="true"}', values: "_x10 1 stale"}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{job="bad",alertname="KvorumWitnessFailing"}', value: 1}
          - {labels: '{job="bad",alertname="KvorumWritesOnOneDisk"}', value: 1}
  - name: a history conflict is reported at once
    interval: 1m
    input_series:
      - {series: 'kvorum_health_finding{job="k",instance="a",code="history_conflict",local="true"}', values: "_ 1"}
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{instance="a",alertname="KvorumHistoryConflict"}', value: 1}]
  - name: any finding raises one alert, however many members report it
    interval: 1m
    input_series:
      - {series: 'kvorum_health_finding{job="k",instance="a",code="x",severity="critical"}', values: "1x40"}
      - {series: 'kvorum_health_finding{job="k",instance="b",code="x",severity="critical"}', values: "1x40"}
      - {series: 'kvorum_health_finding{job="k",instance="a",code="y",severity="error"}', values: "1x40"}
      - {series: 'kvorum_health_finding{job="k",instance="a",code="z",severity="warning"}', values: "1x40"}
      - {series: 'kvorum_health_finding{job="k",instance="a",code="single_copy",severity="critical"}', values: "1x40"}
    promql_expr_test:
      - expr: count by (code, alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{code="x",alertname="KvorumHealthCritical"}', value: 1}
          - {labels: '{code="y",alertname="KvorumHealthError"}', value: 1}
          - {labels: '{code="z",alertname="KvorumHealthWarning"}', value: 1}
          - {labels: '{alertname="KvorumWritesOnOneDisk"}', value: 1}
  - name: a partitioned member raises an alert for itself, but not for its peers or the quorum
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="k",instance="b"}', values: "1x9"}
      - {series: 'kvorum_health_finding{job="k",instance="a",code="quorum_lost",severity="critical"}', values: "1x9"}
      - {series: 'kvorum_health_finding{job="k",instance="a",code="no_leader",member="a",local="true"}', values: "1x9"}
      - {series: 'kvorum_health_finding{job="k",instance="b",code="no_leader",member="a",local="false"}', values: "1x9"}
    promql_expr_test:
      - expr: count without (alertstate) (ALERTS)
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="KvorumMemberWithoutLeader",job="k",instance="a",severity="warning"}', value: 1}
