//! A sliced read sends the same bytes as an atomic one at its beginning, whatever is written
//! between its slices.

use crate::common::Server;
use oxkeeper_launcher::records;
use oxkeeper_proto::client::{MultiOp, PathWatchRequest, SetWatches2Request, write_multi};
use oxkeeper_proto::internal::Splices;
use oxkeeper_proto::jute::Writer;
use oxkeeper_replica::Options;
use oxkeeper_replica::read::{ReadContext, ReadRequest, Slice, SlicedRead};
use oxkeeper_replica::state::Caller;
use oxkeeper_types::{ConnId, OpCode, Xid, Zxid};

const CHILDREN: usize = 40;

fn create(server: &mut Server, conn: ConnId, path: &str, flags: i32) {
    let request = records::create(path, Some(path.as_bytes()), flags);
    assert_eq!(
        server
            .call(conn, OpCode::Create.number(), |w| request.write(w))
            .0,
        0,
        "{path}"
    );
}

fn populated() -> (Server, ConnId) {
    let mut server = Server::new(Options::default());
    let conn = server.client();
    create(&mut server, conn, "/dir", 0);
    (0..CHILDREN).for_each(|n| {
        create(
            &mut server,
            conn,
            &format!("/dir/n{n}"),
            i32::from(n % 3 != 0),
        )
    });
    (server, conn)
}

/// Deletes a child, reuses its slot, and changes the directory.
fn churn(server: &mut Server, conn: ConnId, step: usize) {
    let path = format!("/dir/n{}", step * 7 % CHILDREN);
    server.call(conn, OpCode::Delete.number(), |w| {
        records::delete(&path, -1).write(w)
    });
    create(server, conn, &format!("/dir/new{step}"), 1);
    let set = records::set("/dir", Some(b"changed"));
    server.call(conn, OpCode::SetData.number(), |w| set.write(w));
}

fn with_context<T>(
    server: &mut Server,
    conn: ConnId,
    work_max: usize,
    read: impl FnOnce(
        &oxkeeper_replica::State,
        ReadContext<std::cell::RefCell<oxkeeper_replica::WatchTable>>,
    ) -> T,
) -> T {
    let caller = &Caller {
        conn,
        session: server.session(conn),
        auth: &[],
    };
    let Server {
        state,
        options,
        watches,
        reads,
        ..
    } = server;
    read(
        state,
        ReadContext {
            options,
            caller,
            watches,
            reads,
            work_max,
        },
    )
}

/// Compares both forms for several slice sizes, and returns the number of watches that the request
/// sets.
fn compare(op: OpCode, churns: bool, write: impl FnOnce(&mut Writer)) -> usize {
    let mut body = Vec::new();
    let mut expected = Vec::new();
    write(&mut Writer::new(&mut body));
    let request = ReadRequest {
        xid: Xid(9),
        op,
        body: &body,
    };

    let (mut server, conn) = populated();
    let atomic = with_context(&mut server, conn, usize::MAX, |state, cx| {
        state.read_within(cx, request, &mut expected)
    });
    let watches = server.watches.borrow().count();

    for work_max in [1, 300, 1500] {
        let (mut server, conn) = populated();
        let mut out = Vec::new();
        let attempt = with_context(&mut server, conn, work_max, |state, cx| {
            state.read_within(cx, request, &mut out)
        });
        assert!(
            attempt.is_none() && out.is_empty() && server.watches.borrow().count() == 0,
            "a refusal has no effect"
        );

        let mut read = with_context(&mut server, conn, work_max, |state, cx| {
            SlicedRead::begin(state, cx, request)
        });
        let view = server.state.tree.view_id();
        let has_watches = server.watches.borrow().count() == watches;
        server.state.tree.keep_views(&[view]);

        for step in 0.. {
            if churns {
                churn(&mut server, conn, step);
            }
            match with_context(&mut server, conn, work_max, |state, cx| {
                read.advance(state, cx)
            }) {
                Slice::More => assert!(step < 10 * CHILDREN, "no progress"),
                Slice::Done(done, chunks) => {
                    assert_eq!(
                        (done, chunks.concat()),
                        (atomic.unwrap().0, expected.clone()),
                        "{work_max}"
                    );
                    break;
                }
                Slice::ViewLost => panic!("the view was kept"),
            }
        }

        assert!(if churns {
            has_watches
        } else {
            server.watches.borrow().count() == watches
        });
    }
    watches
}

fn path(path: impl Into<String>) -> PathWatchRequest<'static> {
    PathWatchRequest {
        path: path.into().into(),
        watch: true,
    }
}

fn reads() -> Vec<MultiOp<'static>> {
    let data = (0..=CHILDREN).map(|n| MultiOp::GetData(path(format!("/dir/n{n}"))));
    let others = [
        MultiOp::GetChildren(path("/dir")),
        MultiOp::GetData(path("/dir")),
        MultiOp::GetData(path("/dir/new0")),
    ];
    data.chain(others).collect()
}

#[test]
fn listings_and_their_watches_date_from_the_beginning() {
    for op in [OpCode::GetChildren, OpCode::GetChildren2] {
        assert_eq!(compare(op, true, |w| path("/dir").write(w)), 1);
    }
    for prefix in ["/", "/dir/n1"] {
        assert_eq!(
            compare(OpCode::GetEphemerals, true, |w| w.string(prefix)),
            0
        );
    }
}

#[test]
fn a_multi_read_is_atomic() {
    assert_eq!(
        compare(OpCode::MultiRead, true, |w| write_multi(&reads(), w)),
        0
    );
}

#[test]
fn a_late_error_replaces_the_whole_response() {
    let delete = MultiOp::Delete(records::delete("/dir", -1));
    compare(OpCode::MultiRead, true, |w| {
        write_multi(&[reads(), vec![delete]].concat(), w)
    });
    compare(OpCode::MultiRead, true, |w| {
        write_multi(&reads(), w);
        w.out.truncate(w.out.len() - 12);
    });
}

#[test]
fn set_watches_restores_every_list() {
    let paths =
        |range: std::ops::Range<usize>| range.map(|n| format!("/dir/n{n}").into()).collect();
    let data = paths(0..45);
    let exist = paths(38..43);
    let child = Vec::new();
    let request = SetWatches2Request {
        relative_zxid: Zxid(20),
        data,
        exist,
        child,
        persistent: paths(50..52),
        recursive: paths(3..4),
    };

    assert!(compare(OpCode::SetWatches2, false, |w| request.write(w)) > 20);
    let truncated = |w: &mut Writer| {
        request.write(w);
        w.out.pop();
    };
    assert_eq!(compare(OpCode::SetWatches2, false, truncated), 0);
}

fn joined(mut bytes: Vec<u8>, splices: Splices) -> Vec<u8> {
    for (offset, buffer) in splices.into_iter().rev() {
        bytes.splice(offset..offset, buffer.iter().copied());
    }
    bytes
}

/// Compares the whole and the sliced response with a copied one, and returns the number of shared
/// bytes.
fn compare_shared(op: OpCode, write: impl FnOnce(&mut Writer)) -> usize {
    let (mut server, conn) = populated();
    (0..600).for_each(|n| create(&mut server, conn, &format!("/dir/{n:040}"), 0));
    let set = records::set("/dir", Some(&[7; 50_000]));
    server.call(conn, OpCode::SetData.number(), |w| set.write(w));

    let mut body = Vec::new();
    write(&mut Writer::new(&mut body));
    let request = ReadRequest {
        xid: Xid(9),
        op,
        body: &body,
    };
    let mut expected = Vec::new();
    with_context(&mut server, conn, usize::MAX, |state, cx| {
        state.read_within(cx, request, &mut expected)
    });

    let mut out = Vec::new();
    let mut splices = Splices::default();
    for _ in 0..2 {
        with_context(&mut server, conn, usize::MAX, |state, cx| {
            state.read_shared(cx, request, &mut out, Some(&mut splices))
        });
    }
    let shared_bytes = splices.bytes() / 2;
    assert!(joined(out, splices) == expected.repeat(2));
    if op == OpCode::GetData {
        return shared_bytes;
    }

    let mut read = with_context(&mut server, conn, 1500, |state, cx| {
        SlicedRead::begin(state, cx, request)
    });
    server.state.tree.keep_views(&[server.state.tree.view_id()]);
    churn(&mut server, conn, 0);
    for _ in 0..10_000 {
        if let Slice::Done(_, chunks) = with_context(&mut server, conn, 1500, |state, cx| {
            read.advance_shared(state, cx)
        }) {
            let sent = chunks
                .into_iter()
                .zip(read.take_splices())
                .flat_map(|(chunk, splices)| joined(chunk, splices));
            assert!(sent.eq(expected));
            return shared_bytes;
        }
    }
    panic!("no progress");
}

#[test]
fn large_values_and_listings_are_shared() {
    assert_eq!(
        compare_shared(OpCode::GetData, |w| path("/dir").write(w)),
        50_000
    );
    for op in [OpCode::GetChildren, OpCode::GetChildren2] {
        assert!(compare_shared(op, |w| path("/dir").write(w)) > 26_000);
    }
    assert!(compare_shared(OpCode::MultiRead, |w| write_multi(&reads(), w)) > 76_000);
}

#[test]
fn shared_buffers_count_towards_the_limit_of_a_multi_read() {
    for op in [
        MultiOp::GetData(path("/dir")),
        MultiOp::GetChildren(path("/dir")),
    ] {
        assert_eq!(
            compare_shared(OpCode::MultiRead, |w| write_multi(&vec![op; 200], w)),
            0
        );
    }
}
