//! Metrics that describe the server's current state. Some only grow, but ZooKeeper exports them as
//! gauges.

use super::Source::{FloatGauge, Gauge, GaugeSet, Text};
use super::{Format, Metric, Scope, Scrape, metric};
use crate::admin::text::{mode_name, round_average};
use crate::observability::metrics::IoMetrics;
use oxkeeper_machine::descriptors;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_tree::QuotaTotals;
use oxkeeper_zab::{Phase, Standing, ZabReport};

pub(super) const METRICS: &[Metric] = &[
    metric(
        "version",
        "Server version.",
        Text(|s| s.info.version.clone()),
    ),
    metric(
        "server_state",
        "Role of this server.",
        Text(|s| mode_name(s.role()).into()),
    ),
    metric(
        "peer_state",
        "Role and Zab phase.",
        Text(|s| peer_state(zab(s).standing).into()),
    )
    .only(Scope::Ensemble),
    metric(
        "observer_master_id",
        "ID of the server that this observer follows.",
        Gauge(|s| s.metrics.quorum.dialled.load(Relaxed)),
    )
    .only(Scope::Observer)
    .only_in(Format::Mntr),
    metric(
        "approximate_data_size",
        "Bytes of all paths and data.",
        Gauge(|s| s.snapshot.tree.approximate_data_size),
    ),
    metric(
        "auth_failed_count",
        "Failed authentications, on the client ports and over HTTP.",
        Gauge(|s| {
            (s.metrics.total(|io| &io.auth_failed) + s.metrics.admin.failed_logins.load(Relaxed))
                as i64
        }),
    ),
    metric(
        "avg_latency",
        "Mean request latency in ms.",
        FloatGauge(|s| round_average(s.snapshot.status.latency.average())),
    ),
    metric(
        "connection_drop_probability",
        "Chance that a handshake is throttled.",
        FloatGauge(|s| s.snapshot.drop_chance),
    ),
    metric(
        "ephemerals_count",
        "Ephemeral znodes.",
        Gauge(|s| s.snapshot.tree.ephemerals as i64),
    ),
    metric(
        "global_sessions",
        "Sessions in the ensemble.",
        Gauge(|s| s.snapshot.tree.sessions as i64),
    ),
    metric(
        "local_sessions",
        "Unreplicated sessions on this server.",
        Gauge(|s| {
            s.reporter
                .local_sessions()
                .iter()
                .flatten()
                .map(|(_, sessions)| sessions.len() as i64)
                .sum()
        }),
    ),
    metric(
        "last_client_response_size",
        "Bytes of a recent read response, or -1.",
        Gauge(|s| {
            response_sizes(s, |io| &io.response_last)
                .max()
                .unwrap_or(-1)
        }),
    ),
    metric(
        "max_client_response_size",
        "Bytes of the largest read response, or -1.",
        Gauge(|s| response_sizes(s, |io| &io.response_max).max().unwrap_or(-1)),
    ),
    metric(
        "max_file_descriptor_count",
        "Open file limit.",
        Gauge(|_| descriptors::limit().unwrap_or(0) as i64),
    ),
    metric(
        "max_latency",
        "Highest request latency in ms.",
        Gauge(|s| s.snapshot.status.latency.max as i64),
    ),
    metric(
        "min_client_response_size",
        "Bytes of the smallest read response, or -1.",
        Gauge(|s| response_sizes(s, |io| &io.response_min).min().unwrap_or(-1)),
    ),
    metric(
        "min_latency",
        "Lowest request latency in ms.",
        Gauge(|s| s.snapshot.status.latency.min as i64),
    ),
    metric(
        "non_mtls_local_conn_count",
        "Plaintext loopback connections accepted on a unified port.",
        Gauge(|s| s.metrics.total(|io| &io.plain_local) as i64),
    ),
    metric(
        "non_mtls_remote_conn_count",
        "Plaintext remote connections accepted on a unified port.",
        Gauge(|s| s.metrics.total(|io| &io.plain_remote) as i64),
    ),
    metric(
        "num_alive_connections",
        "Open client connections.",
        Gauge(|s| s.snapshot.status.connections as i64),
    ),
    metric(
        "open_file_descriptor_count",
        "Open files.",
        Gauge(|s| s.open_files),
    ),
    metric(
        "outstanding_requests",
        "Requests in flight.",
        Gauge(|s| s.snapshot.status.outstanding as i64),
    ),
    metric(
        "outstanding_tls_handshake",
        "TLS handshakes in progress.",
        Gauge(|s| s.metrics.tls_handshakes() as i64),
    ),
    metric(
        "packets_received",
        "Packets received from clients.",
        Gauge(|s| s.snapshot.status.packets_received as i64),
    ),
    metric(
        "packets_sent",
        "Packets sent to clients.",
        Gauge(|s| s.snapshot.status.packets_sent as i64),
    ),
    metric(
        "uptime",
        "Time since start-up in ms.",
        Gauge(|s| s.snapshot.uptime),
    ),
    metric(
        "watch_count",
        "Watches on this server.",
        Gauge(|s| s.snapshot.watches as i64),
    ),
    metric(
        "znode_count",
        "Znodes in the tree.",
        Gauge(|s| s.snapshot.status.nodes as i64),
    ),
    metric(
        "quorum_size",
        "Voting members.",
        Gauge(|s| zab(s).voters.len() as i64),
    )
    .only(Scope::Ensemble),
    metric(
        "last_proposal_size",
        "Bytes of the last proposal, or -1.",
        Gauge(|s| s.metrics.core.proposals.last()),
    )
    .only(Scope::Leader),
    metric(
        "leader_uptime",
        "Time as leader in ms.",
        Gauge(|s| s.snapshot.leader_uptime),
    )
    .only(Scope::Leader),
    metric(
        "learners",
        "Connected followers and observers.",
        Gauge(|s| zab(s).learners.len() as i64),
    )
    .only(Scope::Leader),
    metric(
        "max_proposal_size",
        "Bytes of the largest proposal, or -1.",
        Gauge(|s| s.metrics.core.proposals.max()),
    )
    .only(Scope::Leader),
    metric(
        "min_proposal_size",
        "Bytes of the smallest proposal, or -1.",
        Gauge(|s| s.metrics.core.proposals.min()),
    )
    .only(Scope::Leader),
    metric(
        "pending_syncs",
        "Sync requests of learners that wait for a commit.",
        Gauge(|s| {
            s.learners
                .iter()
                .map(|(_, learner)| learner.pending_syncs as i64)
                .sum()
        }),
    )
    .only(Scope::Leader),
    metric(
        "synced_followers",
        "Followers that have caught up.",
        Gauge(|s| {
            zab(s)
                .learners
                .iter()
                .filter(|l| l.synced && !l.observer)
                .count() as i64
        }),
    )
    .only(Scope::Leader),
    metric(
        "synced_non_voting_followers",
        "Caught-up followers without a vote.",
        Gauge(non_voting_followers),
    )
    .only(Scope::Leader),
    metric(
        "synced_observers",
        "Observers that have caught up with this server.",
        Gauge(|s| {
            zab(s)
                .learners
                .iter()
                .filter(|l| l.synced && l.observer)
                .count() as i64
        }),
    )
    .only(Scope::LeaderOrFollower),
    metric(
        "damaged_files",
        "Corrupt files found by the last scrub, and needed files deleted in the last hour \
         (Oxkeeper only).",
        Gauge(|s| s.metrics.damaged_files() as i64),
    )
    .only_in(Format::Mntr),
    metric(
        "wounded",
        "1 while this server has lost data and does not vote (Oxkeeper only).",
        Gauge(|s| zab(s).is_wounded.into()),
    )
    .only_in(Format::Mntr)
    .only(Scope::Ensemble),
    metric(
        "quota_count_limit_per_namespace",
        "Sum of znode count quotas.",
        GaugeSet(|s, emit| quotas(s, emit, |q| q.limits.map(|(count, _)| count))),
    ),
    metric(
        "quota_bytes_limit_per_namespace",
        "Sum of byte quotas.",
        GaugeSet(|s, emit| quotas(s, emit, |q| q.limits.map(|(_, bytes)| bytes))),
    ),
    metric(
        "quota_count_usage_per_namespace",
        "Znodes counted against quotas.",
        GaugeSet(|s, emit| quotas(s, emit, |q| q.usage.map(|(count, _)| count))),
    ),
    metric(
        "quota_bytes_usage_per_namespace",
        "Bytes counted against quotas.",
        GaugeSet(|s, emit| quotas(s, emit, |q| q.usage.map(|(_, bytes)| bytes))),
    ),
];

fn non_voting_followers(scrape: &Scrape) -> i64 {
    let ZabReport {
        learners, voters, ..
    } = zab(scrape);
    learners
        .iter()
        .filter(|l| l.synced && !l.observer && !voters.contains(&l.server))
        .count() as i64
}

fn zab<'a>(scrape: &'a Scrape) -> &'a ZabReport {
    scrape
        .snapshot
        .core
        .zab
        .as_ref()
        .expect("the metric's scope excludes standalone servers")
}

/// One size from each I/O thread that has served a read.
fn response_sizes(
    scrape: &Scrape,
    field: fn(&IoMetrics) -> &AtomicU64,
) -> impl Iterator<Item = i64> {
    scrape
        .metrics
        .io
        .iter()
        .map(move |io| field(io).load(Relaxed) as i64)
        .filter(|size| *size > 0)
}

fn quotas(
    scrape: &Scrape,
    emit: &mut dyn FnMut(&str, i64),
    field: fn(&QuotaTotals) -> Option<i64>,
) {
    for (namespace, totals) in &scrape.snapshot.tree.quotas {
        if let Some(value) = field(totals) {
            emit(namespace, value);
        }
    }
}

/// As ZooKeeper's `QuorumPeer.getDetailedPeerState`.
fn peer_state(standing: Standing) -> &'static str {
    match standing {
        Standing::Looking => "looking",
        Standing::Leading(Phase::Discovery) => "leading - discovery",
        Standing::Leading(Phase::Synchronisation) => "leading - synchronization",
        Standing::Leading(Phase::Broadcast) => "leading - broadcast",
        Standing::Following(Phase::Discovery) => "following - discovery",
        Standing::Following(Phase::Synchronisation) => "following - synchronization",
        Standing::Following(Phase::Broadcast) => "following - broadcast",
        Standing::Observing(Phase::Discovery) => "observing - discovery",
        Standing::Observing(Phase::Synchronisation) => "observing - synchronization",
        Standing::Observing(Phase::Broadcast) => "observing - broadcast",
    }
}
