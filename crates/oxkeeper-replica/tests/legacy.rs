//! The released methods still drive a replica.
#![allow(deprecated)]

use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_replica::transfer::{TransferError, TransferGoal};
use oxkeeper_replica::{
    Control, Input, Now, Options, Outputs, Replica, State, Submitted, WatchTable,
};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{ConnId, OpCode, SessionId, Xid, Zxid};

#[test]
fn released_methods_open_a_session_and_poll_results() {
    let mut state = State {
        tree: Tree::new(TreeOptions::default()),
    };
    let now = Now::default();
    let conn = ConnId(1);
    let mut replica = Replica::new(Options::default(), &state, 0, false, now);
    let mut out = Outputs::default();
    let last_zxid_seen = Zxid::ZERO;
    let session = SessionId::NONE;
    let password = vec![0; 16];
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen,
        timeout_ms: 9000,
        session,
        password,
        read_only: None,
    };
    replica.step(&state, now, Input::Connect { conn, request }, &mut out);
    replica.step(
        &state,
        now,
        Input::Persisted(Persisted::Log { through: Zxid(1) }),
        &mut out,
    );
    replica.apply_committed(&mut state, &mut WatchTable::new(), now, &mut out);
    let [Control::Established { session, .. }] = out.controls[..] else {
        panic!("{:?}", out.controls)
    };
    assert_eq!((out.persist.len(), out.deliveries.len()), (1, 1));

    let body = b"\0\0\0\x0dmove-leader 2"[..].into();
    let command = Submitted {
        conn,
        session,
        xid: Xid(1),
        op: OpCode::Sync,
        body,
        auth: [].into(),
    };
    replica.step(&state, now, Input::Submit(command), &mut out);
    assert_eq!(
        replica.next_finished_command().unwrap().result,
        Err(TransferError::Standalone)
    );
    assert_eq!(replica.next_finished_command(), None);
    let result = replica.transfer_leadership(now, TransferGoal::Shutdown, &mut out);
    assert_eq!(result, Some(Err(TransferError::Standalone)));
}
