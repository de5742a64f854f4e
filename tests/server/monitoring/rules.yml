# promtool tests for what test_monitoring.py cannot show: the real durations, and near misses. One sample per minute.
rule_files: [../../../packaging/monitoring/alerts.yml]
tests:
  - name: routine events and other programs never alert
    interval: 1m
    input_series:
      - {series: 'oxkeeper_build_info{instance="a"}', values: 1x20}
      - {series: 'oxkeeper_build_info{instance="b"}', values: 1x20}
      # A restart and an election.
      - {series: 'up{job="oxkeeper"}', values: 1 0 0 1x17}
      - {series: 'oxkeeper_has_leader{instance="a"}', values: 1 0 1x18}
      - {series: 'quorum_size{instance="a"}', values: 3x20}
      - {series: 'synced_followers{instance="a"}', values: 2 1 1 1 2x16}
      - {series: 'oxkeeper_follower_lag_seconds{instance="a"}', values: 0 5 0.9x18}
      # Autopurge catches up with a burst.
      - {series: oxkeeper_disk_full, values: 0 1 0x18}
      # One slow fsync on an idle server.
      - {series: 'oxkeeper_fsync_duration_seconds_bucket{le="0.25"}', values: 0x20}
      - {series: 'oxkeeper_fsync_duration_seconds_bucket{le="1"}', values: 0x5 1x14}
      - {series: 'oxkeeper_fsync_duration_seconds_bucket{le="+Inf"}', values: 0x5 1x14}
      # 5% of many sessions expire, and all of a few.
      - {series: 'stale_sessions_expired{instance="a"}', values: 0+100x20}
      - {series: 'global_sessions{instance="a"}', values: 10000x20}
      - {series: 'stale_sessions_expired{instance="b"}', values: 0x5 5x14}
      - {series: 'global_sessions{instance="b"}', values: 5x5 0x14}
      - {series: 'oxkeeper_certificate_expiry_timestamp_seconds', values: 1296000x20} # 15 days
      - {series: 'process_open_fds{instance="a"}', values: 560x20}
      - {series: 'process_max_fds{instance="a"}', values: 1024x20}
      - {series: oxkeeper_backup_safe_timestamp_seconds, values: -240+60x20} # four minutes behind
      - {series: 'up{job="other"}', values: 0x20}
      - {series: 'process_open_fds{job="other"}', values: 1000x20}
      - {series: 'process_max_fds{job="other"}', values: 1024x20}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}

  - name: lasting faults alert within five minutes
    interval: 1m
    input_series:
      - {series: 'up{job="default/zoo-oxkeeper"}', values: 0x5}
      - {series: oxkeeper_build_info, values: 1x5}
      - {series: oxkeeper_has_leader, values: 0x5}
      - {series: quorum_size, values: 5x5}
      - {series: synced_followers, values: 3x5}
      - {series: oxkeeper_follower_lag_seconds, values: 1.1x5}
      - {series: oxkeeper_fsync_in_progress_seconds, values: 2+60x5}
      - {series: stale_sessions_expired, values: 0x2 1100x2}
      - {series: global_sessions, values: 10000x5}
      - {series: oxkeeper_snapshot_failures_total, values: 0 1x4}
      - {series: oxkeeper_foreign_messages_total, values: 0+1x5}
      - {series: oxkeeper_divergences_total, values: 0 1x4}
      - {series: oxkeeper_replaced_copies_total, values: 0 1x4}
      - {series: oxkeeper_possible_losses_total, values: 0 1x4}
      - {series: process_open_fds, values: 570x5}
      - {series: process_max_fds, values: 1024x5}
      - {series: oxkeeper_certificate_expiry_timestamp_seconds, values: -1x5} # already expired
      - {series: oxkeeper_damaged_files, values: 1x5}
      - {series: oxkeeper_recovery_digest_mismatch, values: 1x5}
      - {series: oxkeeper_disk_full, values: 1x5}
      - {series: 'oxkeeper_memory_used_bytes{part="tree"}', values: 50x5}
      - {series: 'oxkeeper_memory_used_bytes{part="watches"}', values: 31x5}
      - {series: oxkeeper_memory_budget_bytes, values: 100x5}
      - {series: oxkeeper_backup_safe_timestamp_seconds, values: -120x5}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 18}]}
