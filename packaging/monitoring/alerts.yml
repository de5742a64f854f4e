# Prometheus alert rules for Oxkeeper. docs/guide/monitoring.md explains each alert.
# They assume a scrape interval of at most one minute.
groups:
  - name: oxkeeper
    rules:
      # The only rule that depends on the job's name.
      - alert: OxkeeperServerDown
        expr: up{job=~".*(oxkeeper|zookeeper).*"} == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: Check that the server runs and that its HTTP port is reachable.

      - alert: OxkeeperNoLeader
        expr: oxkeeper_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader and accepts no writes"
          description: Check that a majority of voters is up and that the quorum and election ports are reachable.

      - alert: OxkeeperFollowerMissing
        expr: quorum_size - 1 - synced_followers > 0 and on (job, instance) oxkeeper_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} voter(s) do not follow the leader {{ $labels.instance }}"
          description: The ensemble tolerates fewer failures. Do not restart another server.

      - alert: OxkeeperFollowerLagging
        expr: oxkeeper_follower_lag_seconds > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.server }} is {{ $value | humanizeDuration }} behind the leader {{ $labels.instance }}"
          description: Check the follower's disk, CPU and network.

      - alert: OxkeeperMemberLagging
        expr: oxkeeper_lagging == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than syncLimit behind, and sends its clients elsewhere"
          description: Check its disk, CPU and network. Do not restart another server.

      # A hung fsync never reaches the histogram. The window is shorter than `for`, so one outlier on an idle server does not alert.
      - alert: OxkeeperSlowDisk
        expr: |
          oxkeeper_fsync_in_progress_seconds > 1
          or histogram_quantile(0.99, rate(oxkeeper_fsync_duration_seconds_bucket[4m])) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Syncing the transaction log takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: Check the device that holds dataLogDir for errors, throttling and other writers.

      - alert: OxkeeperMassSessionExpiry
        expr: |
          increase(stale_sessions_expired[5m]) > clamp_min(0.1 * max_over_time(global_sessions[5m]), 10)
          and on (job, instance) oxkeeper_build_info
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} expired {{ $value | printf "%.0f" }} sessions in five minutes'
          description: Their ephemeral nodes and locks are gone. Look for a network fault, or for paused or killed clients.

      - alert: OxkeeperDiskFull
        expr: oxkeeper_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no disk space for more data"
          description: Creates and updates fail once a majority is full. Run oxkeeper cleanup, remove other files or grow the volume.

      - alert: OxkeeperMemoryLow
        expr: sum without (part) (oxkeeper_memory_used_bytes) > 0.8 * (oxkeeper_memory_budget_bytes > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 80% of its memory budget"
          description: Creates fail once a majority has used it up. Delete nodes, or raise the memory limit.

      - alert: OxkeeperSnapshotsFailing
        expr: increase(oxkeeper_snapshot_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to write a snapshot in the last hour"
          description: Check the free space and permissions of dataDir. The server log has the error.

      # Clients are refused well below the limit: storage and peers reserve up to 320 descriptors, but at most half of them.
      # Keep the factor below 0.85, because the HTTP ports reserve some more.
      - alert: OxkeeperDescriptorsLow
        expr: |
          process_open_fds > 0.8 * (process_max_fds - clamp_max(process_max_fds / 2, 320))
          and on (job, instance) oxkeeper_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} open descriptors and will soon refuse clients"
          description: Find the client that leaks connections, or raise the open file limit.

      - alert: OxkeeperCertificateExpiring
        expr: oxkeeper_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.port }} port's certificate on {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: Renew it, and restart the server unless it reloads certificates.

      - alert: OxkeeperDataDamaged
        expr: oxkeeper_degraded == 1 or oxkeeper_damaged_files > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has corrupt or missing data files"
          description: The server log names them. Check the disk, and any job that deletes files.

      - alert: OxkeeperForeignHistory
        expr: increase(oxkeeper_foreign_messages_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and one of its peers hold different histories"
          description: One of them has the wrong data volume or membership, and stays out. The server log names it.

      - alert: OxkeeperDigestMismatch
        expr: oxkeeper_recovery_digest_mismatch == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} started from data that does not match its digests"
          description: Writes may be missing. Compare the servers with `oxkeeper hash`.

      - alert: OxkeeperDiverged
        expr: increase(oxkeeper_divergences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The tree of {{ $labels.instance }} differed from its quorum's in the last hour"
          description: The server repairs itself, but its clients may have read wrong data. The server log has the cause.

      - alert: OxkeeperPossibleDataLoss
        expr: increase(oxkeeper_possible_losses_total[1h]) > 0 or (oxkeeper_possible_losses_total > 0 unless oxkeeper_possible_losses_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that a quorum has lost or given up data"
          description: The newest acknowledged writes may be missing. The server log has the last zxid that was kept.

      - alert: OxkeeperDataReplaced
        expr: increase(oxkeeper_replaced_copies_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The leader replaced data on {{ $labels.instance }} that may have been committed"
          description: A copy is in a replaced-* directory, which the server log names. Inspect it, then delete it.

      # From `oxkeeper backup --metrics-file`. Unlike oxkeeper_backup_lag_seconds, this grows while the backup is stopped.
      - alert: OxkeeperBackupLagging
        expr: time() - oxkeeper_backup_safe_timestamp_seconds > 5 * 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The archive {{ $labels.archive }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: Run `oxkeeper backup --status` on the archive, and read the backup's log.
