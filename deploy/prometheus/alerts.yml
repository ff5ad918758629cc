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
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#cluster-health
      - alert: MiruvorShardsWithoutLeader
        expr: max(miruvor_pd_shards{which="all"}) - max(miruvor_pd_shards{which="with_leader"}) > 0
        for: 10s
        annotations:
          summary: "{{ $value }} shards cannot be read or written"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/disasters.md
      - alert: MiruvorWithoutPlacementDriver
        expr: (sum(miruvor_pd_leader) or vector(0)) < 1
        for: 1m
        annotations:
          summary: "no placement driver leads: requests are served, but shards are not repaired"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/placement-driver.md
      - alert: MiruvorInstanceDown
        expr: up{job=~"miruvor-.*"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} does not answer"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/disasters.md#a-machine-is-dead
      - alert: MiruvorLinkBroken
        expr: max by (from) (miruvor_pd_broken_links) > 0
        for: 30s
        annotations:
          summary: "{{ $value }} links from {{ $labels.from }}s to running stores are broken: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#broken-links
      - alert: MiruvorRouterAccessStale
        expr: miruvor_router_access_age_seconds > 30
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} enforces the users and quotas of {{ $value | humanizeDuration }} ago: revocations do not reach it"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#lost-routers
      - alert: MiruvorStoreProblem
        expr: miruvor_store_problem == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}: its log names cause and remedy"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#problems-of-a-store
      - alert: MiruvorDiskHangsRepeatedly
        expr: increase(miruvor_store_disk_hangs_total[30m]) >= 3
        annotations:
          summary: "the disk of {{ $labels.instance }} has hung several times in 30 minutes"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/stores.md#replace-a-disk
      - alert: MiruvorStoreTakesNoWrites
        expr: miruvor_rocksdb_write_stopped == 1 or increase(miruvor_rocksdb_background_errors[5m]) > 0
        for: 30s
        annotations:
          summary: "the database of {{ $labels.instance }} has stopped writes, or its disk fails"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#problems-of-a-store
      - alert: MiruvorReplicasDiffer
        expr: max(miruvor_pd_verify_replicas{verdict=~"differs|disputed"}) > 0
        annotations:
          summary: "the replicas of a shard hold different data: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/verify.md#a-replica-differs
      - alert: MiruvorCopyKept
        expr: max(miruvor_pd_kept_copies) > 0
        annotations:
          summary: "a store keeps a copy that may hold writes which the cluster lacks: run miructl kept ls"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/kept-copies.md
      - alert: MiruvorVerificationLate
        expr: max(miruvor_pd_verify_age_seconds / miruvor_pd_verify_interval_seconds) > 3
        for: 1h
        annotations:
          summary: "the replicas of a shard have not been found good for three times verify.interval: run miructl cluster verify"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/verify.md#pace
      - alert: MiruvorBackupLate
        expr: max(miruvor_pd_backups{state="late"}) > 0
        for: 1m
        annotations:
          summary: "a continuous backup has stopped writing deltas: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#run-it-as-a-service
      - alert: MiruvorBackupWithoutBase
        expr: max(miruvor_pd_backups{state="no_base"}) > 0
        for: 6h
        annotations:
          summary: "a continuous backup has not completed its first base, so its deltas cannot be restored: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#run-it-as-a-service
      - alert: MiruvorBackupUnrestorable
        expr: max(miruvor_pd_backups_unrestorable) > 0
        for: 1m
        annotations:
          summary: "a continuous backup cannot restore the present: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#when-files-are-lost
      - alert: MiruvorReadOnly
        expr: max(miruvor_pd_read_only) > 0
        for: 1m
        annotations:
          summary: "the cluster is read-only and refuses all writes: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#switch-without-a-loss
      - alert: MiruvorStandbyBehind
        expr: max(miruvor_pd_standby{state=~"late|stopped"}) > 0
        for: 1m
        annotations:
          summary: "the standby has stopped applying deltas: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#run-it-as-a-service
      - alert: MiruvorStandbyNotSeeded
        expr: max(miruvor_pd_standby{state="seeding"}) > 0
        for: 6h
        annotations:
          summary: "the standby has not loaded its first state: read the log of miructl standby follow"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#run-it-as-a-service
      - alert: MiruvorCertificateExpiring
        # The second condition spares short-lived certificates that are renewed in time.
        expr: (miruvor_tls_expiry_timestamp_seconds > 0) - time() < 30 * 86400 and ignoring (of) miruvor_tls_issues > 0
        for: 1m
        annotations:
          summary: "the {{ $labels.of }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/machines.md#renew-certificates
      - alert: MiruvorCertificateIssue
        expr: miruvor_tls_issues > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has an issue with its certificate files: its log names cause and remedy"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/certificates.md#checks
      - alert: MiruvorClockWrong
        expr: abs(miruvor_store_clock_ahead_seconds) > 0.25
        for: 1m
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value }} s; from 0.5 s it leads only shards that no other store can lead"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/clocks.md
      - alert: MiruvorMessagesDropped
        expr: rate(miruvor_router_pubsub_dropped_total[1m]) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} cannot forward published messages to another router"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/guides/pubsub.md#between-routers
      - alert: MiruvorCommandsRefused
        expr: sum by (keyspace, command, limit) (miruvor_router_redis_recent_limit_refusals) >= 3
        annotations:
          summary: '{{ $labels.command }} is refused at the {{ $labels.limit }} limit in {{ or $labels.keyspace "the root" }}: run miructl cluster health'
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#commands-are-refused-at-a-limit
      - alert: MiruvorRequestsTimeOut
        expr: miruvor_router_recent_timeouts > 0
        for: 1m
        annotations:
          summary: "the requests of {{ $labels.instance }} keep timing out: run miructl cluster health"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#requests-time-out
      - alert: MiruvorEtcdCallsFail
        # Streams end with Unavailable whenever a router stops, and the other codes are answers to a client's own request.
        expr: sum by (instance) (rate(miruvor_router_etcd_calls_total{code=~"Unavailable|DeadlineExceeded|ResourceExhausted|DataLoss|Internal",method!~"Watch|LeaseKeepAlive|Observe"}[5m])) / sum by (instance) (rate(miruvor_router_etcd_calls_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of etcd's API fail on {{ $labels.instance }}: run miructl cluster health and miructl top"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - alert: MiruvorEtcdTenantCallsFail
        expr: sum by (name) (rate(miruvor_router_etcd_tenant_calls_total{result="failed"}[5m])) / sum by (name) (rate(miruvor_router_etcd_tenant_calls_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of the etcd in namespace {{ $labels.name }} fail: run miructl cluster health, and check its quotas"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - alert: MiruvorEtcdTenantSlow
        expr: histogram_quantile(0.99, sum by (name, le) (rate(miruvor_router_etcd_tenant_call_seconds_bucket[5m]))) > 1
        for: 10m
        annotations:
          summary: "over 1% of the calls of the etcd in namespace {{ $labels.name }} take more than a second: run miructl top"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - alert: MiruvorEtcdCertificateExpiring
        # Without an open connection, the newest certificate that any router has seen counts. A short-lived one warns in its last quarter.
        expr: >-
          (min by (name, certificate) (miruvor_router_etcd_certificate_expiry_timestamp_seconds{connected="true"})
          or max by (name, certificate) (miruvor_router_etcd_certificate_expiry_timestamp_seconds > 0)) - time()
          < clamp_max(max by (name, certificate) (miruvor_router_etcd_certificate_lifetime_seconds) / 4, 30 * 86400)
        for: 5m
        annotations:
          summary: "the certificate {{ $labels.certificate }} of the etcd in namespace {{ $labels.name }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/security.md#renew-a-tenants-certificate
      - alert: MiruvorEtcdClientsTurnedAway
        expr: rate(miruvor_router_etcd_connections_turned_away_total[1m]) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} rejects connections of etcd's clients: add routers, or raise --etcd-max-clients or --memory"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - alert: MiruvorWatchesNearLimit
        # If one of three routers fails, the others get half as many watches again.
        expr: miruvor_router_memory_used_bytes{budget=~"(etcd_)?(watches|watch_buffers)"} / miruvor_router_memory_limit_bytes > 0.6
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its budget {{ $labels.budget }}: add routers, or raise --memory or --max-watches"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/sizing.md#memory
      - alert: MiruvorEtcdNearQuota
        expr: max by (name) (miruvor_pd_namespace_storage_bytes / miruvor_pd_namespace_storage_quota_bytes) > 0.8 and on (name) miruvor_pd_namespace_etcd_revision
        for: 10m
        annotations:
          summary: "the etcd in namespace {{ $labels.name }} uses {{ $value | humanizePercentage }} of its storage quota: raise that, or shorten its history"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/quotas.md#etcds
      - alert: MiruvorTransactionStuck
        expr: max(miruvor_pd_stuck_transaction_shards) > 0
        for: 10s
        annotations:
          summary: "transactions keep keys of {{ $value }} shards locked: miructl cluster health names the shard that decides them"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#a-transaction-is-stuck
      - alert: MiruvorTransactionConflicts
        # The second condition spares a cluster with few transactions.
        expr: sum(rate(miruvor_router_transaction_conflicts_total[5m])) / sum(rate(miruvor_router_transaction_attempts_total[5m])) > 0.5 and sum(rate(miruvor_router_transaction_conflicts_total[5m])) > 10
        for: 10m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of transactions meet a lock: miructl txn ls names the shards, and miructl top the keys"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#conflicts-and-lock-waits
      - alert: MiruvorSplitsNeedStores
        expr: max(miruvor_pd_split_notices{kind="split_needs_stores"}) > 0
        for: 1h
        annotations:
          summary: "shards should split, but their stores have no room: run miructl cluster health, and add stores"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/stores.md#when-a-shard-does-not-split
      - alert: MiruvorSplitsFail
        expr: sum(increase(miruvor_pd_splits_void_total{reason!="cancelled"}[6h])) > 2.5
        for: 1m
        annotations:
          summary: "splits are given up repeatedly: miructl op history names the causes"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/stores.md#split-a-shard
      - alert: MiruvorRouterOverloaded
        expr: sum by (instance, cause) (rate(miruvor_router_turned_away_total[1m])) > 1
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} answers BUSY {{ $value }} times a second: {{ $labels.cause }}"
          runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/console.md#find-the-cause-of-load
