//! Metrics that count events since start-up.

use super::Source::{Counter, CounterSet};
use super::{Format, Metric, Scope, metric};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;

pub(super) const METRICS: &[Metric] = &[
    metric(
        "audit_lines_dropped",
        "Audit records that could not be written (Oxkeeper only).",
        Counter(|s| s.metrics.audit_lines_dropped.load(Relaxed)),
    )
    .only(Scope::Audited)
    .only_in(Format::Mntr),
    metric(
        "bytes_received_count",
        "Bytes received from clients.",
        Counter(|s| s.metrics.total(|io| &io.bytes_received)),
    ),
    metric(
        "cnxn_closed_without_zk_server_running",
        "TLS connections dropped early while not serving.",
        Counter(|s| s.metrics.total(|io| &io.requests.closed_not_serving)),
    ),
    metric(
        "commit_count",
        "Commits issued as leader.",
        Counter(|s| s.metrics.peers.commits.load(Relaxed)),
    ),
    metric(
        "connection_drop_count",
        "Connections that clients dropped without closing a session.",
        Counter(|s| s.metrics.total(|io| &io.connections_dropped)),
    ),
    metric(
        "connection_rejected",
        "Connections refused by a limit or the throttle.",
        Counter(|s| s.metrics.total(|io| &io.connections_rejected)),
    ),
    metric(
        "connection_request_count",
        "Connect requests.",
        Counter(|s| s.metrics.total(|io| &io.connect_requests)),
    ),
    metric(
        "connection_revalidate_count",
        "Requests to resume a session.",
        Counter(|s| s.metrics.total(|io| &io.requests.resume_requests)),
    ),
    metric(
        "diff_count",
        "Learners synchronised from the log.",
        Counter(|s| s.metrics.peers.diffs.load(Relaxed)),
    ),
    metric(
        "digest_mismatches_count",
        "Tree digest mismatches.",
        Counter(|s| s.snapshot.tree.digest_mismatches),
    ),
    metric(
        "ensemble_auth_fail",
        "Ensemble name checks that failed.",
        Counter(|s| s.metrics.total(|io| &io.requests.ensemble_auth_failed)),
    ),
    metric(
        "ensemble_auth_skip",
        "Ensemble name checks that were skipped.",
        Counter(|s| s.metrics.total(|io| &io.requests.ensemble_auth_skipped)),
    ),
    metric(
        "ensemble_auth_success",
        "Ensemble name checks that passed.",
        Counter(|s| s.metrics.total(|io| &io.requests.ensemble_auth_passed)),
    ),
    metric(
        "insecure_admin_count",
        "Plaintext connections to a unified admin port.",
        Counter(|s| s.metrics.admin.insecure_connections.load(Relaxed)),
    ),
    metric(
        "large_requests_rejected",
        "Requests refused by largeRequestMaxBytes.",
        Counter(|s| s.metrics.total(|io| &io.large_requests_rejected)),
    ),
    metric(
        "learner_commit_received_count",
        "Commits received from the leader.",
        Counter(|s| s.metrics.peers.commits_received.load(Relaxed)),
    ),
    metric(
        "learner_proposal_received_count",
        "Proposals received from the leader.",
        Counter(|s| s.metrics.peers.proposals_received.load(Relaxed)),
    ),
    metric(
        "looking_count",
        "Leader elections entered.",
        Counter(|s| s.metrics.peers.looking.load(Relaxed)),
    ),
    metric(
        "outstanding_changes_queued",
        "Transactions prepared.",
        Counter(|s| s.snapshot.core.counters.prepared),
    ),
    metric(
        "outstanding_changes_removed",
        "Transactions prepared here and applied.",
        Counter(|s| s.metrics.pipeline.changes_removed.load(Relaxed)),
    ),
    metric(
        "prep_processor_request_queued",
        "Requests that entered prep.",
        Counter(|s| s.snapshot.core.counters.prepared),
    ),
    metric(
        "proposal_count",
        "Proposals issued as leader.",
        Counter(|s| s.metrics.peers.proposals.load(Relaxed)),
    ),
    metric(
        "quit_leading_due_to_disloyal_voter",
        "Leaderships abandoned after a voter left.",
        Counter(|s| s.metrics.quorum.abandoned_by_voter.load(Relaxed)),
    ),
    metric(
        "request_commit_queued",
        "Commits processed in an ensemble.",
        Counter(|s| s.metrics.pipeline.committed.load(Relaxed)),
    ),
    metric(
        "request_throttle_wait_count",
        "Waits caused by request_throttle_max_requests.",
        Counter(|s| s.metrics.total(|io| &io.throttle_waits)),
    ),
    metric(
        "response_bytes",
        "Bytes of responses.",
        Counter(|s| s.metrics.total(|io| &io.response_bytes)),
    ),
    metric(
        "restore_error_count",
        "Failed restore commands.",
        Counter(|s| s.metrics.admin.restore_errors.load(Relaxed)),
    ),
    metric(
        "restore_rate_limited_count",
        "Rate-limited restore commands.",
        Counter(|s| s.metrics.admin.restore_rate_limited.load(Relaxed)),
    ),
    metric(
        "revalidate_count",
        "Sessions revalidated for learners.",
        Counter(|s| s.metrics.quorum.revalidations.load(Relaxed)),
    ),
    metric(
        "sessionless_connections_expired",
        "Connections that sent no handshake in time.",
        Counter(|s| s.metrics.total(|io| &io.handshakes_expired)),
    ),
    metric(
        "snap_count",
        "Learners synchronised with a snapshot.",
        Counter(|s| s.metrics.peers.snapshots.load(Relaxed)),
    ),
    metric(
        "snapshot_error_count",
        "Failed snapshot commands and background snapshots.",
        Counter(|s| {
            s.metrics.admin.snapshot_errors.load(Relaxed)
                + s.metrics.core.snapshot_errors.load(Relaxed)
        }),
    ),
    metric(
        "snapshot_rate_limited_count",
        "Rate-limited snapshot commands.",
        Counter(|s| s.metrics.admin.snapshot_rate_limited.load(Relaxed)),
    ),
    metric(
        "stale_replies",
        "Responses ready only after a disconnect or the session timeout.",
        Counter(|s| {
            s.metrics.total(|io| &io.stale_replies) + s.metrics.core.stale_replies.load(Relaxed)
        }),
    ),
    metric(
        "stale_requests",
        "Stale requests processed.",
        Counter(|s| s.metrics.total(|io| &io.stale_requests)),
    ),
    metric(
        "stale_requests_dropped",
        "Stale requests dropped.",
        Counter(|s| s.metrics.total(|io| &io.stale_requests_dropped)),
    ),
    metric(
        "stale_sessions_expired",
        "Sessions expired.",
        Counter(|s| s.snapshot.core.counters.sessions_expired),
    ),
    metric(
        "sync_processor_request_queued",
        "Transactions queued for the log.",
        Counter(|s| s.metrics.pipeline.logged.load(Relaxed)),
    ),
    metric(
        "throttled_ops",
        "Requests failed by throttled_op_wait_time.",
        Counter(|s| s.metrics.total(|io| &io.throttled_ops)),
    ),
    metric(
        "tls_handshake_exceeded",
        "Connections refused by the TLS handshake limit.",
        Counter(|s| s.metrics.total(|io| &io.tls_exceeded)),
    ),
    metric(
        "ttl_node_created_count",
        "TTL nodes created (from ZooKeeper 3.10).",
        Counter(|s| s.writes.ttl_nodes_created),
    ),
    metric(
        "ttl_node_deleted_count",
        "TTL nodes deleted or expired (from ZooKeeper 3.10).",
        Counter(|s| s.writes.ttl_nodes_deleted),
    ),
    metric(
        "unsuccessful_handshake",
        "Failed TLS handshakes.",
        Counter(|s| {
            s.metrics.total(|io| &io.tls_failed) + s.metrics.admin.failed_handshakes.load(Relaxed)
        }),
    ),
    metric(
        "watch_bytes",
        "Bytes of watch events.",
        Counter(|s| s.snapshot.core.counters.watch_events.bytes),
    ),
    metric(
        "quota_exceeded_error_per_namespace",
        "Writes refused by a hard quota.",
        CounterSet(|s, emit| {
            s.snapshot
                .quota_refusals
                .iter()
                .for_each(|(key, count)| emit(key, *count))
        }),
    ),
];
