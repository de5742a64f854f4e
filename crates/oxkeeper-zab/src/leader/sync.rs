//! Phase 2 on a leader: each learner gets our history and then NEWLEADER, and a quorum of ACKs
//! establishes the epoch (NEWLEADER, ACK-LD and COMMIT-LD in the paper).
//!
//! This module executes a [`SyncPlan`] and limits concurrent observer syncs (QP080).
//!
//! The missing commits, the outstanding proposals and NEWLEADER are queued in one step, so nothing
//! falls between them and live traffic.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Millis, Zxid};

use super::learner::{Sending, State};
use super::{Leader, Phase};
use crate::core::{Core, send};
use crate::input::LinkId;
use crate::output::Output;
use crate::quorum::AckSet;
use crate::sync_plan::{self, Means, SyncPlan};

/// Until a quorum has acknowledged NEWLEADER.
#[derive(Clone, Debug)]
pub(super) struct Establishing {
    pub epoch: Epoch,
    pub since: Millis,
    pub acked: AckSet,
}

impl Establishing {
    /// Whether the epoch is established. The quorum must include this server, which counts once its
    /// currentEpoch is durable (QP049).
    pub(crate) fn is_done(&self, core: &Core) -> bool {
        self.acked.contains(core.me()) && self.acked.has_quorum()
    }
}

/// The plan for one learner.
struct Planned<'a> {
    link: LinkId,
    /// The end of its history.
    last: Zxid,
    plan: SyncPlan,
    /// From the log on disk; empty where it was not read.
    older: &'a [(Zxid, TxnBytes)],
}

impl Leader {
    /// Starts synchronising all waiting learners; observers only while slots are free.
    pub(super) fn synchronise_waiting(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) {
        if matches!(self.phase, Phase::Discovery(_)) {
            return;
        }

        let waiting: Vec<(LinkId, Zxid)> = self
            .learners
            .iter()
            .filter_map(|(link, learner)| match learner.state {
                State::EpochAcked { last } => Some((*link, last)),
                _ => None,
            })
            .collect();

        for (link, last) in waiting {
            let means = Means {
                force_snapshot: core.settings.force_snapshot_sync,
                log: core.settings.sync_from_disk,
                across_epochs: self.learners[&link].truncates_across_epochs,
            };
            let plan = sync_plan::choose(&core.history, last, means);
            self.carry_out(
                core,
                now,
                Planned {
                    link,
                    last,
                    plan,
                    older: &[],
                },
                out,
            );
        }
    }

    /// Plans again, because the window may have moved while the log was read.
    pub(crate) fn on_history_read(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        txns: Option<&[(Zxid, TxnBytes)]>,
        out: &mut Vec<Output>,
    ) {
        let Some(learner) = self.learners.get(&link) else {
            return;
        };
        let State::Reading { last } = learner.state else {
            return;
        };

        let plan = sync_plan::choose_with_log(
            &core.history,
            last,
            txns,
            core.settings.force_snapshot_sync,
        );

        // If the snapshot has to wait for a slot, the log is not read again.
        let last = if plan == SyncPlan::Snap {
            Zxid::NONE
        } else {
            last
        };

        self.carry_out(
            core,
            now,
            Planned {
                link,
                last,
                plan,
                older: txns.unwrap_or_default(),
            },
            out,
        );
        self.synchronise_waiting(core, now, out);
    }

    /// The tree is frozen at `zxid`, and the snapshot is being sent.
    pub(crate) fn on_image_frozen(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        zxid: Zxid,
        out: &mut Vec<Output>,
    ) {
        if !matches!(
            self.learners.get(&link).map(|l| &l.state),
            Some(State::Freezing)
        ) {
            return;
        }

        // The transactions after the snapshot come from the window in memory, so that must reach
        // back to it.
        let after = core.history.after();
        let offered = core.history.offered();
        assert!(
            after <= zxid && zxid <= offered,
            "the tree is frozen at {zxid}; {after} to {offered} is in memory"
        );

        self.forward_from(core, now, link, zxid, Sending::Snapshot, out);
    }

    /// The learner's `initLimit` starts when the snapshot has been sent, as in ZooKeeper.
    pub(crate) fn on_image_sent(&mut self, now: Millis, link: LinkId) {
        if let Some(learner) = self.learners.get_mut(&link)
            && matches!(learner.state, State::Syncing(Sending::Snapshot))
        {
            learner.enter(State::Syncing(Sending::SnapshotSent), now);
        }
    }

    /// Starts a plan, or leaves the learner waiting if no slot is free. Reading the log continues
    /// in [`Leader::on_history_read`], and a snapshot in [`Leader::on_image_frozen`].
    fn carry_out(&mut self, core: &Core, now: Millis, planned: Planned, out: &mut Vec<Output>) {
        let Planned {
            link,
            last,
            plan,
            older,
        } = planned;
        let has_slot = self.has_slot(core, link, plan);
        let learner = self
            .learners
            .get_mut(&link)
            .expect("a learner that waits for its history");
        if !has_slot {
            learner.enter(State::EpochAcked { last }, now);
            return;
        }

        match plan {
            SyncPlan::ReadLog => {
                learner.enter(State::Reading { last }, now);
                out.push(Output::ReadHistory { link, after: last });
            }
            SyncPlan::Snap => {
                learner.enter(State::Freezing, now);
                out.push(Output::FreezeImage { link });
            }
            SyncPlan::Trunc { to } => {
                send(link, Packet::Trunc { zxid: to }, out);
                self.forward_from(core, now, link, to, Sending::Transactions, out);
            }
            SyncPlan::Diff { after } => {
                send(
                    link,
                    Packet::Diff {
                        zxid: core.history.offered(),
                    },
                    out,
                );
                // Take from disk only what precedes the window, which is certainly committed
                // (ZOOKEEPER-2846, BG019).
                for (zxid, txn) in older
                    .iter()
                    .filter(|(z, _)| *z > after && *z <= core.history.after())
                {
                    send_committed(link, *zxid, txn, out);
                }
                self.forward_from(core, now, link, after, Sending::Transactions, out);
            }
        }
    }

    /// Queues the rest of the history and NEWLEADER in one step, so that nothing falls between them
    /// and live traffic (QP074).
    fn forward_from(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        after: Zxid,
        sending: Sending,
        out: &mut Vec<Output>,
    ) {
        let epoch = self.epoch().expect("histories are sent in an agreed epoch");
        let learner = self
            .learners
            .get_mut(&link)
            .expect("a learner that gets its history");

        let offered = core.history.offered();
        // Entries after `offered` are outstanding proposals. An observer gets those as INFORM once
        // they commit.
        for (zxid, txn) in core.history.entries_after(after) {
            if *zxid <= offered {
                send_committed(link, *zxid, txn, out);
            } else if !learner.observer {
                send(
                    link,
                    Packet::Proposal {
                        zxid: *zxid,
                        txn: txn.clone(),
                    },
                    out,
                );
            }
        }

        let config = Some(core.election.newest_ensemble().to_string());
        send(link, Packet::NewLeader { epoch, config }, out);
        learner.enter(State::Syncing(sending), now);
    }

    /// Whether a sync slot is free (ZooKeeper's `LearnerSyncThrottler`). Voters occupy slots but
    /// never wait. An observer waits, where ZooKeeper disconnects it.
    fn has_slot(&self, core: &Core, link: LinkId, plan: SyncPlan) -> bool {
        if !self.learners[&link].observer {
            return true;
        }

        // Snapshots and the other plans have separate limits.
        let wants_snapshot = plan == SyncPlan::Snap;
        let others = self.learners.iter().filter(|(other, _)| **other != link);
        let in_flight = others.filter(|(_, learner)| match learner.state {
            State::Freezing => wants_snapshot,
            State::Reading { .. } => !wants_snapshot,
            State::Syncing(sending) => (sending != Sending::Transactions) == wants_snapshot,
            _ => false,
        });

        let max = if wants_snapshot {
            core.settings.snapshot_syncs_max
        } else {
            core.settings.diff_syncs_max
        };
        (in_flight.count() as u64) < u64::from(max)
    }
}

/// During synchronisation, observers also get PROPOSAL and COMMIT pairs (QP073).
fn send_committed(link: LinkId, zxid: Zxid, txn: &TxnBytes, out: &mut Vec<Output>) {
    send(
        link,
        Packet::Proposal {
            zxid,
            txn: txn.clone(),
        },
        out,
    );
    send(link, Packet::Commit { zxid }, out);
}
