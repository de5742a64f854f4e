//! What a read can rely on: syncs with a quorum, and read-only mode without one.

use super::*;
use oxkeeper_replica::pipeline::route::{Route, route};
use oxkeeper_types::{ErrorCode, OpCode};

#[test]
fn concurrent_syncs_share_quorum_confirmations() {
    let (mut c, _) = serving(3, 0);
    let clients = [1, 2, 3].map(|id| (id, c.client(id)));
    c.run_until("idle", Cluster::is_idle);
    c.sent.clear();

    for (id, conn) in clients {
        (1..=100).for_each(|xid| c.send(id, conn, xid, SYNC, |w| w.string("/")));
    }
    c.run_until("all responses", |c| {
        clients
            .iter()
            .all(|(id, conn)| c.got(*id, *conn).len() == 100)
    });

    let pings = c
        .sent
        .iter()
        .filter(|(.., packet)| matches!(packet, Packet::Ping { touched: None, .. }));
    assert_eq!(pings.count(), 4, "two rounds with two followers");
    assert!(
        !c.sent
            .iter()
            .any(|(.., packet)| matches!(packet, Packet::Proposal { .. }))
    );
}

#[test]
fn a_read_only_server_rejects_sync_and_every_write() {
    let mut c = Cluster::new(3, 0);
    c.options.read_only_enabled = true;
    c.start(1);
    c.run_until("read-only mode", |c| c.mode(1) == Mode::ReadOnly);
    let conn = c.open_for(1, SessionId::NONE, [0; 16], true);
    let ops = OpCode::ALL
        .iter()
        .map(|op| op.number())
        .filter(|op| matches!(route(*op), Route::Submit(_)));
    let errors: Vec<_> = ops
        .filter(|op| *op != CLOSE)
        .map(|op| c.call(1, conn, op, |w| w.string("/")).0)
        .collect();
    assert_eq!(errors, [ErrorCode::NotReadOnly.number(); 10]);
}
