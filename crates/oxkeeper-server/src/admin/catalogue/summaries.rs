//! Metrics that summarise a distribution of durations or sizes.

use super::Source::{Quantiles, QuantilesSet, Summary, SummarySet};
use super::{Metric, Scope, Scrape, metric};
use crate::observability::metrics::{self, IoMetrics, SummaryView};
use crate::util::lock::lock;
use oxkeeper_replica::distribution::Distribution;
use oxkeeper_replica::namespaces::NamespaceFigures;
use oxkeeper_tree::ChangeKind;

pub(super) const METRICS: &[Metric] = &[
    metric(
        "commit_commit_proc_req_queued",
        "Commits taken per batch.",
        Summary(|s| s.metrics.pipeline.apply_batch.view()),
    ),
    metric(
        "commit_process_time",
        "Time to apply a batch of commits in ms.",
        Summary(|s| s.metrics.pipeline.apply_batch_ms.view()),
    ),
    metric(
        "connection_token_deficit",
        "Tokens missing from the connection throttle.",
        Summary(|s| merged(s, |io| &io.requests.token_deficit)),
    ),
    metric(
        "dbinittime",
        "Time to recover the database in ms.",
        Summary(|s| s.metrics.core.startup_ms.view()),
    ),
    metric(
        "election_time",
        "Duration of a leader election in ms.",
        Summary(|s| s.metrics.peers.election_ms.view()),
    ),
    metric(
        "follower_sync_time",
        "Time for a follower to catch up in ms.",
        Summary(|s| s.metrics.quorum.follower_sync_ms.view()),
    ),
    metric(
        "fsynctime",
        "Time to sync the transaction log in ms.",
        Summary(|s| s.metrics.core.sync_ms.view()),
    ),
    metric(
        "inflight_diff_count",
        "Concurrent synchronisations from the log.",
        Summary(|s| s.metrics.quorum.diffs_in_flight.view()),
    ),
    metric(
        "inflight_snap_count",
        "Concurrent snapshot transfers.",
        Summary(|s| s.metrics.quorum.snapshots_in_flight.view()),
    ),
    metric(
        "leader_unavailable_time",
        "Time out of service before leading in ms.",
        Summary(|s| s.metrics.quorum.leader_unavailable_ms.view()),
    ),
    metric(
        "learner_request_processor_queue_size",
        "Requests waiting to be forwarded to the leader.",
        Summary(|s| s.metrics.pipeline.forward_batch.view()),
    ),
    metric(
        "node_changed_watch_count",
        "Watches fired per data change.",
        Summary(|s| watches(s, ChangeKind::DataChanged)),
    ),
    metric(
        "node_children_watch_count",
        "Watches fired per change of children.",
        Summary(|s| watches(s, ChangeKind::ChildrenChanged)),
    ),
    metric(
        "node_created_watch_count",
        "Watches fired per creation.",
        Summary(|s| watches(s, ChangeKind::Created)),
    ),
    metric(
        "node_deleted_watch_count",
        "Watches fired per deletion.",
        Summary(|s| watches(s, ChangeKind::Deleted)),
    ),
    metric(
        "observer_sync_time",
        "Time for an observer to catch up in ms.",
        Summary(|s| s.metrics.quorum.observer_sync_ms.view()),
    ),
    metric(
        "prep_process_time",
        "Time to prepare a request in ms.",
        Summary(|s| s.metrics.core.prep_ms.view()),
    ),
    metric(
        "prep_processor_queue_size",
        "Requests waiting for prep.",
        Summary(|s| s.metrics.pipeline.prep_batch.view()),
    ),
    metric(
        "proposal_process_time",
        "Time to pass a transaction to the log and the followers in ms.",
        Summary(|s| s.metrics.pipeline.propose_ms.view()),
    ),
    metric(
        "read_commit_proc_issued",
        "Reads served per batch.",
        Summary(|s| merged(s, |io| &io.requests.read_batch)),
    ),
    metric(
        "reads_after_write_in_session_queue",
        "Reads released by a commit, per connection.",
        Summary(|s| merged(s, |io| &io.requests.delayed_read_batch)),
    ),
    metric(
        "reads_issued_from_session_queue",
        "Same as reads_after_write_in_session_queue.",
        Summary(|s| merged(s, |io| &io.requests.delayed_read_batch)),
    ),
    metric(
        "requests_in_session_queue",
        "Writes in flight on a connection.",
        Summary(|s| merged(s, |io| &io.requests.connection_backlog)),
    ),
    metric(
        "restore_time",
        "Duration of a restore command in ms.",
        Summary(|s| s.metrics.admin.restore_ms.view()),
    ),
    metric(
        "snapshottime",
        "Time to write a snapshot in ms.",
        Summary(|s| s.metrics.core.snapshot_ms.view()),
    ),
    metric(
        "socket_closing_time",
        "Time to close a quorum socket in ms.",
        Summary(|s| s.metrics.quorum.socket_close_ms.view()),
    ),
    metric(
        "startup_snap_load_time",
        "Time to load the snapshot at start-up in ms.",
        Summary(|s| s.metrics.disk.snapshot_load_ms.view()),
    ),
    metric(
        "startup_txns_load_time",
        "Time to replay the log at start-up in ms.",
        Summary(|s| s.metrics.disk.replay_ms.view()),
    ),
    metric(
        "startup_txns_loaded",
        "Transactions replayed at start-up.",
        Summary(|s| s.metrics.disk.replayed.view()),
    ),
    metric(
        "sync_process_time",
        "Time to log a request in ms.",
        Summary(|s| s.metrics.disk.append_ms.view()),
    ),
    metric(
        "sync_processor_batch_size",
        "Transactions per log sync.",
        Summary(|s| s.metrics.core.batch_size.view()),
    ),
    metric(
        "sync_processor_queue_size",
        "Transactions waiting for the log.",
        Summary(|s| s.metrics.disk.queue_size.view()),
    ),
    metric(
        "time_waiting_empty_pool_in_commit_processor_read_ms",
        "Time that commits wait for reads.",
        Summary(|s| s.metrics.pipeline.lock_wait_ms.view()),
    ),
    metric(
        "unavailable_time",
        "Time out of service in ms.",
        Summary(|s| s.metrics.quorum.unavailable_ms.view()),
    ),
    metric(
        "write_batch_time_in_commit_processor",
        "Same as commit_process_time.",
        Summary(|s| s.metrics.pipeline.apply_batch_ms.view()),
    ),
    metric(
        "write_commit_proc_issued",
        "Same as commit_commit_proc_req_queued.",
        Summary(|s| s.metrics.pipeline.apply_batch.view()),
    ),
    metric(
        "write_commit_proc_req_queued",
        "Local writes waiting for a commit.",
        Summary(|s| s.metrics.pipeline.awaiting_commit.view()),
    ),
    metric(
        "close_session_prep_time",
        "Time to prepare a batch that closes a session in ms.",
        Quantiles(|s| s.metrics.pipeline.close_session_prep_ms.view()),
    ),
    metric(
        "commit_propagation_latency",
        "Time from a transaction to its commit's arrival in ms.",
        Quantiles(|s| s.metrics.pipeline.age_commit_received_ms.view()),
    ),
    metric(
        "jvm_pause_time_ms",
        "Pauses of the process or its host.",
        Quantiles(|s| s.metrics.stall_ms.view()),
    ),
    metric(
        "local_write_committed_time_ms",
        "Time from commit to processing, local writes.",
        Quantiles(|s| s.metrics.pipeline.local_committed_ms.view()),
    ),
    metric(
        "prep_processor_queue_time_ms",
        "Time that local writes wait for prep.",
        Quantiles(|s| s.metrics.pipeline.prep_queue_ms.view()),
    ),
    metric(
        "propagation_latency",
        "Time from creating a transaction to applying it in ms.",
        Quantiles(|s| s.metrics.pipeline.age_applied_ms.view()),
    ),
    metric(
        "proposal_ack_creation_latency",
        "Time from a transaction to its ACK in ms.",
        Quantiles(|s| s.metrics.pipeline.age_logged_ms.view()),
    ),
    metric(
        "proposal_latency",
        "Time from a transaction to its proposal's arrival in ms.",
        Quantiles(|s| s.metrics.pipeline.age_received_ms.view()),
    ),
    metric(
        "quorum_ack_latency",
        "Time from a proposal to a quorum of ACKs in ms.",
        Quantiles(|s| s.metrics.pipeline.age_quorum_ms.view()),
    ),
    metric(
        "read_commitproc_time_ms",
        "Time that reads wait for earlier writes.",
        Quantiles(|s| merged(s, |io| &io.requests.read_wait_ms)),
    ),
    metric(
        "read_final_proc_time_ms",
        "Time to serve a read.",
        Quantiles(|s| merged(s, |io| &io.requests.read_serve_ms)),
    ),
    metric(
        "readlatency",
        "Read latency in ms.",
        Quantiles(|s| merged(s, |io| &io.read_latency)),
    ),
    metric(
        "request_throttle_queue_time_ms",
        "Time that writes wait for admission.",
        Quantiles(|s| merged(s, |io| &io.requests.throttle_wait_ms)),
    ),
    metric(
        "server_write_committed_time_ms",
        "Time from commit to processing, remote writes.",
        Quantiles(|s| s.metrics.pipeline.remote_committed_ms.view()),
    ),
    metric(
        "sync_processor_queue_and_flush_time_ms",
        "Time from queueing to log sync.",
        Quantiles(|s| s.metrics.pipeline.log_ms.view()),
    ),
    metric(
        "sync_processor_queue_flush_time_ms",
        "Time to write and sync a batch.",
        Quantiles(|s| s.metrics.disk.flush_ms.view()),
    ),
    metric(
        "sync_processor_queue_time_ms",
        "Time spent waiting for the log.",
        Quantiles(|s| s.metrics.disk.queue_ms.view()),
    ),
    metric(
        "updatelatency",
        "Write latency in ms.",
        Quantiles(|s| merged(s, |io| &io.update_latency)),
    ),
    metric(
        "write_commitproc_time_ms",
        "Time that local writes wait for their commit.",
        Quantiles(|s| s.metrics.pipeline.commit_wait_ms.view()),
    ),
    metric(
        "write_final_proc_time_ms",
        "Time to apply a write.",
        Quantiles(|s| s.metrics.pipeline.apply_ms.view()),
    ),
    metric(
        "write_per_namespace",
        "Bytes per write.",
        SummarySet(write_sizes),
    ),
    metric(
        "read_per_namespace",
        "Bytes per read.",
        SummarySet(read_sizes),
    ),
    metric(
        "ack_latency",
        "Time from a proposal to a server's ACK in ms.",
        QuantilesSet(ack_latencies),
    )
    .only(Scope::Leader),
    metric(
        "om_proposal_process_time_ms",
        "Time that an observer master spends on a proposal.",
        Quantiles(|s| s.metrics.quorum.relay_proposal_ms.view()),
    ),
    metric(
        "om_commit_process_time_ms",
        "Time that an observer master takes to queue a commit for its observers.",
        Quantiles(|s| s.metrics.quorum.relay_commit_ms.view()),
    ),
    metric(
        "learner_handler_qp_size",
        "Packets queued for a learner.",
        SummarySet(|s, emit| {
            s.learners
                .iter()
                .for_each(|(id, learner)| emit(id, learner.queue_size.clone()))
        }),
    )
    .only(Scope::Leader),
    metric(
        "learner_handler_qp_time_ms",
        "Time that packets wait for a learner's socket.",
        QuantilesSet(|s, emit| {
            s.learners
                .iter()
                .for_each(|(id, learner)| emit(id, learner.queue_ms.clone()))
        }),
    )
    .only(Scope::Leader),
];

/// Merges the summaries of all I/O threads.
fn merged(scrape: &Scrape, field: fn(&IoMetrics) -> &metrics::Summary) -> SummaryView {
    scrape
        .metrics
        .io
        .iter()
        .fold(SummaryView::empty(), |all, io| all.merge(&field(io).view()))
}

/// The leader acknowledges its own proposals by logging them.
fn ack_latencies(scrape: &Scrape, emit: &mut dyn FnMut(&str, SummaryView)) {
    if let Some(ensemble) = &scrape.info.ensemble {
        emit(
            &ensemble.my_id.0.to_string(),
            scrape.metrics.pipeline.log_ms.view(),
        );
    }
    scrape
        .followers()
        .for_each(|(id, follower)| emit(id, follower.ack_ms.clone()));
}

fn watches(scrape: &Scrape, kind: ChangeKind) -> SummaryView {
    let events = &scrape.snapshot.core.counters.watch_events;
    let fired = match kind {
        ChangeKind::Created => events.created,
        ChangeKind::Deleted => events.deleted,
        ChangeKind::DataChanged => events.data_changed,
        ChangeKind::ChildrenChanged => events.children_changed,
    };
    let table = scrape.reporter.watches();
    SummaryView::from_parts(
        fired.times,
        fired.watchers,
        fired.watchers_min,
        fired.watchers_max,
        table.fan_out(kind),
    )
}

fn write_sizes(scrape: &Scrape, emit: &mut dyn FnMut(&str, SummaryView)) {
    for (key, bytes) in &scrape.snapshot.core.writes {
        emit(
            key,
            sizes(
                bytes,
                scrape
                    .writes
                    .namespaces
                    .sizes(key)
                    .unwrap_or(&Distribution::default()),
            ),
        );
    }
}

fn read_sizes(scrape: &Scrape, emit: &mut dyn FnMut(&str, SummaryView)) {
    // Copies, because an I/O thread holds its lock for a whole batch of requests.
    let threads: Vec<_> = scrape
        .metrics
        .io
        .iter()
        .map(|io| lock(&io.reads).clone())
        .collect();
    for (key, bytes) in &scrape.snapshot.reads {
        let mut merged = Distribution::default();
        threads
            .iter()
            .filter_map(|reads| reads.sizes(key))
            .for_each(|values| merged.merge(values));
        emit(key, sizes(bytes, &merged));
    }
}

fn sizes(bytes: &NamespaceFigures, values: &Distribution) -> SummaryView {
    SummaryView::from_parts(bytes.count, bytes.sum, bytes.min, bytes.max, values)
}
