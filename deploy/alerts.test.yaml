# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a cluster that is well, in which b was restarted
    interval: 1m
    input_series:
      - {series: 'up{job="well", instance="a"}', values: "1x30"}
      - {series: 'up{job="well", instance="b"}', values: "1x9 0 1x20"}
      - {series: 'rumormill_members{job="well", instance="a", state="alive"}', values: "2x9 1 2x20"}
      - {series: 'rumormill_members{job="well", instance="b", state="alive"}', values: "2x9 _ 2x20"}
      - {series: 'rumormill_health_score{job="well", instance="a"}', values: "0x9 3 0x20"}
      - {series: 'rumormill_undecryptable_total{job="well", instance="a"}', values: "7x30"}
      - {series: 'rumormill_label_mismatches_total{job="well", instance="a"}', values: "0x30"}
      - {series: 'rumormill_name_conflicts_total{job="well", instance="a"}', values: "0x9 4x20"}
      - {series: 'rumormill_kv_unheard_writes{job="well", instance="a"}', values: "0x9 12 0x20"}
      - {series: 'rumormill_rumors_missed_total{job="well", instance="a"}', values: "7x30"}
      - {series: 'rumormill_rumors_missed_total{job="well", instance="b"}', values: "7x9 _ 0x20"}
      - {series: 'rumormill_kv_disk_failing{job="well", instance="a"}', values: "0x30"}
      - {series: 'rumormill_access_file_failing{job="well", instance="a"}', values: "0x30"}
      - {series: 'rumormill_tls_certificates_expiring{job="well", instance="a"}', values: "0x30"}
      - {series: 'rumormill_kv_bytes{job="well", instance="a"}', values: "900000000x30"}
      - {series: 'rumormill_redis_bytes{job="well", instance="c"}', values: "100x30"}
      - {series: 'rumormill_redis_max_bytes{job="well", instance="c", policy="allkeys-lru"}', values: "100x30"}
      - {series: 'rumormill_redis_bytes{job="well", instance="d"}', values: "50x30"}
      - {series: 'rumormill_redis_max_bytes{job="well", instance="d", policy="noeviction"}', values: "100x30"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m}

  - name: a cluster in which all is wrong
    interval: 1m
    input_series:
      - {series: 'up{job="ill", instance="a"}', values: "1x30"}
      - {series: 'up{job="ill", instance="b"}', values: "1x5 0x25"}
      - {series: 'up{job="other", instance="c"}', values: "0x30"}
      - {series: 'rumormill_members{job="ill", instance="a", state="alive"}', values: "2x30"}
      - {series: 'rumormill_members{job="ill", instance="b", state="alive"}', values: "2x5 stale"}
      - {series: 'rumormill_members{job="ill", instance="d", state="alive"}', values: "1x30"}
      - {series: 'rumormill_health_score{job="ill", instance="a"}', values: "3x30"}
      - {series: 'rumormill_undecryptable_total{job="ill", instance="a"}', values: "0+5x30"}
      - {series: 'rumormill_label_mismatches_total{job="ill", instance="a"}', values: "0x30"}
      - {series: 'rumormill_name_conflicts_total{job="ill", instance="a"}', values: "0+2x30"}
      - {series: 'rumormill_kv_unheard_writes{job="ill", instance="a"}', values: "12x30"}
      - {series: 'rumormill_kv_disk_failing{job="ill", instance="a"}', values: "1x30"}
      - {series: 'rumormill_access_file_failing{job="ill", instance="a"}', values: "1x30"}
      - {series: 'rumormill_tls_certificates_expiring{job="ill", instance="a"}', values: "1x30"}
      - {series: 'rumormill_kv_bytes{job="ill", instance="a"}', values: "1000000000x30"}
      - {series: 'rumormill_redis_bytes{job="ill", instance="c"}', values: "95x30"}
      - {series: 'rumormill_redis_max_bytes{job="ill", instance="c", policy="noeviction"}', values: "100x30"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KvDemoAccessFileFailing", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoCertificateExpiring", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoClusterSplit"}', value: 1}
          - {labels: '{alertname="KvDemoDiskFailing", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoNameTwice", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoNodeDown", instance="b"}', value: 1}
          - {labels: '{alertname="KvDemoNodeSlow", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoRedisFull", instance="c"}', value: 1}
          - {labels: '{alertname="KvDemoStoreFull", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoStranger", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoWritesUnheard", instance="a"}', value: 1}

  - name: a cluster in which five nodes count losses in minute 10, in different ways
    interval: 1m
    input_series:
      - {series: 'rumormill_rumors_missed_total{job="lossy", instance="a"}', values: "0x9 1x20"}
      - {series: 'rumormill_rumors_dropped_total{job="lossy", instance="a"}', values: "0x9 1x20"}
      - {series: 'rumormill_rumors_missed_total{job="lossy", instance="b"}', values: "0x30"}
      - {series: 'rumormill_rumors_given_up_total{job="lossy", instance="b"}', values: "0x9 1x20"}
      - {series: 'rumormill_rumors_dropped_total{job="lossy", instance="c"}', values: "0x9 1x20"}
      - {series: 'rumormill_pubsub_messages_lost_total{job="lossy", instance="d"}', values: "0x9 1x20"}
      - {series: 'rumormill_rumors_missed_total{job="lossy", instance="e"}', values: "0x9 1x20"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="KvDemoBroadcastsMissed", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoBroadcastsMissed", instance="b"}', value: 1}
          - {labels: '{alertname="KvDemoBroadcastsMissed", instance="c"}', value: 1}
          - {labels: '{alertname="KvDemoBroadcastsMissed", instance="d"}', value: 1}
          - {labels: '{alertname="KvDemoBroadcastsMissed", instance="e"}', value: 1}
      - {expr: ALERTS, eval_time: 25m}

  - name: a cluster of four that splits in half
    interval: 1m
    input_series:
      - {series: 'rumormill_members{job="nodes", instance="a", state="alive"}', values: "4x9 2x20"}
      - {series: 'rumormill_members{job="nodes", instance="b", state="alive"}', values: "4x9 2x20"}
      - {series: 'rumormill_members{job="nodes", instance="c", state="alive"}', values: "4x9 2x20"}
      - {series: 'rumormill_members{job="nodes", instance="d", state="alive"}', values: "4x9 2x20"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="KvDemoClusterSplit"}', value: 1}

  - name: two nodes and two servers that split into a node and a server each
    interval: 1m
    input_series:
      - {series: 'rumormill_members{job="nodes", instance="a", state="alive"}', values: "4x9 2x20"}
      - {series: 'rumormill_members{job="nodes", instance="b", state="alive"}', values: "4x9 2x20"}
      - {series: 'rumormill_steady_view_hash{job="nodes", instance="a"}', values: "7x9 3x20"}
      - {series: 'rumormill_steady_view_hash{job="nodes", instance="b"}', values: "7x9 4x20"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="KvDemoClusterSplit"}', value: 1}

  - name: a cluster with members outside the job, which excludes the node b and loses the node c on purpose
    interval: 1m
    input_series:
      - {series: 'rumormill_members{job="nodes", instance="a", state="alive"}', values: "6x9 5x20"}
      - {series: 'rumormill_members{job="nodes", instance="b", state="alive"}', values: "6x9 5x20"}
      - {series: 'rumormill_members{job="nodes", instance="c", state="alive"}', values: "6x9 stale"}
      - {series: 'rumormill_steady_view_hash{job="nodes", instance="a"}', values: "7x9 3x20"}
      - {series: 'rumormill_steady_view_hash{job="nodes", instance="b"}', values: "7x9 4x20"}
      - {series: 'rumormill_members_excluded{job="nodes", instance="a"}', values: "0x9 1x20"}
      - {series: 'rumormill_members_excluded{job="nodes", instance="b"}', values: "0x30"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a rollout in which the new pod c of a node and the new pod f of a server never answer
    interval: 1m
    input_series:
      - {series: 'up{job="nodes", instance="a"}', values: "1x30"}
      - {series: 'up{job="nodes", instance="b"}', values: "1x9 stale"}
      - {series: 'up{job="nodes", instance="c"}', values: "_x10 0x20"}
      - {series: 'rumormill_members{job="nodes", instance="a", state="alive"}', values: "2x9 1x20"}
      - {series: 'rumormill_members{job="nodes", instance="b", state="alive"}', values: "2x9 stale"}
      - {series: 'up{job="cell", instance="d"}', values: "1x30"}
      - {series: 'up{job="cell", instance="e"}', values: "1x9 stale"}
      - {series: 'up{job="cell", instance="f"}', values: "_x10 0x20"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="d"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="e"}', values: "1x9 stale"}
      - {series: 'rumormill_cell_voters{job="cell", instance="d"}', values: "3x30"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="d"}', values: "3x9 2x20"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="KvDemoCellServerDown", instance="f"}', value: 1}
          - {labels: '{alertname="KvDemoNodeDown", instance="c"}', value: 1}

  - name: a rollout in which the new pod c takes a minute to answer, and another to join
    interval: 1m
    input_series:
      - {series: 'up{job="nodes", instance="a"}', values: "1x30"}
      - {series: 'up{job="nodes", instance="b"}', values: "1x9 stale"}
      - {series: 'up{job="nodes", instance="c"}', values: "_x10 0 1x20"}
      - {series: 'rumormill_members{job="nodes", instance="a", state="alive"}', values: "2x9 1 1 2x20"}
      - {series: 'rumormill_members{job="nodes", instance="b", state="alive"}', values: "2x9 stale"}
      - {series: 'rumormill_members{job="nodes", instance="c", state="alive"}', values: "_x11 1 2x20"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a cell whose servers are restarted one right after the other, for three minutes each
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x4 0x2 1x25"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x4 stale _x2 1x2 1x2 1x20"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "3x4 stale _x2 3x2 3x2 3x20"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "3x4 stale _x2 2x2 2x2 3x20"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "1x4 stale _x2 0x2 0x2 1x20"}
      - {series: 'up{job="cell", instance="b"}', values: "1x7 0x2 1x25"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="b"}', values: "1x4 1x2 stale _x2 1x2 1x20"}
      - {series: 'rumormill_cell_voters{job="cell", instance="b"}', values: "3x4 3x2 stale _x2 3x2 3x20"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="b"}', values: "3x4 2x2 stale _x2 2x2 3x20"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="b"}', values: "1x4 0x2 stale _x2 0x2 1x20"}
      - {series: 'up{job="cell", instance="c"}', values: "1x10 0x2 1x25"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="c"}', values: "1x4 1x2 1x2 stale _x2 1x20"}
      - {series: 'rumormill_cell_voters{job="cell", instance="c"}', values: "3x4 3x2 3x2 stale _x2 3x20"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="c"}', values: "3x4 2x2 2x2 stale _x2 3x20"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="c"}', values: "1x4 0x2 0x2 stale _x2 1x20"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="c", server="a"}', values: "1x4 0x2 1x2 stale _x2 1x20"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="b"}', values: "1x4 stale _x2 0x2 1x23"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="c"}', values: "1x4 stale _x2 1x2 0x2 1x20"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a cell of one server with an election, one slow sync, a short stall and a large store
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x9 0 1x20"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "1x9 0 1x20"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "0x30"}
      - {series: 'rumormill_cell_health{job="cell", instance="a", state="disk-stalled"}', values: "0x9 1 0x20"}
      - {series: 'rumormill_cell_health{job="cell", instance="a", state="disk-full"}', values: "0x30"}
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="0.5"}', values: "0+1x30"}
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="5"}', values: "0+1x9 11+1x20"}
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="+Inf"}', values: "0+1x9 11+1x20"}
      - {series: 'rumormill_cell_bytes{job="cell", instance="a"}', values: "89x30"}
      - {series: 'rumormill_cell_max_bytes{job="cell", instance="a"}', values: "100x30"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a cell that was shrunk to two servers on purpose
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "3x4 2x25"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "3x4 2x25"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "1x4 0x25"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="c"}', values: "1x4 stale"}
      - {series: 'up{job="cell", instance="c"}', values: "1x4 0 stale"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="c"}', values: "1x4 stale"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a cell of five whose server b is cut off
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x30"}
      - {series: 'up{job="cell", instance="b"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "5x30"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "4x30"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="b"}', values: "0x30"}
      - {series: 'rumormill_cell_voters{job="cell", instance="b"}', values: "5x30"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="b"}', values: "0x30"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="b"}', values: "0x30"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="a"}', values: "1x30"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="b"}', values: "0x30"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="b", server="a"}', values: "0x30"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="b", server="b"}', values: "0x30"}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KvDemoCellServerUnhealthy", server="b"}', value: 1}

  - name: a cell whose servers die in the minutes 5, 30 and 40
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x39 0x20"}
      - {series: 'up{job="cell", instance="b"}', values: "1x29 0x30"}
      - {series: 'up{job="cell", instance="c"}', values: "1x4 0x55"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x29 0x9 stale"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "3x39 stale"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "3x4 2x24 0x9 stale"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "1x4 0x34 stale"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="b"}', values: "1x29 stale"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="c"}', values: "1x4 stale"}
      - {series: 'rumormill_cell_server_healthy{job="cell", instance="a", server="c"}', values: "1x4 0x34 stale"}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KvDemoCellNoFailureTolerance"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown", instance="c"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerUnhealthy", server="c"}', value: 1}
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="KvDemoCellNoFailureTolerance"}', value: 1}
          - {labels: '{alertname="KvDemoCellNoQuorum"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown", instance="c"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerUnhealthy", server="c"}', value: 1}
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="KvDemoCellNoQuorum"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown", instance="b"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown", instance="c"}', value: 1}

  - name: a cell whose servers all vanish from service discovery
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x4 stale"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x4 stale"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "3x4 stale"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "3x4 stale"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "1x4 stale"}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KvDemoCellNoQuorum"}', value: 1}
          - {labels: '{alertname="KvDemoCellServerDown"}', value: 1}

  - name: a cell that has a leader, but no healthy majority
    interval: 1m
    input_series:
      - {series: 'up{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_has_leader{job="cell", instance="a"}', values: "1x30"}
      - {series: 'rumormill_cell_voters{job="cell", instance="a"}', values: "4x30"}
      - {series: 'rumormill_cell_healthy_voters{job="cell", instance="a"}', values: "2x30"}
      - {series: 'rumormill_cell_failure_tolerance{job="cell", instance="a"}', values: "0x30"}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="KvDemoCellNoQuorum"}', value: 1}

  - name: a cell with a slow, a stalled and a full disk, and a nearly full store
    interval: 1m
    input_series:
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="0.5"}', values: "0+90x30"}
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="1"}', values: "0+100x30"}
      - {series: 'rumormill_cell_sync_seconds_bucket{job="cell", instance="a", le="+Inf"}', values: "0+100x30"}
      - {series: 'rumormill_cell_health{job="cell", instance="a", state="healthy"}', values: "1x30"}
      - {series: 'rumormill_cell_health{job="cell", instance="b", state="disk-stalled"}', values: "1x30"}
      - {series: 'rumormill_cell_health{job="cell", instance="c", state="disk-full"}', values: "1x30"}
      - {series: 'rumormill_cell_bytes{job="cell", instance="a"}', values: "91x30"}
      - {series: 'rumormill_cell_max_bytes{job="cell", instance="a"}', values: "100x30"}
    promql_expr_test:
      - expr: count by (alertname, instance, server) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KvDemoCellDiskFull", instance="c"}', value: 1}
          - {labels: '{alertname="KvDemoCellDiskSlow", instance="a"}', value: 1}
          - {labels: '{alertname="KvDemoCellDiskStalled", instance="b"}', value: 1}
          - {labels: '{alertname="KvDemoCellStoreFull"}', value: 1}
