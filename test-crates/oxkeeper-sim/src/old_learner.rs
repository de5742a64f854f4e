//! Imitates the ACK order of a ZooKeeper 3.8 learner on one link: outstanding proposals from before
//! NEWLEADER first, then NEWLEADER, once each.
//!
//! Oxkeeper logs those proposals at UPTODATE. An established leader sends UPTODATE right after the
//! ACK of NEWLEADER, so this wrapper injects it early, passes the ACKs of outstanding proposals,
//! and holds all other packets until they are sent.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::Zxid;

#[derive(Clone, Debug)]
pub struct OldLearner {
    proposed: Zxid,
    committed: Zxid,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Until the ACK of NEWLEADER.
    Synchronising,
    /// ACKs up to `through` go first. A leader takes the first for that of NEWLEADER, and may
    /// respond before the last is sent.
    Holding {
        through: Zxid,
        held: Vec<Packet>,
        got_up_to_date: bool,
    },
    /// The leader's UPTODATE is a duplicate of the injected one.
    UpToDateIsOurs,
    Done,
}

impl Default for OldLearner {
    fn default() -> OldLearner {
        OldLearner {
            proposed: Zxid::ZERO,
            committed: Zxid::ZERO,
            stage: Stage::Synchronising,
        }
    }
}

/// What becomes of a packet that the learner sends.
pub enum Sent {
    All(Vec<Packet>),
    /// Nothing is sent yet, and the learner gets UPTODATE now.
    UpToDateNow,
}

impl OldLearner {
    /// Handles a packet from the leader. Returns whether the learner receives it.
    pub fn hears(&mut self, packet: &Packet) -> bool {
        match packet {
            Packet::Proposal { zxid, .. } => self.proposed = *zxid,
            Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. } => {
                self.committed = *zxid
            }
            Packet::UpToDate { .. } => {
                if let Stage::Holding { got_up_to_date, .. } = &mut self.stage {
                    *got_up_to_date = true;
                    return false;
                }
                let ours = matches!(self.stage, Stage::UpToDateIsOurs);
                self.stage = Stage::Done;
                return !ours;
            }
            _ => {}
        }

        true
    }

    pub fn sends(&mut self, packet: Packet) -> Sent {
        match (&mut self.stage, packet) {
            (Stage::Synchronising, Packet::Ack { zxid })
                if zxid.counter() == 0 && self.proposed > self.committed =>
            {
                self.stage = Stage::Holding {
                    through: self.proposed,
                    held: vec![Packet::Ack { zxid }],
                    got_up_to_date: false,
                };
                Sent::UpToDateNow
            }
            (
                Stage::Holding {
                    through,
                    held,
                    got_up_to_date,
                },
                packet,
            ) => {
                let mut all = match packet {
                    Packet::Ack { zxid } if zxid.counter() > 0 && zxid <= *through => vec![packet],
                    packet => {
                        held.push(packet);
                        return Sent::All(Vec::new());
                    }
                };

                if matches!(all[0], Packet::Ack { zxid } if zxid == *through) {
                    all.append(held);
                    self.stage = if *got_up_to_date {
                        Stage::Done
                    } else {
                        Stage::UpToDateIsOurs
                    };
                }
                Sent::All(all)
            }
            (_, packet) => Sent::All(vec![packet]),
        }
    }
}
