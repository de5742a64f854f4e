//! Measures role changes, synchronisation and follower lag from the packets that the core
//! exchanges.

use super::timeline::{Batch, Timeline};
use crate::observability::journal::{Event, Kind};
use crate::observability::metrics::groups::{LearnerView, QuorumMetrics};
use crate::observability::metrics::{Metrics, Summary, SummaryView, bump};
use crate::util::clock::millis_between;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_types::{Epoch, OpCode};
use oxkeeper_zab::{Event as ZabEvent, LinkEnd, LinkId, RoleChange};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Default)]
enum Progress {
    #[default]
    Connected,
    Diff,
    Snapshot,
    Synced,
}

#[derive(Default)]
struct Learner {
    server: i64,
    is_follower: bool,
    progress: Progress,
    unacknowledged: Timeline,
    ack_ms: Summary,
    pending_syncs: u64,
}

#[derive(Default)]
pub(super) struct Quorum {
    learners: BTreeMap<LinkId, Learner>,
    /// Elected, and waiting for a quorum to agree on the epoch.
    awaits_epoch: bool,
    unavailable_since: Option<u64>,
    syncing_since: Option<u64>,
    /// While this server leads.
    epoch: Option<Epoch>,
    /// For the journal.
    pub losses: Vec<Event>,
}

impl Quorum {
    pub(crate) fn input(&mut self, input: &ZabEvent, now: u64) {
        match input {
            ZabEvent::LearnerConnected { link } => {
                drop(self.learners.insert(*link, Learner::default()))
            }
            ZabEvent::LinkClosed { link } => self.lose(*link, "its connection closed"),
            ZabEvent::Packet {
                packet: Packet::LeaderInfo { .. },
                ..
            } => self.syncing_since = Some(now),
            ZabEvent::Packet { link, packet } => {
                if let Some(learner) = self.learners.get_mut(link) {
                    learner.received(packet, now);
                }
            }
            _ => {}
        }
    }

    /// `outputs` is the reaction to another server's vote.
    pub(crate) fn vote_processed(&self, metrics: &Metrics, outputs: &[PeerOutput]) {
        let resigns = |output: &PeerOutput| {
            matches!(
                output,
                PeerOutput::Role {
                    role: RoleChange::Looking,
                    ..
                }
            )
        };
        if self.awaits_epoch && outputs.iter().any(resigns) {
            bump(&metrics.quorum.abandoned_by_voter, 1);
        }
    }

    /// Transactions sent during synchronisation are left out, because they are not acknowledged one
    /// by one.
    pub(crate) fn proposed(&mut self, batch: Batch) {
        let followers = self
            .learners
            .values_mut()
            .filter(|l| l.is_follower && l.progress == Progress::Synced);
        followers.for_each(|follower| follower.unacknowledged.push(batch));
    }

    pub(crate) fn output(&mut self, metrics: &Metrics, output: &PeerOutput, now: u64) {
        match output {
            PeerOutput::Send { link, packet } => self.sent(metrics, *link, packet),
            PeerOutput::CloseLink {
                link,
                why: LinkEnd::Silent,
            } => self.lose(*link, "it stopped responding"),
            PeerOutput::CloseLink {
                link,
                why: LinkEnd::Misbehaved(_),
            } => self.lose(*link, "it violated the protocol or a limit"),
            PeerOutput::CloseLink { link, .. } => drop(self.learners.remove(link)),
            PeerOutput::Role { role, .. } => self.enter(&metrics.quorum, *role, now),
            _ => {}
        }
    }

    /// Forgets a learner, and notes the loss for the journal if it was synchronised with this
    /// leader.
    fn lose(&mut self, link: LinkId, cause: &str) {
        let learner = self
            .learners
            .remove(&link)
            .filter(|learner| learner.progress == Progress::Synced);
        if let Some((learner, epoch)) = learner.zip(self.epoch) {
            let role = if learner.is_follower {
                "follower"
            } else {
                "observer"
            };
            let lost = Event::now(
                Kind::FollowerLost,
                format!("lost {role} {}: {cause}", learner.server),
            );
            self.losses.push(Event {
                member: Some(learner.server),
                epoch: Some(epoch.0),
                ..lost
            });
        }
    }

    fn sent(&mut self, Metrics { peers, quorum, .. }: &Metrics, link: LinkId, packet: &Packet) {
        match packet {
            Packet::Diff { .. } | Packet::Trunc { .. } => {
                bump(&peers.diffs, 1);
                self.advance(quorum, link, Progress::Diff);
            }
            Packet::Snap { .. } => {
                bump(&peers.snapshots, 1);
                self.advance(quorum, link, Progress::Snapshot);
            }
            Packet::UpToDate { .. } => self.advance(quorum, link, Progress::Synced),
            Packet::Revalidate(Revalidate::Answer { .. }) => bump(&quorum.revalidations, 1),
            Packet::Sync { .. } => {
                self.learners
                    .entry(link)
                    .and_modify(|l| l.pending_syncs = l.pending_syncs.saturating_sub(1));
            }
            _ => {}
        }
    }

    /// Samples the concurrent synchronisations when one starts and when it ends, as ZooKeeper does.
    fn advance(&mut self, metrics: &QuorumMetrics, link: LinkId, to: Progress) {
        let Some(learner) = self.learners.get_mut(&link) else {
            return;
        };

        let from = std::mem::replace(&mut learner.progress, to);
        let kinds = [
            (Progress::Diff, &metrics.diffs_in_flight),
            (Progress::Snapshot, &metrics.snapshots_in_flight),
        ];
        for (kind, summary) in kinds
            .into_iter()
            .filter(|(kind, _)| [from, to].contains(kind))
        {
            summary.add(
                self.learners
                    .values()
                    .filter(|learner| learner.progress == kind)
                    .count() as u64,
            );
        }
    }

    /// Records a change of role. One that starts serving ends the unavailable and the sync time.
    fn enter(&mut self, metrics: &QuorumMetrics, role: RoleChange, now: u64) {
        self.awaits_epoch = role == RoleChange::Preparing { epoch: None };
        self.epoch = if let RoleChange::Leading { epoch } = role {
            Some(epoch)
        } else {
            None
        };

        let of_role = match role {
            RoleChange::Leading { .. } => (&metrics.leader_unavailable_ms, self.unavailable_since),
            RoleChange::Following { serving: true, .. } => {
                (&metrics.follower_sync_ms, self.syncing_since.take())
            }
            RoleChange::Observing { serving: true, .. } => {
                (&metrics.observer_sync_ms, self.syncing_since.take())
            }
            _ => {
                self.unavailable_since.get_or_insert(now);
                return;
            }
        };

        for (summary, since) in [
            of_role,
            (&metrics.unavailable_ms, self.unavailable_since.take()),
        ] {
            if let Some(since) = since {
                summary.add(millis_between(since, now));
            }
        }
    }

    pub(crate) fn learners(
        &self,
        now: u64,
        send_queue: impl Fn(LinkId) -> Option<(SummaryView, SummaryView)>,
    ) -> BTreeMap<i64, LearnerView> {
        let view = |(link, learner): (&LinkId, &Learner)| {
            let (queue_size, queue_ms) = send_queue(*link)?;
            let view = LearnerView {
                is_follower: learner.is_follower,
                lag_transactions: learner.unacknowledged.transactions(),
                lag_micros: learner.unacknowledged.oldest_age(now),
                pending_syncs: learner.pending_syncs,
                ack_ms: learner.ack_ms.view(),
                queue_size,
                queue_ms,
            };
            Some((learner.server, view))
        };

        self.learners
            .iter()
            .filter(|(_, learner)| learner.progress == Progress::Synced)
            .filter_map(view)
            .collect()
    }
}

impl Learner {
    fn received(&mut self, packet: &Packet, now: u64) {
        match packet {
            Packet::Ack { zxid } => {
                let record = |batch: &Batch| {
                    self.ack_ms
                        .add_many(millis_between(batch.queued, now), batch.count)
                };
                self.unacknowledged.release(*zxid, record);
            }
            Packet::Request { request, .. } if request.op == OpCode::Sync.number() => {
                self.pending_syncs += 1
            }
            Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } => {
                self.server = info.server.map_or(-1, |server| server.0);
                self.is_follower = matches!(packet, Packet::FollowerInfo { .. });
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
    use oxkeeper_types::Epoch;

    fn role(role: RoleChange) -> PeerOutput {
        PeerOutput::Role {
            role,
            epoch_began: None,
        }
    }

    #[test]
    fn quit_leading_due_to_disloyal_voter_counts_only_before_the_epoch_is_agreed() {
        for (epoch, expected) in [(None, 1), (Some(Epoch(1)), 0)] {
            let metrics = Metrics::new(1);
            let mut quorum = Quorum::default();
            quorum.output(&metrics, &role(RoleChange::Preparing { epoch }), 0);
            quorum.vote_processed(&metrics, &[]);
            quorum.vote_processed(&metrics, &[role(RoleChange::Looking)]);

            let count = metrics.quorum.abandoned_by_voter.load(Relaxed);
            assert_eq!(count, expected);
            oxkeeper_launcher::note_metric("quit_leading_due_to_disloyal_voter", count as f64);
        }
    }

    #[test]
    fn unavailable_time_spans_failed_elections() {
        let metrics = Metrics::new(1);
        let mut quorum = Quorum::default();
        let looking = RoleChange::Looking;
        let elected = RoleChange::Preparing { epoch: None };
        for (ms, change) in (1..).zip([
            looking,
            elected,
            looking,
            elected,
            RoleChange::Leading { epoch: Epoch(1) },
        ]) {
            quorum.output(&metrics, &role(change), ms * 1000);
        }

        let unavailable = metrics.quorum.unavailable_ms.view();
        assert_eq!((unavailable.count, unavailable.sum), (1, 4));
    }
}
