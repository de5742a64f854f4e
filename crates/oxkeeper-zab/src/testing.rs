//! A test harness for one server: feeds it events and returns transcripts of its outputs.
//!
//! A transcript has one line for each output, notifications left out. Numbers are as in ⟨epoch,
//! counter⟩: `2.1`.

use std::collections::VecDeque;

use bytes::Bytes;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::quorum::{AckEpoch, LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules};
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, Millis, OpCode, ServerId, SessionId, Zxid, path};

use crate::{Durable, Event, LinkId, Output, Outputs, RoleChange, Zab, ZabSettings};

pub(crate) const fn z(epoch: i64, counter: i64) -> Zxid {
    Zxid((epoch << 32) | counter)
}

/// A notification of format 2 without a configuration.
pub(crate) fn note(
    state: PeerState,
    leader: i64,
    zxid: Zxid,
    round: i64,
    epoch: i64,
) -> Notification {
    Notification {
        state,
        leader: ServerId(leader),
        zxid,
        round,
        peer_epoch: Epoch(epoch),
        version: 2,
        config: None,
    }
}

pub(crate) fn heard(from: i64, notification: Notification) -> Event {
    let from = ServerId(from);
    Event::Notification { from, notification }
}

fn short(zxid: Zxid) -> String {
    if zxid == Zxid::NONE {
        "-1".into()
    } else {
        format!("{}.{}", zxid.epoch().0, zxid.counter())
    }
}

pub(crate) fn txn() -> Bytes {
    Bytes::from_static(b"txn")
}

/// A failed write.
pub(crate) fn error_txn() -> Bytes {
    let mut bytes = vec![0; 36];
    bytes[28..32].copy_from_slice(&(-1_i32).to_be_bytes());
    bytes.into()
}

/// Members 1 to 3 vote, 4 observes.
pub(crate) fn ensemble() -> Ensemble {
    members(&[1, 2, 3], &[4], Zxid::ZERO)
}

pub(crate) fn members(voters: &[i64], observers: &[i64], version: Zxid) -> Ensemble {
    let member = |id: &i64, role| {
        Member::parse(
            ServerId(*id),
            &format!("h{id}:1:2:{role}"),
            MemberRules::default(),
        )
    };
    let voters = voters.iter().map(|id| member(id, "participant"));
    let all = voters.chain(observers.iter().map(|id| member(id, "observer")));
    Ensemble::of_majority(all.map(|member| member.expect("a member")), version)
}

/// A reconfiguration.
pub(crate) fn members_txn(members: &Ensemble) -> Bytes {
    let data = Some(members.to_string().into());
    let txn = Txn::SetData {
        op: OpCode::Reconfig,
        path: path::CONFIG.into(),
        data,
        version: -1,
    };
    let header = TxnHeader {
        session: SessionId(1),
        cxid: 1,
        zxid: members.version(),
        time: 0,
    };

    let mut bytes = Vec::new();
    TxnEntry {
        header,
        txn,
        digest: None,
    }
    .write(&mut bytes);
    bytes.into()
}

/// Log ⟨1,1⟩ to ⟨1,n⟩, epochs 1.
pub(crate) fn durable(n: i64) -> Durable {
    Durable {
        accepted_epoch: Epoch(i64::from(n > 0)),
        current_epoch: Epoch(i64::from(n > 0)),
        last_logged: if n > 0 { z(1, n) } else { Zxid::ZERO },
        is_wounded: false,
        recent: (1..=n).map(|i| (z(1, i), txn())).collect(),
        recent_after: Zxid::ZERO,
    }
}

pub(crate) struct Bench {
    pub zab: Zab,
    pub now: i64,
    /// Whether the last event left a query for the oracle.
    pub queries_oracle: bool,
    disk: VecDeque<Persist>,
}

impl Bench {
    pub(crate) fn new(me: i64, durable: Durable) -> Bench {
        Bench::with(ZabSettings::new(ServerId(me), ensemble()), durable)
    }

    pub(crate) fn with(settings: ZabSettings, durable: Durable) -> Bench {
        let zab = Zab::with_settings(settings, durable, Millis(0));
        let mut bench = Bench {
            zab,
            now: 0,
            queries_oracle: false,
            disk: VecDeque::new(),
        };
        bench.step(Event::Start);
        bench
    }

    /// The raw outputs of one event. The simulated disk does not see them.
    pub(crate) fn outputs(&mut self, event: Event) -> Vec<Output> {
        let mut out = Outputs::default();
        self.zab.handle(Millis(self.now), event, &mut out);
        self.queries_oracle = out.query_oracle;
        out.ordered
    }

    fn take(&mut self, out: Vec<Output>) -> Vec<String> {
        self.disk
            .extend(out.iter().filter_map(|output| match output {
                Output::Persist(persist) => Some(persist.clone()),
                _ => None,
            }));
        out.iter().filter_map(describe).collect()
    }

    pub(crate) fn step(&mut self, event: Event) -> Vec<String> {
        let out = self.outputs(event);
        self.take(out)
    }

    pub(crate) fn oracle(&mut self, is_granted: bool) -> Vec<String> {
        self.step(Event::Oracle { is_granted })
    }

    pub(crate) fn packet(&mut self, link: u64, packet: Packet) -> Vec<String> {
        self.step(Event::Packet {
            link: LinkId(link),
            packet,
        })
    }

    pub(crate) fn closed(&mut self, link: u64) -> Vec<String> {
        self.step(Event::LinkClosed { link: LinkId(link) })
    }

    pub(crate) fn pass(&mut self, ms: i64) -> Vec<String> {
        self.now += ms;
        self.step(Event::Tick)
    }

    /// The voters that it probes after `ms`.
    pub(crate) fn probes(&mut self, ms: i64) -> Vec<i64> {
        self.now += ms;
        let out = self.outputs(Event::Tick);
        let asked = out.iter().filter_map(|output| {
            if let Output::Ask { to, .. } = output {
                Some(to.0)
            } else {
                None
            }
        });
        asked.collect()
    }

    /// Its responses to a LOOKING voter from an old round.
    pub(crate) fn responses(&mut self, voter: i64) -> Vec<PeerState> {
        let notification = note(PeerState::Looking, voter, z(1, 1), 0, 1);
        let out = self.outputs(heard(voter, notification));

        let states = out.iter().filter_map(|output| match output {
            Output::Notify { to, notification } if *to == ServerId(voter) => {
                Some(notification.state)
            }
            _ => None,
        });
        states.collect()
    }

    /// Completes the oldest disk request.
    pub(crate) fn disk_once(&mut self) -> Vec<String> {
        match self.disk.pop_front().expect("a disk request is pending") {
            Persist::Append { zxid, .. } => {
                self.step(Event::Persisted(Persisted::Log { through: zxid }))
            }
            Persist::TruncateLog { zxid } | Persist::InstallSnapshot { zxid } => {
                self.step(Event::StateReplaced { last: zxid })
            }
            Persist::AcceptedEpoch(epoch) => {
                self.step(Event::Persisted(Persisted::AcceptedEpoch(epoch)))
            }
            Persist::CurrentEpoch(epoch) => {
                self.step(Event::Persisted(Persisted::CurrentEpoch(epoch)))
            }
            Persist::Healed => self.step(Event::Persisted(Persisted::Healed)),
            Persist::RollLog => Vec::new(),
        }
    }

    /// Completes all disk requests.
    pub(crate) fn disk(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while !self.disk.is_empty() {
            lines.extend(self.disk_once());
        }
        lines
    }

    /// Drops the disk requests, so that the test can complete them itself.
    pub(crate) fn forget_disk(&mut self) {
        self.disk.clear();
    }

    pub(crate) fn is_disk_idle(&self) -> bool {
        self.disk.is_empty()
    }

    /// The other voters vote for `leader` until this server decides.
    pub(crate) fn elect(&mut self, leader: i64) -> Vec<String> {
        let report = self.zab.report();
        let is_us = report.me == ServerId(leader);

        let mut lines = Vec::new();
        for voter in report
            .voters
            .into_iter()
            .filter(|voter| *voter != report.me)
        {
            let notification = Notification {
                state: PeerState::Looking,
                leader: ServerId(leader),
                zxid: if is_us {
                    report.last_logged
                } else {
                    z(1 << 20, 0)
                },
                round: report.election_round,
                peer_epoch: if is_us {
                    report.current_epoch
                } else {
                    Epoch(1 << 20)
                },
                version: 2,
                config: None,
            };
            lines.extend(self.step(Event::Notification {
                from: voter,
                notification,
            }));
        }

        self.now += 200;
        if self.zab.report().leader.is_none() {
            lines.extend(self.step(Event::Tick));
        }
        assert_eq!(
            self.zab.report().leader,
            Some(ServerId(leader)),
            "the election is over"
        );
        lines
    }

    // ---- as a leader

    /// A learner connects and introduces itself.
    pub(crate) fn join(&mut self, link: u64, server: i64, accepted: i64) -> Vec<String> {
        let mut lines = self.step(Event::LearnerConnected { link: LinkId(link) });
        lines.extend(self.packet(link, hello(server, accepted)));
        lines
    }

    pub(crate) fn ack_epoch(
        &mut self,
        link: u64,
        current: Option<i64>,
        last_zxid: Zxid,
    ) -> Vec<String> {
        self.packet(
            link,
            Packet::AckEpoch(AckEpoch {
                current_epoch: current.map(Epoch),
                last_zxid,
                kept: None,
            }),
        )
    }

    /// An ACKEPOCH that requests a snapshot. `kept` is the learner's real last zxid.
    pub(crate) fn ack_epoch_for_snapshot(
        &mut self,
        link: u64,
        current: i64,
        kept: Option<Zxid>,
    ) -> Vec<String> {
        let ack = AckEpoch {
            current_epoch: Some(Epoch(current)),
            last_zxid: Zxid::NONE,
            kept,
        };
        self.packet(link, Packet::AckEpoch(ack))
    }

    pub(crate) fn ack(&mut self, link: u64, zxid: Zxid) -> Vec<String> {
        self.packet(link, Packet::Ack { zxid })
    }

    pub(crate) fn pong(&mut self, link: u64) -> Vec<String> {
        self.packet(
            link,
            Packet::Ping {
                zxid: Zxid::ZERO,
                touched: Some(Vec::new()),
            },
        )
    }

    pub(crate) fn propose(&mut self) -> Vec<String> {
        let zxid = self.zab.next_zxid().expect("an established leader");
        self.step(Event::Propose { zxid, txn: txn() })
    }

    /// Server 1 with a log through ⟨1,n⟩ leads epoch 2; server 2 is synced on link 2.
    pub(crate) fn established(n: i64) -> Bench {
        Bench::established_with(ZabSettings::new(ServerId(1), ensemble()), n)
    }

    pub(crate) fn established_with(settings: ZabSettings, n: i64) -> Bench {
        let mut bench = Bench::with(settings, durable(n));
        bench.elect(1);
        bench.join(2, 2, i64::from(n > 0));
        bench.disk();
        let epoch = bench.zab.report().epoch.expect("agreed").0;
        bench.ack_epoch(2, Some(i64::from(n > 0)), bench.zab.last_logged());
        bench.disk();
        bench.ack(2, z(epoch, 0));
        assert!(bench.zab.report().is_established_leader());
        bench.ack(2, z(epoch, 0));
        bench
    }

    /// Another learner, through all phases.
    pub(crate) fn sync(&mut self, link: u64, server: i64, last: Zxid) -> Vec<String> {
        let epoch = self.zab.report().epoch.expect("agreed").0;
        let mut lines = self.join(link, server, 1);
        lines.extend(self.ack_epoch(link, Some(1), last));
        lines.extend(self.ack(link, z(epoch, 0)));
        lines
    }

    // ---- as a learner

    /// Server 1, or the observer 4, with a log through ⟨1,n⟩ has sent ACKEPOCH of epoch 2 to server
    /// 3 on link 9.
    pub(crate) fn discovered(me: i64, n: i64) -> Bench {
        Bench::discovered_with(ZabSettings::new(ServerId(me), ensemble()), n)
    }

    pub(crate) fn discovered_with(settings: ZabSettings, n: i64) -> Bench {
        let is_observer = settings.me == ServerId(4);
        let mut bench = Bench::with(settings, durable(n));
        if is_observer {
            bench.find_leader(3);
        } else {
            bench.elect(3);
        }
        bench.step(Event::LeaderConnected { link: LinkId(9) });
        bench.packet(
            9,
            Packet::LeaderInfo {
                epoch: Epoch(2),
                protocol_version: LEARNER_PROTOCOL,
            },
        );
        bench.disk();
        bench
    }

    /// Finds an established leader as a late joiner.
    pub(crate) fn find_leader(&mut self, leader: i64) {
        for (voter, state) in [
            (3, PeerState::Leading),
            (2, PeerState::Following),
            (1, PeerState::Following),
        ] {
            let notification = note(state, leader, z(1, 1), 7, 2);
            self.step(heard(voter, notification));
        }
        assert_eq!(
            self.zab.report().leader,
            Some(ServerId(leader)),
            "the observer has found the leader"
        );
    }

    /// As `discovered`, then in broadcast after an empty DIFF.
    pub(crate) fn following(me: i64, n: i64) -> Bench {
        Bench::following_with(ZabSettings::new(ServerId(me), ensemble()), n)
    }

    pub(crate) fn following_with(settings: ZabSettings, n: i64) -> Bench {
        let mut bench = Bench::discovered_with(settings, n);
        bench.packet(9, Packet::Diff { zxid: z(1, n) });
        bench.packet(9, new_leader(2));
        bench.disk();
        bench.packet(9, up_to_date());
        bench
    }
}

pub(crate) fn hello(server: i64, accepted: i64) -> Packet {
    let info = LearnerInfo {
        server: Some(ServerId(server)),
        protocol_version: LEARNER_PROTOCOL,
        config_version: Zxid::ZERO,
    };
    let accepted_epoch = Epoch(accepted);
    if server > 3 {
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

pub(crate) fn new_leader(epoch: i64) -> Packet {
    Packet::NewLeader {
        epoch: Epoch(epoch),
        config: None,
    }
}

pub(crate) fn up_to_date() -> Packet {
    Packet::UpToDate { zxid: Zxid::NONE }
}

pub(crate) fn proposal(epoch: i64, counter: i64) -> Packet {
    Packet::Proposal {
        zxid: z(epoch, counter),
        txn: txn(),
    }
}

pub(crate) fn commit(epoch: i64, counter: i64) -> Packet {
    Packet::Commit {
        zxid: z(epoch, counter),
    }
}

fn describe(output: &Output) -> Option<String> {
    Some(match output {
        Output::Notify { .. } | Output::Ask { .. } => return None,
        Output::DialLeader { leader } => format!("dial {}", leader.0),
        Output::Send { link, packet } => format!("{} {}", link.0, describe_packet(packet)),
        Output::CloseLink { link, why } => format!("close {}: {why:?}", link.0),
        Output::Persist(Persist::Append { zxid, .. }) => format!("append {}", short(*zxid)),
        Output::Persist(Persist::TruncateLog { zxid }) => format!("truncate {}", short(*zxid)),
        Output::Persist(Persist::InstallSnapshot { zxid }) => format!("install {}", short(*zxid)),
        Output::Persist(Persist::AcceptedEpoch(epoch)) => format!("accepted {}", epoch.0),
        Output::Persist(Persist::CurrentEpoch(epoch)) => format!("current {}", epoch.0),
        Output::Persist(Persist::RollLog) => "roll".into(),
        Output::Persist(Persist::Healed) => "healed".into(),
        Output::Proposed { zxid, .. } => format!("proposed {}", short(*zxid)),
        Output::Commit { through } => format!("commit {}", short(*through)),
        Output::FreezeImage { link } => format!("freeze for {}", link.0),
        Output::ReadHistory { link, after } => {
            format!("read after {} for {}", short(*after), link.0)
        }
        Output::Role(RoleChange::Looking) => "looking".into(),
        Output::Role(RoleChange::Preparing { epoch: None }) => "preparing".into(),
        Output::Role(RoleChange::Preparing { epoch: Some(epoch) }) => {
            format!("preparing {}", epoch.0)
        }
        Output::Role(RoleChange::Leading { epoch }) => format!("leading {}", epoch.0),
        Output::Role(RoleChange::Following { leader, serving }) => {
            format!("following {} {serving}", leader.0)
        }
        Output::Role(RoleChange::Observing { leader, serving }) => {
            format!("observing {} {serving}", leader.0)
        }
        Output::Members(members) => {
            let proposed = members
                .proposed
                .as_ref()
                .map(|proposed| format!(", proposed {}", short(proposed.version())));
            format!(
                "members {}{}",
                short(members.active.version()),
                proposed.unwrap_or_default()
            )
        }
        Output::Tell(notice) => format!("tell {notice:?}"),
        Output::LeadershipConfirmed { number } => format!("confirmed {number}"),
    })
}

fn describe_packet(packet: &Packet) -> String {
    let name = packet.name();
    match packet {
        Packet::FollowerInfo { accepted_epoch, .. }
        | Packet::ObserverInfo { accepted_epoch, .. } => {
            format!("{name} {}", accepted_epoch.0)
        }
        Packet::LeaderInfo { epoch, .. } | Packet::NewLeader { epoch, .. } => {
            format!("{name} {}", epoch.0)
        }
        Packet::AckEpoch(AckEpoch {
            current_epoch,
            last_zxid,
            kept,
        }) => {
            let kept = kept.map_or(String::new(), |kept| format!(" kept {}", short(kept)));
            format!(
                "{name} {} {}{kept}",
                current_epoch.map_or(-1, |e| e.0),
                short(*last_zxid)
            )
        }
        Packet::UpToDate { .. } => name.into(),
        Packet::Proposal { zxid, .. }
        | Packet::Ack { zxid }
        | Packet::Commit { zxid }
        | Packet::Ping { zxid, .. }
        | Packet::Inform { zxid, .. }
        | Packet::Diff { zxid }
        | Packet::Trunc { zxid }
        | Packet::Snap { zxid } => format!("{name} {}", short(*zxid)),
        Packet::CommitAndActivate { zxid, leader }
        | Packet::InformAndActivate { zxid, leader, .. } => {
            format!("{name} {} {}", short(*zxid), leader.0)
        }
        other => format!("{other:?}"),
    }
}
