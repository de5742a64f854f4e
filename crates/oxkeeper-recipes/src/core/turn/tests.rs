//! Scripted tests of the lock protocol: which request follows each response.

use super::*;
use crate::core::Vigil;
use oxkeeper_client::{EventType, OpCode};

const ME: SessionId = SessionId(7);

fn turn() -> Turn {
    Turn::new("/lock", "_c_me-", "lock-", b"here", Rule::First(1))
}

fn response(result: Result<Answer, ClientError>) -> Input {
    Input::Answer {
        session: ME,
        result,
    }
}

fn done() -> Input {
    response(Ok(Answer::Done))
}

fn names(names: &[&str]) -> Input {
    response(Ok(Answer::Names(
        names.iter().map(|name| name.to_string()).collect(),
    )))
}

fn stat(owner: SessionId, czxid: i64) -> Input {
    response(Ok(Answer::Stat(Some(Stat {
        ephemeral_owner: owner.0,
        czxid: Zxid(czxid),
        ..Stat::default()
    }))))
}

fn lost() -> Input {
    response(Err(ClientError::ConnectionLost {
        op: OpCode::Create2,
        path: String::new(),
        host: String::new(),
    }))
}

fn refused(code: ErrorCode) -> Input {
    let op = OpCode::Create2;
    let path = String::new();
    response(Err(ClientError::Server {
        code: code.number(),
        op,
        path,
        zxid: Zxid::ZERO,
    }))
}

/// The request that follows, as text.
fn next<M: Machine<Output: std::fmt::Debug>>(machine: &mut M, input: Input) -> String {
    match machine.step(input).unwrap() {
        Step::Ask(Ask::Create { path, mode, .. }) => format!("create {path} {mode:?}"),
        Step::Ask(Ask::Delete { path }) => format!("delete {path}"),
        Step::Ask(Ask::Children { path }) => format!("children {path}"),
        Step::Ask(Ask::Exists { path, watch }) => format!("exists {path} {watch}"),
        Step::Ask(Ask::Sync { path }) => format!("sync {path}"),
        Step::Wait => "wait".to_string(),
        Step::Done(output) => format!("{output:?}"),
    }
}

const CREATE: &str = "create /lock/_c_me-lock- EphemeralSequential";
const LIST: &str = "children /lock";

#[test]
fn watches_the_predecessor_and_acquires_after_its_deletion() {
    let mut turn = turn();
    assert_eq!(next(&mut turn, Input::Begin), CREATE);
    assert_eq!(
        next(&mut turn, refused(ErrorCode::NoNode)),
        "create /lock Container"
    );
    assert_eq!(
        next(&mut turn, refused(ErrorCode::Unimplemented)),
        "create /lock Persistent"
    );
    assert_eq!(next(&mut turn, refused(ErrorCode::NodeExists)), CREATE);
    assert_eq!(next(&mut turn, done()), LIST);
    let line = [
        "_c_a-lock-0000000001",
        "_c_me-lock-0000000003",
        "_c_b-lock-0000000002",
    ];
    assert_eq!(
        next(&mut turn, names(&line)),
        "exists /lock/_c_b-lock-0000000002 true"
    );
    assert_eq!(next(&mut turn, stat(SessionId(8), 5)), "wait");
    assert_eq!(
        next(&mut turn, Input::Changed(EventType::NodeDeleted)),
        LIST
    );
    assert_eq!(
        next(&mut turn, names(&line[1..2])),
        "exists /lock/_c_me-lock-0000000003 false"
    );
    let Ok(Step::Done(placed)) = turn.step(stat(ME, 9)) else {
        panic!("the node is ours and in front")
    };
    assert_eq!(
        placed,
        Placed {
            node: "/lock/_c_me-lock-0000000003".into(),
            fence: Zxid(9)
        }
    );

    let mut leave = turn.leave();
    assert_eq!(next(&mut leave, Input::Begin), LIST);
    assert_eq!(
        next(&mut leave, names(&line)),
        "delete /lock/_c_me-lock-0000000003"
    );
    assert_eq!(next(&mut leave, lost()), LIST);
    assert_eq!(
        next(&mut leave, names(&line)),
        "delete /lock/_c_me-lock-0000000003"
    );
    assert_eq!(next(&mut leave, refused(ErrorCode::NoNode)), "()");
}

#[test]
fn a_create_without_a_response_is_found_or_retried_without_duplicates() {
    let mut turn = turn();
    next(&mut turn, Input::Begin);
    assert_eq!(next(&mut turn, lost()), LIST);
    assert_eq!(
        next(&mut turn, names(&["_c_a-lock-0000000001"])),
        CREATE,
        "the first create may never be applied"
    );
    assert_eq!(next(&mut turn, done()), LIST);

    let both = ["_c_me-lock-0000000003", "_c_me-lock-0000000002"];
    assert_eq!(
        next(&mut turn, names(&both)),
        "delete /lock/_c_me-lock-0000000003"
    );
    assert_eq!(
        next(&mut turn, lost()),
        "exists /lock/_c_me-lock-0000000002 false"
    );
}

#[test]
fn withdrawing_during_a_create_orders_the_listing_after_it() {
    const BARRIER: &str = "delete /lock/_c_me-";
    let mut turn = turn();
    next(&mut turn, Input::Begin);
    let mut leave = turn.leave();
    assert_eq!(next(&mut leave, Input::Begin), BARRIER);
    assert_eq!(next(&mut leave, lost()), BARRIER);
    assert_eq!(next(&mut leave, refused(ErrorCode::NoNode)), LIST);
    assert_eq!(next(&mut leave, names(&[])), "()");
    next(&mut turn, lost());
    next(&mut turn, names(&["_c_me-lock-0000000002"]));
    assert_eq!(
        next(&mut turn.leave(), Input::Begin),
        BARRIER,
        "an earlier creation may be in flight"
    );
}

/// A node that an earlier session created with the same id is not our lock; it is deleted with that
/// session.
#[test]
fn a_node_of_another_session_is_waited_for() {
    let mut turn = turn();
    next(&mut turn, Input::Begin);
    next(&mut turn, done());
    next(&mut turn, names(&["_c_me-lock-0000000001"]));
    assert_eq!(
        next(&mut turn, stat(SessionId(6), 3)),
        "exists /lock/_c_me-lock-0000000001 true"
    );
    assert_eq!(next(&mut turn, stat(SessionId(6), 3)), "wait");
    assert_eq!(
        next(&mut turn, Input::Changed(EventType::NodeDeleted)),
        LIST
    );
    assert_eq!(next(&mut turn, names(&[])), CREATE);
}

#[test]
fn monitoring_ends_when_the_node_is_deleted_or_replaced() {
    let mut vigil = Vigil::new("/lock/me", Zxid(9));
    assert_eq!(next(&mut vigil, Input::Begin), "exists /lock/me true");
    assert_eq!(next(&mut vigil, lost()), "exists /lock/me true");
    assert_eq!(next(&mut vigil, stat(ME, 9)), "wait");
    assert_eq!(
        next(&mut vigil, Input::Changed(EventType::NodeDataChanged)),
        "exists /lock/me true"
    );
    assert_eq!(next(&mut vigil, stat(ME, 12)), "()");
}

#[test]
fn only_missing_ancestors_are_created() {
    let mut directory = Directory::new("/app/a/b");
    assert_eq!(
        next(&mut directory, Input::Begin),
        "create /app/a/b Container"
    );
    assert_eq!(
        next(&mut directory, refused(ErrorCode::NoNode)),
        "create /app/a Container"
    );
    assert_eq!(
        next(&mut directory, refused(ErrorCode::NodeExists)),
        "create /app/a/b Container"
    );

    assert_eq!(
        next(&mut directory, refused(ErrorCode::NoNode)),
        "create /app/a Container",
        "the container was removed"
    );

    assert_eq!(
        next(&mut directory, refused(ErrorCode::NoAuth)),
        "exists /app/a false"
    );
    assert!(
        directory
            .clone()
            .step(response(Ok(Answer::Stat(None))))
            .unwrap_err()
            .is(ErrorCode::NoAuth)
    );

    assert_eq!(
        next(&mut directory, stat(ME, 1)),
        "create /app/a/b Container"
    );
    assert_eq!(next(&mut directory, done()), "()");
}
