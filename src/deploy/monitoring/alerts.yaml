# Prometheus alert rules for Keelson. They apply to the jobs whose name contains "keelson". The members of one cluster
# must have the same job and namespace labels, and no other cluster may have both.
groups:
  - name: keelson-availability
    rules:
      # If all scrapes fail, the cluster may be healthy. If a majority of the members have lost their data, recover
      # from quorum loss.
      - alert: KeelsonNoLeader
        expr: |
          count by (namespace, job) (up{job=~".*keelson.*"})
          unless max by (namespace, job) (etcd_server_has_leader{job=~".*keelson.*"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No member of {{ $labels.job }} reports a leader.
          description: Writes are failing, or the members cannot be scraped. Start the stopped members, or fix the network between them.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonnoleader

      # The job name must contain "keelson". With Helm, check that Prometheus selects the ServiceMonitor.
      - alert: KeelsonMetricsMissing
        expr: |
          absent(up{job=~".*keelson.*"})
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no Keelson targets.
          description: No other alert can fire. Check that the members exist, and check the scrape configuration.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonmetricsmissing

      # If the disk is lost, start the member with an empty disk and the same name.
      - alert: KeelsonMemberDown
        expr: |
          up{job=~".*keelson.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.instance }} cannot be scraped.
          description: Check that the machine and the process are running, and check the member's log.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonmemberdown

      # If they are running, check the peer port and DNS, and search their logs for rejected connections.
      - alert: KeelsonVotersUnreachable
        expr: |
          max by (namespace, job) (
            keelson_cluster_voters{job=~".*keelson.*"} - keelson_cluster_reachable_voters{job=~".*keelson.*"}
          ) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader of {{ $labels.job }} cannot reach {{ $value }} of the voting members.
          description: Run keelson status to identify them. Start them, or fix the network.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonvotersunreachable

      - alert: KeelsonNoRedundancy
        expr: |
          max by (namespace, job) (
            keelson_cluster_reachable_voters{job=~".*keelson.*"}
            <= floor((keelson_cluster_voters{job=~".*keelson.*"} > 1) / 2) + 1
          )
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} will lose quorum if another member fails."
          description: Only {{ $value }} voting members are reachable. Do not restart them until the others have recovered.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonnoredundancy

      - alert: KeelsonLeaderChurn
        expr: |
          max by (namespace, job) (increase(etcd_server_leader_changes_seen_total{job=~".*keelson.*"}[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader of {{ $labels.job }} changes frequently.
          description: Writes pause during each election. Check for a slow disk, CPU throttling or packet loss.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonleaderchurn

      - alert: KeelsonWritesStalled
        expr: |
          max without (cause) (keelson_write_stall_seconds{job=~".*keelson.*"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Writes on {{ $labels.instance }} are stalled.
          description: Run keelson status for the cause. Check the member's disk.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonwritesstalled

  - name: keelson-conditions
    rules:
      # Conditions that have alerts of their own are left to those. The space condition fails before its alerts fire, so
      # it is reported here until one does.
      - alert: KeelsonConditionFailed
        expr: |
          max by (namespace, job, name) (
            keelson_condition{job=~".*keelson.*", state="failed", name!~"scrub|backup|standby|certificates|encryption"}
          ) == 1
          unless on (namespace, job, name) label_replace(
            ALERTS{job=~".*keelson.*", alertname=~"Keelson(Quota|Disk)AlmostFull", alertstate="firing"}, "name", "space", "", ""
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.name }} check of {{ $labels.job }} has failed.
          description: The cluster is not healthy. Run keelson doctor for the member, the cause and the fix.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonconditionfailed

      - alert: KeelsonConditionOverdue
        expr: |
          max by (namespace, job, name) (keelson_condition{job=~".*keelson.*", state="overdue"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.name }} check of {{ $labels.job }} has no recent result.
          description: A problem could go unnoticed. Run keelson doctor for the member and the cause.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonconditionoverdue

  - name: keelson-storage
    rules:
      # Every write waits for an fsync, which should take less than 10 ms. --wal-dir puts the log on a dedicated disk;
      # stop the member and move the log's files there first.
      - alert: KeelsonSlowDisk
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*keelson.*"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is slow.
          description: The p99 fsync latency of the Raft log is {{ $value | humanizeDuration }}. Use a faster disk, or move other load off it.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonslowdisk

      - alert: KeelsonQuotaAlmostFull
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job=~".*keelson.*"}
          / (etcd_server_quota_backend_bytes{job=~".*keelson.*"} > 0) > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The database of {{ $labels.instance }} is near its quota.
          description: Usage is {{ $value | humanizePercentage }}. Find unused keys with keelson space, delete them, and run keelson space compact now. Or raise --quota-backend-bytes.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonquotaalmostfull

      # Repairing a member requires free space for a second copy of the data.
      - alert: KeelsonDiskAlmostFull
        expr: |
          keelson_disk_free_bytes{job=~".*keelson.*"} / keelson_disk_size_bytes{job=~".*keelson.*"} < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.directory }} disk of {{ $labels.instance }} is almost full.
          description: "{{ $value | humanizePercentage }} is free. Free up disk space, or expand the volume."
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsondiskalmostfull

      - alert: KeelsonOutOfSpace
        expr: |
          max by (namespace, job) (keelson_read_only{job=~".*keelson.*", reason="nospace"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The NOSPACE alarm of {{ $labels.job }} is active.
          description: A database has reached its quota, or a disk is full. Run keelson status for the cause.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonoutofspace

      - alert: KeelsonDataCorrupt
        expr: |
          max by (namespace, job) (keelson_read_only{job=~".*keelson.*", reason="corrupt"}) == 1
        labels: { severity: critical }
        annotations:
          summary: The members of {{ $labels.job }} have inconsistent data.
          description: Writes are rejected. Find the member that differs with keelson ctl endpoint hashkv --cluster, keep a copy of its data directory, and replace it.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsondatacorrupt

      - alert: KeelsonDatabaseDamaged
        expr: |
          keelson_database_damaged{job=~".*keelson.*"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The database of {{ $labels.instance }} is damaged.
          description: It has not been repaired automatically. Check the disk, keep a copy of the data directory, and replace the member.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsondatabasedamaged

  - name: keelson-quotas
    rules:
      # Compaction does not help, because history does not count toward these limits.
      - alert: KeelsonTenantQuotaAlmostFull
        expr: |
          max by (namespace, job, limit) (
            keelson_quota_usage_ratio_max{job=~".*keelson.*", limit=~"bytes|keys|watches|leases"}
          ) >= 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A prefix or user of {{ $labels.job }} is near its {{ $labels.limit }} quota.
          description: Usage is {{ $value | humanizePercentage }}. Run keelson quota list for details.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsontenantquotaalmostfull

      - alert: KeelsonTenantThrottled
        expr: |
          sum by (namespace, job, limit) (rate(keelson_quota_refused_requests_total{job=~".*keelson.*"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Quotas of {{ $labels.job }} are rejecting requests ({{ $labels.limit }}).
          description: Run keelson quota list, or open Activity in the console, to see which client is throttled.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsontenantthrottled

  - name: keelson-backups
    rules:
      # With authentication, the destination label is the first 8 hex digits of the destination's SHA-256.
      - alert: KeelsonBackupOverdue
        expr: |
          max by (namespace, job, destination) (keelson_snapshot_overdue{job=~".*keelson.*"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no recent successful backup in destination {{ $labels.destination }}."
          description: Run keelson status, or open Backups in the console, for the cause.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonbackupoverdue

      # Each member reports an upper bound, so the lowest is the most accurate.
      - alert: KeelsonRecoveryPointTooOld
        expr: |
          min by (namespace, job, destination) (keelson_snapshot_recovery_point_age_seconds{job=~".*keelson.*"})
          > max by (namespace, job, destination) (keelson_snapshot_recovery_point_limit_seconds{job=~".*keelson.*"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A restore of {{ $labels.job }} from destination {{ $labels.destination }} would lose up to {{ $value | humanizeDuration }} of writes.
          description: Run keelson backup status. If it shows no error, uploads are too slow or hang.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonrecoverypointtooold

      - alert: KeelsonBackupFailing
        expr: |
          max by (namespace, job, destination) (keelson_snapshot_failing{job=~".*keelson.*"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Backups of {{ $labels.job }} to destination {{ $labels.destination }} are failing.
          description: Check the destination's credentials, free space and network. See the leader's log for the error.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonbackupfailing

      - alert: KeelsonBackupsNotScheduled
        expr: |
          max by (namespace, job) (etcd_server_has_leader{job=~".*keelson.*"}) == 1
          unless count by (namespace, job) (keelson_snapshot_overdue{job=~".*keelson.*"})
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.job }} has no backup schedule."
          description: If all volumes are lost, the data cannot be recovered. Configure a backup schedule.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonbackupsnotscheduled

  - name: keelson-standby
    rules:
      - alert: KeelsonStandbyNotFollowing
        expr: |
          max by (namespace, job) (keelson_condition{job=~".*keelson.*", name="standby", state="failed"}) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The standby {{ $labels.job }} is behind its source, has stopped following, or is misconfigured.
          description: Run keelson status for the cause. If the source was restored or replaced, the standby may have the only good copy.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonstandbynotfollowing

  - name: keelson-certificates
    rules:
      - alert: KeelsonCertificateExpiring
        expr: |
          keelson_certificate_expiry_days{job=~".*keelson.*"} < 21
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A {{ $labels.endpoint }} certificate of {{ $labels.instance }} expires in less than 21 days.
          description: Renew {{ $labels.file }}. No restart is needed.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsoncertificateexpiring

      - alert: KeelsonCertificateExpiryImminent
        expr: |
          keelson_certificate_expiry_days{job=~".*keelson.*"} < 3
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A {{ $labels.endpoint }} certificate of {{ $labels.instance }} expires in less than 3 days, or has expired.
          description: Renew {{ $labels.file }} now. New connections fail after it expires.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsoncertificateexpiryimminent

  - name: keelson-encryption
    rules:
      - alert: KeelsonEncryptionFailing
        expr: |
          keelson_encryption_failing{job=~".*keelson.*"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach its KMS, or has another error with encryption at rest."
          description: Run keelson status to see the error. Do not restart members while the KMS is unavailable.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonencryptionfailing

      - alert: KeelsonEncryptionIncomplete
        expr: |
          keelson_encryption_state{job=~".*keelson.*", state=~"waiting|encrypting|decrypting"} == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: Encryption at rest on {{ $labels.instance }} has been {{ $labels.state }} for 4 hours.
          description: Run keelson status to see the remaining steps.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonencryptionincomplete

  - name: keelson-managed
    rules:
      - alert: KeelsonBelowIntendedSize
        expr: |
          max by (namespace, job) (
            keelson_managed_intended_size{job=~".*keelson.*"} - keelson_cluster_voters{job=~".*keelson.*"}
            and etcd_server_is_leader{job=~".*keelson.*"} == 1
          ) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has fewer voting members than its intended size."
          description: "Missing voting members: {{ $value }}. Start the missing members, or run keelson scale."
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonbelowintendedsize

      - alert: KeelsonMemberWaiting
        expr: |
          max by (namespace, job, reason) (
            keelson_managed_waiting{job=~".*keelson.*", reason!~"missing-members|paused|removed"}
          ) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A member of {{ $labels.job }} is waiting ({{ $labels.reason }}).
          description: Run keelson managed status, or check the member's log, for the cause and the fix.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonmemberwaiting

      # If the volumes are not persistent, fix that first, because restarting a majority of the members would lose
      # data.
      - alert: KeelsonRepeatedRepairs
        expr: |
          sum by (namespace, job) (
            round(increase(keelson_managed_steps_total{job=~".*keelson.*", step="repair-started"}[6h]))
          ) >= 3
        labels: { severity: warning }
        annotations:
          summary: Members of {{ $labels.job }} were repaired {{ $value }} times in 6 hours.
          description: A disk may be failing, or a volume is not persistent. Run keelson managed status to see which member.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonrepeatedrepairs

      - alert: KeelsonPausedTooLong
        expr: |
          max by (namespace, job) (keelson_managed_paused{job=~".*keelson.*"}) == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: Automatic repair and scaling of {{ $labels.job }} have been paused for 4 hours.
          description: Members are not repaired while managed mode is paused. Run keelson managed resume.
          runbook_url: https://127.0.0.1:2379/ui/help/alerts#keelsonpausedtoolong
