//! ClickHouse Keeper's requests with any body, on a small tree. Each gets one response, a read
//! gives the same bytes whole and in slices, and a write's digest is the tree's.
#![no_main]

#[path = "../../crates/oxkeeper-replica/tests/common/mod.rs"]
mod common;

use common::Server;
use libfuzzer_sys::fuzz_target;
use oxkeeper_proto::client::CreateRequest;
use oxkeeper_proto::client::keeper::envelope;
use oxkeeper_replica::Options;
use oxkeeper_replica::keeper::KeeperRead;
use oxkeeper_replica::read::{ReadContext, ReadRequest, Slice, SlicedRead};
use oxkeeper_replica::state::Caller;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{ConnId, OpCode, Xid};

/// `work_max` decides whether the read is sliced.
fn read(server: &Server, conn: ConnId, read: KeeperRead, body: &[u8], work_max: usize) -> Vec<u8> {
    let state = &server.state;
    let options = &server.options;
    let watches = &server.watches;
    let caller = &Caller {
        conn,
        session: server.session(conn),
        auth: &[],
    };
    let request = ReadRequest {
        xid: Xid(5),
        op: OpCode::GetChildren2,
        body,
    };

    let mut out = Vec::new();
    let reads = &mut Default::default();
    if read
        .serve(
            state,
            ReadContext {
                options,
                caller,
                watches,
                reads,
                work_max,
            },
            request,
            &mut out,
        )
        .is_some()
    {
        return out;
    }

    let mut sliced = SlicedRead::begin_keeper(
        state,
        ReadContext {
            options,
            caller,
            watches,
            reads,
            work_max,
        },
        request,
        read,
    );
    loop {
        match sliced.advance(
            state,
            ReadContext {
                options,
                caller,
                watches,
                reads,
                work_max,
            },
        ) {
            Slice::More => {}
            Slice::Done(_, chunks) => return chunks.concat(),
            Slice::ViewLost => unreachable!("the tree does not change"),
        }
    }
}

fuzz_target!(|requests: Vec<(u8, Vec<u8>)>| {
    let mut server = Server::new(Options {
        enforce_quota: true,
        ..Options::default()
    });
    let conn = server.client();
    for (path, flags) in [("/a", 0), ("/a/b", 0), ("/a/e", 1)] {
        let request = CreateRequest {
            path: path.into(),
            data: None,
            acl: Some(open_acl()),
            flags,
        };
        server.send(conn, 1, 1, |w| request.write(w));
    }
    for (choice, body) in requests.into_iter().take(20) {
        let op = [14, 501, 502, 504, 22, 500, 506][usize::from(choice) % 7];
        if let Some(keeper) = KeeperRead::of(op, &body) {
            assert_eq!(
                read(&server, conn, keeper, &body, usize::MAX),
                read(&server, conn, keeper, &body, 1)
            );
        } else {
            server.call(conn, 14, |w| w.out.extend(envelope(op, &body)));
            assert_eq!(server.state.tree.digest_mismatches(), 0);
        }
    }
});
