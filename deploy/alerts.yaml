# Alerts for Prometheus. alerts.test.yaml has a cluster for which each of them fires, and one that is well.
groups:
  # These rules expect one job for the nodes of each cluster, which scrapes each node once.
  - name: kv-demo
    rules:
      - alert: KvDemoNodeDown
        # The second term selects the jobs of nodes. It must not match the instance: a new pod has a new address, and
        # may fail before its first scrape.
        expr: up == 0 and on (job) last_over_time(rumormill_members{state="alive"}[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: KvDemoClusterSplit
        # The first term finds parts of different sizes. Equal parts count the same number, which the second term
        # compares with the nodes that answer. Members outside the job, such as a cell's servers, can make up for that
        # difference, so the third term compares the members' names. Those also differ while a member is excluded.
        expr: |
          max by (job) (rumormill_members{state="alive"}) != min by (job) (rumormill_members{state="alive"})
          or min by (job) (rumormill_members{state="alive"}) < count by (job) (rumormill_members{state="alive"})
          or (
            max by (job) (rumormill_steady_view_hash) != min by (job) (rumormill_steady_view_hash)
            and on (job) rumormill_members
            unless on (job) rumormill_members_excluded > 0
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Nodes of {{ $labels.job }} disagree about who is a member
          description: "`kv-demo members` on each node says who is missing. Is the gossip port open for UDP and TCP?"

      - alert: KvDemoNodeSlow
        expr: rumormill_health_score > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} misses answers: its machine or its network is overloaded"

      - alert: KvDemoStranger
        expr: rate(rumormill_undecryptable_total[5m]) + rate(rumormill_label_mismatches_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Somebody with another key or label talks to {{ $labels.instance }}

      # A pod that moved claims its old name for some seconds, and that is no mistake.
      - alert: KvDemoNameTwice
        expr: rate(rumormill_name_conflicts_total[2m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Two nodes have one name, says {{ $labels.instance }}
          description: "`kv-demo members` says which. Give one of them another --name."

      - alert: KvDemoWritesUnheard
        expr: rumormill_kv_unheard_writes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has writes that no other node has"

      - alert: KvDemoBroadcastsMissed
        # Each route has its own sign of a loss. Relays count it at the recipient, trees count the requests that a
        # recipient gives up, and gossip and streams count it at the sender. Older releases lack some of these counters,
        # so the terms are joined with `or` instead of a sum.
        expr: |
          increase(rumormill_rumors_missed_total[10m]) > 0
          or increase(rumormill_rumors_given_up_total[10m]) > 0
          or increase(rumormill_rumors_dropped_total[10m]) > 0
          or increase(rumormill_pubsub_messages_lost_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Broadcasts to or from {{ $labels.instance }} were lost or given up, so subscribers may lack messages
          description: "Keys and services repair themselves. Run `kv-demo doctor` at that node and at the writers."

      - alert: KvDemoDiskFailing
        expr: rumormill_kv_disk_failing > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} takes nothing, so writes are refused
          description: "`kv-demo doctor` on that node says why."

      - alert: KvDemoStoreFull
        # A store takes 1 GiB.
        expr: rumormill_kv_bytes > 0.9 * 2^30
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The store on {{ $labels.instance }} is {{ $value | humanize1024 }}B large and refuses writes at 1 GiB

      - alert: KvDemoAccessFileFailing
        expr: rumormill_access_file_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has rejected its access file, so revoked tokens may still work there"
          description: The log names the line to correct.

      - alert: KvDemoCertificateExpiring
        expr: rumormill_tls_certificates_expiring > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} has expired, or soon will"
          description: The log names the file to renew.

      - alert: KvDemoRedisFull
        # With another policy old keys are evicted instead.
        expr: rumormill_redis_bytes > on (job, instance) 0.9 * rumormill_redis_max_bytes{policy="noeviction"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The cell of {{ $labels.instance }} will soon refuse writes of Redis' clients
          description: "Delete keys, or start all servers with a larger --maxmemory or with a --maxmemory-policy."

  # These rules expect one job for each cell. Their durations outlast a rolling restart in which each server is away for
  # up to three minutes.
  - name: kv-demo-cell
    rules:
      - alert: KvDemoCellServerDown
        # The first term matches by job, because a new pod has a new address, and may fail before its first scrape.
        # Service discovery may drop dead servers, and `up` vanishes with them. The second term fires once all servers
        # are dropped. Until then the remaining servers report the others, in KvDemoCellServerUnhealthy.
        expr: |
          (up == 0 and on (job) last_over_time(rumormill_cell_has_leader[1d]))
          or (group by (job) (last_over_time(rumormill_cell_has_leader[1d])) unless on (job) up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "Every server" }} of the cell {{ $labels.job }} is down'
          description: "Read the server's log, and restart it with the same --data-dir."

      - alert: KvDemoCellServerUnhealthy
        # A server that is cut off sees all others as unhealthy, so one good report is enough to clear a server.
        expr: max by (job, server) (rumormill_cell_server_healthy) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The server {{ $labels.server }} of the cell {{ $labels.job }} is not healthy
          description: "`kv-demo cell status` says why."

      - alert: KvDemoCellNoQuorum
        # The rule asks for a sign of life instead of a sign of failure, because dead servers report nothing.
        expr: |
          group by (job) (last_over_time(rumormill_cell_has_leader[1d]))
          unless on (job) (rumormill_cell_has_leader == 1 and 2 * rumormill_cell_healthy_voters > rumormill_cell_voters)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cell {{ $labels.job }} has no leader with a healthy majority, so writes and locks fail
          description: "`kv-demo cell status` at a server that still runs names the missing servers and the fix."

      - alert: KvDemoCellNoFailureTolerance
        # A cell of one or two voters tolerates no failure by design.
        expr: max by (job) (rumormill_cell_failure_tolerance) == 0 and max by (job) (rumormill_cell_voters) >= 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cell {{ $labels.job }} cannot afford to lose another server
          description: "Restart no healthy server. Repair or replace the servers that `kv-demo cell status` names."

      - alert: KvDemoCellDiskSlow
        # The duration is longer than the window, so that a single slow sync on a quiet cell raises no alert.
        expr: histogram_quantile(0.99, rate(rumormill_cell_sync_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The slowest syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}
          description: "Look for other programs that use the disk, or move --data-dir to a faster disk."

      - alert: KvDemoCellDiskStalled
        # KvDemoCellDiskSlow cannot see this fault, because the histogram only counts a sync that has ended.
        expr: rumormill_cell_health{state="disk-stalled"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} does not answer
          description: "Read the kernel's log on that machine. Replace the server if its disk does not come back."

      - alert: KvDemoCellDiskFull
        expr: rumormill_cell_health{state="disk-full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full
          description: "Make room on the disk of --data-dir. The server then catches up by itself."

      - alert: KvDemoCellStoreFull
        expr: max by (job) (rumormill_cell_bytes / rumormill_cell_max_bytes) > 0.9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The store of the cell {{ $labels.job }} is {{ $value | humanizePercentage }} full
          description: "Delete keys. A full store refuses new keys and locks."
