//! A connection's writes proceed past its waiting reads, and each read is served at its place.

use crate::common::*;
use crate::watched_disk::{Call, Gate, WatchedDisk};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const AUTH: i32 = 100;
const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;

struct Fixture {
    server: TestServer,
    gate: Gate,
    syncs: Arc<AtomicUsize>,
}

impl Fixture {
    /// Starts a server that has the node `/a`.
    fn start(data: &[u8]) -> (Fixture, Client) {
        Fixture::with_memory(8192, data)
    }

    fn with_memory(limit_mib: u32, data: &[u8]) -> (Fixture, Client) {
        let gate = Gate::default();
        let syncs = Arc::new(AtomicUsize::new(0));
        let disk = WatchedDisk::new({
            let gate = gate.clone();
            let syncs = syncs.clone();
            move |call| {
                if call == Call::Sync {
                    syncs.fetch_add(1, SeqCst);
                    gate.pass();
                }
            }
        });

        let lines = format!(
            "memoryLimitInMb={limit_mib}\nminSessionTimeout=600000\nmaxSessionTimeout=600000"
        );
        let server = TestServer::start_on(Arc::new(disk), &lines);
        let mut client = server.client();
        assert_eq!(client.call(&create(1, "/a", data, 0)).error, 0);
        (
            Fixture {
                server,
                gate,
                syncs,
            },
            client,
        )
    }

    fn in_flight(&self) -> usize {
        self.server.metric("outstanding_requests").parse().unwrap()
    }

    /// Sends 28 large writes, which are a pipeline's share. The disk must be blocked.
    fn fill_spare_room(&self, bulk: &mut Client) {
        bulk.send(&set(1, "/a", &vec![0; 300_000]).repeat(28));
        eventually("its share to be in flight", || self.in_flight() == 28);
    }

    /// Sends the requests, and blocks the disk until at least this many writes and syncs are in
    /// flight.
    fn send_together(&self, client: &mut Client, requests: &[Vec<u8>], writes: usize) {
        let _shut = self.gate.shut();
        client.send(&requests.concat());
        eventually("the writes to be in flight", || self.in_flight() >= writes);
    }
}

/// Two slow commits open the window to its 16 MiB, until the next commit.
pub(crate) fn open_window(server: &TestServer, gate: &Gate, client: &mut Client) {
    let outstanding = || server.metric("outstanding_requests");
    eventually("earlier writes to end", || outstanding() == "0");

    for _ in 0..2 {
        let shut = gate.shut();
        client.send(&set(1, "/", b""));
        eventually("the write to be in flight", || outstanding() == "1");
        // This query passes through the core after the write, whose time therefore runs.
        assert_eq!(outstanding(), "1");
        std::thread::sleep(std::time::Duration::from_millis(300));
        drop(shut);

        receive(client, 1, 0);
        eventually("the write to end", || outstanding() == "0");
    }
}

fn receive(client: &mut Client, xid: i32, error: i32) -> Vec<u8> {
    let reply = client.receive();
    assert_eq!((reply.xid, reply.error), (xid, error));
    reply.body
}

#[test]
fn alternating_writes_and_reads_share_their_syncs() {
    let (fixture, mut client) = Fixture::start(b"");
    let round = |n| {
        [
            set(1, "/a", &int(n)),
            get(2, "/a", true),
            request(-2, PING, &[]),
        ]
    };
    fixture.syncs.store(0, SeqCst);
    fixture.send_together(&mut client, &Vec::from_iter((0..200).flat_map(round)), 200);

    for n in 0..200 {
        if n > 0 {
            receive(&mut client, -1, 0);
        }
        receive(&mut client, 1, 0);
        assert!(
            receive(&mut client, 2, 0).starts_with(&frame(&int(n))),
            "read {n}"
        );
        receive(&mut client, -2, 0);
    }

    let syncs = fixture.syncs.load(SeqCst);
    assert!((1..=5).contains(&syncs), "{syncs} syncs");
    assert_eq!(fixture.server.metric("cnt_a_read_per_namespace"), "200");
    assert_eq!(fixture.server.metric("cnt_readlatency"), "400");
    assert_eq!(fixture.in_flight(), 0);
}

#[test]
fn failed_writes_sync_auth_and_close_keep_their_places() {
    let (fixture, mut owner) = Fixture::start(b"");
    let auth = request(
        -4,
        AUTH,
        &[int(0), text("digest"), text("user:secret")].concat(),
    );
    let creator_acl = [int(1), int(31), text("auth"), text("")].concat();
    owner.call(&auth);
    assert_eq!(
        owner
            .call(&request(
                1,
                1,
                &[text("/own"), text(""), creator_acl, int(0)].concat()
            ))
            .error,
        0
    );

    let script = [
        (1, set(1, "/b", b""), NO_NODE),
        (2, get(2, "/b", false), NO_NODE),
        (3, request(3, SYNC, &text("/")), 0),
        (4, get(4, "/own", false), NO_AUTH),
        (5, create(5, "/b", b"", 1), 0),
        (-4, auth, 0),
        (6, set(6, "/own", b""), 0),
        (7, get(7, "/own", false), 0),
        (8, get(8, "/b", false), 0),
        (9, request(9, CLOSE, &[]), 0),
    ];
    let mut client = fixture.server.client();
    fixture.send_together(
        &mut client,
        &script.clone().map(|(_, request, _)| request),
        3,
    );

    for (xid, _, error) in script {
        receive(&mut client, xid, error);
    }
    assert!(is_closed(&mut client.socket));
}

#[test]
fn sliced_listings_see_no_later_write() {
    const CHILDREN: i32 = 4000;
    let (fixture, mut client) = Fixture::start(b"");
    let add_child = create(1, "/a/n", b"", 2);
    for _ in 0..CHILDREN / 500 {
        client.send(&add_child.repeat(500));
        (0..500).for_each(|_| drop(receive(&mut client, 1, 0)));
    }

    let list = request(2, GET_CHILDREN, &[text("/a"), vec![1]].concat());
    fixture.send_together(&mut client, &vec![[add_child, list].concat(); 10], 10);

    for n in 1..=10 {
        if n > 1 {
            receive(&mut client, -1, 0);
        }
        receive(&mut client, 1, 0);
        assert_eq!(receive(&mut client, 2, 0)[..4], int(CHILDREN + n));
    }
}

#[test]
fn a_client_that_does_not_read_is_paused_and_leaves_the_window_to_others() {
    const ROUNDS: usize = 150;
    let (fixture, mut idle) = Fixture::start(&vec![7; 1_000_000]);
    let round = [create(1, "/a/n", b"", 2), get(2, "/a", false)].concat();
    fixture.send_together(&mut idle, &vec![round; ROUNDS], 2);
    eventually("the client to be paused", || fixture.in_flight() == 0);

    let mut other = fixture.server.client();
    let children = other
        .call(&request(1, GET_CHILDREN, &[text("/a"), vec![0]].concat()))
        .body;
    assert!(
        children[..4] < int(100)[..],
        "{:?} rounds were served",
        &children[..4]
    );
    assert_eq!(other.call(&create(2, "/b", &vec![0; 300_000], 0)).error, 0);

    for _ in 0..ROUNDS {
        receive(&mut idle, 1, 0);
        assert!(receive(&mut idle, 2, 0).len() > 1_000_000);
    }
}

#[test]
fn a_node_that_grows_under_waiting_reads_disconnects_no_client() {
    let (fixture, mut client) = Fixture::start(b"");
    let requests = [
        set(1, "/a", &vec![7; 700_000]),
        get(2, "/a", false).repeat(120),
        set(3, "/a", b""),
    ];
    fixture.send_together(&mut client, &requests, 2);

    receive(&mut client, 1, 0);
    (0..120).for_each(|_| assert!(receive(&mut client, 2, 0).len() > 700_000));
    receive(&mut client, 3, 0);
}

#[test]
fn postponed_responses_show_the_tree_at_their_places() {
    const GET_ACL: i32 = 6;
    const SET_ACL: i32 = 7;
    const MULTI_READ: i32 = 22;
    const GET_EPHEMERALS: i32 = 103;
    /// Their responses exceed the buffers.
    const FILLERS: usize = 600;

    let (fixture, mut client) = Fixture::with_memory(60, b"");
    let name = |round: u8| format!("{round}").repeat(3000);
    let part_header = |op, is_last: bool| [int(op), vec![is_last.into()], int(-1)].concat();
    let multi_read = |parts: usize| {
        let part = [part_header(4, false), text("/a"), vec![0]].concat();
        request(
            2,
            MULTI_READ,
            &[part.repeat(parts), part_header(-1, true)].concat(),
        )
    };
    let round = |n: u8| {
        let acl = [int(2), world_acl(31)[4..].to_vec(), int(1), text("digest")].concat();
        let acl = [acl, text(&format!("{}:x", name(n)))].concat();
        [
            set(1, "/a", name(n).repeat(5).as_bytes()),
            request(1, SET_ACL, &[text("/a"), acl, int(-1)].concat()),
            create(1, &format!("/a/{}", name(n)), b"", 1),
            get(2, "/a", true),
            request(2, GET_ACL, &text("/a")),
            request(2, GET_CHILDREN, &[text("/a"), vec![0]].concat()),
            request(2, GET_EPHEMERALS, &text("/")),
            multi_read(1),
            multi_read(30),
        ]
        .concat()
    };

    let requests = [
        set(1, "/a", &[7; 15_000]),
        multi_read(3).repeat(FILLERS),
        round(1),
        round(2),
        set(1, "/a", b""),
    ];
    fixture.send_together(&mut client, &requests, 8);
    eventually("the writes to end", || fixture.in_flight() == 0);

    receive(&mut client, 1, 0);
    (0..FILLERS).for_each(|_| assert_eq!(receive(&mut client, 2, 0)[13..15_013], [7; 15_000]));
    for n in [1, 2] {
        (0..3).for_each(|_| drop(receive(&mut client, 1, 0)));
        for kind in 0..6 {
            let body = String::from_utf8_lossy(&receive(&mut client, 2, 0)).into_owned();
            assert!(body.contains(&name(n)), "read {kind} of round {n}");
            assert!(!body.contains(&name(n + 1)), "read {kind} of round {n}");
        }
        receive(&mut client, -1, 0);
    }
    receive(&mut client, 1, 0);

    // No watch was set a second time.
    assert_eq!(client.call(&set(3, "/a", b"")).xid, 3);
}

#[test]
fn large_writes_fill_the_spare_room_while_others_keep_their_own() {
    let (fixture, mut bulk) = Fixture::start(b"");
    let mut other = fixture.server.client();
    open_window(&fixture.server, &fixture.gate, &mut bulk);
    let shut = fixture.gate.shut();

    fixture.fill_spare_room(&mut bulk);
    other.send(
        &[set(1, "/a", b""), get(2, "/a", false)]
            .concat()
            .repeat(100),
    );
    eventually("the other client's writes to be in flight", || {
        fixture.in_flight() == 128
    });
    drop(shut);

    (0..28).for_each(|_| drop(receive(&mut bulk, 1, 0)));
    (0..200).for_each(|n| drop(receive(&mut other, 1 + n % 2, 0)));
}

#[test]
fn small_writes_get_as_many_bytes_from_the_queue_as_large_ones() {
    const CROWD: usize = 40;
    let (fixture, mut small) = Fixture::with_memory(64, b"");
    let mut crowd = [(); CROWD].map(|()| fixture.server.client());
    let writes = set(1, "/a", &vec![0; 100_000]).repeat(10);
    let shut = fixture.gate.shut();

    std::thread::scope(|scope| {
        for client in &mut crowd {
            scope.spawn(|| client.send(&writes));
        }
        eventually("the window to fill", || fixture.in_flight() >= 5);
        small.send(&set(1, "/a", b"").repeat(100));
        drop(shut);

        let zxids = Vec::from_iter((0..100).map(|_| small.receive().zxid));
        let turns = zxids.chunk_by(|a, b| a + 1 == *b).count();
        assert!(turns <= 5, "{turns} turns");
    });
}

#[test]
fn a_bulk_writer_leaves_room_for_the_large_reads_of_others() {
    let (fixture, mut bulk) = Fixture::start(&vec![0; 20_000]);
    let mut other = fixture.server.client();
    open_window(&fixture.server, &fixture.gate, &mut bulk);
    let _shut = fixture.gate.shut();

    fixture.fill_spare_room(&mut bulk);

    other.send(&[set(1, "/a", b""), get(2, "/a", false)].concat().repeat(20));
    eventually("the other client's writes to be in flight", || {
        fixture.in_flight() == 48
    });
}
