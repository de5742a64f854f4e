//! Phase 2 on a learner: DIFF, TRUNC or SNAP, the committed transactions after it, NEWLEADER and
//! its ACK (ACK-LD).
//!
//! Invariant: the committed history is durable before currentEpoch, and currentEpoch before the ACK
//! of NEWLEADER (QP040, ZOOKEEPER-4643, ZOOKEEPER-4646, ZOOKEEPER-4785). Uncommitted proposals are
//! held until UPTODATE and then acknowledged individually (ZOOKEEPER-3911, ZOOKEEPER-4394,
//! ZOOKEEPER-4685).
//!
//! For example, a follower whose log ends at ⟨1, 3⟩ joins the leader of epoch 2:
//!
//! | The leader sends | The follower |
//! |---|---|
//! | DIFF | Keeps its log |
//! | PROPOSAL and COMMIT ⟨1, 4⟩ | Holds it in the [`Backlog`], as committed |
//! | PROPOSAL ⟨2, 1⟩ | Holds it too |
//! | NEWLEADER | Logs ⟨1, 4⟩, stores currentEpoch 2, and sends ACK ⟨2, 0⟩ once both are durable |
//! | UPTODATE | Sends ACK ⟨2, 0⟩ again, logs ⟨2, 1⟩ and starts to serve |

use std::collections::VecDeque;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use super::{check_follows, repeats_zxid};
use crate::core::{Core, send};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::{Notice, Output};

#[derive(Clone, Debug)]
pub(super) struct Sync {
    link: LinkId,
    epoch: Epoch,
    observer: bool,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    /// Until DIFF, TRUNC or SNAP.
    Plan,
    Replacing(Replacing),
    Receiving(Receiving),
}

/// A snapshot is being received or installed, or the log truncated. Later packets are held.
#[derive(Clone, Debug)]
struct Replacing {
    announced: Zxid,
    source: Source,
    held: Vec<Packet>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Source {
    /// The local log, which is being truncated.
    OwnLog,
    /// A snapshot that is still being read.
    Stream,
    /// A complete snapshot, which is being installed.
    Snapshot,
}

#[derive(Clone, Debug)]
struct Receiving {
    backlog: Backlog,
    acceptance: Acceptance,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Acceptance {
    /// Until NEWLEADER.
    Before,
    /// The committed transactions and then the epoch are being written.
    Writing,
    /// NEWLEADER is acknowledged. Until UPTODATE.
    Acked,
}

/// Proposals that are not in the log yet.
#[derive(Clone, Debug)]
pub(crate) struct Backlog {
    /// The zxid that the next proposal must follow.
    last: Zxid,
    /// The snapshot's zxid. A ZooKeeper leader starts forwarding before it takes the snapshot
    /// (`LearnerHandler.syncFollower`, then `run`), so the first proposals may already be in it.
    in_snapshot: Zxid,
    /// The zxid of a skipped write ([`repeats_zxid`]), whose COMMIT must be skipped too.
    repeated: Zxid,
    proposals: VecDeque<(Zxid, TxnBytes)>,
    /// The length of the committed prefix. Invariant: `committed <= proposals.len()`.
    committed: usize,
    /// The leader that a reconfiguration among them designates.
    activated: Option<ServerId>,
}

/// The outcome: a history that equals the leader's.
#[derive(Clone, Debug)]
pub(crate) struct Synced {
    pub link: LinkId,
    pub epoch: Epoch,
    /// The history is logged and committed up to this zxid.
    pub ready: Zxid,
    pub backlog: Backlog,
}

impl Sync {
    pub(crate) fn begin(link: LinkId, epoch: Epoch, observer: bool) -> Sync {
        Sync {
            link,
            epoch,
            observer,
            step: Step::Plan,
        }
    }

    pub(crate) fn link(&self) -> LinkId {
        self.link
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn awaits_plan(&self) -> bool {
        matches!(self.step, Step::Plan)
    }

    /// How long the leader may be silent; `None` while the I/O layer watches the stream of a
    /// snapshot, and while the leader waits for this server to store it.
    pub(crate) fn timeout(&self, core: &Core) -> Option<Millis> {
        match &self.step {
            Step::Replacing(Replacing {
                source: Source::Stream | Source::Snapshot,
                ..
            }) => None,
            // No probe detects a silent leader yet, and `syncLimit` may be an hour.
            Step::Receiving(Receiving {
                acceptance: Acceptance::Acked,
                ..
            }) => Some(core.sync_time().min(core.init_time())),
            _ => Some(core.init_time()),
        }
    }

    /// Handles a packet from the leader. Returns the outcome once UPTODATE has arrived.
    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        packet: Packet,
        out: &mut Vec<Output>,
    ) -> Result<Option<Synced>, Misbehaved> {
        match &mut self.step {
            Step::Plan => self.on_plan(core, &packet, out)?,
            Step::Replacing(replacing) => replacing.hold(packet)?,
            Step::Receiving(receiving) => match (receiving.acceptance, packet) {
                (Acceptance::Before, Packet::NewLeader { epoch, config }) => {
                    if epoch != self.epoch {
                        return Err(Misbehaved::OtherEpoch {
                            agreed: self.epoch,
                            got: epoch,
                        });
                    }

                    if let Some(text) = config {
                        core.accept_configuration(&text);
                    }
                    receiving.accept(core, epoch, out);
                }
                (Acceptance::Acked, Packet::UpToDate { .. }) => {
                    send_epoch_ack(self.link, self.epoch, out);
                    return Ok(Some(Synced {
                        link: self.link,
                        epoch: self.epoch,
                        ready: core.history.last_logged(),
                        backlog: receiving.backlog.clone(),
                    }));
                }
                (_, packet) => {
                    let backlog = &mut receiving.backlog;
                    if let Some(zxid) = backlog.on_packet(packet, self.epoch, self.observer)? {
                        out.push(Output::Tell(Notice::PassedOver { zxid }));
                    }
                }
            },
        }

        Ok(None)
    }

    /// Handles the leader's choice of DIFF, TRUNC or SNAP. A learner that has reported no usable
    /// history ([`Zxid::NONE`]) accepts only SNAP.
    fn on_plan(
        &mut self,
        core: &mut Core,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), Misbehaved> {
        let last = core.usable_last();
        self.step = match packet {
            Packet::Diff { .. } if last != Zxid::NONE => {
                Step::Receiving(Receiving::after(last, Zxid::NONE))
            }
            &Packet::Trunc { zxid } => {
                if zxid >= last || zxid < Zxid::ZERO {
                    return Err(Misbehaved::TruncAhead {
                        last_logged: last,
                        got: zxid,
                    });
                }
                // Compared with `committed`: after a snapshot named ⟨e, 0⟩ there is no log to
                // truncate.
                check_keeps_committed(core.committed, zxid)?;

                core.truncate(zxid, out);
                Step::Replacing(Replacing {
                    announced: zxid,
                    source: Source::OwnLog,
                    held: Vec::new(),
                })
            }
            &Packet::Snap { zxid } => {
                check_keeps_committed(core.committed_txn, zxid)?;
                if zxid.epoch() > self.epoch {
                    return Err(Misbehaved::LaterEpoch {
                        agreed: self.epoch,
                        got: zxid,
                    });
                }

                Step::Replacing(Replacing {
                    announced: zxid,
                    source: Source::Stream,
                    held: Vec::new(),
                })
            }
            other => return Err(unexpected("DIFF, TRUNC or SNAP", other)),
        };

        Ok(())
    }

    /// The snapshot is complete and replaces our history.
    pub(crate) fn on_snapshot_received(&mut self, core: &mut Core, out: &mut Vec<Output>) {
        match &mut self.step {
            Step::Replacing(replacing) if replacing.source == Source::Stream => {
                replacing.source = Source::Snapshot;
                core.install(replacing.announced, out);
            }
            step => unreachable!("a snapshot was received where none was announced: {step:?}"),
        }
    }

    /// The truncation or installation is durable, and the history ends at `last`. Returns the
    /// packets that were held.
    pub(crate) fn on_state_replaced(&mut self, last: Zxid) -> Vec<Packet> {
        let Step::Replacing(replacing) = &mut self.step else {
            unreachable!("nothing is being replaced: {:?}", self.step)
        };
        assert_eq!(
            last, replacing.announced,
            "the disk replaced the history as requested"
        );

        let held = std::mem::take(&mut replacing.held);
        let in_snapshot = if replacing.source == Source::Snapshot {
            last
        } else {
            Zxid::NONE
        };
        self.step = Step::Receiving(Receiving::after(last, in_snapshot));
        held
    }

    /// Acknowledges NEWLEADER if the epoch, and therefore the history, is durable. Returns whether
    /// it did.
    pub(crate) fn on_epoch_durable(&mut self, core: &Core, out: &mut Vec<Output>) -> bool {
        let Step::Receiving(receiving) = &mut self.step else {
            return false;
        };

        // The ACK counts towards a quorum, so it also waits for a pending removal of the degraded
        // marker.
        let is_done = core.epochs.has_current(self.epoch) && !core.health.is_repairing();
        if receiving.acceptance != Acceptance::Writing || !is_done {
            return false;
        }

        receiving.acceptance = Acceptance::Acked;
        send_epoch_ack(self.link, self.epoch, out);
        true
    }
}

/// Agreement: a leader's history must contain every committed transaction.
fn check_keeps_committed(committed: Zxid, zxid: Zxid) -> Result<(), Misbehaved> {
    if zxid < committed {
        Err(Misbehaved::Uncommit {
            committed,
            got: zxid,
        })
    } else {
        Ok(())
    }
}

/// NEWLEADER and UPTODATE are both acknowledged with ⟨epoch, 0⟩.
fn send_epoch_ack(link: LinkId, epoch: Epoch, out: &mut Vec<Output>) {
    let zxid = Zxid::new(epoch, 0);
    send(link, Packet::Ack { zxid }, out);
}

impl Replacing {
    /// Holds a packet until the replacement is complete. A second SNAP or TRUNC is refused, because
    /// its completion would be mistaken for the first one's.
    fn hold(&mut self, packet: Packet) -> Result<(), Misbehaved> {
        match packet {
            Packet::Proposal { .. }
            | Packet::Commit { .. }
            | Packet::CommitAndActivate { .. }
            | Packet::Inform { .. }
            | Packet::InformAndActivate { .. }
            | Packet::NewLeader { .. } => {
                self.held.push(packet);
                Ok(())
            }
            other => Err(unexpected(
                "a proposal, a COMMIT or NEWLEADER after TRUNC or SNAP",
                &other,
            )),
        }
    }
}

impl Receiving {
    fn after(last: Zxid, in_snapshot: Zxid) -> Receiving {
        let backlog = Backlog {
            last,
            in_snapshot,
            repeated: Zxid::NONE,
            proposals: VecDeque::new(),
            committed: 0,
            activated: None,
        };
        Receiving {
            backlog,
            acceptance: Acceptance::Before,
        }
    }

    /// NEWLEADER: logs the committed transactions, then stores the epoch.
    ///
    /// Votes compare currentEpoch before the zxid. In the opposite order, a crash in between would
    /// leave a server that can win an election although it lacks committed transactions.
    fn accept(&mut self, core: &mut Core, epoch: Epoch, out: &mut Vec<Output>) {
        for (zxid, txn) in self.backlog.take_committed() {
            core.append_proposed(zxid, txn, out);
        }
        core.store_current_epoch(epoch, out);

        // A degraded server may have acknowledged the outstanding proposals before its loss. If
        // there are any, it stays degraded until it logs them after UPTODATE.
        if self.backlog.proposals.is_empty() {
            core.clear_degraded(out);
        }

        self.acceptance = Acceptance::Writing;
    }
}

impl Backlog {
    /// Returns the zxid of a skipped write, if the packet is one.
    fn on_packet(
        &mut self,
        packet: Packet,
        epoch: Epoch,
        observer: bool,
    ) -> Result<Option<Zxid>, Misbehaved> {
        match packet {
            Packet::Proposal { zxid, txn } => self.on_proposal(zxid, txn, epoch),
            Packet::Commit { zxid } => self.on_commit(zxid).map(|()| None),
            Packet::CommitAndActivate { zxid, leader } => {
                self.activated = Some(leader);
                self.on_commit(zxid).map(|()| None)
            }
            Packet::Inform { zxid, txn } if observer => self.on_inform(zxid, txn, epoch),
            Packet::InformAndActivate { zxid, txn, leader } if observer => {
                self.activated = Some(leader);
                self.on_inform(zxid, txn, epoch)
            }
            other => Err(unexpected(
                "a proposal, a COMMIT, NEWLEADER or UPTODATE, in their order",
                &other,
            )),
        }
    }

    /// Queues a proposal, unless the snapshot has it. Returns its zxid if it is a skipped write.
    fn on_proposal(
        &mut self,
        zxid: Zxid,
        txn: TxnBytes,
        epoch: Epoch,
    ) -> Result<Option<Zxid>, Misbehaved> {
        if zxid <= self.in_snapshot {
            return Ok(None);
        }
        if repeats_zxid(zxid, &txn, self.last) {
            self.repeated = zxid;
            return Ok(Some(zxid));
        }

        check_follows(zxid, self.last, epoch)?;
        self.last = zxid;
        self.proposals.push_back((zxid, txn));
        Ok(None)
    }

    fn on_inform(
        &mut self,
        zxid: Zxid,
        txn: TxnBytes,
        epoch: Epoch,
    ) -> Result<Option<Zxid>, Misbehaved> {
        let passed_over = self.on_proposal(zxid, txn, epoch)?;
        self.on_commit(zxid)?;
        Ok(passed_over)
    }

    /// Extends the committed prefix by one. Commits must arrive in the order of their proposals.
    fn on_commit(&mut self, zxid: Zxid) -> Result<(), Misbehaved> {
        if zxid <= self.in_snapshot {
            return Ok(());
        }

        match self.proposals.get(self.committed) {
            Some((oldest, _)) if *oldest == zxid => self.committed += 1,
            _ if zxid == self.repeated => {}
            oldest => {
                return Err(Misbehaved::CommitMismatch {
                    oldest: oldest.map(|(z, _)| *z),
                    got: zxid,
                });
            }
        }

        Ok(())
    }

    /// Committed transactions, oldest first.
    pub(crate) fn take_committed(&mut self) -> Vec<(Zxid, TxnBytes)> {
        let committed = std::mem::take(&mut self.committed);
        self.proposals.drain(..committed).collect()
    }

    /// The leader that a committed reconfiguration designated.
    pub(crate) fn activated(&self) -> Option<ServerId> {
        self.activated
    }

    /// Whether the synchronisation started with a snapshot.
    pub(crate) fn follows_snapshot(&self) -> bool {
        self.in_snapshot != Zxid::NONE
    }

    /// All proposals, and the length of their committed prefix.
    pub(crate) fn take_all(&mut self) -> (VecDeque<(Zxid, TxnBytes)>, usize) {
        (
            std::mem::take(&mut self.proposals),
            std::mem::take(&mut self.committed),
        )
    }
}
