//! The released methods still drive a replica.
#![allow(deprecated)]

use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_replica::transfer::{TransferError, TransferGoal};
use oxkeeper_replica::{
    Control, Effects, Event, Input, Now, Options, Outputs, RecoveredState, Replica,
    ReplicaSettings, Setup, State, Submitted, WatchTable,
};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{ConnId, Epoch, OpCode, ServerId, SessionId, Xid, Zxid};
use oxkeeper_zab::{Durable, Event as ZabEvent, Input as ZabInput, LinkId, ZabSettings};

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

#[test]
fn peer_input_converts_at_both_layers() {
    let flat = Input::Peer(ZabInput::LinkClosed { link: LinkId(4) }).flatten();

    assert!(matches!(
        flat,
        Event::Peer(ZabEvent::LinkClosed { link: LinkId(4) })
    ));
    assert!(matches!(
        flat.nest(),
        Event::Input(Input::Peer(ZabInput::LinkClosed { link: LinkId(4) }))
    ));
    assert!(matches!(Event::Start.nest(), Event::Start));
}

#[test]
fn setup_carries_settings_and_recovered_state() {
    let rules = MemberRules {
        multi_address: false,
    };
    let members = Ensemble::from_text("server.1=a:1:2\nserver.2=b:1:2", rules).unwrap();
    let mut zab = ZabSettings::new(ServerId(1), members);
    zab.oracle = true;
    let mut settings = ReplicaSettings::default();
    settings.zab = Some(zab);
    settings.snap_count = 7;
    settings.local_sessions = true;
    let mut recovered = RecoveredState::default();
    recovered.durable = Some(Durable {
        accepted_epoch: Epoch(3),
        current_epoch: Epoch(3),
        last_logged: Zxid::ZERO,
        is_wounded: false,
        recent: Vec::new(),
        recent_after: Zxid::ZERO,
    });
    let state = State {
        tree: Tree::new(TreeOptions::default()),
    };

    let setup = Setup::join(settings, recovered);
    let mut replica = Replica::with_setup(setup, &state, Now::default());
    let mut effects = Effects::default();
    replica.handle(&state, Now::default(), Event::Start, &mut effects);

    assert_eq!(replica.options().snap_count, 7);
    assert_eq!(replica.zab_report().unwrap().accepted_epoch, Epoch(3));
    assert!(replica.local_sessions().is_some());
    assert!(effects.signals.query_oracle);
}
