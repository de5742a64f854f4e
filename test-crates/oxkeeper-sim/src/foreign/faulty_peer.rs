//! Faulty peers, which violate the protocol in random ways.
//!
//! Zab is not Byzantine fault tolerant, so a faulty peer never counts towards a commit. It is a
//! non-member, an observer, a leader that never delivers a valid history, or a forged vote (an
//! election may have any outcome). The checks are that no server panics, all other rules hold,
//! every client is served afterwards, and a detectable violation closes the link
//! ([`FaultyPeer::expects_close`]).

use crate::fault::kinds::Target;
use crate::swarm::RunOptions;
use bytes::Bytes;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::quorum::{
    AckEpoch, Forwarded, LEARNER_PROTOCOL, LearnerInfo, Packet, PacketRead, Revalidate,
    SessionTouch,
};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, ServerId, SessionId, Xid, Zxid};

pub use crate::fault::kinds::ProtocolFault;

/// An id that no member has.
const UNKNOWN_ID: ServerId = ServerId(99);

impl ProtocolFault {
    pub fn draw(r: &mut Rng, options: &RunOptions) -> ProtocolFault {
        let target = if r.chance(70) {
            Target::Leader
        } else {
            Target::Server(r.index(options.servers()))
        };
        let seed = r.draw();
        match r.below(8) {
            0..=3 => ProtocolFault::Learner { target, seed },
            4 | 5 => ProtocolFault::Leader { seed },
            _ => ProtocolFault::Vote { target, seed },
        }
    }
}

/// The point up to which the peer follows the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Until {
    Beginning,
    /// LEADERINFO, as a learner; ACKEPOCH, as a leader.
    Promise,
    /// NEWLEADER.
    History,
    UpToDate,
}

/// What a faulty peer sends.
#[derive(Clone, PartialEq, Debug)]
pub enum WireOutput {
    Packet(Packet),
    /// Malformed bytes.
    Bytes(Vec<u8>),
    /// Closes the link in the middle of a packet or a snapshot.
    Cut,
}

pub struct FaultyPeer {
    random: Rng,
    until: Until,
    leads: bool,
    id: Option<ServerId>,
    observes: bool,
    epoch: Epoch,
    last: Zxid,
    /// It has sent a detectable violation.
    expects_close: bool,
    is_done: bool,
}

impl FaultyPeer {
    /// A faulty learner. It may use the ID of one of the `observers`, which count towards no
    /// quorum.
    pub fn learner(seed: u64, observers: &[ServerId]) -> FaultyPeer {
        let mut random = Rng::named(seed, "liar");
        let until = *random.pick(&[
            Until::Beginning,
            Until::Promise,
            Until::History,
            Until::UpToDate,
        ]);
        let observer =
            (!observers.is_empty() && random.chance(40)).then(|| *random.pick(observers));
        let id = observer.or_else(|| random.chance(80).then_some(UNKNOWN_ID));
        FaultyPeer::new(random, until, false, id, observer.is_some())
    }

    /// A faulty leader.
    pub fn leader(seed: u64) -> FaultyPeer {
        let mut random = Rng::named(seed, "liar");
        let until = *random.pick(&[Until::Beginning, Until::Promise, Until::Promise]);
        FaultyPeer::new(random, until, true, None, false)
    }

    fn new(
        random: Rng,
        until: Until,
        leads: bool,
        id: Option<ServerId>,
        observes: bool,
    ) -> FaultyPeer {
        FaultyPeer {
            random,
            until,
            leads,
            id,
            observes,
            epoch: Epoch(0),
            last: Zxid::ZERO,
            expects_close: false,
            is_done: false,
        }
    }

    /// Whether the server must close the link.
    pub fn expects_close(&self) -> bool {
        self.expects_close
    }

    /// What the peer sends first.
    pub fn begin(&mut self) -> Vec<WireOutput> {
        if self.leads {
            return Vec::new();
        }
        if self.until == Until::Beginning {
            return self.violate_handshake();
        }

        vec![WireOutput::Packet(self.introduction(
            Epoch(0),
            LEARNER_PROTOCOL,
            Zxid::ZERO,
        ))]
    }

    pub fn on_packet(&mut self, packet: &Packet) -> Vec<WireOutput> {
        // Some peers stall in the handshake, which the server must time out.
        self.is_done |= self.random.chance(4);
        if self.is_done {
            return Vec::new();
        }

        match packet {
            Packet::FollowerInfo { accepted_epoch, .. }
            | Packet::ObserverInfo { accepted_epoch, .. } => {
                self.epoch = Epoch(accepted_epoch.0 + 1);
                if self.until == Until::Beginning {
                    return self.send_bad_epoch(*accepted_epoch);
                }
                vec![WireOutput::Packet(Packet::LeaderInfo {
                    epoch: self.epoch,
                    protocol_version: LEARNER_PROTOCOL,
                })]
            }
            Packet::AckEpoch(ack) => self.send_bad_history(ack.last_zxid),
            Packet::LeaderInfo { epoch, .. } => {
                self.epoch = *epoch;
                if self.until == Until::Promise {
                    return self.violate(&[
                        Kind::Ack,
                        Kind::Ping,
                        Kind::Request,
                        Kind::Proposal,
                        Kind::Bytes,
                    ]);
                }

                // An empty history, so that the leader sends everything.
                let ack = AckEpoch {
                    current_epoch: Some(Epoch(0)),
                    last_zxid: Zxid::ZERO,
                    kept: None,
                };
                vec![WireOutput::Packet(Packet::AckEpoch(ack))]
            }
            Packet::NewLeader { epoch, .. } => {
                if self.until == Until::History {
                    return self.violate(&[
                        Kind::OtherEpoch,
                        Kind::Ping,
                        Kind::Request,
                        Kind::Commit,
                        Kind::Bytes,
                    ]);
                }
                vec![WireOutput::Packet(Packet::Ack {
                    zxid: Zxid::new(*epoch, 0),
                })]
            }
            Packet::UpToDate { .. } => {
                // Unusual packets that are not violations.
                let mut outputs = self.unusual_packets();
                // An observer's ACK is ignored, whatever its zxid.
                let ack = if self.observes {
                    Kind::ExtraPings
                } else {
                    Kind::AckAhead
                };
                outputs.extend(self.violate(&[
                    Kind::Proposal,
                    Kind::Commit,
                    Kind::ExtraPings,
                    ack,
                    Kind::Bytes,
                ]));
                outputs
            }
            Packet::Proposal { zxid, .. } => {
                self.last = *zxid;
                Vec::new()
            }
            _ => Vec::new(),
        }
    }

    fn introduction(
        &self,
        accepted_epoch: Epoch,
        protocol_version: i32,
        config_version: Zxid,
    ) -> Packet {
        let info = LearnerInfo {
            server: Some(self.id.unwrap_or(ServerId(-7))),
            protocol_version,
            config_version,
        };
        if self.observes {
            Packet::ObserverInfo {
                accepted_epoch,
                info,
            }
        } else {
            Packet::FollowerInfo {
                accepted_epoch,
                info,
            }
        }
    }

    /// The first packet is invalid, or is followed at once by one of a later phase.
    fn violate_handshake(&mut self) -> Vec<WireOutput> {
        let wrong = match self.random.below(5) {
            0 => self.introduction(Epoch(0), 0, Zxid::ZERO),
            1 => self.introduction(Epoch(-3), LEARNER_PROTOCOL, Zxid::ZERO),
            2 => self.introduction(Epoch(0), LEARNER_PROTOCOL, Zxid(i64::MAX)),
            3 => {
                let mut outputs = vec![WireOutput::Packet(self.introduction(
                    Epoch(0),
                    LEARNER_PROTOCOL,
                    Zxid::ZERO,
                ))];
                outputs.extend(self.violate(&[
                    Kind::Ack,
                    Kind::Ping,
                    Kind::Request,
                    Kind::Proposal,
                ]));
                return outputs;
            }
            _ => {
                return self.violate(&[
                    Kind::Ack,
                    Kind::Ping,
                    Kind::Request,
                    Kind::Proposal,
                    Kind::Commit,
                    Kind::Bytes,
                ]);
            }
        };

        self.is_done = true;
        self.expects_close = true;
        vec![WireOutput::Packet(wrong)]
    }

    fn send_bad_epoch(&mut self, accepted: Epoch) -> Vec<WireOutput> {
        self.is_done = true;
        self.expects_close = true;

        let bad_epochs = [accepted.0 - 1, i64::from(i32::MAX), -1, i64::from(i32::MIN)];
        let epoch = Epoch(*self.random.pick(&bad_epochs));
        if self.random.chance(30) {
            return self.violate(&[
                Kind::Ack,
                Kind::Ping,
                Kind::Proposal,
                Kind::Commit,
                Kind::Bytes,
            ]);
        }

        vec![WireOutput::Packet(Packet::LeaderInfo {
            epoch,
            protocol_version: LEARNER_PROTOCOL,
        })]
    }

    /// A history that the learner can recognise as invalid.
    fn send_bad_history(&mut self, last: Zxid) -> Vec<WireOutput> {
        self.is_done = true;
        self.expects_close = true;

        let diff = Packet::Diff { zxid: last };
        let after = |packet| vec![WireOutput::Packet(diff.clone()), WireOutput::Packet(packet)];
        let next = Zxid(last.0.max(0) + 1);

        match self.random.below(10) {
            0 => vec![WireOutput::Packet(Packet::Trunc {
                zxid: Zxid(last.0.max(0) + 5),
            })],
            1 => vec![WireOutput::Packet(Packet::Trunc { zxid: Zxid(-9) })],
            2 => vec![
                WireOutput::Packet(Packet::Snap { zxid: next }),
                WireOutput::Cut,
            ],
            3 => vec![WireOutput::Packet(Packet::Snap {
                zxid: Zxid::new(Epoch(self.epoch.0 + 7), 1),
            })],
            4 => after(Packet::Proposal {
                zxid: Zxid(next.0 + 3),
                txn: refusal(Zxid(next.0 + 3)),
            }),
            5 => after(Packet::Proposal {
                zxid: next,
                txn: Bytes::from_static(&[7; 5]),
            }),
            6 => after(Packet::Proposal {
                zxid: next,
                txn: refusal(Zxid(next.0 + 1)),
            }),
            7 => after(Packet::Commit { zxid: next }),
            8 => after(Packet::NewLeader {
                epoch: Epoch(self.epoch.0 + 1),
                config: None,
            }),
            _ => self.violate(&[Kind::Ack, Kind::Proposal, Kind::Commit, Kind::Bytes]),
        }
    }

    /// One packet that is invalid in the link's current phase.
    fn violate(&mut self, kinds: &[Kind]) -> Vec<WireOutput> {
        self.is_done = true;
        self.expects_close = true;

        let session = SessionId(self.random.draw() as i64);
        let packet = match self.random.pick(kinds) {
            Kind::Ack => Packet::Ack {
                zxid: Zxid(self.random.draw() as i64),
            },
            Kind::AckAhead => Packet::Ack {
                zxid: Zxid(i64::MAX - 5),
            },
            Kind::OtherEpoch => Packet::Ack {
                zxid: Zxid::new(Epoch(self.epoch.0 + 1), 0),
            },
            Kind::Ping => Packet::Ping {
                zxid: Zxid(-1),
                touched: Some(Vec::new()),
            },
            Kind::ExtraPings => {
                let ping = WireOutput::Packet(Packet::Ping {
                    zxid: Zxid(-1),
                    touched: Some(Vec::new()),
                });
                return vec![ping; 200];
            }
            Kind::Request => {
                let request = Forwarded {
                    session,
                    xid: Xid(i32::MIN),
                    op: -11,
                    body: Bytes::new(),
                };
                Packet::Request {
                    request,
                    auth: [].into(),
                }
            }
            Kind::Proposal => {
                let zxid = Zxid(self.last.0 + 1);
                Packet::Proposal {
                    zxid,
                    txn: refusal(zxid),
                }
            }
            Kind::Commit => Packet::Commit {
                zxid: Zxid(self.last.0 + 1),
            },
            Kind::Bytes => return vec![self.garbage()],
        };

        vec![WireOutput::Packet(packet)]
    }

    /// Legal but unusual packets: extreme numbers, duplicates, unknown sessions and unknown
    /// opcodes.
    fn unusual_packets(&mut self) -> Vec<WireOutput> {
        let session = SessionId(self.random.draw() as i64 | 0x7000_0000_0000_0000);
        let forward = |op: i32, body: &'static [u8]| {
            let request = Forwarded {
                session,
                xid: Xid(-5),
                op,
                body: Bytes::from_static(body),
            };
            WireOutput::Packet(Packet::Request {
                request,
                auth: [].into(),
            })
        };

        let ack = WireOutput::Packet(Packet::Ack { zxid: self.last });
        let all = [
            vec![ack.clone(), ack],
            vec![
                WireOutput::Packet(Packet::Ack {
                    zxid: Zxid(i64::MIN),
                }),
                WireOutput::Packet(Packet::Ack { zxid: Zxid(-1) }),
            ],
            vec![WireOutput::Packet(Packet::Revalidate(Revalidate::Ask {
                session,
                timeout_ms: i32::MIN,
            }))],
            vec![
                forward(i32::MAX, b""),
                forward(1, b"\xff\xff"),
                forward(14, b"\0"),
                forward(-10, b""),
            ],
            Vec::new(),
        ];

        self.random.pick(&all).clone()
    }

    /// A packet with corrupted bytes.
    fn garbage(&mut self) -> WireOutput {
        let touched = Some(vec![SessionTouch {
            session: SessionId(1),
            timeout_ms: 1,
        }]);
        let mut bytes = Vec::new();
        Packet::Ping {
            zxid: Zxid(1),
            touched,
        }
        .write(&mut bytes);

        bytes[..4].copy_from_slice(&(self.random.draw() as i32 | 0x100).to_be_bytes());
        for _ in 0..self.random.below(6) {
            let at = 4 + self.random.index(bytes.len() - 4);
            bytes[at] = self.random.draw() as u8;
        }

        // The server cannot reject what may still be the start of a packet, so the link is closed
        // instead.
        match oxkeeper_proto::quorum::read(&bytes.clone().into(), i32::MAX as usize) {
            Ok(PacketRead::Partial) => WireOutput::Cut,
            Ok(PacketRead::Whole { .. }) | Err(_) => WireOutput::Bytes(bytes),
        }
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Ack,
    /// Acknowledges a zxid that was never proposed.
    AckAhead,
    /// Acknowledges another epoch's NEWLEADER.
    OtherEpoch,
    Ping,
    /// More PING responses than PINGs.
    ExtraPings,
    Request,
    Proposal,
    Commit,
    Bytes,
}

/// A well-formed transaction.
fn refusal(zxid: Zxid) -> Bytes {
    use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
    let header = TxnHeader {
        session: SessionId(3),
        cxid: 1,
        zxid,
        time: 0,
    };

    let mut txn = Vec::new();
    TxnEntry {
        header,
        txn: Txn::Error { code: -4 },
        digest: None,
    }
    .write(&mut txn);
    txn.into()
}

/// A notification with arbitrary fields.
pub fn forged_vote(r: &mut Rng, members: &[ServerId]) -> Notification {
    let wild = |r: &mut Rng| match r.below(6) {
        0 => i64::MAX,
        1 => i64::MIN,
        2 => -1,
        3 => r.draw() as i64,
        _ => r.below(20) as i64,
    };

    let leader = if r.chance(80) {
        *r.pick(members)
    } else {
        ServerId(wild(r))
    };
    let state = *r.pick(&[
        PeerState::Looking,
        PeerState::Looking,
        PeerState::Following,
        PeerState::Leading,
        PeerState::Observing,
    ]);
    let config = r
        .chance(30)
        .then(|| "server.1=nowhere\nversion=ffffffff".to_string());
    let zxid = Zxid(wild(r));
    let round = wild(r);
    let peer_epoch = Epoch(wild(r));

    Notification {
        state,
        leader,
        zxid,
        round,
        peer_epoch,
        version: r.below(4) as i32,
        config,
    }
}
