# Alerts for a Miruvor cluster. docs/operations/monitoring.md has the remedies.
#
# Routes and silences match the names of alerts, so a new name needs a step in the changelog.
groups:
  - name: miruvor
    rules:
      - alert: MiruvorActionRequired
        expr: max(miruvor_pd_findings_action_required) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} issues require action: run miructl cluster health"
      - alert: MiruvorShardsWithoutLeader
        expr: max(miruvor_pd_shards{which="all"}) - max(miruvor_pd_shards{which="with_leader"}) > 0
        for: 10s
        annotations:
          summary: "{{ $value }} shards cannot be read or written"
      - alert: MiruvorWithoutPlacementDriver
        expr: (sum(miruvor_pd_leader) or vector(0)) < 1
        for: 1m
        annotations:
          summary: "no placement driver leads: requests are served, but shards are not repaired"
      - alert: MiruvorInstanceDown
        expr: up{job=~"miruvor-.*"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} does not answer"
      - alert: MiruvorLinkBroken
        expr: max by (from) (miruvor_pd_broken_links) > 0
        for: 30s
        annotations:
          summary: "{{ $value }} links from {{ $labels.from }}s to running stores are broken: run miructl cluster health"
      - alert: MiruvorRouterAccessStale
        expr: miruvor_router_access_age_seconds > 30
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} enforces the users and quotas of {{ $value | humanizeDuration }} ago: revocations do not reach it"
      - alert: MiruvorStoreProblem
        expr: miruvor_store_problem == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}: its log names cause and remedy"
      - alert: MiruvorDiskHangsRepeatedly
        expr: increase(miruvor_store_disk_hangs_total[30m]) >= 3
        annotations:
          summary: "the disk of {{ $labels.instance }} has hung several times in 30 minutes"
      - alert: MiruvorStoreTakesNoWrites
        expr: miruvor_rocksdb_write_stopped == 1 or increase(miruvor_rocksdb_background_errors[5m]) > 0
        for: 30s
        annotations:
          summary: "the database of {{ $labels.instance }} has stopped writes, or its disk fails"
      - alert: MiruvorReplicasDiffer
        expr: max(miruvor_pd_verify_replicas{verdict=~"differs|disputed"}) > 0
        annotations:
          summary: "the replicas of a shard hold different data: run miructl cluster health"
      - alert: MiruvorCopyKept
        expr: max(miruvor_pd_kept_copies) > 0
        annotations:
          summary: "a store keeps a copy that may hold writes which the cluster lacks: run miructl kept ls"
      - alert: MiruvorVerificationLate
        expr: max(miruvor_pd_verify_age_seconds / miruvor_pd_verify_interval_seconds) > 3
        for: 1h
        annotations:
          summary: "the replicas of a shard have not been found good for three times verify.interval: run miructl cluster verify"
      - alert: MiruvorBackupLate
        expr: max(miruvor_pd_backups{state="late"}) > 0
        for: 1m
        annotations:
          summary: "a continuous backup has stopped writing deltas: run miructl cluster health"
      - alert: MiruvorBackupWithoutBase
        expr: max(miruvor_pd_backups{state="no_base"}) > 0
        for: 6h
        annotations:
          summary: "a continuous backup has not completed its first base, so its deltas cannot be restored: run miructl cluster health"
      - alert: MiruvorBackupUnrestorable
        expr: max(miruvor_pd_backups_unrestorable) > 0
        for: 1m
        annotations:
          summary: "a continuous backup cannot restore the present: run miructl cluster health"
      - alert: MiruvorReadOnly
        expr: max(miruvor_pd_read_only) > 0
        for: 1m
        annotations:
          summary: "the cluster is read-only and refuses all writes: run miructl cluster health"
      - alert: MiruvorStandbyBehind
        expr: max(miruvor_pd_standby{state=~"late|stopped"}) > 0
        for: 1m
        annotations:
          summary: "the standby has stopped applying deltas: run miructl cluster health"
      - alert: MiruvorStandbyNotSeeded
        expr: max(miruvor_pd_standby{state="seeding"}) > 0
        for: 6h
        annotations:
          summary: "the standby has not loaded its first state: read the log of miructl standby follow"
      - alert: MiruvorCertificateExpiring
        # The second condition spares short-lived certificates that are renewed in time.
        expr: (miruvor_tls_expiry_timestamp_seconds > 0) - time() < 30 * 86400 and ignoring (of) miruvor_tls_issues > 0
        for: 1m
        annotations:
          summary: "the {{ $labels.of }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
      - alert: MiruvorCertificateIssue
        expr: miruvor_tls_issues > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has an issue with its certificate files: its log names cause and remedy"
      - alert: MiruvorClockWrong
        expr: abs(miruvor_store_clock_ahead_seconds) > 0.25
        for: 1m
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value }} s; from 0.5 s it leads only shards that no other store can lead"
      - alert: MiruvorMessagesDropped
        expr: rate(miruvor_router_pubsub_dropped_total[1m]) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} cannot forward published messages to another router"
      - alert: MiruvorCommandsRefused
        expr: sum by (keyspace, command, limit) (miruvor_router_redis_recent_limit_refusals) >= 3
        annotations:
          summary: '{{ $labels.command }} is refused at the {{ $labels.limit }} limit in {{ or $labels.keyspace "the root" }}: run miructl cluster health'
      - alert: MiruvorRequestsTimeOut
        expr: miruvor_router_recent_timeouts > 0
        for: 1m
        annotations:
          summary: "the requests of {{ $labels.instance }} keep timing out: run miructl cluster health"
      - alert: MiruvorEtcdCallsFail
        # Streams end with Unavailable whenever a router stops, and the other codes are answers to a client's own request.
        expr: sum by (instance) (rate(miruvor_router_etcd_calls_total{code=~"Unavailable|DeadlineExceeded|ResourceExhausted|DataLoss|Internal",method!~"Watch|LeaseKeepAlive|Observe"}[5m])) / sum by (instance) (rate(miruvor_router_etcd_calls_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of etcd's API fail on {{ $labels.instance }}: run miructl cluster health and miructl top"
      - alert: MiruvorEtcdClientsTurnedAway
        expr: rate(miruvor_router_etcd_connections_turned_away_total[1m]) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} rejects connections of etcd's clients: add routers, or raise --etcd-max-clients or --memory"
      - alert: MiruvorEtcdNearQuota
        expr: max by (name) (miruvor_pd_namespace_storage_bytes / miruvor_pd_namespace_storage_quota_bytes) > 0.8 and on (name) miruvor_pd_namespace_etcd_revision
        for: 10m
        annotations:
          summary: "the etcd in namespace {{ $labels.name }} uses {{ $value | humanizePercentage }} of its storage quota: raise that, or shorten its history"
      - alert: MiruvorTransactionStuck
        expr: max(miruvor_pd_stuck_transaction_shards) > 0
        for: 10s
        annotations:
          summary: "transactions keep keys of {{ $value }} shards locked: miructl cluster health names the shard that decides them"
      - alert: MiruvorTransactionConflicts
        # The second condition spares a cluster with few transactions.
        expr: sum(rate(miruvor_router_transaction_conflicts_total[5m])) / sum(rate(miruvor_router_transaction_attempts_total[5m])) > 0.5 and sum(rate(miruvor_router_transaction_conflicts_total[5m])) > 10
        for: 10m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of transactions meet a lock: miructl txn ls names the shards, and miructl top the keys"
      - alert: MiruvorSplitsNeedStores
        expr: max(miruvor_pd_split_notices{kind="split_needs_stores"}) > 0
        for: 1h
        annotations:
          summary: "shards should split, but their stores have no room: run miructl cluster health, and add stores"
      - alert: MiruvorSplitsFail
        expr: sum(increase(miruvor_pd_splits_void_total{reason!="cancelled"}[6h])) > 2.5
        for: 1m
        annotations:
          summary: "splits are given up repeatedly: miructl op history names the causes"
      - alert: MiruvorRouterOverloaded
        expr: sum by (instance, cause) (rate(miruvor_router_turned_away_total[1m])) > 1
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} answers BUSY {{ $value }} times a second: {{ $labels.cause }}"
