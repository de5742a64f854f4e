//! Metrics that follow Prometheus's conventions and are reported only there: Oxkeeper's own and the
//! standard `process_*`.

use super::Source::{
    Counter, FloatCounter, FloatGauge, FloatGaugeSet, Gauge, GaugeSet, Histogram, HistogramSet,
};
use super::{Format, Metric, Scope, Scrape, Source};
use crate::admin::text::mode_name;
use crate::observability::metrics::groups::STAGES;
use crate::observability::metrics::histogram::HistogramView;
use crate::observability::metrics::wait::Wait;
use crate::observability::process::ProcessUsage;
use crate::shared::member_history::MemberHistory;
use crate::shared::memory::Use;
use crate::util::lock::lock;
use oxkeeper_machine::descriptors;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::OpCode;

const fn metric(name: &'static str, help: &'static str, source: Source) -> Metric {
    super::metric(name, help, source).only_in(Format::Prometheus)
}

pub(super) const METRICS: &[Metric] = &[
    metric(
        "oxkeeper_build_info",
        "Always 1.",
        GaugeSet(|_, emit| emit(env!("CARGO_PKG_VERSION"), 1)),
    )
    .by("version"),
    metric(
        "oxkeeper_role",
        "1 for the current role, 0 for the others.",
        GaugeSet(roles),
    )
    .by("role"),
    metric(
        "oxkeeper_serving",
        "1 while clients are admitted.",
        Gauge(|s| s.reporter.is_serving().into()),
    ),
    metric(
        "oxkeeper_has_leader",
        "1 while standalone, leading or in sync with a leader.",
        Gauge(|s| (!matches!(s.role(), Mode::Looking | Mode::ReadOnly)).into()),
    ),
    metric(
        "oxkeeper_request_duration_seconds",
        "Time from reading a request to queueing its response.",
        HistogramSet(durations),
    )
    .by("op"),
    metric(
        "oxkeeper_request_stage_duration_seconds",
        "Time that writes, syncs and connect requests spend in each stage.",
        HistogramSet(stages),
    )
    .by("stage"),
    metric(
        "oxkeeper_slow_requests_total",
        "Requests that reached slowRequestThresholdMs.",
        Counter(|s| s.metrics.slow_log.total()),
    ),
    metric(
        "oxkeeper_fsync_duration_seconds",
        "Time to sync the transaction log.",
        Histogram(|s| HistogramView::of([&s.metrics.disk.fsync])),
    ),
    metric(
        "oxkeeper_fsync_in_progress_seconds",
        "Age of the running log write and sync, or 0.",
        FloatGauge(|s| s.metrics.disk.busy_micros() as f64 / 1e6),
    ),
    metric(
        "oxkeeper_follower_lag_transactions",
        "Proposals that a synced follower has not acknowledged.",
        GaugeSet(|s, emit| {
            s.followers()
                .for_each(|(id, follower)| emit(id, follower.lag_transactions as i64))
        }),
    )
    .by("server")
    .only(Scope::Leader),
    metric(
        "oxkeeper_follower_lag_seconds",
        "Age of a synced follower's oldest unacknowledged proposal, or 0.",
        FloatGaugeSet(|s, emit| {
            s.followers()
                .for_each(|(id, follower)| emit(id, follower.lag_micros as f64 / 1e6))
        }),
    )
    .by("server")
    .only(Scope::Leader),
    metric(
        "oxkeeper_lagging",
        "1 while this server admits no clients, because it is more than syncLimit behind.",
        Gauge(|s| s.reporter.serving.is_lagging().into()),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_leader_changes_total",
        "Times that this server lost its leader or leadership: kept if its clients stayed \
         connected, otherwise why not.",
        Source::CounterSet(|s, emit| s.metrics.quorum.failovers.by_result(emit)),
    )
    .by("result")
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_leader_transfers_total",
        "Leader transfers by their result on this server: completed, cancelled, disconnected or \
         refused.",
        Source::CounterSet(|s, emit| s.metrics.quorum.transfers.by_result(emit)),
    )
    .by("result")
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_snapshot_failures_total",
        "Background snapshots that failed.",
        Counter(|s| s.metrics.core.snapshot_errors.load(Relaxed)),
    ),
    metric(
        "oxkeeper_disk_full",
        "1 while this server has no disk space for more data.",
        Gauge(|s| s.reporter.core.space.is_full().into()),
    ),
    metric(
        "oxkeeper_disk_free_bytes",
        "Free space on the volume of dataDir or dataLogDir, without the server's reserve.",
        GaugeSet(|s, emit| {
            lock(&s.reporter.core.space.free)
                .iter()
                .for_each(|(dir, free)| emit(dir, *free as i64))
        }),
    )
    .by("dir"),
    metric(
        "oxkeeper_memory_budget_bytes",
        "The share of the memory limit beyond which the tree does not grow, or 0 without a limit.",
        Gauge(|s| {
            s.reporter
                .core
                .memory
                .limit()
                .map_or(0, |limit| limit.budget() as i64)
        }),
    ),
    metric(
        "oxkeeper_memory_used_bytes",
        "What counts against that budget: the tree, watches and connections.",
        GaugeSet(|s, emit| {
            s.reporter
                .core
                .memory
                .uses()
                .into_iter()
                .for_each(|(part, bytes)| emit(part, bytes as i64))
        }),
    )
    .by("part"),
    metric(
        "oxkeeper_memory_ledger_bytes",
        "All memory that the server accounts for, by use: data, writes, buffers, snapshots and caches.",
        GaugeSet(|s, emit| {
            for by in Use::ALL {
                emit(by.label(), s.reporter.core.memory.ledger.used_by(by) as i64);
            }
        }),
    )
    .by("use"),
    metric(
        "oxkeeper_memory_buffered_bytes",
        "Unfinished requests and unread responses of all connections.",
        Gauge(|s| s.reporter.core.memory.buffers() as i64),
    ),
    metric(
        "oxkeeper_request_waits_total",
        "Requests that could not proceed at once, by what they waited for.",
        Source::CounterSet(|s, emit| {
            for (at, reason) in Wait::LABELS.into_iter().enumerate() {
                emit(reason, s.metrics.total(|io| &io.requests.waits[at]));
            }
        }),
    )
    .by("reason"),
    metric(
        "oxkeeper_degraded",
        "1 while this server has lost data and does not vote.",
        Gauge(|s| {
            let is_degraded = s
                .snapshot
                .core
                .zab
                .as_ref()
                .is_some_and(|zab| zab.is_wounded);
            (is_degraded || history(s).is_doubtful.load(Relaxed)).into()
        }),
    ),
    metric(
        "oxkeeper_history_info",
        "1 for the ID of this server's history, once it has one.",
        GaugeSet(|s, emit| {
            history(s)
                .id()
                .iter()
                .for_each(|id| emit(&id.to_string(), 1))
        }),
    )
    .by("id"),
    metric(
        "oxkeeper_foreign_messages_total",
        "Messages refused because the peer holds another history.",
        Counter(|s| history(s).refused_messages.load(Relaxed)),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_forwarded_writes_rejected_total",
        "Writes from ZooKeeper members that this leader had no memory to queue.",
        Counter(|s| s.metrics.quorum.overruns.load(Relaxed)),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_divergences_total",
        "Times that this server's tree was found to differ from its quorum's or its leader's.",
        Counter(|s| history(s).divergences.load(Relaxed)),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_possible_losses_total",
        "Times that this server led or joined a quorum that may lack committed writes.",
        Counter(|s| history(s).possible_losses.load(Relaxed)),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_replaced_copies_total",
        "Copies of possibly committed data that were kept in a replaced-* directory.",
        Counter(|s| history(s).copies_kept.load(Relaxed)),
    )
    .only(Scope::Ensemble),
    metric(
        "oxkeeper_damaged_files",
        "Corrupt files found by the last scrub, and needed files deleted in the last hour.",
        Gauge(|s| s.metrics.damaged_files() as i64),
    ),
    metric(
        "oxkeeper_recovery_digest_mismatch",
        "1 if the tree that this server recovered differs from the digests in its files.",
        Gauge(|s| s.reporter.recovery_mismatch().is_some().into()),
    ),
    metric(
        "oxkeeper_audit_records_dropped_total",
        "Audit records that could not be written.",
        Counter(|s| s.metrics.audit_lines_dropped.load(Relaxed)),
    ),
    metric(
        "oxkeeper_certificate_expiry_timestamp_seconds",
        "Earliest expiry in the certificate chain of the client or quorum port.",
        GaugeSet(certificates),
    )
    .by("port"),
    metric(
        "process_open_fds",
        "Open file descriptors.",
        Gauge(|s| s.open_files),
    ),
    metric(
        "process_max_fds",
        "Open file limit.",
        FloatGauge(|_| descriptors::limit().map_or(f64::INFINITY, |limit| limit as f64)),
    ),
    metric(
        "process_cpu_seconds_total",
        "User and system CPU time.",
        FloatCounter(|s| usage(s).cpu_seconds),
    )
    .only(Scope::Linux),
    metric(
        "process_resident_memory_bytes",
        "Resident memory.",
        Gauge(|s| usage(s).resident_bytes),
    )
    .only(Scope::Linux),
    metric(
        "process_virtual_memory_bytes",
        "Virtual memory.",
        Gauge(|s| usage(s).virtual_bytes),
    )
    .only(Scope::Linux),
    metric(
        "process_start_time_seconds",
        "Start time since the Unix epoch.",
        FloatGauge(|s| usage(s).start_time_seconds),
    )
    .only(Scope::Linux),
    metric(
        "process_threads",
        "Operating system threads.",
        Gauge(|s| usage(s).threads),
    )
    .only(Scope::Linux),
];

fn history<'a>(scrape: &'a Scrape) -> &'a MemberHistory {
    &scrape.reporter.serving.history.member
}

fn usage<'a>(scrape: &'a Scrape) -> &'a ProcessUsage {
    scrape
        .process
        .as_ref()
        .expect("the metric's scope requires /proc")
}

fn roles(scrape: &Scrape, emit: &mut dyn FnMut(&str, i64)) {
    for role in [
        Mode::Standalone,
        Mode::Leader,
        Mode::Follower,
        Mode::Observer,
        Mode::ReadOnly,
        Mode::Looking,
    ] {
        emit(mode_name(role), (role == scrape.role()).into());
    }
}

/// Operations that were never used are left out: each one costs 19 series.
fn durations(scrape: &Scrape, emit: &mut dyn FnMut(&str, HistogramView)) {
    for &op in OpCode::ALL {
        let view = HistogramView::of(
            scrape
                .metrics
                .io
                .iter()
                .map(|io| io.requests.duration.of(op)),
        );
        if view.count() > 0 {
            emit(op.name(), view);
        }
    }
}

fn stages(scrape: &Scrape, emit: &mut dyn FnMut(&str, HistogramView)) {
    for (stage, histogram) in STAGES.iter().zip(&scrape.metrics.pipeline.stages) {
        emit(stage, HistogramView::of([histogram]));
    }
}

fn certificates(scrape: &Scrape, emit: &mut dyn FnMut(&str, i64)) {
    let ports = [
        ("client", scrape.reporter.port.options.tls.as_ref()),
        ("quorum", scrape.metrics.quorum.tls.get()),
    ];
    for (port, context) in ports {
        if let Some(expiry) = context.and_then(|context| context.certificate_expiry()) {
            emit(port, expiry);
        }
    }
}
