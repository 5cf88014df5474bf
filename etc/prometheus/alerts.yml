# Alerts for a Shoal cluster. Each summary says what to do first, and runbook_url has the rest.
groups:
  - name: shoal
    rules:
      - alert: ShoalUnavailable
        expr: 'max(pd_cluster_health{level="unavailable"}) > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Requests fail. `shoal ctl health` names the regions or stores, and what to do.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#is-it-up

      - alert: ShoalAtRisk
        expr: 'max(pd_cluster_health{level="risk"}) > 0'
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Another failure could make requests fail. `shoal ctl health` names the stores to start or to replace.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#is-it-up

      - alert: ShoalNoScheduler
        expr: 'absent(pd_cluster_health{level="unavailable"})'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No scheduler leads: there are no new timestamps and ids. Start the schedulers; more than half of them must run.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#lost-schedulers

      - alert: ShoalProcessDown
        expr: 'up{job=~"shoal-.*"} == 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} ({{ $labels.job }}) does not answer. Look at its log, and start it again.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#is-it-up

      - alert: ShoalDiskFull
        expr: 'shoal_store_disk_usage > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The store {{ $labels.instance }} refuses writes, because its disk is full. Delete data, free space, or add stores.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#a-full-disk

      - alert: ShoalDiskFillsUp
        expr: 'tikv_store_size_bytes{type="available"} / ignoring (type) tikv_store_size_bytes{type="capacity"} < 0.2'
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Less than a fifth of the disk of {{ $labels.instance }} is free. Free space, or add stores.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#a-full-disk

      - alert: ShoalMemoryShort
        expr: 'tikv_server_memory_used_bytes / tikv_server_memory_quota_bytes > 0.85'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The store {{ $labels.instance }} is near its limit of memory and will refuse requests. Raise memory-usage-limit, or add stores.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/sizing.md#memory

      - alert: ShoalRefusesRequests
        expr: 'rate(tikv_scheduler_too_busy_total[5m]) > 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The store {{ $labels.instance }} refuses requests, because too much waits. Look for a slow disk, short memory or a hot region.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/sizing.md#memory

      - alert: ShoalTransactionsWait
        expr: 'avg_over_time(tikv_lock_manager_wait_table_status[5m]) > 5'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Transactions keep waiting for each other in the store {{ $labels.instance }}. `shoal ctl txn contention` names the keys.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/troubleshooting.md#slow-transactions

      - alert: ShoalStoreStuck
        expr: 'shoal_server_stuck_seconds > 0'
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: 'The store {{ $labels.instance }} answers no request. Save its log, kill it, and start it again.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#a-store-that-is-stuck

      - alert: ShoalSlowDisk
        expr: 'histogram_quantile(0.99, sum by (instance, le) (rate(tikv_raftstore_append_log_duration_seconds_bucket[5m]))) > 0.1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Writes to the log of {{ $labels.instance }} take over 100 ms. Look for other programs that use its disk, or drain the store and replace the disk.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#what-to-watch

      - alert: ShoalDamagedData
        expr: 'increase(shoal_raftstore_damaged_replicas_total[1h]) > 0'
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: 'The store {{ $labels.instance }} found damaged data and rebuilds it from other stores. Check its disk.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#damaged-data

      - alert: ShoalReplicasDiffer
        expr: 'increase(shoal_raftstore_replica_differences_total[1h]) > 0'
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: 'A replica on {{ $labels.instance }} differs from its leader''s. `shoal ctl consistency-check --all` says which one is wrong.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#replicas-that-differ

      - alert: ShoalLogDropsLines
        expr: 'increase(shoal_log_dropped_lines_total[1h]) > 0'
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: 'The log of {{ $labels.instance }} drops lines. Check the disk of the log file, or the reader of standard error.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/troubleshooting.md#logs

      - alert: ShoalAuditFails
        expr: 'increase(shoal_audit_write_failures_total[1h]) > 0'
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: 'The audit trail of {{ $labels.instance }} cannot be written. Its log has the error and the records.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/audit.md#when-the-trail-cannot-be-written

      - alert: ShoalNextStartFails
        expr: 'shoal_next_start_fails > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} could not start again. Keep it running: its log names the file to repair.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/encryption.md#the-check-of-the-next-start

      - alert: ShoalCertificateExpires
        expr: 'shoal_certificate_expiring > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The certificate of {{ $labels.instance }}, or its authority, expires soon. Replace the files; no restart is needed.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/tls.md#replace-certificates

      - alert: ShoalSchedulerSpace
        expr: 'pd_server_etcd_state{type="noSpace"} > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The etcd of the scheduler {{ $labels.instance }} has used up its quota. See what else writes to it, and run `shoal ctl member defrag`.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/recovery.md#space-of-the-schedulers-etcd

      - alert: ShoalTimestampsAhead
        expr: 'max(pd_cluster_tso_gap_millionseconds) > 30000'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Timestamps are more than 30 s ahead of the clock of the leading scheduler. Check the clocks of all schedulers.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#what-to-watch

      - alert: ShoalKeyspaceFillsUp
        expr: 'shoal_keyspace_size_bytes / shoal_keyspace_quota_bytes > 0.9'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The keyspace {{ $labels.keyspace }} has used over 90 % of its quota, and refuses writes at 100 %. Delete keys, or run `shoal ctl keyspace limit`.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/quotas.md#space

      - alert: ShoalOldVersionsStay
        expr: 'max(pd_cluster_tso) / 1000 - max(tikv_gcworker_autogc_safe_point > 0) / 262144000 > 86400'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'Old versions of a day and more are kept. `shoal ctl gc` says which service or transaction holds them.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#what-to-watch

      - alert: ShoalNobodyCollects
        expr: 'max(shoal_gc_client_silence_seconds) > 86400'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The client that collects old versions has not called for a day. `shoal ctl gc` names it, and `shoal ctl gc resume` lets the scheduler collect.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/monitoring.md#what-to-watch

      - alert: ShoalFeedsBehind
        expr: 'tikv_cdc_min_resolved_ts_lag > 60000'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A change feed of {{ $labels.instance }} is more than a minute behind. The dashboard names its client, and the lock that holds it back.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/use/changes.md#limits

      - alert: ShoalConsumerBehind
        expr: 'max by (keyspace, consumer) (shoal_consumer_lag_seconds / shoal_consumer_hold_seconds) > 0.5'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The consumer {{ $labels.consumer }} in the keyspace "{{ $labels.keyspace }}" has used more than half of its hold, and loses changes when the hold ends. Start its program, or run `shoal ctl consumer delete`.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/use/consumers.md#when-a-consumer-falls-behind

      - alert: ShoalLeasesOverdue
        expr: 'max(shoal_leases_overdue_seconds) > 60'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Leases or keys with a TTL do not expire in time, so dead programs may keep their locks. `shoal ctl health` names the keyspace.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/use/leases.md#when-leases-are-overdue

      - alert: ShoalBackupOld
        expr: 'max(shoal_backups_overdue) > 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A schedule has had no good backup for one and a half intervals. `shoal ctl health` names it, and its last error.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/backup.md#when-backups-stop

      - alert: ShoalLogBackupBehind
        expr: 'max(shoal_log_backup_lag_seconds) > 300 or max(shoal_log_backups_with_gap) > 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '`shoal ctl backup --log` has stopped, is behind or has a gap. `shoal ctl health` shows which, and what to do.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/backup.md#when-backups-stop

      - alert: ShoalStandbyBehind
        expr: 'max(shoal_standby_lag_seconds) > 300 or max(shoal_standby_stalled) > 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The standby is behind its source, has no follower, or its follower fails. `shoal ctl health` shows which, and what to do.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/operate/standby.md#when-a-standby-is-behind

      - alert: ShoalGatewayCutOff
        expr: 'shoal_http_grants_age_seconds > 60'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The HTTP gateway {{ $labels.instance }} cannot read grants and tokens from the schedulers. With TLS it stops serving after five minutes. Its log has the reason.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/use/http.md#operation

      - alert: ShoalGatewayFails
        expr: 'sum by (instance) (rate(shoal_http_requests_total{code=~"5.."}[5m])) > 0.05 * sum by (instance) (rate(shoal_http_requests_total[5m]))'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The HTTP gateway {{ $labels.instance }} answers more than 5 % of its requests with 503 or 504. `shoal ctl health` shows the state of the cluster.'
          runbook_url: https://github.com/shoal-kv/shoal/blob/main/docs/use/http.md#errors-and-limits
