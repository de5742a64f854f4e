//! Faults on the quorum port: impostors that use a member's ID, and a leader whose
//! disk dies while its snapshot is being installed elsewhere.
//!
//! They have their own random stream, so they do not change a run's other faults.

use super::kinds::{SnapshotAbort, Target, Undo};
use crate::mutants::Mutant;
use crate::network::{ConnKey, Kind, Message, Side};
use crate::trace::Actor;
use crate::world::{Crash, Event, World};
use oxkeeper_proto::quorum::{self, LEARNER_PROTOCOL, LearnerInfo, Packet, PacketRead};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::sync::atomic::Ordering::Relaxed;

/// How long an impostor stays connected.
const IMPOSTOR_US: u64 = 100_000;

/// With the `stranger-believed` mutant, the impostor returns at this interval.
const IMPOSTOR_RETRY_US: u64 = 300_000;

/// How long the installation continues after the leader's disk has died. The link closes long
/// before that.
const INSTALL_US: u64 = 1_500_000;

impl World {
    /// Connects to the quorum port as a member that has accepted this epoch.
    pub(super) fn start_impostor(&mut self, target: Target, epoch: i64, member: usize) {
        self.check.has_faulty_peers = true;
        let h = self.find(target);
        let again = self.options.mutant == Some(Mutant::StrangerBelieved);
        if again {
            self.after(
                IMPOSTOR_RETRY_US,
                Event::Undo(Undo::Impostor { epoch, member }),
            );
        }

        let Some(running) = &self.hosts[h].running else {
            return;
        };
        let member = if member == h {
            (h + 1) % self.hosts.len()
        } else {
            member
        };

        // The mutant imitates a server without a bound on epochs by sending a plausible one.
        let accepted_epoch = if again {
            Epoch(running.durable.accepted.0 + 1)
        } else {
            Epoch(epoch)
        };

        let Some(key) = self.dial_as_impostor(member, h) else {
            return;
        };

        let server = Some(ServerId(member as i64 + 1));
        let info = LearnerInfo {
            server,
            protocol_version: LEARNER_PROTOCOL,
            config_version: Zxid::ZERO,
        };
        let mut bytes = Vec::new();
        Packet::FollowerInfo {
            accepted_epoch,
            info,
        }
        .write(&mut bytes);

        self.net.send(self.now, key, 0, Message::Bytes(bytes));
        self.after(IMPOSTOR_US, Event::Undo(Undo::ImpostorLeaves(key)));
    }

    /// The first of several steps, each of which waits for what it needs.
    pub(super) fn leader_leaves_half(&mut self) {
        let leader = self.find(Target::Leader);
        let learner = (leader + 1) % self.options.voters;
        self.crash(learner, Crash::Killed);
        self.hosts[learner].dead = true;
        self.after(
            300_000,
            Event::Undo(Undo::SnapshotAbort(SnapshotAbort::NewEpoch { learner })),
        );
    }

    pub(super) fn advance_snapshot_abort(&mut self, step: SnapshotAbort) {
        if self.faults_ended {
            return;
        }

        let voters = self.options.voters;
        match step {
            SnapshotAbort::NewEpoch { learner } => {
                for key in self.net.keys() {
                    if self
                        .net
                        .conn(key)
                        .is_some_and(|conn| conn.kind == Kind::Quorum)
                    {
                        self.net.reset(self.now, key);
                    }
                }
                self.after(
                    3_000_000,
                    Event::Undo(Undo::SnapshotAbort(SnapshotAbort::Alone { learner })),
                );
            }
            SnapshotAbort::Alone { learner } => {
                let leader = self.find(Target::Leader);
                if leader == learner {
                    return self.revive(learner);
                }

                let other = (0..voters)
                    .find(|h| *h != leader && *h != learner)
                    .expect("there are three");
                self.alone = Some(other);
                self.cut_alone();

                // Until the leader knows that it has lost its quorum.
                let us = self.options.capped_sync_us() + 3 * self.options.tick_ms * 1000;
                self.after(
                    us,
                    Event::Undo(Undo::SnapshotAbort(SnapshotAbort::Rejoin {
                        learner,
                        leader,
                    })),
                );
            }
            SnapshotAbort::Rejoin { learner, leader } => {
                self.snapshot_abort = Some((learner, leader));
                self.revive(learner);
            }
        }
    }

    /// Keeps the third voter cut off when the end of another fault restores the network.
    pub(super) fn cut_alone(&mut self) {
        let Some(alone) = self.alone else { return };
        for h in (0..self.hosts.len()).filter(|h| *h != alone) {
            self.net.set_cut(h, alone, true);
            self.net.set_cut(alone, h, true);
        }
    }

    /// A snapshot is being installed: its sender's disk dies permanently, and the network is
    /// restored. The installation goes on for [`INSTALL_US`], so that the learner has lost its
    /// leader by the end of it.
    pub(crate) fn on_snapshot_install(&mut self, learner: usize) {
        let Some((_, leader)) = self.snapshot_abort.take_if(|(waits, _)| *waits == learner) else {
            return;
        };

        self.hosts[learner].pace.next_us.store(INSTALL_US, Relaxed);
        self.alone = None;

        self.trace.note(
            self.now,
            Actor::Server(leader),
            "disk dies",
            &[],
            String::new,
        );
        self.crash(leader, Crash::Killed);
        self.hosts[leader].dead = true;
        self.died = true;
        self.net.end_faults(self.now);
    }

    /// While the leader's disk is dead, removes the status from LEADERINFO, as a leader of release
    /// 0.1.0 sends it.
    ///
    /// With the status, the learner requests a snapshot at once. Without it, the learner gets a
    /// TRUNC that it cannot carry out.
    pub(crate) fn without_leader_status(
        &mut self,
        key: ConnKey,
        side: Side,
        bytes: Vec<u8>,
    ) -> Vec<u8> {
        if !self.died
            || self.faults_ended
            || side != 1
            || self
                .net
                .conn(key)
                .is_none_or(|conn| conn.kind != Kind::Quorum)
        {
            return bytes;
        }

        match quorum::read(&bytes.clone().into(), bytes.len()) {
            Ok(PacketRead::Whole {
                packet: packet @ Packet::LeaderInfo { .. },
                consumed,
            }) => {
                self.links_without_status.push(key);

                let mut plain = Vec::new();
                packet.write(&mut plain);
                [&plain, &bytes[consumed..]].concat()
            }
            _ => bytes,
        }
    }

    pub(crate) fn revive(&mut self, h: usize) {
        if std::mem::take(&mut self.hosts[h].dead) {
            self.restart_after(h, 1_000);
        }
    }
}
