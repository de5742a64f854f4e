//! Local sessions on a leader, on followers and on an observer.

use super::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::client::{MultiOp, MultiResult, read_multi_results, write_multi};
use oxkeeper_proto::jute::Reader;
use oxkeeper_types::{ErrorCode, OpCode};

const LEADER: i64 = 3;

fn cluster(on_leader: Option<bool>, on_learners: Option<bool>) -> Cluster {
    let mut c = Cluster::new(3, 1);
    for id in 1..=4 {
        c.local_sessions = if id == LEADER { on_leader } else { on_learners };
        c.start(id);
    }
    all_serve(&mut c);
    assert_eq!(c.leader(), Some(LEADER));
    c
}

fn on_each_server(upgrading: bool, test: impl Fn(&mut Cluster, i64)) {
    (1..=4).for_each(|id| test(&mut cluster(Some(upgrading), Some(upgrading)), id));
}

fn node(path: &str, flags: i32) -> CreateRequest<'_> {
    records::create(path, None, flags)
}

fn is_global(c: &Cluster, session: SessionId) -> bool {
    c.servers[&LEADER].state.tree.sessions().contains(session)
}

fn resumes(c: &mut Cluster, id: i64, session: SessionId, password: [u8; 16]) -> bool {
    let conn = c.open(id, session, password);
    c.run_until("the handshake", |c| !c.got(id, conn).is_empty());
    c.got(id, conn) == [Got::Connected { session, password }]
}

fn multi_with_ephemeral(c: &mut Cluster, id: i64, conn: ConnId) -> Vec<MultiResult> {
    let parts = [node("/p", 0), node("/p/e", EPHEMERAL)].map(|request| MultiOp::Create {
        op: OpCode::Create,
        request,
    });
    let (_, _, body) = c.call(id, conn, OpCode::Multi.number(), |w| write_multi(&parts, w));
    read_multi_results(&mut Reader::unbounded(&body)).unwrap()
}

#[test]
fn opening_closing_and_expiring_take_no_transaction() {
    on_each_server(true, |c, id| {
        let [closed, silent, active] = [(); 3].map(|()| c.session(id));
        let opened = c.now.monotonic;

        c.send(id, closed.0, 1, CLOSE, |_| {});
        assert!(matches!(
            c.got(id, closed.0),
            [
                Got::Frame {
                    xid: 1,
                    error: 0,
                    ..
                },
                Got::Closed
            ]
        ));

        c.run_until("the timeout", |c| {
            c.now.monotonic - opened >= Millis(10_000)
        });
        assert_eq!(c.got(id, silent.0), []);

        c.input(id, Event::Touched(vec![active.1]));
        c.run_until("expiry", |c| c.got(id, silent.0) == [Got::Closed]);
        let alive = [closed, silent, active]
            .map(|(_, session, password)| resumes(c, id, session, password));
        assert_eq!(alive, [false, false, true]);
        assert!(
            !c.sent
                .iter()
                .any(|(.., packet)| matches!(packet, Packet::Proposal { .. }))
        );
    });
}

#[test]
fn a_local_session_writes_but_resumes_only_on_its_own_server() {
    on_each_server(true, |c, id| {
        let (conn, session, password) = c.session(id);
        assert_eq!((create(c, id, conn, "/a", 0).0, sync(c, id, conn)), (0, 0));
        (1..=4).for_each(|other| assert_eq!(resumes(c, other, session, password), other == id));
        assert_eq!(c.got(id, conn), [Got::Closed]);
    });
}

#[test]
fn the_first_ephemeral_upgrades_the_session_once() {
    on_each_server(true, |c, id| {
        let (conn, session, password) = c.session(id);
        let (_, before) = create(c, id, conn, "/a", 0);
        assert_eq!(
            ["/b", "/c"].map(|path| create(c, id, conn, path, EPHEMERAL)),
            [(0, before + 2), (0, before + 3)]
        );
        assert_eq!(c.servers[&id].replica.local_sessions(), Some(Vec::new()));
        assert!(resumes(c, id % 4 + 1, session, password));
        c.run_until("expiry", |c| {
            c.servers
                .values()
                .all(|server| server.state.tree.node("/b").is_none())
        });
    });
}

#[test]
fn an_ephemeral_in_a_multi_upgrades_the_session() {
    on_each_server(true, |c, id| {
        let (conn, session, _) = c.session(id);
        assert_eq!(
            multi_with_ephemeral(c, id, conn)[1],
            MultiResult::Create {
                path: "/p/e".into()
            }
        );
        assert!(is_global(c, session));
    });
}

#[test]
fn without_upgrading_ephemerals_are_rejected() {
    on_each_server(false, |c, id| {
        let (conn, session, _) = c.session(id);
        let code = ErrorCode::EphemeralOnLocalSession.number();
        assert_eq!(create(c, id, conn, "/e", EPHEMERAL).0, code);
        assert_eq!(
            multi_with_ephemeral(c, id, conn),
            [0, code].map(MultiResult::Error)
        );
        assert_eq!(
            (create(c, id, conn, "/p", 0).0, is_global(c, session)),
            (0, false)
        );
    });
}

#[test]
fn pipelined_requests_keep_their_order_through_an_upgrade_or_a_close() {
    for flags in [0, EPHEMERAL] {
        on_each_server(true, |c, id| {
            let conn = c.client(id);

            c.send(id, conn, 1, CREATE, |w| node("/a", 0).write(w));
            c.send(id, conn, 2, CREATE, |w| node("/a/b", flags).write(w));
            c.send(id, conn, 3, SYNC, |w| w.string("/"));
            c.send(id, conn, 4, CLOSE, |_| {});
            c.send(id, conn, 5, CREATE, |w| node("/late", 0).write(w));
            c.run_until("idle", Cluster::is_idle);

            let got = c.take(id, conn);
            let succeeded = |(got, n): (&Got, i32)| matches!(got, Got::Frame { xid, error: 0, .. } if *xid == n);
            assert!(
                got[..4].iter().zip(1..).all(succeeded) && got.contains(&Got::Closed),
                "{got:?}"
            );
            assert!(c.servers[&id].state.tree.node("/late").is_none());
        });
    }
}

#[test]
fn an_expired_global_session_does_not_pass_as_a_local_one() {
    let mut c = cluster(Some(true), Some(true));
    let (conn, session, _) = c.session(1);
    create(&mut c, 1, conn, "/lock", EPHEMERAL);
    c.behind = Some(1);
    c.run_until("expiry", |c| !is_global(c, session));
    let expired = c.servers[&LEADER].state.tree.last_processed();
    c.send(1, conn, 1, CREATE, |w| node("/late", 0).write(w));
    c.run_until("the rejection", |c| {
        c.servers[&LEADER].state.tree.last_processed() > expired
    });
    assert!(c.servers[&LEADER].state.tree.node("/late").is_none());
}

#[test]
fn under_a_leader_without_local_sessions_the_first_write_upgrades() {
    for upgrading in [true, false] {
        let mut c = cluster(None, Some(upgrading));
        let (conn, session, _) = c.session(1);
        assert_eq!((sync(&mut c, 1, conn), is_global(&c, session)), (0, false));
        assert_eq!(
            (create(&mut c, 1, conn, "/a", 0).0, is_global(&c, session)),
            (0, true)
        );
    }
}

#[test]
fn an_election_ends_local_sessions() {
    let mut c = cluster(Some(true), Some(true));
    let (_, session, password) = c.session(1);
    c.kill(LEADER);
    c.run_until("a new leader", |c| {
        c.leader().is_some() && c.mode(1) != Mode::Looking
    });
    assert!(!resumes(&mut c, 1, session, password));
}

#[test]
fn local_sessions_survive_a_leader_transfer_at_any_point() {
    for packets in 0..40 {
        let mut c = cluster(Some(true), Some(true));
        let operator = c.client(2);
        let clients = [1, 2, 3, 4].map(|id| (id, c.session(id)));
        c.sent.clear();

        c.send(2, operator, 1, SYNC, |w| w.string("move-leader 1"));
        c.run_until("part of the transfer", |c| c.sent.len() >= packets);
        for (id, (conn, ..)) in clients {
            c.send(id, conn, 1, CREATE, |w| node(&format!("/{id}"), 0).write(w));
        }
        c.run_until("the new leader", |c| c.leader() == Some(1));

        for (id, (conn, session, _)) in clients {
            c.run_until("the response", |c| !c.got(id, conn).is_empty());
            assert!(
                matches!(c.got(id, conn), [Got::Frame { error: 0, .. }]),
                "server {id} after {packets} packets"
            );
            assert_eq!(
                (
                    create(&mut c, id, conn, &format!("/{id}/p"), 0).0,
                    is_global(&c, session)
                ),
                (0, false)
            );
            assert_eq!(
                create(&mut c, id, conn, &format!("/{id}/e"), EPHEMERAL).0,
                0
            );
        }
    }
}

#[test]
fn a_local_session_that_times_out_during_a_transfer_expires_after_it_unless_its_client_is_back() {
    // The frozen observer makes the drain last a second. The frozen target also cancels the
    // transfer.
    for (id, frozen, leader) in [
        (1, 4, 1),
        (2, 4, 1),
        (LEADER, 4, 1),
        (2, 1, LEADER),
        (LEADER, 1, LEADER),
    ] {
        let mut c = cluster(Some(true), Some(true));
        let [silent, writing, returning] = [(); 3].map(|()| c.session(id));
        let deadline = c.servers[&id].replica.local_sessions().unwrap()[0].0;
        c.run_until("the last moment", |c| {
            c.now.monotonic >= deadline - Millis(100)
        });
        let operator = c.client(LEADER);
        transfer::transfer_until(&mut c, LEADER, operator, 1, transfer::PAUSE);
        c.frozen = Some(frozen);
        c.run_until("the timeout", |c| c.now.monotonic >= deadline + Millis(800));
        c.input(id, Event::Tick);
        assert_eq!(c.got(id, silent.0), []);

        c.send(id, writing.0, 1, CREATE, |w| node("/a", 0).write(w));
        assert!(resumes(&mut c, id, returning.1, returning.2));
        assert_eq!(
            (c.leader(), c.got(id, silent.0)),
            (Some(leader), &[Got::Closed][..])
        );
        assert!(!resumes(&mut c, id, silent.1, silent.2));
        c.run_until("the write", |c| !c.got(id, writing.0).is_empty());
        assert!(matches!(
            c.got(id, writing.0),
            [Got::Frame { error: 0, .. }]
        ));
    }
}
