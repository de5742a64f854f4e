//! What the model does not have: ZooKeeper members, sessions, restores and interrupted learners.

use super::Admission;
use super::advice::{Advice, advise};
use super::joining;
use super::ledger::Ledger;
use super::lineage::{Relation, lost_after, may_join, relation};
use super::verdict::{Evidence, Servers, Verdict, judge};
use crate::interface::admission_io::{AdmissionEvent, AdmissionSetup};
use crate::interface::step::Step;
use crate::{Effects, Now};
use oxkeeper_launcher::records;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::history::{HistoryId, Identity, MemberStatus, Position, Term, TermKind};
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Epoch, Millis, ServerId, SessionId, Zxid};
use oxkeeper_zab::Participation::{self, Abstainer, Candidate, Supporter};
use oxkeeper_zab::{Durable, Event, Output, RoleChange, Zab, ZabSettings};

fn zxid(epoch: i64, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Server `number` of the ensemble 7, in its first term.
fn member(number: u64, last: Zxid) -> MemberStatus {
    let mut status = MemberStatus::new(
        number,
        Position {
            zxid: last,
            digest: last.0 as u64,
        },
    );
    let origin = Position {
        zxid: Zxid::ZERO,
        digest: 1,
    };

    status.identity = Some(Identity {
        id: HistoryId::new(7),
        origin,
        confirmed: true,
    });
    status.directories = (1..=5).map(|id| (ServerId(id), id as u64)).collect();
    status.is_empty = false;
    status.is_trusted = true;
    status.current_epoch = Epoch(1);
    status.terms = vec![Term {
        epoch: Epoch(1),
        token: 1,
        after: Zxid::ZERO,
        kind: TermKind::Restart,
    }];
    status
}

fn in_term(mut status: MemberStatus, epoch: i64, after: Zxid, kind: TermKind) -> MemberStatus {
    status.terms.push(Term {
        epoch: Epoch(epoch),
        token: 100 * status.directory + epoch as u64,
        after,
        kind,
    });
    status.current_epoch = Epoch(epoch);
    status
}

/// The statuses and the ZooKeeper members' epochs are those of servers 1, 2 and so on.
fn with_evidence<T>(
    voters: usize,
    statuses: &[MemberStatus],
    zookeepers: &[i64],
    work: impl Fn(&Evidence) -> T,
) -> T {
    let ids = || (1..).map(ServerId);
    work(&Evidence {
        voters: &ids().take(voters).collect(),
        is_quorum: &|servers: &Servers| 2 * servers.len() > voters,
        statuses: ids().zip(statuses).collect(),
        opaque: ids()
            .skip(statuses.len())
            .zip(zookeepers.iter().copied().map(Epoch))
            .collect(),
    })
}

fn judged(
    voters: usize,
    statuses: &[MemberStatus],
    zookeepers: &[i64],
) -> (Vec<Participation>, Verdict) {
    let verdict = with_evidence(voters, statuses, zookeepers, judge);
    (
        (1..)
            .take(statuses.len() + zookeepers.len())
            .map(|id| verdict.part(ServerId(id)))
            .collect(),
        verdict,
    )
}

/// What server 1 of three tells the operator.
fn advice(statuses: &[MemberStatus], zookeepers: &[i64]) -> String {
    let advise = |evidence: &Evidence| {
        advise(
            ServerId(1),
            &statuses[0],
            evidence,
            &judge(evidence),
            "zoo.cfg",
        )
    };
    let (Advice::OtherHistory(text) | Advice::Waiting(text)) =
        with_evidence(3, statuses, zookeepers, advise).unwrap();
    text
}

#[test]
fn old_volumes_with_only_sessions_of_their_own_support_the_survivor() {
    let survivor = in_term(member(1, zxid(1, 9)), 1, zxid(1, 5), TermKind::Standalone);
    let mut old = in_term(member(2, zxid(2, 2)), 2, zxid(1, 5), TermKind::Restart);
    old.last_change = zxid(1, 4);
    assert_eq!(
        judged(3, &[survivor.clone(), old.clone()], &[]).0,
        [Candidate, Supporter]
    );
    old.last_change = zxid(2, 1);
    assert_eq!(judged(3, &[survivor, old], &[]).0, [Abstainer, Abstainer]);
}

#[test]
fn a_standalone_run_with_only_sessions_yields_to_the_tail_that_it_missed() {
    let mut tried = in_term(member(1, zxid(1, 9)), 1, zxid(1, 5), TermKind::Standalone);
    tried.last_change = zxid(1, 4);
    assert_eq!(
        judged(3, &[tried.clone(), member(2, zxid(1, 7))], &[]).0,
        [Supporter, Candidate]
    );
    tried.last_change = zxid(1, 8);
    assert!(
        advice(&[tried, member(2, zxid(1, 7))], &[])
            .contains("run standalone, and server 3 may hold more")
    );
}

#[test]
fn an_election_after_a_standalone_run_counts_only_until_a_later_one() {
    let alone = in_term(member(1, zxid(1, 9)), 1, zxid(1, 5), TermKind::Standalone);
    let mut elected = in_term(alone, 3, zxid(1, 9), TermKind::Restart);
    let with_tail = |epoch| in_term(member(2, zxid(1, 7)), epoch, zxid(1, 7), TermKind::Restart);

    assert_eq!(
        judged(3, &[elected.clone(), with_tail(2)], &[]).0,
        [Candidate, Candidate]
    );
    assert_eq!(
        judged(3, &[elected.clone(), with_tail(4)], &[]).0,
        [Abstainer, Abstainer]
    );
    assert!(
        advice(&[elected.clone(), with_tail(4)], &[])
            .contains("run standalone, and server 3 may hold more")
    );

    // The third voter shows that the tail was never committed.
    let all = [elected.clone(), with_tail(4), member(3, zxid(1, 5))];
    assert_eq!(judged(3, &all, &[]).0, [Candidate, Supporter, Supporter]);

    // The standalone run has only sessions to lose.
    elected.last_change = zxid(1, 4);
    assert_eq!(
        judged(3, &[elected, with_tail(4)], &[]).0,
        [Supporter, Candidate]
    );
}

/// Server 1, which left at ⟨1, 5⟩ and has then led a membership of its own up to `last`.
fn outdated(last: Zxid) -> MemberStatus {
    let mut status = in_term(member(1, last), 4, zxid(1, 5), TermKind::Restart);
    status.has_other_electorate = true;
    status
}

#[test]
fn an_election_by_other_voters_does_not_prove_a_tail_uncommitted() {
    let with_tail = |number| member(number, zxid(1, 7));
    let two = [outdated(zxid(4, 2)), with_tail(2)];
    assert_eq!(judged(3, &two, &[]).0, [Abstainer, Abstainer]);
    assert!(advice(&two, &[]).contains("another membership, and server 3 may hold more"));

    let committed = [outdated(zxid(4, 2)), with_tail(2), with_tail(3)];
    assert_eq!(
        judged(3, &committed, &[]).0,
        [Abstainer, Candidate, Candidate]
    );
    let abandoned = [outdated(zxid(4, 2)), with_tail(2), member(3, zxid(1, 5))];
    assert_eq!(
        judged(3, &abandoned, &[]).0,
        [Candidate, Supporter, Supporter]
    );

    let idle = [outdated(zxid(1, 5)), with_tail(2)];
    assert_eq!(judged(3, &idle, &[]).0, [Supporter, Candidate]);
}

#[test]
fn a_change_of_membership_delays_no_election_unless_a_write_is_at_risk() {
    let survivor = outdated(zxid(4, 2));
    let no_tail = [survivor.clone(), member(2, zxid(1, 5))];
    assert_eq!(judged(3, &no_tail, &[]).1, Verdict::default());

    let mut returned = member(2, zxid(1, 7));
    returned.last_change = zxid(1, 4);
    let only_sessions = [survivor.clone(), returned];
    assert_eq!(judged(3, &only_sessions, &[]).0, [Candidate, Supporter]);

    // The whole ensemble has grown at once, and a former leader has an uncommitted tail.
    let mut deposed = member(2, zxid(1, 7));
    deposed.has_other_electorate = true;
    let mut follower = survivor.clone();
    follower.directory = 3;
    assert_eq!(
        judged(5, &[survivor, deposed, follower], &[]).1,
        Verdict::default()
    );
}

#[test]
fn a_commit_from_before_a_restart_decides_an_election_but_keeps_no_member_out() {
    let mut other = in_term(member(1, zxid(4, 2)), 4, zxid(1, 5), TermKind::Restart);
    let mut stopped = member(2, zxid(1, 7));
    assert_eq!(lost_after(&stopped, &other), None);

    stopped.committed = zxid(1, 7);
    let parts = judged(3, &[other.clone(), stopped.clone()], &[]).0;
    assert_eq!(parts, [Abstainer, Abstainer]);

    other.is_serving = true;
    assert!(may_join(&stopped, &other));
    assert_eq!(lost_after(&stopped, &other), Some(zxid(1, 5)));

    stopped.has_served = true;
    assert!(!may_join(&stopped, &other), "a running member stays out");
}

#[test]
fn an_empty_learner_that_has_not_applied_its_log_has_not_forked() {
    let mut leader = member(1, zxid(1, 5));
    let mut learner = MemberStatus::new(
        9,
        Position {
            zxid: Zxid::ZERO,
            digest: 1,
        },
    );
    leader.oldest_node = Some((zxid(1, 2), 100));
    learner.last_logged = zxid(1, 5);
    learner.is_empty = false;
    learner.is_doubtful = true;
    assert_eq!(relation(&leader, &learner), Relation::Shared);
}

#[test]
fn the_advice_names_a_doubtful_zookeeper_and_a_second_kept_history() {
    assert!(advice(&[member(1, zxid(1, 5))], &[2]).starts_with("server 2 went back to ZooKeeper"));
    let mut sides = [2, 3].map(|epoch| {
        in_term(
            member(1, zxid(epoch, 1)),
            epoch,
            zxid(1, 5),
            TermKind::Restart,
        )
    });
    assert!(advice(&sides, &[]).contains("--keep 0x200000001 zoo.cfg"));
    sides.iter_mut().for_each(|side| side.is_chosen = true);
    assert!(!advice(&sides, &[]).contains("--keep"));
}

#[test]
fn a_tail_on_a_quorum_outranks_a_clone_in_a_later_epoch() {
    let clone = in_term(member(3, zxid(5, 1)), 5, zxid(1, 5), TermKind::Restart);
    let statuses = [member(1, zxid(1, 9)), member(2, zxid(1, 9)), clone];
    assert_eq!(
        judged(3, &statuses, &[]).0,
        [Candidate, Candidate, Abstainer]
    );

    // On one of three it was never committed.
    assert_eq!(
        judged(
            3,
            &[
                member(1, zxid(1, 5)),
                statuses[1].clone(),
                statuses[2].clone()
            ],
            &[]
        )
        .1,
        Verdict::default()
    );
}

#[test]
fn a_learner_that_was_interrupted_before_it_stored_the_term_has_not_forked() {
    let interrupted = in_term(member(1, zxid(3, 2)), 2, zxid(1, 5), TermKind::Restart);
    let leader = in_term(member(2, zxid(3, 4)), 3, zxid(1, 5), TermKind::Failover);
    assert_eq!(relation(&interrupted, &leader), Relation::Shared);
    assert_eq!(
        judged(
            3,
            &[member(1, zxid(3, 2)), leader, member(3, zxid(1, 9))],
            &[]
        )
        .1,
        Verdict::default()
    );
}

#[test]
fn a_fork_with_a_common_supporter_stops_unless_one_side_has_served() {
    let side = |number, epoch| {
        in_term(
            member(number, zxid(epoch, 1)),
            epoch,
            zxid(1, 5),
            TermKind::Restart,
        )
    };
    let mut statuses = [side(1, 2), side(2, 3), member(3, zxid(1, 5))];

    let (parts, verdict) = judged(3, &statuses, &[]);
    assert!(verdict.is_fork() && parts == [Abstainer; 3]);

    statuses[0].has_served = true;
    assert_eq!(
        judged(3, &statuses, &[]).0,
        [Candidate, Abstainer, Candidate]
    );

    statuses[1].is_chosen = true;
    assert_eq!(
        judged(3, &statuses, &[]).0,
        [Supporter, Candidate, Supporter]
    );
}

#[test]
fn an_emptied_member_waits_only_for_a_voter_that_may_hold_more() {
    let empty = MemberStatus::new(
        9,
        Position {
            zxid: Zxid::ZERO,
            digest: 1,
        },
    );
    let statuses = [member(1, zxid(1, 5)), empty, member(3, zxid(1, 5))];
    assert_eq!(
        judged(5, &statuses, &[]).0,
        [Candidate, Abstainer, Candidate]
    );
    // Every quorum of four has one of the two.
    let (parts, verdict) = judged(4, &statuses, &[]);
    assert!(!verdict.may_lose() && parts == [Candidate, Supporter, Candidate]);
}

#[test]
fn a_member_that_has_gone_back_to_zookeeper_needs_a_witness_of_its_epoch() {
    let later = in_term(member(2, zxid(1, 5)), 2, zxid(1, 5), TermKind::Restart);
    assert_eq!(
        judged(5, &[member(1, zxid(1, 5)), member(2, zxid(1, 5))], &[2]).0,
        [Candidate, Candidate, Abstainer]
    );
    assert_eq!(
        judged(5, &[member(1, zxid(1, 5)), later], &[2]).1,
        Verdict::default()
    );
}

#[test]
fn a_restore_wins_only_with_a_quorum() {
    let mut restored = member(1, zxid(101, 0));
    let parent = member(2, zxid(1, 9));
    let id = HistoryId::restored(Some(HistoryId::new(7)), parent.position);
    restored.identity = Some(Identity {
        id,
        origin: restored.position,
        confirmed: true,
    });
    restored.terms = Vec::new();
    assert!(may_join(&parent, &restored) && !may_join(&restored, &parent));
    assert_eq!(
        judged(3, &[restored, parent, member(3, zxid(1, 9))], &[]).0,
        [Abstainer, Candidate, Candidate]
    );
}

#[test]
fn an_uncommitted_first_node_loses_to_a_later_epoch_of_zookeeper() {
    let migrated = |number, last: Zxid, is_empty| {
        let mut status = MemberStatus::new(
            number,
            Position {
                zxid: last,
                digest: last.0 as u64,
            },
        );
        status.is_empty = is_empty;
        status.current_epoch = last.epoch();
        status
    };

    let stale = migrated(1, zxid(1, 9), false);
    let mut later = migrated(2, zxid(2, 4), true);
    assert_eq!(
        judged(3, &[stale.clone(), later.clone()], &[]).1,
        Verdict::default()
    );

    later.identity = Some(Identity {
        id: HistoryId::new(8),
        origin: later.position,
        confirmed: true,
    });
    assert_eq!(relation(&stale, &later), Relation::Shared);

    let mut committed = migrated(1, zxid(2, 1), false);
    let empty = migrated(2, zxid(7, 4), true);
    committed.oldest_node = Some((zxid(1, 2), 100));
    assert_eq!(
        relation(&committed, &empty),
        Relation::Ahead,
        "a node that a later leader has built on"
    );

    later.identity = member(2, zxid(2, 4)).identity;
    assert_eq!(
        relation(&stale, &later),
        Relation::Ahead,
        "an ensemble that began on empty volumes"
    );
}

/// Server 2 of three.
fn zab_at(last: Zxid) -> Zab {
    let lines = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
    let members = Ensemble::from_text(
        lines,
        MemberRules {
            multi_address: false,
        },
    )
    .unwrap();

    let epoch = last.epoch();
    let durable = Durable {
        accepted_epoch: epoch,
        current_epoch: epoch,
        last_logged: last,
        is_wounded: false,
        recent: Vec::new(),
        recent_after: last,
    };

    Zab::with_settings(ZabSettings::new(ServerId(2), members), durable, Millis(0))
}

#[test]
fn a_learner_that_missed_an_election_hears_of_the_new_leader() {
    let last = zxid(1, 5);
    let zab = zab_at(last);
    let mut setup = AdmissionSetup::default();
    setup.record.terms = member(2, last).terms;
    let mut admission = Admission::new(setup, &zab);
    let tree = Tree::new(Default::default());
    let mut effects = Effects::default();
    let cx = &mut Step::new(&tree, Now::default(), &mut effects);
    admission.on_output(
        cx,
        &zab,
        &Output::Role(RoleChange::Following {
            leader: ServerId(1),
            serving: true,
        }),
    );

    let from = ServerId(3);
    let status = in_term(member(3, zxid(2, 1)), 2, last, TermKind::Failover).into();
    assert!(
        admission
            .on_event(cx, &zab, AdmissionEvent::VoteStatus { peer: from, status })
            .is_ok()
    );
    let state = PeerState::Leading;
    let peer_epoch = Epoch(2);
    let notification = Notification {
        state,
        leader: from,
        zxid: last,
        round: 2,
        peer_epoch,
        version: 2,
        config: None,
    };
    assert!(
        admission
            .admit(cx, &zab, &mut Event::Notification { from, notification })
            .is_ok()
    );
}

#[test]
fn a_snapshot_without_its_epoch_continues_only_the_history_that_sent_it() {
    let serving = |number| {
        let mut status = in_term(
            member(number, zxid(2, 90)),
            2,
            zxid(1, 7),
            TermKind::Failover,
        );
        status.is_serving = true;
        status
    };
    let installed = zxid(2, 50);

    let needs_snapshot = |replaces, last, next_leader| {
        let mut ledger = Ledger::new(&AdmissionSetup::default(), Epoch(1));
        ledger.on_offer(
            Epoch(2),
            Some(&serving(1)),
            &member(2, zxid(1, 5)),
            replaces,
        );
        ledger.on_snapshot(installed, &mut Default::default());

        let leader = serving(next_leader);
        let mut own = member(2, last);
        ledger.add_installed_term(&mut own, &leader);

        let verdict = Verdict::default();
        let plan = joining::plan(&verdict, (ServerId(2), &own), (ServerId(1), &leader), false);
        plan.unwrap().needs_snapshot
    };

    assert!(!needs_snapshot(false, installed, 1));
    assert!(needs_snapshot(false, installed, 3), "another term");
    assert!(needs_snapshot(false, zxid(2, 51), 1), "other files");
    assert!(needs_snapshot(true, installed, 1), "possibly the old files");
}

fn entry_at(time: i64, txn: Txn) -> TxnEntry {
    records::entry_at(time, SessionId(1), zxid(1, 5), txn)
}

fn write_at(time: i64) -> TxnEntry {
    entry_at(time, records::set_txn("/", None, 1))
}

/// Whether server 2, which was kept, overrules the longer history of server 1. The arguments are
/// times.
fn decision_holds(chosen_at: Option<i64>, own_write: i64, peer_write: Option<i64>) -> bool {
    let zab = zab_at(zxid(1, 5));
    let mut tree = Tree::new(Default::default());
    tree.apply(&write_at(own_write), &mut Vec::new());

    let mut peer = member(1, zxid(1, 9));
    peer.last_write_time = peer_write.map(Millis);

    let mut setup = AdmissionSetup::default();
    setup.record.terms = peer.terms.clone();
    setup.record.is_trusted = true;
    setup.record.is_chosen = true;
    setup.record.chosen_at = chosen_at.map(Millis);

    let mut admission = Admission::new(setup, &zab);
    let mut effects = Effects::default();
    let cx = &mut Step::new(&tree, Now::default(), &mut effects);
    let event = AdmissionEvent::Status {
        peer: ServerId(1),
        status: peer.into(),
        wants_response: false,
    };
    assert!(admission.on_event(cx, &zab, event).is_ok());

    let holds = admission.ledger.record.is_chosen;
    assert_eq!(
        admission.verdict.part(ServerId(1)),
        if holds { Supporter } else { Candidate }
    );
    holds
}

#[test]
fn a_decision_gives_up_only_the_writes_before_it() {
    assert!(decision_holds(Some(100), 10, Some(100)));
    assert!(!decision_holds(Some(100), 10, Some(101)));

    assert!(
        decision_holds(Some(100), 500, Some(500)),
        "a fast clock stamped a write that both have"
    );
    assert!(
        decision_holds(Some(100), 10, None),
        "the peer runs an older release"
    );
    assert!(
        decision_holds(None, 10, Some(101)),
        "an older release stored the decision"
    );
}

#[test]
fn the_last_write_includes_the_unapplied_tail_but_no_sessions() {
    let zab = zab_at(zxid(1, 5));
    let tree = Tree::new(Default::default());
    let mut admission = Admission::new(AdmissionSetup::default(), &zab);
    let mut effects = Effects::default();
    let cx = &mut Step::new(&tree, Now::default(), &mut effects);

    for entry in [
        write_at(7),
        entry_at(8, Txn::CreateSession { timeout_ms: 1 }),
    ] {
        let mut txn = Vec::new();
        entry.write(&mut txn);
        admission.on_output(
            cx,
            &zab,
            &Output::Persist(Persist::Append {
                zxid: entry.header.zxid,
                txn: txn.into(),
            }),
        );
    }
    assert_eq!(admission.status(cx, &zab).last_write_time, Some(Millis(7)));

    admission.on_output(
        cx,
        &zab,
        &Output::Persist(Persist::TruncateLog { zxid: zxid(1, 4) }),
    );
    assert_eq!(admission.status(cx, &zab).last_write_time, None);
}
