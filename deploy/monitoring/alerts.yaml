# Prometheus alert rules. Scrape each cluster as a separate job. For the runbooks, see
# docs/operations/troubleshooting.md and docs/operations/disaster-recovery.md.
#
# The members decide what is wrong, and the alerts select their findings by code; see
# docs/reference/health.md. Keep the rules in one group, because their order matters.
groups:
  - name: kvorum
    rules:
      # The findings of each member. Two codes that come and go are held for five minutes.
      - record: kvorum:reported_finding
        expr: >-
          kvorum_health_finding
          or max_over_time(kvorum_health_finding{code=~"disk_slow|memory_exceeded"}[5m])
      # A partitioned member reports the loss of a quorum that the other members still have.
      - record: kvorum:finding
        expr: >-
          kvorum:reported_finding unless (kvorum:reported_finding{code="quorum_lost"}
          and on (job, logical_cluster) (etcd_server_has_leader == 1 or kvorum_logical_is_leader == 1))

      # A member cannot report that it is not being scraped.
      - alert: KvorumAllMembersDown
        # The first operand covers targets that fail; the second, targets that have disappeared
        # from service discovery, such as deleted pods.
        expr: >-
          (group by (job) (up == 0) and on (job) last_over_time(kvorum_build_info[7d])
          or group by (job) (last_over_time(kvorum_build_info[1d])))
          unless on (job) kvorum_build_info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "all members of {{ $labels.job }} are down or cannot be scraped"
          description: "The cluster may be unavailable. Check the members' logs and start them again. If the cluster was shut down deliberately, remove its scrape job and silence this alert for a day."
      - alert: KvorumMemberDown
        expr: up == 0 and on (job) group by (job) (last_over_time(kvorum_build_info[7d]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} of {{ $labels.job }} is down or cannot be scraped"
          description: "Restart the member. If it is permanently lost, replace it with 'kvorum member replace OLD NEW-URL'."

      # These three alerts report every finding that has no alert of its own below. A new finding
      # needs no new rule.
      - alert: KvorumHealthCritical
        expr: >-
          max by (job, code, logical_cluster, member) (kvorum:finding{severity="critical",code!="quorum_lost"}
          unless kvorum:finding{logical_cluster="",code=~"history_conflict|data_inconsistent|quota_exceeded|memory_exceeded|audit_log_rejecting|single_copy"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.job }} reports {{ $labels.code }} {{ $labels.logical_cluster }} {{ $labels.member }}"
          description: "Run 'kvorum status' for the details and the remedy, or look up the code in docs/reference/health.md."
      - alert: KvorumHealthError
        expr: >-
          max by (job, code, logical_cluster, member) (kvorum:finding{severity="error"}
          unless kvorum:finding{logical_cluster="",code=~"unknown_alarm|member_unreachable|no_leader|force_new_cluster|witness_unusable|witness_pending|audit_log_failing|backup_failing|backup_stopped|read_failed|copy_catching_up"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "cluster {{ $labels.job }} reports {{ $labels.code }} {{ $labels.logical_cluster }} {{ $labels.member }}"
          description: "Run 'kvorum status' for the details and the remedy, or look up the code in docs/reference/health.md."
      - alert: KvorumHealthWarning
        expr: >-
          max by (job, code, logical_cluster, member) (kvorum:finding{severity="warning",code!~"quota_nearly_full|kubernetes_resource_growing|kubernetes_resource_rejected"}
          unless kvorum:finding{logical_cluster="",code=~"disk_slow|frequent_elections|memory_low|file_descriptors_low|backup_empty|backup_untested|audit_log_gap"})
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "cluster {{ $labels.job }} reports {{ $labels.code }} {{ $labels.logical_cluster }} {{ $labels.member }}"
          description: "Run 'kvorum status' for the details and the remedy, or look up the code in docs/reference/health.md."

      - alert: KvorumNoQuorumLeft
        expr: max by (job) (kvorum:finding{code="quorum_lost",logical_cluster=""})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.job }} has no leader and cannot accept writes"
          description: "Quorum is lost: a majority of the members is down or partitioned. Run 'kvorum status' to find the unreachable members."
      - alert: KvorumMemberWithoutLeader
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="no_leader",logical_cluster="",local="true"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} has no leader"
          description: "The member rejects writes and linearizable reads. Check its connections to its peers with 'kvorum check network ADDRESSES'."
      - alert: KvorumLeaderChangesOften
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="frequent_elections",logical_cluster="",local="true"})
        labels: {severity: warning}
        annotations:
          summary: "cluster {{ $labels.job }} has frequent leader changes"
          description: "Disk or network latency may exceed the election timeout. Run 'kvorum check disk DIRECTORY' and 'kvorum check network ADDRESSES'."
      - alert: KvorumPeerUnreachable
        # The first operand supplies the label Remote.
        expr: >-
          etcd_network_active_peers == 0 and on (job, instance)
          kvorum:finding{code=~"member_unreachable|member_not_started|peer_disconnected|history_conflict",logical_cluster=""}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} cannot reach peer {{ $labels.Remote }}"
          description: "The cluster tolerates fewer failures while a peer is unreachable. Check that the peer is running, then run 'kvorum check network ADDRESSES'."
      - alert: KvorumMemberBehind
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code=~"read_failed|copy_catching_up",logical_cluster="",local="true"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} is behind its cluster"
          description: "The member is running, but may not be able to take over from another. Run 'kvorum status', and check the member's disk."
      - alert: KvorumLogSyncsSlow
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="disk_slow",logical_cluster="",local="true"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Raft log fsyncs on {{ $labels.instance }} are slow"
          description: "Every write waits for an fsync on a majority of the members. Move the Raft log to a dedicated disk with --wal-dir."
      - alert: KvorumStoreFillsUp
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code=~"quota_nearly_full|quota_exceeded",logical_cluster="",local="true"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the database of {{ $labels.job }} uses more than 80% of its quota"
          description: "Writes are rejected when the database reaches its quota. Raise --quota-backend-bytes, or delete keys and compact the history. A compaction discards the old values that an undo needs, so first run 'kvorum snapshot save' unless there is an archive."
      - alert: KvorumKubernetesResourceFillsUp
        expr: >-
          max by (job, logical_cluster)
          (kvorum:finding{code=~"kubernetes_resource_growing|kubernetes_resource_rejected"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a Kubernetes resource is filling the database of {{ $labels.job }} {{ $labels.logical_cluster }}"
          description: >-
            {{ if not $labels.logical_cluster }}{{ range printf
            "sort_desc(topk(3, max by (resource) (kvorum_kubernetes_resource_bytes{job=%q} / ignoring (resource) group_left etcd_server_quota_backend_bytes)))"
            $labels.job | query }}{{ .Labels.resource }} holds {{ .Value | humanizePercentage }} of the quota,
            and grows by {{ range printf
            "60 * max(kvorum_kubernetes_resource_growth_bytes_per_second{job=%q,resource=%q})"
            $labels.job .Labels.resource | query }}{{ .Value | humanize1024 }}B{{ end }} per minute.
            {{ end }}{{ end }}Run 'kvorum status' for the details. Stop the controller and delete its objects, or raise the quota.
      - alert: KvorumMemoryBudgetShort
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="memory_low",logical_cluster="",local="true"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} uses more than 80% of the memory at which it rejects writes"
          description: "See kvorum_memory_component_bytes for the cause. Raise --memory-budget or the container's memory limit."
      - alert: KvorumMemoryBudgetExceeded
        expr: >-
          max without (code, severity, scope, member, local, logical_cluster)
          (kvorum:finding{code="memory_exceeded",local="true"})
        labels: {severity: critical}
        annotations:
          summary: "member {{ $labels.instance }} is rejecting writes because its memory budget is exceeded"
          description: "Reads, deletes and compactions still work. Raise --memory-budget or the container's memory limit."
      - alert: KvorumAlarm
        expr: >-
          max by (job) (kvorum:finding{code=~"quota_exceeded|data_inconsistent|unknown_alarm",logical_cluster=""})
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.job }} has an active alarm"
          description: "Run 'kvorum alarm list'. With NOSPACE, writes are rejected. With CORRUPT, the affected member stops serving."
      - alert: KvorumArchiveBehind
        expr: >-
          max by (job) (kvorum:finding{code=~"backup_failing|backup_stopped",logical_cluster=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the continuous backup of {{ $labels.job }} is lagging or failing"
          description: "Continuous backup is lagging. Run 'kvorum status' for the cause. Members retain up to 1 GiB of Raft log for the archive; beyond that, the archive misses changes."
      - alert: KvorumArchiveEmpty
        expr: max by (job) (kvorum:finding{code="backup_empty",logical_cluster=""})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "the archive of {{ $labels.job }} has no restorable backup"
          description: "The archive has no complete base snapshot, so its recorded changes cannot be restored. Run 'kvorum status' for the cause."
      - alert: KvorumArchiveNotTried
        expr: max by (job) (kvorum:finding{code="backup_untested",logical_cluster=""})
        labels: {severity: warning}
        annotations:
          summary: "the restore test of {{ $labels.job }} is overdue"
          description: "A restore test runs every day. Run 'kvorum status' for the last error, and 'kvorum archive verify URL' to list corrupt objects."
      - alert: KvorumWitnessFailing
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="witness_unusable",logical_cluster="",local="true"}
          or kvorum:finding{code="witness_pending",logical_cluster=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} cannot use the witness"
          description: "The cluster may not survive the loss of a member. Run 'kvorum witness status' for the cause."
      - alert: KvorumWritesOnOneDisk
        expr: max by (job) (kvorum:finding{code="single_copy",logical_cluster=""})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "cluster {{ $labels.job }} acknowledges writes that are on one disk only"
          description: "One of two members is down or behind, and the loss of the other's disk would lose acknowledged writes. Run 'kvorum status', then start or replace the member."
      - alert: KvorumHistoryConflict
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="history_conflict",logical_cluster="",local="true"})
        labels: {severity: critical}
        annotations:
          summary: "member {{ $labels.instance }} has a peer with a conflicting history"
          description: "The cluster may be serving the wrong data. Both sides keep their files. Run 'kvorum conflict' to compare them and choose one."
      - alert: KvorumAuditLogFailing
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code=~"audit_log_failing|audit_log_rejecting",logical_cluster="",local="true"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "member {{ $labels.instance }} cannot write its audit log"
          description: "Free space on the disk of --audit-log. Until then, the member drops events once its buffer is full, or rejects writes with --audit-log-on-failure reject."
      - alert: KvorumAuditLogGap
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="audit_log_gap",logical_cluster="",local="true"})
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} has dropped audit events"
          description: "The audit log's disk was full or too slow. Records of type gap mark the missing events."
      - alert: KvorumFileDescriptorsShort
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="file_descriptors_low",logical_cluster="",local="true"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} is close to its file descriptor limit"
          description: "The member rejects new connections as it approaches the limit. Raise the limit, for example with LimitNOFILE in the systemd unit."
      - alert: KvorumForcedNewCluster
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{code="force_new_cluster",logical_cluster="",local="true"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "member {{ $labels.instance }} is still running with --force-new-cluster"
          description: "Restart the member without the flag. Until then, it cannot force a new cluster again."
      - alert: KvorumLogicalClusterNoLeader
        expr: max by (job, logical_cluster) (kvorum:finding{code="quorum_lost",logical_cluster!=""})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "logical cluster {{ $labels.logical_cluster }} has no leader"
          description: "It serves no writes. Run 'kvorum cluster status {{ $labels.logical_cluster }}'."
      - alert: KvorumLogicalMemberFailing
        expr: >-
          max without (code, severity, scope, member, local)
          (kvorum:finding{severity!="warning",logical_cluster!="",local="true"}
          or kvorum:finding{code=~"quota_exceeded|unknown_alarm",logical_cluster!="",local="true"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the member of logical cluster {{ $labels.logical_cluster }} on {{ $labels.instance }} is stopped or has a problem"
          description: "Run 'kvorum cluster status {{ $labels.logical_cluster }}'."
      - alert: KvorumLogicalClusterFillsUp
        expr: >-
          max by (job, logical_cluster) (kvorum:finding{code=~"quota_nearly_full|quota_exceeded",logical_cluster!=""})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "logical cluster {{ $labels.logical_cluster }} uses more than 80% of its quota"
          description: "Raise its quota with 'kvorum cluster update', or delete keys and compact its history. A compaction discards the old values that an undo needs, so first run 'kvorum snapshot save' unless there is an archive."
