//! [`Clients`] alone: a follower without Zab, a log or a leader.

use super::*;
use crate::output::{Effects, PeerOutput};
use crate::pipeline::flight::Proposed;
use crate::pipeline::prep::Prepared;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::txn::TxnHeader;
use oxkeeper_tree::TreeOptions;
use oxkeeper_types::{Epoch, ServerId, Xid, Zxid};

const SESSION: SessionId = SessionId(7);
const UPSTREAM: Option<Upstream> = Some(Upstream { link: LinkId(1), is_shared: false });
const FOLLOWING: RoleChange = RoleChange::Following { leader: ServerId(2), serving: true };

struct Follower {
    clients: Clients,
    tree: Tree,
    now: Now,
}

impl Follower {
    /// Serves `SESSION` on connection 1.
    fn new() -> Follower {
        let (tree, now) = (Tree::new(TreeOptions::default()), Now::default());
        let clients = Clients::new(&Options::default(), SessionPasswords::default(), false, &tree, now);
        let mut follower = Follower { clients, tree, now };
        follower.enter(FOLLOWING);
        follower.connect(1);
        follower.revalidated(true);
        follower
    }

    /// Returns the outputs as text: responses, then controls, then packets.
    fn run<T>(&mut self, run: impl FnOnce(&mut Clients, &mut Step) -> T) -> Vec<String> {
        let mut effects = Effects::default();
        run(&mut self.clients, &mut Step::new(&self.tree, self.now, &mut effects));
        let responses = effects.io.deliveries.iter().map(|delivery| format!("respond {}", delivery.conn.0));
        let controls = effects.io.controls.iter().map(|control| match control {
            Control::Established { conn, .. } => format!("establish {}", conn.0),
            Control::Close { conn, reason } => format!("close {} {reason:?}", conn.0),
            Control::Serve { mode } => format!("serve {mode:?}"),
            other => panic!("{other:?}"),
        });
        let packets = effects.io.peers.iter().map(|output| match output {
            PeerOutput::Send { packet: Packet::Request { request, .. }, .. } => format!("forward {}", request.xid.0),
            PeerOutput::Send { packet: Packet::Revalidate(_), .. } => "revalidate".to_owned(),
            other => panic!("{other:?}"),
        });
        responses.chain(controls).chain(packets).collect()
    }

    fn enter(&mut self, role: RoleChange) -> Vec<String> {
        self.run(|clients, cx| clients.on_role(cx, role))
    }

    fn connect(&mut self, conn: u64) -> Vec<String> {
        self.run(|clients, cx| {
            clients.on_connect(cx, &Options::default(), (ConnId(conn), &resume()), Zxid::ZERO, UPSTREAM)
        })
    }

    fn revalidated(&mut self, is_valid: bool) -> Vec<String> {
        self.run(|clients, cx| clients.on_revalidated(cx, SESSION, is_valid))
    }

    fn submit(&mut self, conn: u64, xid: i32) -> Vec<String> {
        self.run(|clients, cx| clients.on_request(cx, write(conn, xid), false, UPSTREAM))
    }

    /// Commits an error transaction for the session's request `cxid`.
    fn commit(&mut self, cxid: i32) -> Vec<String> {
        let header = TxnHeader { session: SESSION, cxid, zxid: Zxid(self.tree.last_processed().0 + 1), time: 0 };
        let prepared = Prepared::refusal(header, ErrorCode::NoNode);
        let applied = self.tree.apply(&prepared.entry, &mut Vec::new());
        self.run(|clients, cx| {
            clients.respond(cx.now, Proposed { prepared, origin: Origin::Elsewhere }, applied, cx.out)
        })
    }

    fn is_held(&mut self, input: Input) -> bool {
        self.clients.admit(self.now, input).is_none()
    }
}

fn resume() -> ConnectRequest {
    let (last_zxid_seen, password) = (Zxid::ZERO, SessionPasswords::default().issue(SESSION).to_vec());
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen,
        timeout_ms: 9000,
        session: SESSION,
        password,
        read_only: None,
    }
}

fn write(conn: u64, xid: i32) -> Submitted {
    let (conn, xid) = (ConnId(conn), Xid(xid));
    Submitted { conn, session: SESSION, xid, op: OpCode::Delete, body: Bytes::new(), auth: [].into() }
}

#[test]
fn forwarded_write_gets_one_response_from_its_own_transaction() {
    let mut follower = Follower::new();
    assert_eq!(follower.submit(1, 5), ["forward 5"]);
    assert!(follower.commit(4).is_empty() && follower.clients.awaits_leader());
    assert_eq!(follower.commit(5), ["respond 1"]);
    assert!(follower.commit(5).is_empty() && !follower.clients.awaits_leader());
}

#[test]
fn reconnect_fences_old_connection_before_revalidation() {
    let mut follower = Follower::new();
    assert_eq!(follower.connect(2), ["close 1 SessionMoved", "revalidate"]);
    assert_eq!(follower.submit(1, 1), ["close 1 SessionMoved"]);
    assert_eq!(follower.revalidated(true), ["respond 2", "establish 2"]);
    assert_eq!(follower.submit(2, 1), ["forward 1"]);
}

#[test]
fn revalidation_of_closed_connection_keeps_its_place() {
    let mut follower = Follower::new();
    follower.connect(2);
    follower.connect(3);
    follower.clients.on_disconnected(ConnId(2));
    assert!(follower.revalidated(true).is_empty());
    assert_eq!(follower.revalidated(false), ["respond 3", "close 3 ConnectRefused"]);
}

#[test]
fn election_closes_connections_and_forgets_forwarded_requests() {
    let mut follower = Follower::new();
    follower.submit(1, 1);
    assert_eq!(follower.enter(RoleChange::Looking), ["close 1 NotServing", "serve Looking"]);
    assert!(!follower.clients.awaits_leader());
    assert_eq!(follower.connect(2), ["close 2 NotServing"]);
}

#[test]
fn hold_keeps_connections_and_releases_inputs_in_order() {
    let mut follower = Follower::new();
    follower.clients.set_holding(true);
    assert!(follower.is_held(Input::Submit(write(1, 1))) && !follower.is_held(Input::Tick));
    assert!(follower.enter(RoleChange::Looking).is_empty() && follower.clients.take_released().is_empty());
    assert_eq!(follower.enter(FOLLOWING), ["serve Follower"]);
    follower.clients.set_holding(false);
    assert!(follower.is_held(Input::Disconnected { conn: ConnId(1) }), "it must not overtake the held write");
    let released = Vec::from(follower.clients.take_released());
    assert!(matches!(released[..], [Input::Submit(_), Input::Disconnected { .. }]), "{released:?}");
    assert_eq!(follower.submit(1, 1), ["forward 1"]);
}

#[test]
fn discarding_held_inputs_closes_their_handshakes() {
    let mut follower = Follower::new();
    follower.clients.set_holding(true);
    assert!(follower.is_held(Input::Connect { conn: ConnId(2), request: resume() }));
    assert_eq!(follower.run(|clients, cx| clients.discard_held(cx.out)), ["close 2 NotServing"]);
    assert!(follower.clients.held().is_empty());
}

#[test]
fn new_leader_keeps_held_sessions_and_expires_them_only_after_the_hold() {
    let mut follower = Follower::new();
    follower.clients.set_holding(true);
    follower.enter(RoleChange::Looking);
    follower.enter(RoleChange::Leading { epoch: Epoch(2) });
    assert_eq!(follower.clients.sessions_mut().check(SESSION, ConnId(1)), Ok(()));
    follower.now.monotonic = Millis(60_000);
    follower.run(|clients, cx| assert_eq!((clients.next_deadline(), clients.expire(cx)), (None, vec![])));
    follower.clients.set_holding(false);
    follower.run(|clients, cx| assert_eq!(clients.expire(cx), [SESSION]));
}
