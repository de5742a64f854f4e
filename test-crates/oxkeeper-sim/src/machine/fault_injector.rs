//! Injects built-in mutants between a replica and its server, by altering outputs and forging
//! inputs. Mutants of the server's own threads are source mutants (`cargo xtask mutants`).

use super::timing_mutants::TimingMutants;
use crate::mutants::Mutant;
use oxkeeper_proto::quorum::{AckEpoch, Packet};
use oxkeeper_replica::output::{Mode, PeerOutput};
use oxkeeper_replica::{CloseReason, Control, Event, Outputs};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Millis, Zxid};
use oxkeeper_zab::{Event as ZabEvent, LinkEnd, LinkId, ZabReport};
use std::collections::VecDeque;

pub(crate) struct FaultInjector {
    mutant: Option<Mutant>,
    random: Rng,
    /// Forged inputs that the replica has yet to receive.
    forged: VecDeque<Event>,
    looking: bool,
    /// SYNCs for learners that wait for an apply.
    held: Vec<PeerOutput>,
    /// The link of a leader that has sent a PING before its learner serves.
    early_ping: Option<LinkId>,
    timing: TimingMutants,
}

impl FaultInjector {
    pub(crate) fn new(mutant: Option<Mutant>) -> FaultInjector {
        FaultInjector {
            mutant,
            random: Rng::named(0, "spoiler"),
            forged: VecDeque::new(),
            looking: true,
            held: Vec::new(),
            early_ping: None,
            timing: TimingMutants::default(),
        }
    }

    /// Alters an input, or drops it by returning `None`.
    pub(crate) fn filter_input(
        &mut self,
        mut input: Event,
        zab: impl Fn() -> Option<ZabReport>,
    ) -> Option<Event> {
        if self
            .mutant
            .is_some_and(|mutant| !self.timing.filter(mutant, &mut input, &zab))
        {
            return None;
        }

        match (self.mutant, &mut input) {
            (Some(Mutant::AckBeforeSync), Event::Persisted(done)) if !is_truncation(done) => {
                return None;
            }
            (
                Some(Mutant::HistoryWithHole),
                Event::Peer(ZabEvent::HistoryRead {
                    txns: Some(txns), ..
                }),
            ) if txns.len() > 2 => {
                txns.remove(1);
            }
            (
                Some(Mutant::EarlyAckForgotten),
                Event::Peer(ZabEvent::Packet {
                    link,
                    packet: Packet::Ack { zxid },
                }),
            ) if zxid.counter() > 0 => {
                let is_early = |zab: ZabReport| {
                    zab.learners
                        .iter()
                        .any(|learner| learner.link == *link && !learner.synced)
                };
                if zab().is_some_and(is_early) {
                    return None;
                }
            }
            (
                Some(Mutant::PingAnsweredEarly),
                Event::Peer(ZabEvent::Packet {
                    link,
                    packet: Packet::Ping { touched: None, .. },
                }),
            ) if self.looking => {
                self.early_ping = Some(*link);
            }
            _ => {}
        }

        Some(input)
    }

    pub(crate) fn next_forged_input(&mut self) -> Option<Event> {
        self.forged.pop_front()
    }

    pub(crate) fn alter_deadline(&self, deadline: Millis) -> Millis {
        if self.mutant == Some(Mutant::TimerFiresEarly) {
            deadline - Millis(1)
        } else {
            deadline
        }
    }

    /// Alters the outputs from the offsets `[persists, peers, controls]` on.
    pub(crate) fn tamper(&mut self, out: &mut Outputs, [persists, peers, controls]: [usize; 3]) {
        for control in &out.controls {
            if let Control::Serve { mode } = control {
                self.looking = *mode == Mode::Looking;
            }
        }

        let Some(mutant) = self.mutant else { return };
        let mut batch = out.persist.split_off(persists);
        self.forged.extend(
            mutant
                .tamper_with_batch(&mut batch)
                .into_iter()
                .map(Event::Persisted),
        );
        if mutant == Mutant::AckBeforeSync || mutant == Mutant::DiffAckedBeforeSync && self.looking
        {
            self.forged.extend(
                Mutant::forged_confirmations(&batch)
                    .into_iter()
                    .map(Event::Persisted),
            );
        }
        out.persist.append(&mut batch);

        for mut output in out.peers.split_off(peers) {
            if self.timing.pass(mutant, &mut output) {
                self.pass(mutant, output, &mut out.peers);
            }
        }

        match mutant {
            Mutant::SyncOvertaken => out.peers[peers..].sort_by_key(is_sync),
            Mutant::AcksBackwards => {
                let both =
                    |a: &PeerOutput, b: &PeerOutput| is_ack(a).is_some() && is_ack(a) == is_ack(b);
                out.peers[peers..]
                    .chunk_by_mut(both)
                    .for_each(<[_]>::reverse);
            }
            // The last one stays.
            Mutant::AckOnceForMany => out.peers.dedup_by(|next, kept| {
                let is_same = is_ack(next).is_some() && is_ack(next) == is_ack(kept);
                if is_same {
                    std::mem::swap(next, kept);
                }
                is_same
            }),
            Mutant::PingAnsweredEarly => {
                let ping = |link| PeerOutput::Send {
                    link,
                    packet: Packet::Ping {
                        zxid: Zxid::ZERO,
                        touched: Some(vec![]),
                    },
                };
                out.peers.extend(self.early_ping.take().map(ping));
            }
            Mutant::LiarKept => {
                out.peers.retain(|o| {
                    !matches!(
                        o,
                        PeerOutput::CloseLink {
                            why: LinkEnd::Misbehaved(_),
                            ..
                        }
                    )
                });
            }
            Mutant::ReadOvertakesWrite => self.timing.establish_early(out, controls),
            Mutant::MessagesOvertake => self.overtake(&mut out.peers[peers..]),
            Mutant::ServesWhileLooking => {
                out.controls.retain(|c| {
                    !matches!(
                        c,
                        Control::Close {
                            reason: CloseReason::NotServing,
                            ..
                        }
                    )
                });
            }
            _ => {}
        }
    }

    /// Runs after an apply.
    pub(crate) fn tamper_with_deliveries(&mut self, out: &mut Outputs) {
        match self.mutant {
            Some(Mutant::WatchAfterReply) => {
                out.deliveries.sort_by_key(|delivery| !delivery.is_reply)
            }
            Some(Mutant::EventLost) => out
                .deliveries
                .retain(|d| d.is_reply || self.random.below(20) > 0),
            Some(Mutant::ReplyLost) => out
                .deliveries
                .retain(|d| !d.is_reply || self.random.below(50) > 0),
            Some(Mutant::EventTwice) => {
                for delivery in std::mem::take(&mut out.deliveries) {
                    let count = if !delivery.is_reply && self.random.below(20) == 0 {
                        2
                    } else {
                        1
                    };
                    out.deliveries.extend(std::iter::repeat_n(delivery, count));
                }
            }
            Some(Mutant::MultiEventLost) => {
                // The event's zxid follows the length and the xid.
                let frames = &out.frames;
                out.deliveries.dedup_by(|this, before| {
                    let zxid = |d: &oxkeeper_replica::output::Delivery| {
                        frames[d.range.clone()][8..16].to_vec()
                    };
                    !this.is_reply
                        && !before.is_reply
                        && this.conn == before.conn
                        && zxid(this) == zxid(before)
                });
            }
            Some(Mutant::SyncAtApply) => out.peers.append(&mut self.held),
            _ => {}
        }
    }

    fn overtake(&mut self, outputs: &mut [PeerOutput]) {
        for n in 1..outputs.len() {
            let same = match (&outputs[n - 1], &outputs[n]) {
                (PeerOutput::Send { link: before, .. }, PeerOutput::Send { link, .. }) => {
                    before == link
                }
                _ => false,
            };
            if same && self.random.below(100) == 0 {
                outputs.swap(n - 1, n);
            }
        }
    }

    /// Passes on a peer output, unless the mutant alters it.
    fn pass(&mut self, mutant: Mutant, output: PeerOutput, out: &mut Vec<PeerOutput>) {
        match (mutant, output) {
            (
                Mutant::VoteWithoutZxid,
                PeerOutput::Notify {
                    to,
                    mut notification,
                },
            ) => {
                notification.zxid = Zxid::ZERO;
                out.push(PeerOutput::Notify { to, notification });
            }
            (Mutant::SyncAtApply, output) if is_sync(&output) => self.held.push(output),
            (Mutant::DiffForSnapshot, PeerOutput::SendImage { image, .. }) => {
                self.forged.push_back(Event::ImageSent { image })
            }
            (_, PeerOutput::Send { link, packet }) => {
                let proposed = match &packet {
                    Packet::Proposal { zxid, .. } => Some(*zxid),
                    _ => None,
                };
                out.extend(
                    self.tamper_with_packet(mutant, packet)
                        .map(|packet| PeerOutput::Send { link, packet }),
                );
                if let Some(zxid) = proposed.filter(|_| mutant == Mutant::CommitWithProposal) {
                    out.push(PeerOutput::Send {
                        link,
                        packet: Packet::Commit { zxid },
                    });
                }
            }
            (_, output) => out.push(output),
        }
    }

    fn tamper_with_packet(&mut self, mutant: Mutant, packet: Packet) -> Option<Packet> {
        let lost = match (&packet, mutant) {
            (Packet::Proposal { .. }, Mutant::ProposalLost)
            | (Packet::Commit { .. }, Mutant::CommitLost) => self.random.below(50) == 0,
            (Packet::Proposal { zxid, txn }, Mutant::CloseAltered) => {
                return Some(Packet::Proposal {
                    zxid: *zxid,
                    txn: Mutant::alter_close(txn),
                });
            }
            (Packet::Commit { .. }, Mutant::CommitWithProposal) => true,
            (Packet::Snap { zxid }, Mutant::DiffForSnapshot) => {
                return Some(Packet::Diff { zxid: *zxid });
            }
            (Packet::AckEpoch(ack), Mutant::PromiseNotCounted) => {
                return Some(Packet::AckEpoch(AckEpoch { kept: None, ..*ack }));
            }
            (Packet::Ack { zxid }, Mutant::AckTooFar) if zxid.counter() > 0 => {
                return Some(Packet::Ack {
                    zxid: Zxid(zxid.0 + 1),
                });
            }
            (
                Packet::Ping {
                    zxid,
                    touched: Some(_),
                },
                Mutant::PingWithoutTable,
            ) => {
                return Some(Packet::Ping {
                    zxid: *zxid,
                    touched: None,
                });
            }
            (Packet::Trunc { zxid }, Mutant::TruncBesideLog) => {
                return Some(Packet::Trunc {
                    zxid: Zxid::new(zxid.epoch(), 0),
                });
            }
            (Packet::NewLeader { epoch, .. }, Mutant::UpToDateEarly) => {
                return Some(Packet::UpToDate {
                    zxid: Zxid::new(*epoch, 0),
                });
            }
            _ => false,
        };

        (!lost).then_some(packet)
    }
}

fn is_truncation(done: &Persisted) -> bool {
    matches!(
        done,
        Persisted::Truncated { .. } | Persisted::CannotTruncate { .. }
    )
}

fn is_sync(output: &PeerOutput) -> bool {
    matches!(
        output,
        PeerOutput::Send {
            packet: Packet::Sync { .. },
            ..
        }
    )
}

/// The link over which a transaction is acknowledged.
fn is_ack(output: &PeerOutput) -> Option<LinkId> {
    match output {
        PeerOutput::Send {
            link,
            packet: Packet::Ack { zxid },
        } if zxid.counter() > 0 => Some(*link),
        _ => None,
    }
}
