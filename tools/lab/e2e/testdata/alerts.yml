# Cases for promtool test rules. A value stands for one minute. Only the leading placement driver has these series.
rule_files:
  - ../../../../deploy/prometheus/alerts.yml
evaluation_interval: 1m
tests:
  - name: a backup is late for a moment, and then for five minutes
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_backups{state="current", instance="a"}', values: 1 0 1 0x4 1}
      - {series: 'miruvor_pd_backups{state="late", instance="a"}', values: 0 1 0 1x4 0}
    alert_rule_test:
      - {alertname: MiruvorBackupLate, eval_time: 1m}
      - alertname: MiruvorBackupLate
        eval_time: 4m
        exp_alerts:
          - exp_annotations:
              summary: "a continuous backup has stopped writing deltas: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#run-it-as-a-service
      - {alertname: MiruvorBackupLate, eval_time: 8m}

  - name: a backup loses a file, and has a new base three minutes later
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_backups_unrestorable{instance="a"}', values: 0 1 1 1 0}
    alert_rule_test:
      - {alertname: MiruvorBackupUnrestorable, eval_time: 1m}
      - alertname: MiruvorBackupUnrestorable
        eval_time: 2m
        exp_alerts:
          - exp_annotations:
              summary: "a continuous backup cannot restore the present: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#when-files-are-lost
      - {alertname: MiruvorBackupUnrestorable, eval_time: 4m}

  - name: a switch is cancelled at once, and another is abandoned
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_read_only{instance="a"}', values: 0 1 0 1 1}
    alert_rule_test:
      - {alertname: MiruvorReadOnly, eval_time: 1m}
      - alertname: MiruvorReadOnly
        eval_time: 4m
        exp_alerts:
          - exp_annotations:
              summary: "the cluster is read-only and refuses all writes: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#switch-without-a-loss

  - name: a standby is late, catches up, and stops
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_standby{state="current", instance="a"}', values: 1 1 0 0 1 0 0}
      - {series: 'miruvor_pd_standby{state="late", instance="a"}', values: 0 0 1 1 0 0 0}
      - {series: 'miruvor_pd_standby{state="stopped", instance="a"}', values: 0 0 0 0 0 1 1}
    alert_rule_test:
      - {alertname: MiruvorStandbyBehind, eval_time: 2m}
      - alertname: MiruvorStandbyBehind
        eval_time: 3m
        exp_alerts: &behind
          - exp_annotations:
              summary: "the standby has stopped applying deltas: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#run-it-as-a-service
      - {alertname: MiruvorStandbyBehind, eval_time: 4m}
      - {alertname: MiruvorStandbyBehind, eval_time: 6m, exp_alerts: *behind}

  - name: a first base and a first state take over six hours, during which another placement driver takes the lead
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_backups{state="no_base", instance="a"}', values: 1x179 stale}
      - {series: 'miruvor_pd_backups{state="no_base", instance="b"}', values: _x180 1x190}
      - {series: 'miruvor_pd_standby{state="seeding", instance="a"}', values: 1x179 stale}
      - {series: 'miruvor_pd_standby{state="seeding", instance="b"}', values: _x180 1x190}
    alert_rule_test:
      - {alertname: MiruvorBackupWithoutBase, eval_time: 5h}
      - {alertname: MiruvorStandbyNotSeeded, eval_time: 5h}
      - {alertname: MiruvorStandbyBehind, eval_time: 5h}
      - alertname: MiruvorBackupWithoutBase
        eval_time: 6h
        exp_alerts:
          - exp_annotations:
              summary: "a continuous backup has not completed its first base, so its deltas cannot be restored: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/continuous-backup.md#run-it-as-a-service
      - alertname: MiruvorStandbyNotSeeded
        eval_time: 6h
        exp_alerts:
          - exp_annotations:
              summary: "the standby has not loaded its first state: read the log of miructl standby follow"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/standby.md#run-it-as-a-service

  - name: a replica differs, so its shard is not found good any more
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_verify_replicas{verdict="good", instance="a"}', values: 3 2x100}
      - {series: 'miruvor_pd_verify_replicas{verdict="differs", instance="a"}', values: 0 1x100}
      - {series: 'miruvor_pd_verify_age_seconds{instance="a"}', values: 0+60x100}
      - {series: 'miruvor_pd_verify_interval_seconds{instance="a"}', values: 600x100}
    alert_rule_test:
      - {alertname: MiruvorReplicasDiffer, eval_time: 0m}
      - alertname: MiruvorReplicasDiffer
        eval_time: 1m
        exp_alerts:
          - exp_annotations:
              summary: "the replicas of a shard hold different data: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/verify.md#a-replica-differs
      - {alertname: MiruvorVerificationLate, eval_time: 85m}
      - alertname: MiruvorVerificationLate
        eval_time: 95m
        exp_alerts:
          - exp_annotations:
              summary: "the replicas of a shard have not been found good for three times verify.interval: run miructl cluster verify"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/verify.md#pace

  - name: a store keeps a copy until it is discarded
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_kept_copies{instance="a"}', values: 0 1 0}
    alert_rule_test:
      - alertname: MiruvorCopyKept
        eval_time: 1m
        exp_alerts:
          - exp_annotations:
              summary: "a store keeps a copy that may hold writes which the cluster lacks: run miructl kept ls"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/kept-copies.md
      - {alertname: MiruvorCopyKept, eval_time: 2m}

  - name: requests time out briefly, and then for a minute
    interval: 1m
    input_series:
      - {series: 'miruvor_router_recent_timeouts{instance="a"}', values: 9 0 4 30 0}
    alert_rule_test:
      - {alertname: MiruvorRequestsTimeOut, eval_time: 2m}
      - alertname: MiruvorRequestsTimeOut
        eval_time: 3m
        exp_alerts:
          - exp_labels: {instance: a}
            exp_annotations:
              summary: "the requests of a keep timing out: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#requests-time-out
      - {alertname: MiruvorRequestsTimeOut, eval_time: 4m}

  - name: two routers refuse a command at a limit, and then no more
    interval: 1m
    input_series:
      - {series: 'miruvor_router_redis_recent_limit_refusals{keyspace="shop", command="set", limit="value", instance="a"}', values: 2 2 stale}
      - {series: 'miruvor_router_redis_recent_limit_refusals{keyspace="shop", command="set", limit="value", instance="b"}', values: _ 1 stale}
    alert_rule_test:
      - {alertname: MiruvorCommandsRefused, eval_time: 0m}
      - alertname: MiruvorCommandsRefused
        eval_time: 1m
        exp_alerts:
          - exp_labels: {keyspace: shop, command: set, limit: value}
            exp_annotations:
              summary: "set is refused at the value limit in shop: run miructl cluster health"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/troubleshooting.md#commands-are-refused-at-a-limit
      - {alertname: MiruvorCommandsRefused, eval_time: 2m}

  - name: etcd's calls fail on one router, while another ends streams and refuses compacted revisions
    interval: 1m
    input_series:
      - {series: 'miruvor_router_etcd_calls_total{instance="a", method="Txn", code="OK"}', values: 0+90x20}
      - {series: 'miruvor_router_etcd_calls_total{instance="a", method="Txn", code="Unavailable"}', values: 0+10x10 100x10}
      - {series: 'miruvor_router_etcd_calls_total{instance="b", method="Watch", code="Unavailable"}', values: 0+50x20}
      - {series: 'miruvor_router_etcd_calls_total{instance="b", method="Range", code="OutOfRange"}', values: 0+50x20}
    alert_rule_test:
      - alertname: MiruvorEtcdCallsFail
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: a}
            exp_annotations:
              summary: "10% of the calls of etcd's API fail on a: run miructl cluster health and miructl top"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - {alertname: MiruvorEtcdCallsFail, eval_time: 20m}

  - name: a quiet tenant fails and is slow, beside a busy one that is served
    interval: 1m
    input_series:
      - {series: 'miruvor_router_etcd_tenant_calls_total{instance="a", name="busy", result="served"}', values: 0+9000x30}
      - {series: 'miruvor_router_etcd_tenant_calls_total{instance="a", name="quiet", result="served"}', values: 0+90x30}
      - {series: 'miruvor_router_etcd_tenant_calls_total{instance="b", name="quiet", result="failed"}', values: 0+10x15 150x15}
      - {series: 'miruvor_router_etcd_tenant_call_seconds_bucket{name="busy", le="1"}', values: 0+9000x30}
      - {series: 'miruvor_router_etcd_tenant_call_seconds_bucket{name="busy", le="+Inf"}', values: 0+9000x30}
      - {series: 'miruvor_router_etcd_tenant_call_seconds_bucket{name="quiet", le="1"}', values: 0+90x15 1450+100x14}
      - {series: 'miruvor_router_etcd_tenant_call_seconds_bucket{name="quiet", le="2.5"}', values: 0+100x30}
      - {series: 'miruvor_router_etcd_tenant_call_seconds_bucket{name="quiet", le="+Inf"}', values: 0+100x30}
    alert_rule_test:
      - alertname: MiruvorEtcdTenantCallsFail
        eval_time: 10m
        exp_alerts:
          - exp_labels: {name: quiet}
            exp_annotations:
              summary: "10% of the calls of the etcd in namespace quiet fail: run miructl cluster health, and check its quotas"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - alertname: MiruvorEtcdTenantSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {name: quiet}
            exp_annotations:
              summary: "over 1% of the calls of the etcd in namespace quiet take more than a second: run miructl top"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - {alertname: MiruvorEtcdTenantCallsFail, eval_time: 25m}
      - {alertname: MiruvorEtcdTenantSlow, eval_time: 25m}

  - name: a tenant's certificate is renewed on one client and then on the other, beside one that lasts a day
    interval: 1m
    input_series:
      - {series: 'miruvor_router_etcd_certificate_expiry_timestamp_seconds{instance="a", name="k8s", certificate="k8s+a", connected="true"}', values: 864600x5 31536000x15}
      - {series: 'miruvor_router_etcd_certificate_expiry_timestamp_seconds{instance="b", name="k8s", certificate="k8s+a", connected="true"}', values: 864600x12 stale}
      - {series: 'miruvor_router_etcd_certificate_expiry_timestamp_seconds{instance="b", name="k8s", certificate="k8s+a", connected="false"}', values: _x13 864600x7}
      - {series: 'miruvor_router_etcd_certificate_lifetime_seconds{name="k8s", certificate="k8s+a"}', values: 31536000x20}
      - {series: 'miruvor_router_etcd_certificate_expiry_timestamp_seconds{name="pg", certificate="daily", connected="false"}', values: 43200x20}
      - {series: 'miruvor_router_etcd_certificate_lifetime_seconds{name="pg", certificate="daily"}', values: 86400x20}
      - {series: 'miruvor_router_etcd_certificate_expiry_timestamp_seconds{name="etcd", certificate="", connected="false"}', values: 0x20}
      - {series: 'miruvor_router_etcd_certificate_lifetime_seconds{name="etcd", certificate=""}', values: 0x20}
    alert_rule_test:
      - alertname: MiruvorEtcdCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {name: k8s, certificate: k8s+a}
            exp_annotations:
              summary: "the certificate k8s+a of the etcd in namespace k8s expires in 10d 0h 0m 0s"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/security.md#renew-a-tenants-certificate
      - {alertname: MiruvorEtcdCertificateExpiring, eval_time: 14m}

  - name: a router rejects etcd's clients for a while
    interval: 15s
    input_series:
      - {series: 'miruvor_router_etcd_connections_turned_away_total{instance="a"}', values: 0+5x20 100x20}
    alert_rule_test:
      - alertname: MiruvorEtcdClientsTurnedAway
        eval_time: 4m
        exp_alerts:
          - exp_labels: {instance: a}
            exp_annotations:
              summary: "a rejects connections of etcd's clients: add routers, or raise --etcd-max-clients or --memory"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/monitoring.md#etcds
      - {alertname: MiruvorEtcdClientsTurnedAway, eval_time: 8m}

  - name: a router nears its limit of watches beside another full budget
    interval: 1m
    input_series:
      - {series: 'miruvor_router_memory_used_bytes{instance="a",budget="etcd_watches"}', values: 70x12 50}
      - {series: 'miruvor_router_memory_limit_bytes{instance="a",budget="etcd_watches"}', values: 100x13}
      - {series: 'miruvor_router_memory_used_bytes{instance="a",budget="scans"}', values: 100x13}
      - {series: 'miruvor_router_memory_limit_bytes{instance="a",budget="scans"}', values: 100x13}
    alert_rule_test:
      - alertname: MiruvorWatchesNearLimit
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: a, budget: etcd_watches}
            exp_annotations:
              summary: "a uses 70% of its budget etcd_watches: add routers, or raise --memory or --max-watches"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/sizing.md#memory
      - {alertname: MiruvorWatchesNearLimit, eval_time: 13m}

  - name: an etcd nears its quota beside a full cache
    interval: 1m
    input_series:
      - {series: 'miruvor_pd_namespace_storage_bytes{name="k8s"}', values: 90x12 50}
      - {series: 'miruvor_pd_namespace_storage_quota_bytes{name="k8s"}', values: 100x13}
      - {series: 'miruvor_pd_namespace_etcd_revision{name="k8s"}', values: 1x13}
      - {series: 'miruvor_pd_namespace_storage_bytes{name="cache"}', values: 100x13}
      - {series: 'miruvor_pd_namespace_storage_quota_bytes{name="cache"}', values: 100x13}
    alert_rule_test:
      - alertname: MiruvorEtcdNearQuota
        eval_time: 11m
        exp_alerts:
          - exp_labels: {name: k8s}
            exp_annotations:
              summary: "the etcd in namespace k8s uses 90% of its storage quota: raise that, or shorten its history"
              runbook_url: https://github.com/miruvor/miruvor/blob/main/docs/operations/quotas.md#etcds
      - {alertname: MiruvorEtcdNearQuota, eval_time: 13m}
