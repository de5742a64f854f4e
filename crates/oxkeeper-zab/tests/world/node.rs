//! One simulated server: a `Zab`, a list of transactions as its replica, and a delayed disk.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use oxkeeper_proto::txn::{Txn as Body, TxnEntry, TxnHeader, proposed_members};
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules, Role};
use oxkeeper_types::persist::{Persist, Persisted, TxnBytes};
use oxkeeper_types::{Epoch, Millis, OpCode, ServerId, SessionId, Zxid, path};
use oxkeeper_zab::{Durable, Event, LinkId, Members, Zab, ZabSettings};

use super::Txn;

/// Marks the payload of a new membership: a byte of voters and one of observers, by the bits of
/// their ids.
const LIST: u64 = 1 << 63;

pub(crate) fn payload_of(roles: &BTreeMap<i64, Role>) -> u64 {
    let bits = |wanted| {
        roles
            .iter()
            .filter(|(_, role)| **role == wanted)
            .map(|(id, _)| 1 << id)
            .sum::<u64>()
    };
    LIST | bits(Role::Participant) << 8 | bits(Role::Observer)
}

pub(crate) fn members_of(payload: u64, version: Zxid) -> Ensemble {
    let member = |id: i64| {
        let role = if payload >> 8 >> id & 1 == 1 {
            "participant"
        } else {
            "observer"
        };
        Member::parse(
            ServerId(id),
            &format!("h{id}:1:2:{role}"),
            MemberRules::default(),
        )
        .expect("a member")
    };
    let is_listed = |id: &i64| (payload >> 8 | payload) >> id & 1 == 1;
    Ensemble::of_majority((0..8).filter(is_listed).map(member), version)
}

pub(crate) fn encode(zxid: Zxid, payload: u64) -> TxnBytes {
    if payload & LIST == 0 {
        return Bytes::copy_from_slice(&payload.to_be_bytes());
    }

    let data = Some(members_of(payload, zxid).to_string().into());
    let txn = Body::SetData {
        op: OpCode::Reconfig,
        path: path::CONFIG.into(),
        data,
        version: -1,
    };
    let header = TxnHeader {
        session: SessionId(1),
        cxid: 0,
        zxid,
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

pub(crate) fn decode(txn: &TxnBytes) -> u64 {
    if let Ok(payload) = txn[..].try_into() {
        return u64::from_be_bytes(payload);
    }
    let list = Ensemble::from_text(
        &proposed_members(txn).expect("a list"),
        MemberRules::default(),
    )
    .expect("a list");
    payload_of(
        &list
            .members()
            .values()
            .map(|member| (member.id.0, member.role))
            .collect(),
    )
}

pub(crate) enum DiskRequest {
    Persist(Persist),
    Install { txns: Vec<Txn> },
}

#[derive(Default)]
struct OnDisk {
    accepted: Epoch,
    current: Epoch,
    snapshot: Vec<Txn>,
    log: Vec<Txn>,
    /// Recovery found corruption that has not been repaired.
    is_degraded: bool,
}

pub(crate) struct Node {
    pub id: ServerId,
    pub zab: Option<Zab>,
    disk: OnDisk,
    pub requests: VecDeque<DiskRequest>,
    /// A leader's snapshot, from this link.
    pub received: Option<(LinkId, Vec<Txn>)>,
    pub disk_is_busy: bool,
    /// What the tree would hold.
    pub applied: Vec<Txn>,
    /// Proposed and not applied.
    pub line: VecDeque<Txn>,
    /// How much of `applied` was compared with what is committed.
    pub checked: usize,
    pub is_serving: bool,
    pub dials: Option<(ServerId, u64)>,
    pub incarnation: u64,
    pub next_tick: i64,
    /// Number, our epoch, the highest established epoch when it was asked for.
    pub confirmations: Vec<(u64, Epoch, Epoch)>,
    pub confirmed_count: u64,
    /// By its files, once a leader has told of one; and the one before, which a crash may bring
    /// back.
    pub list: Option<Ensemble>,
    list_before: Option<Ensemble>,
}

impl Node {
    pub(crate) fn new(id: ServerId) -> Node {
        Node {
            id,
            zab: None,
            disk: OnDisk::default(),
            requests: VecDeque::new(),
            received: None,
            disk_is_busy: false,
            applied: Vec::new(),
            line: VecDeque::new(),
            checked: 0,
            is_serving: false,
            dials: None,
            incarnation: 0,
            next_tick: -1,
            confirmations: Vec::new(),
            confirmed_count: 0,
            list: None,
            list_before: None,
        }
    }

    fn recover_tree(&mut self) {
        self.applied = self
            .disk
            .snapshot
            .iter()
            .chain(&self.disk.log)
            .copied()
            .collect();
        self.line.clear();
        self.checked = 0;
    }

    pub(crate) fn start(&mut self, settings: ZabSettings, now: Millis) {
        self.recover_tree();
        if self.disk.is_degraded {
            self.applied.clear();
            let durable = Durable {
                accepted_epoch: self.disk.accepted,
                current_epoch: Epoch(0),
                last_logged: Zxid::NONE,
                is_wounded: true,
                recent: Vec::new(),
                recent_after: Zxid::NONE,
            };
            self.zab = Some(Zab::with_settings(settings, durable, now));
            return;
        }

        let last = self.applied.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let keep = self
            .disk
            .log
            .len()
            .saturating_sub(settings.commit_log_count);
        let recent = &self.disk.log[keep..];
        let before = self.disk.snapshot.len() + keep;
        let durable = Durable {
            accepted_epoch: self.disk.accepted,
            current_epoch: self.disk.current,
            last_logged: last,
            is_wounded: false,
            recent: recent
                .iter()
                .map(|(zxid, payload)| (*zxid, encode(*zxid, *payload)))
                .collect(),
            recent_after: before
                .checked_sub(1)
                .map_or(Zxid::ZERO, |at| self.applied[at].0),
        };
        self.zab = Some(Zab::with_settings(settings, durable, now));
    }

    /// The first `survives` pending requests reach the disk without a completion.
    pub(crate) fn crash(&mut self, survives: usize, list_survives: bool) {
        self.work(survives);
        if !list_survives {
            self.list.clone_from(&self.list_before);
        }
        self.zab = None;
        self.requests.clear();
        self.received = None;
        self.is_serving = false;
        self.dials = None;
        self.confirmations.clear();
        self.next_tick = -1;
    }

    /// Leaves only a prefix of a stopped server's log, and an accepted epoch of at most `accepted`.
    pub(crate) fn corrupt(&mut self, log_left: usize, accepted: Epoch) {
        assert!(self.zab.is_none(), "it is read at the next start");
        self.disk.is_degraded = true;
        self.disk.log.truncate(log_left);
        self.disk.accepted = self.disk.accepted.min(accepted);
        self.disk.current = Epoch(0);
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.disk.is_degraded
    }

    /// Completes up to `batch` disk requests.
    pub(crate) fn work(&mut self, batch: usize) -> Vec<Event> {
        let mut responses = Vec::new();
        let mut logged = None;
        for _ in 0..batch {
            let Some(request) = self.requests.pop_front() else {
                break;
            };
            if !matches!(request, DiskRequest::Persist(Persist::Append { .. })) {
                responses.extend(
                    logged
                        .take()
                        .map(|through| Event::Persisted(Persisted::Log { through })),
                );
            }

            match request {
                DiskRequest::Persist(Persist::Append { zxid, txn }) => {
                    let last = self
                        .disk
                        .snapshot
                        .iter()
                        .chain(&self.disk.log)
                        .next_back()
                        .map_or(Zxid::ZERO, |t| t.0);
                    assert!(zxid > last, "appending {zxid} after {last}");
                    self.disk.log.push((zxid, decode(&txn)));
                    logged = Some(zxid);
                }
                DiskRequest::Persist(Persist::TruncateLog { zxid })
                    if self
                        .disk
                        .snapshot
                        .last()
                        .is_some_and(|(begins, _)| zxid < *begins) =>
                {
                    let last = self
                        .disk
                        .log
                        .last()
                        .or(self.disk.snapshot.last())
                        .expect("not empty")
                        .0;
                    responses.push(Event::Persisted(Persisted::CannotTruncate { last }));
                }
                DiskRequest::Persist(Persist::TruncateLog { zxid }) => {
                    self.disk.log.retain(|(z, _)| *z <= zxid);
                    let is_there = self
                        .disk
                        .snapshot
                        .iter()
                        .chain(&self.disk.log)
                        .next_back()
                        .map(|(z, _)| *z);
                    assert_eq!(
                        is_there,
                        Some(zxid),
                        "a log is truncated at a transaction that is in it"
                    );
                    self.recover_tree();
                    responses.push(Event::StateReplaced { last: zxid });
                }
                DiskRequest::Persist(Persist::AcceptedEpoch(epoch)) => {
                    self.disk.accepted = epoch;
                    responses.push(Event::Persisted(Persisted::AcceptedEpoch(epoch)));
                }
                DiskRequest::Persist(Persist::CurrentEpoch(epoch)) => {
                    self.disk.current = epoch;
                    responses.push(Event::Persisted(Persisted::CurrentEpoch(epoch)));
                }
                DiskRequest::Persist(Persist::Healed) => {
                    self.disk.is_degraded = false;
                    responses.push(Event::Persisted(Persisted::Healed));
                }
                DiskRequest::Persist(Persist::RollLog) => {}
                DiskRequest::Persist(Persist::InstallSnapshot { .. }) => {
                    unreachable!("it comes with its content")
                }
                DiskRequest::Install { txns } => {
                    self.disk.log.clear();
                    self.disk.snapshot = txns;
                    self.recover_tree();
                    let last = self.applied.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                    responses.push(Event::StateReplaced { last });
                }
            }
        }

        responses.extend(logged.map(|through| Event::Persisted(Persisted::Log { through })));
        responses
    }

    /// The files get the active list a moment later.
    pub(crate) fn on_members(&mut self, members: &Members) {
        if self
            .list
            .as_ref()
            .is_none_or(|list| list.version() < members.active.version())
        {
            self.list_before = self.list.replace(members.active.clone());
        }
    }

    /// The newest list in the history, if it is newer than that of the files: as the replica finds
    /// it.
    pub(crate) fn last_seen(&self) -> Option<Ensemble> {
        let newest = self
            .disk
            .snapshot
            .iter()
            .chain(&self.disk.log)
            .rfind(|(_, payload)| payload & LIST != 0)?;
        let by_files = self.list.as_ref()?.version();
        Some(members_of(newest.1, newest.0)).filter(|list| list.version() > by_files)
    }

    /// A snapshot that was not asked for before its link was lost never will be.
    pub(crate) fn forget_image(&mut self, lost: LinkId) {
        self.received = self.received.take().filter(|(link, _)| *link != lost);
    }

    pub(crate) fn read_log(&self, after: Zxid) -> Option<Vec<(Zxid, TxnBytes)>> {
        let begins = self
            .disk
            .snapshot
            .last()
            .map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        if after != begins && !self.disk.log.iter().any(|(zxid, _)| *zxid == after) {
            return None;
        }
        let behind = self.disk.log.iter().filter(|(zxid, _)| *zxid > after);
        Some(
            behind
                .map(|(zxid, payload)| (*zxid, encode(*zxid, *payload)))
                .collect(),
        )
    }

    pub(crate) fn commit(&mut self, through: Zxid) {
        while self.line.front().is_some_and(|(zxid, _)| *zxid <= through) {
            self.applied
                .push(self.line.pop_front().expect("looked at above"));
        }
        let last = self.applied.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        assert_eq!(
            last, through,
            "server {:?} was told to apply through a zxid that was not proposed to it",
            self.id
        );
    }

    /// Looking: everything that was proposed is applied (ZOOKEEPER-2845).
    pub(crate) fn apply_all(&mut self) {
        self.applied.extend(self.line.drain(..));
        self.confirmations.clear();
    }

    pub(crate) fn confirmed(&mut self, number: u64) {
        self.confirmations.retain(|(asked, epoch, highest)| {
            if *asked <= number {
                assert!(
                    epoch >= highest,
                    "leadership of {epoch:?} was confirmed though {highest:?} was established \
                     before"
                );
                self.confirmed_count += 1;
            }
            *asked > number
        });
    }
}
