//! The released functions of `recovery::decision` still give the same results.

use oxkeeper_storage::recovery::decision::DataState::*;
use oxkeeper_storage::recovery::decision::*;
use oxkeeper_tree::Tree;
use oxkeeper_types::history::{HistoryId, Identity, MemberStatus, Position, Term, TermKind};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::collections::BTreeMap;

/// The rolled-back members, numbered from 1, that resume.
fn resuming(states: &[DataState]) -> Vec<i64> {
    let voters: BTreeMap<_, _> = (1..).map(ServerId).zip(states.iter().copied()).collect();
    let resumes = |id| should_resume(id, &voters, |ids| 2 * ids.len() > states.len());
    voters
        .iter()
        .filter(|(id, state)| **state != Resumed && resumes(**id))
        .map(|(id, _)| id.0)
        .collect()
}

#[test]
fn the_smallest_quorum_with_the_newest_data_resumes_in_any_order() {
    let at = |zxid| RolledBack(Zxid(zxid));
    assert_eq!(resuming(&[at(5), at(5), at(5)]), [2, 3]);
    assert_eq!(resuming(&[at(9), at(7), at(5)]), [1, 2]);
    assert_eq!(resuming(&[Resumed, at(7), at(5)]), [2]);
    assert_eq!(resuming(&[at(9), Resumed, at(5)]), [1]);
    assert_eq!(resuming(&[at(9), at(1), at(5), at(2), at(3)]), [1, 3, 5]);
}

#[test]
fn neither_a_minority_nor_a_mere_majority_resumes() {
    let back = RolledBack(Zxid(9));
    for others in [
        [Resumed, Resumed],
        [NotRolledBack, NotRolledBack],
        [back, NotRolledBack],
    ] {
        assert_eq!(
            resuming(&[back, others[0], others[1]]),
            [0; 0],
            "{others:?}"
        );
    }
}

fn zxid(epoch: i64, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

fn term(epoch: i64, after: Zxid, kind: TermKind) -> Term {
    Term {
        epoch: Epoch(epoch),
        token: (epoch as u64) << 8 | kind as u64,
        after,
        kind,
    }
}

/// A member with data, in the directory 1 and the first term of a history that began empty.
fn member(id: Option<HistoryId>, last: Zxid) -> MemberStatus {
    let mut status = MemberStatus::new(
        1,
        Position {
            zxid: last,
            digest: last.0 as u64 + 1,
        },
    );
    status.identity = id.map(|id| Identity {
        id,
        origin: Position {
            zxid: Zxid::ZERO,
            digest: 1,
        },
        confirmed: true,
    });
    status.is_empty = last == Zxid::ZERO;
    status.terms = vec![term(1, Zxid::ZERO, TermKind::Restart)];
    status
}

const OURS: Option<HistoryId> = Some(HistoryId::new(7));

#[test]
fn both_sides_see_the_same_relation() {
    let ours = member(OURS, zxid(1, 9));
    let mut knows_it = ours.clone();
    knows_it.remembered = Some(0);
    let child = OURS.map(|id| id.descendant([1]));

    for (me, peer, expected, mirrored) in [
        (
            &ours,
            member(OURS, zxid(1, 3)),
            Relation::Same,
            Relation::Same,
        ),
        (
            &ours,
            member(None, Zxid::ZERO),
            Relation::Same,
            Relation::Same,
        ),
        (
            &ours,
            member(Some(HistoryId::new(8)), zxid(5, 1)),
            Relation::Foreign,
            Relation::Foreign,
        ),
        (
            &ours,
            member(child, zxid(101, 1)),
            Relation::Descendant,
            Relation::Ancestor,
        ),
        (
            &ours,
            member(Some(HistoryId::new(8)), Zxid::ZERO),
            Relation::Ancestor,
            Relation::Descendant,
        ),
        (
            &ours,
            member(None, zxid(5, 1)),
            Relation::Foreign,
            Relation::Foreign,
        ),
        // It was a member while it ran ZooKeeper.
        (
            &knows_it,
            member(None, zxid(5, 1)),
            Relation::Same,
            Relation::Same,
        ),
        (
            &member(child, zxid(101, 1)),
            member(OURS.map(|id| id.descendant([2])), zxid(101, 2)),
            Relation::Foreign,
            Relation::Foreign,
        ),
    ] {
        assert_eq!(
            (relation(me, &peer), relation(&peer, me)),
            (expected, mirrored),
            "{peer:?}"
        );
    }
}

#[test]
fn a_clone_is_foreign_once_it_lacks_known_commits_and_has_writes_of_its_own() {
    let mut original = member(OURS, zxid(1, 9));
    let mut clone = member(OURS, zxid(1, 5));
    clone.terms.push(term(2, zxid(1, 5), TermKind::Restart));
    original.committed = zxid(1, 9);
    assert_eq!(relation(&original, &clone), Relation::Same);
    clone.position.zxid = zxid(2, 1);
    assert_eq!(relation(&original, &clone), Relation::Foreign);
    // An ordinary failover leaves an uncommitted tail.
    original.committed = zxid(1, 5);
    assert_eq!(relation(&original, &clone), Relation::Same);
}

#[test]
fn an_empty_member_is_distrusted_only_if_it_had_another_directory() {
    let mut empty = member(None, Zxid::ZERO);
    let mut witness = member(OURS, zxid(1, 9));
    for (remembered, expected) in [
        (None, None),
        (Some(1), None),
        (Some(0), Some(Distrust::Emptied)),
        (Some(2), Some(Distrust::Emptied)),
    ] {
        witness.remembered = remembered;
        assert_eq!(distrust(&empty, &witness), expected, "{remembered:?}");
    }

    assert_eq!(
        distrust(&member(None, zxid(9, 1)), &witness),
        Some(Distrust::Unknown)
    );
    assert_eq!(distrust(&member(None, zxid(1, 9)), &witness), None);

    empty.is_trusted = true;
    assert_eq!(distrust(&empty, &witness), None);
}

#[test]
fn a_member_that_ran_zookeeper_cannot_win_with_other_nodes() {
    let mut upgraded = member(None, zxid(6, 1));
    let mut witness = member(OURS, zxid(1, 9));
    witness.remembered = Some(0);
    witness.oldest_node = Some((zxid(1, 2), 10));
    upgraded.oldest_node = witness.oldest_node;
    assert_eq!(distrust(&upgraded, &witness), None);
    upgraded.oldest_node = Some((zxid(1, 2), 11));
    for remembered in [Some(0), None] {
        witness.remembered = remembered;
        assert_eq!(distrust(&upgraded, &witness), Some(Distrust::Unknown));
    }
    // It may have missed the deletion of that node.
    upgraded.position.zxid = zxid(1, 3);
    assert_eq!(distrust(&upgraded, &witness), None);
}

#[test]
fn exact_copy_is_suspect_only_if_it_replaced_a_directory() {
    let copy = member(None, zxid(1, 9));
    let mut witness = member(OURS, zxid(1, 9));
    for (remembered, expected) in [
        (None, false),
        (Some(0), false),
        (Some(1), false),
        (Some(2), true),
    ] {
        witness.remembered = remembered;
        assert_eq!(
            is_copy_on_new_disk(&copy, &witness),
            expected,
            "{remembered:?}"
        );
    }
}

#[test]
fn a_later_epoch_without_a_status_needs_an_explanation() {
    let mut witness = member(OURS, zxid(1, 9));
    witness.current_epoch = Epoch(1);

    for (epoch, remembered, is_serving, expected) in [
        (1, 5, false, false),
        (2, 5, false, true),
        (9, 0, false, false),
        (2, 0, true, false),
        (3, 0, true, true),
        (3, STRAY_DIRECTORY, false, true),
    ] {
        witness.remembered = Some(remembered);
        witness.is_serving = is_serving;
        assert_eq!(
            is_unexplained(Epoch(epoch), &witness),
            expected,
            "{epoch} {remembered} {is_serving}"
        );
    }
}

#[test]
fn standalone_writes_conflict_only_with_ensemble_writes_after_the_same_point() {
    let mut forked = member(OURS, zxid(1, 8));
    forked.terms.push(term(1, zxid(1, 5), TermKind::Standalone));
    assert_eq!(distrust(&forked, &member(OURS, zxid(1, 5))), None);
    assert_eq!(
        distrust(&forked, &member(OURS, zxid(1, 6))),
        Some(Distrust::Standalone)
    );
}

#[test]
fn a_tail_is_expendable_only_after_a_failover_of_running_processes() {
    let first = term(1, Zxid::ZERO, TermKind::Restart);
    let fork = zxid(1, 5);
    let standalone = term(1, fork, TermKind::Standalone);

    for (own, last, next, expected) in [
        (
            &[first][..],
            zxid(1, 5),
            term(2, fork, TermKind::Restart),
            Tail::Expendable,
        ),
        (
            &[first],
            zxid(1, 6),
            term(2, fork, TermKind::Failover),
            Tail::Expendable,
        ),
        (
            &[first],
            zxid(1, 6),
            term(2, fork, TermKind::Restart),
            Tail::After(fork),
        ),
        (
            &[first],
            zxid(1, 5),
            term(2, fork, TermKind::Unverified),
            Tail::Unknown,
        ),
        (&[first], zxid(1, 6), standalone, Tail::Conflicting(fork)),
        (
            &[first, standalone],
            zxid(1, 6),
            term(2, fork, TermKind::Failover),
            Tail::Conflicting(fork),
        ),
        // A rollback has reused epoch 2.
        (
            &[first, term(2, fork, TermKind::Failover)],
            zxid(2, 1),
            term(2, fork, TermKind::Restart),
            Tail::Conflicting(fork),
        ),
        (
            &[],
            zxid(1, 6),
            term(2, fork, TermKind::Failover),
            Tail::Unknown,
        ),
    ] {
        assert_eq!(
            tail(own, last, &[first, next]),
            expected,
            "{own:?} {last} {next:?}"
        );
    }
}

/// Server 1 has digest 1, and server 2 leads. Digest 0 stands for ZooKeeper; `None` has not
/// responded.
fn audited(others: &[Option<u64>]) -> Audit {
    let at = |digest| Position {
        zxid: Zxid(9),
        digest,
    };
    let statuses: Vec<_> = (2..)
        .map(ServerId)
        .zip(
            others
                .iter()
                .map(|digest| digest.map(|digest| MemberStatus::new(1, at(digest)))),
        )
        .collect();
    let (silent, reporting): (Vec<_>, Vec<_>) = statuses.iter().partition(|(_, status)| {
        status
            .as_ref()
            .is_some_and(|status| status.position.digest == 0)
    });

    let digests = Digests {
        me: ServerId(1),
        own: &[at(1)],
        reports: reporting
            .iter()
            .map(|(id, status)| (*id, status.as_ref()))
            .collect(),
        silent: silent.iter().map(|(id, _)| *id).collect(),
        leader: Some(ServerId(2)),
        has_mismatch: true,
    };
    audit(&digests, |ids| 2 * ids.len() > others.len() + 1)
}

#[test]
fn only_a_quorum_that_agrees_takes_a_members_vote() {
    assert_eq!(audited(&[Some(2), Some(2)]), Audit::Outvoted);
    assert_eq!(audited(&[Some(2), Some(1)]), Audit::Passed);
    assert_eq!(audited(&[Some(2), None]), Audit::Pending);
    assert_eq!(audited(&[Some(2), Some(3)]), Audit::DiffersFromLeader);
    assert_eq!(
        audited(&[Some(2), Some(2), Some(3), Some(1)]),
        Audit::DiffersFromLeader
    );
}

#[test]
fn a_wrong_digest_from_zookeeper_costs_no_quorum() {
    assert_eq!(audited(&[Some(0), Some(0)]), Audit::DiffersFromLeader);
    assert_eq!(audited(&[Some(0), Some(1)]), Audit::Passed);
    assert_eq!(
        audited(&[Some(0), Some(1), Some(0), Some(0)]),
        Audit::Passed
    );
    assert_eq!(audited(&[Some(0)]), Audit::Passed);
}

#[test]
fn changing_one_voter_is_no_override() {
    let voters = |ids: &[i64]| ids.iter().copied().map(ServerId).collect();
    let overrides = |old: &[i64], new: &[i64]| is_override(&voters(old), &voters(new));
    assert!(
        !overrides(&[], &[1]) && !overrides(&[1, 2, 3], &[1, 2, 3]) && !overrides(&[1], &[1, 2])
    );
    assert!(!overrides(&[1, 2, 3], &[1, 2, 3, 4]) && !overrides(&[1, 2, 3], &[1, 2]));
    assert!(
        overrides(&[1, 2, 3, 4, 5], &[1, 2, 3])
            && overrides(&[1, 2, 3], &[1, 5])
            && overrides(&[1, 2, 3], &[1])
    );
}

/// Each transaction creates a node, or deletes it if it exists.
fn tree(transactions: &[(Zxid, &str, i64)]) -> Tree {
    use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
    use oxkeeper_types::{OpCode, SessionId, acl::open_acl};
    let mut tree = Tree::new(Default::default());
    for &(zxid, path, time) in transactions {
        let txn = match (tree.contains(path), path.to_owned()) {
            (true, path) => Txn::Delete {
                op: OpCode::Delete,
                path,
            },
            (false, path) => Txn::Create {
                op: OpCode::Create,
                path,
                data: None,
                acl: open_acl(),
                ephemeral: false,
                parent_cversion: -1,
            },
        };

        tree.replay(&TxnEntry {
            header: TxnHeader {
                session: SessionId(1),
                cxid: 0,
                zxid,
                time,
            },
            txn,
            digest: None,
        });
    }
    tree
}

#[test]
fn a_snapshot_proves_only_what_its_nodes_show() {
    let a = (zxid(1, 1), "/a", 10);
    let b = (zxid(1, 2), "/b", 20);
    let later = (zxid(2, 1), "/z", 90);

    for (new, expected) in [
        (&[a, b, later][..], None),
        (
            &[a, b, (zxid(1, 3), "/b", 30), (zxid(1, 4), "/c", 40), later],
            None,
        ),
        (&[a, later], Some(zxid(1, 1))),
        (&[a, (zxid(1, 2), "/b", 21), later], Some(Zxid::NONE)),
        (&[later], Some(Zxid::NONE)),
    ] {
        assert_eq!(
            unproven_after(&tree(&[a, b]), &tree(new), false),
            expected,
            "{new:?}"
        );
    }
}
