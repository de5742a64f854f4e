//! A real follower and a scripted leader: what the follower accepts, and its timeouts.

use crate::processes::*;
use crate::scripted::*;
use bytes::Bytes;
use oxkeeper_client::CreateMode;
use oxkeeper_launcher::records;
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::quorum::{Forwarded, Packet, SNAP_SIGNATURE};
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnEntry, TxnHeader};
use oxkeeper_tree::{ImageProgress, Tree};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Epoch, OpCode, SessionId, StatPersisted, Zxid};
use std::time::{Duration, Instant};

/// More ticks than any test takes.
const FOR_EVER: u32 = 1_000_000;
const TICK: u32 = 100;

/// Server 1, and member 3 as its leader. Limits are in ticks of 100 ms.
fn follower(name: &str, init_limit: u32, sync_limit: u32, more: &str) -> Trio {
    Trio::new(name, |_, text, _| {
        let text = text.replace("tickTime=2000", &format!("tickTime={TICK}"));
        let text = text.replace("initLimit=10", &format!("initLimit={init_limit}"));
        text.replace("syncLimit=5", &format!("syncLimit={sync_limit}")) + more + "\n"
    })
}

fn ticks(count: u32) -> Duration {
    Duration::from_millis(u64::from(count * TICK))
}

/// Gives server 1 the files of a standalone server with a few nodes and snapshots, and returns
/// their last zxid.
fn history(trio: &Trio, wanted: impl Fn(&str) -> bool) -> Zxid {
    let scratch = Scratch::new("history-of-one");
    let server = Single::start(&scratch.config("snapCount=4"));
    let from = scratch.0.join("data/version-2");
    let to = trio.data(1).join("version-2");
    let files = || {
        std::fs::read_dir(&from)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
    };
    let newest = || {
        files()
            .filter_map(|name| i64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok())
            .max()
    };

    let client = server.client();
    eventually("it takes a snapshot", || {
        client
            .create("/n", b"", CreateMode::PersistentSequential)
            .unwrap();
        newest() > Some(2)
    });
    client.close().unwrap();
    server.stop();

    std::fs::create_dir_all(&to).unwrap();
    for name in files().filter(|name| wanted(name)) {
        std::fs::copy(from.join(&name), to.join(&name)).unwrap();
    }

    Zxid(newest().unwrap())
}

#[test]
fn a_failed_truncation_keeps_the_history_and_requests_a_snapshot() {
    let mut trio = follower("cannot-cut", FOR_EVER, FOR_EVER, "");
    // The history begins with a snapshot, as after a purge.
    let last = history(&trio, |name| {
        name.starts_with("snapshot.") && name != "snapshot.0"
    });

    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    assert_eq!(link.lead(2).last_zxid, last);
    link.send(&Packet::Trunc { zxid: Zxid(1) });
    link.closed();

    // It reports to the next leader that it needs a snapshot,
    let mut link = leader.accept();
    assert_eq!(link.lead(3).last_zxid, Zxid::NONE);
    trio.wait_for_log(1, "Truncating log to get in sync with the leader 0x1");
    trio.wait_for_log(1, "cannot truncate the log to the leader's zxid");

    // and has kept its data.
    trio.kill(1);
    drop(link);
    trio.start_again(1);
    assert_eq!(leader.accept().lead(4).last_zxid, last);
}

#[test]
fn a_corrupt_log_is_not_truncated_and_a_snapshot_is_requested() {
    let mut trio = follower("cannot-read", FOR_EVER, FOR_EVER, "");
    history(&trio, |name| {
        name == "snapshot.0" || name.starts_with("log.")
    });

    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    let last = link.lead(2).last_zxid;

    // A byte of the first log is corrupted while the server runs.
    let log = trio.data(1).join("version-2/log.1");
    let bytes = std::fs::read(&log).unwrap();
    let offset = bytes
        .windows(4)
        .position(|window| window == b"/n00")
        .expect("a node was made in it");
    let mut damaged = bytes.clone();
    damaged[offset + 1] ^= 1;
    std::fs::write(&log, &damaged).unwrap();

    link.send(&Packet::Trunc {
        zxid: Zxid(last.0 - 1),
    });
    link.closed();
    let mut link = leader.accept();
    assert_eq!(link.lead(3).last_zxid, Zxid::NONE);

    // With the byte restored, it restarts with all its data.
    assert_eq!(std::fs::read(&log).unwrap(), damaged);
    trio.kill(1);
    drop(link);
    std::fs::write(&log, &bytes).unwrap();
    trio.start_again(1);
    assert_eq!(leader.accept().lead(4).last_zxid, last);
}

#[test]
fn a_zookeeper_leader_with_an_empty_disk_cannot_empty_the_follower() {
    let mut trio = follower("not-emptied", FOR_EVER, FOR_EVER, "");
    history(&trio, |name| {
        name == "snapshot.0" || name.starts_with("log.")
    });
    let leader = Candidate::of(&trio);
    trio.start_again(1);

    let mut link = leader.accept();
    let last = link.lead(2).last_zxid;
    link.send(&Packet::Trunc { zxid: Zxid::ZERO });
    link.closed();
    trio.wait_for_log(1, "would leave this server without any of its nodes");

    let mut link = leader.accept();
    assert_eq!(link.lead(3).last_zxid, last);
    link.send(&Packet::Snap { zxid: Zxid::ZERO });
    link.send_bytes(&LeaderTree::new().stream());
    link.closed();

    assert_eq!(leader.accept().lead(4).last_zxid, last);
}

/// A snapshot stream of 22 MB whose last node has no parent.
fn snapshot_with_an_orphan() -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = Writer::new(&mut bytes);
    // No sessions and no ACLs.
    writer.count(0);
    writer.count(0);

    let children = (0..20).map(|n| format!("/{n}"));
    for path in [String::new()]
        .into_iter()
        .chain(children)
        .chain(["/missing/orphan".into()])
    {
        writer.string(&path);
        writer.buffer(Some(&vec![0; 1_000_000]));
        writer.long(-1);
        writer.stat_persisted(&StatPersisted::default());
    }

    writer.string("/");
    writer.string(SNAP_SIGNATURE);
    bytes
}

#[test]
fn a_bad_snapshot_loses_nothing_when_there_is_no_memory_for_two_trees() {
    let mut trio = follower("one-tree", FOR_EVER, FOR_EVER, "memoryLimitInMb=32");
    history(&trio, |name| {
        name.starts_with("snapshot.") || name.starts_with("log.")
    });
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let snap = Packet::Snap {
        zxid: Zxid::new(Epoch(1), 9),
    };
    let stream = snapshot_with_an_orphan();

    // An incomplete one does not cost the tree.
    let mut link = leader.accept();
    let last = link.lead(2).last_zxid;
    link.send(&snap);
    link.send_bytes(&stream[..stream.len() - 100]);
    drop(link);
    let mut link = leader.accept();
    assert_eq!(link.lead(3).last_zxid, last);
    assert!(!trio.log(1).contains("dropping the old one"));

    link.send(&snap);
    link.send_bytes(&stream);
    link.send(&Packet::NewLeader {
        epoch: Epoch(3),
        config: None,
    });
    trio.wait_for_log(1, "restarting with the previous data");
    link.closed();
    assert_eq!(leader.accept().lead(4).last_zxid, last);
}

#[test]
fn a_silent_leader_times_out_after_sync_limit_and_is_followed_again() {
    let mut trio = follower("silent-leader", FOR_EVER, 20, "");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    link.establish(2);
    trio.wait_for_mode(1, "follower");

    let ping = Packet::Ping {
        zxid: Zxid::new(Epoch(2), 0),
        touched: None,
    };
    link.send(&ping);
    link.expect("PING");

    let silent = Instant::now();
    link.send(&ping);
    link.closed();
    assert_passed(silent, ticks(20), "a silent leader is given up");

    let mut link = leader.accept();
    link.establish(3);
    trio.wait_for_mode(1, "follower");
    trio.wait_for_log(1, "closed the connection with server 3 at");
    trio.wait_for_log(1, "no response within initLimit or syncLimit");
}

#[test]
fn a_leader_that_stalls_before_newleader_times_out_after_init_limit() {
    let mut trio = follower("silent-handshake", 20, FOR_EVER, "");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let limit = ticks(20);

    // The leader accepts the connection, and sends nothing.
    let mut link = leader.accept();
    link.expect("FOLLOWERINFO");
    link.closed();

    // The leader sends only its epoch.
    let mut link = leader.accept();
    let silent = Instant::now();
    link.lead(2);
    link.closed();
    assert_passed(silent, limit, "after ACKEPOCH");

    // Everything but NEWLEADER.
    let mut link = leader.accept();
    let last = link.lead(3).last_zxid;
    let silent = Instant::now();
    link.send(&Packet::Diff { zxid: last });
    link.closed();
    assert_passed(silent, limit, "after DIFF");

    let mut link = leader.accept();
    link.establish(4);
    trio.wait_for_mode(1, "follower");

    let timeouts = || {
        trio.log(1)
            .matches("no response within initLimit or syncLimit")
            .count()
    };
    eventually("it logs each timeout", || timeouts() >= 3);
    assert_eq!(timeouts(), 3);
}

#[test]
fn a_leader_that_stalls_in_a_snapshot_times_out_after_init_limit() {
    let mut trio = follower("silent-snapshot", 20, FOR_EVER, "");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    link.lead(2);
    let silent = Instant::now();
    link.send(&Packet::Snap {
        zxid: Zxid(0x1_0000_0005),
    });
    // The snapshot ends in the middle of its first session.
    link.send_bytes(&[0, 0, 0, 1, 0, 0]);
    link.closed();
    assert_passed(silent, ticks(20), "in the middle of a snapshot");
    let mut link = leader.accept();
    assert_eq!(link.lead(3).last_zxid, Zxid::ZERO, "nothing of it counts");
}

#[test]
fn a_hanging_connect_ends_at_its_own_limit_or_init_limit() {
    for (name, init_limit, more) in [
        ("dial-limit", FOR_EVER, "connectToLearnerMasterLimit=20"),
        ("dial-init-limit", 20, ""),
    ] {
        let mut trio = follower(name, init_limit, FOR_EVER, more);
        let port = trio.peer_port(SCRIPTED, false);
        let full = FullPort::on(port);
        let elsewhere = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut leader = Candidate::with(elsewhere, trio.peer_port(1, true));

        let start = Instant::now();
        trio.start_again(1);
        // With equal limits, consensus may give up on the leader just before the connect times out.
        let ended = format!("no connection to the leader at 127.0.0.1:{port}, try 1 of 11: ");
        let looks = || trio.log(1).matches("PeerState set to LOOKING").count();
        eventually("the dial ends", || {
            trio.log(1).contains(&ended) && looks() > 1
        });
        assert_passed(start, ticks(20), "a dial that hangs");
        assert!(!trio.log(1).contains("try 2 of "), "{}", trio.log(1));
        if init_limit == FOR_EVER {
            let given_up = format!("cannot connect to leader 3 at 127.0.0.1:{port}");
            trio.wait_for_log(1, &given_up);
        }

        // It starts a new election, and follows this leader once it responds.
        leader.quorum_port = full.free();
        let mut link = leader.accept();
        link.establish(2);
        trio.wait_for_mode(1, "follower");
    }
}

#[test]
fn a_refused_connect_is_tried_until_zookeeper_would_lead() {
    check_tries(200, 8, Duration::from_millis(7 * 200));
    check_tries(10, 11, Duration::from_millis(4 * 10 + 6 * 100));
}

fn check_tries(delay_ms: u32, count: u32, pauses: Duration) {
    let delay = format!("leaderConnectDelayDuringRetryMs={delay_ms}");
    let mut trio = follower("dial-tries", FOR_EVER, FOR_EVER, &delay);
    let elsewhere = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let leader = Candidate::with(elsewhere, trio.peer_port(1, true));

    let start = Instant::now();
    trio.start_again(1);
    let port = trio.peer_port(SCRIPTED, false);
    let tries = |n: u32| {
        trio.log(1)
            .matches(&format!(
                "no connection to the leader at 127.0.0.1:{port}, try {n} of {count}: "
            ))
            .count()
    };

    eventually("it dials again after a new election", || tries(1) > 1);
    assert_passed(start, pauses, "the pauses between the dials");
    for n in 2..=count {
        assert!(tries(n) >= 1, "try {n}");
    }
    assert_eq!(tries(count + 1), 0);
    drop(leader);
}

/// PROPOSAL and COMMIT of one transaction, in one buffer.
fn committed(header: TxnHeader, txn: Txn) -> Vec<u8> {
    committed_with(header, txn, None)
}

fn committed_with(header: TxnHeader, txn: Txn, digest: Option<TxnDigest>) -> Vec<u8> {
    let zxid = header.zxid;
    let mut bytes = Vec::new();
    let mut packets = Vec::new();
    TxnEntry {
        header,
        txn,
        digest,
    }
    .write(&mut bytes);
    Packet::Proposal {
        zxid,
        txn: bytes.into(),
    }
    .write(&mut packets);
    Packet::Commit { zxid }.write(&mut packets);
    packets
}

/// A commit that is in the leader's socket when a read arrives is applied before the response,
/// however late the server reads it. An incomplete packet is not.
#[test]
fn a_read_sees_what_had_arrived_before_it() {
    let mut trio = follower("arrived", FOR_EVER, FOR_EVER, "maxSessionTimeout=600000");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    link.establish(1);

    let client = std::thread::scope(|scope| {
        let client = scope.spawn(|| trio.client(1));
        let Packet::Request {
            request: Forwarded { session, xid, .. },
            ..
        } = link.expect("REQUEST")
        else {
            unreachable!()
        };
        let header = TxnHeader {
            session,
            cxid: xid.0,
            zxid: Zxid::new(Epoch(1), 1),
            time: 1,
        };
        link.send_bytes(&committed(
            header,
            Txn::CreateSession { timeout_ms: 60_000 },
        ));
        client.join().unwrap()
    });

    let set = |counter: u32| {
        let header = TxnHeader {
            session: client.session(),
            cxid: -1,
            zxid: Zxid::new(Epoch(1), counter),
            time: 1,
        };
        let data = Some(Bytes::from(counter.to_string()));
        committed(header, records::set_txn("/", data, -1))
    };
    let read = || String::from_utf8(client.get("/", false).unwrap().0.unwrap()).unwrap();

    let mut begun = Vec::new();
    for counter in 2..1000 {
        // The rest of the previous packet, and all but the last byte of the next.
        let next = set(counter);
        begun.extend_from_slice(&next[..next.len() - 1]);
        link.send_bytes(&begun);
        let before = if counter == 2 {
            String::new()
        } else {
            (counter - 1).to_string()
        };
        assert_eq!(
            read(),
            before,
            "before the COMMIT of {counter} has come as a whole"
        );

        begun = next[next.len() - 1..].to_vec();
        if counter % 2 == 0 {
            link.send_bytes(&begun);
            begun.clear();
            assert_eq!(read(), counter.to_string());
        }
    }

    drop(link);
    trio.kill(1);
}

fn digest_mismatches(trio: &Trio) -> Option<u64> {
    let text = trio.ask(1, "mntr");
    let count = oxkeeper_launcher::metric(&text, "digest_mismatches_count")?;
    count.parse().ok()
}

/// The tree of a scripted leader of epoch 1.
struct LeaderTree(Tree);

impl LeaderTree {
    fn new() -> LeaderTree {
        let mut tree = Tree::new(Default::default());
        tree.set_last_processed(Zxid::new(Epoch(1), 0));
        LeaderTree(tree)
    }

    /// Creates a node, and returns the transaction's PROPOSAL and COMMIT.
    fn create(&mut self, path: &str, data_bytes: usize) -> Vec<u8> {
        let header = TxnHeader {
            session: SessionId(1),
            cxid: -1,
            zxid: self.0.last_processed().next().unwrap(),
            time: 1,
        };
        let txn = Txn::Create {
            op: OpCode::Create,
            path: path.into(),
            data: Some(vec![0; data_bytes].into()),
            acl: open_acl(),
            ephemeral: false,
            parent_cversion: header.zxid.counter() as i32,
        };
        let entry = TxnEntry {
            header,
            txn,
            digest: None,
        };
        self.0.apply(&entry, &mut Vec::new());

        let digest = TxnDigest {
            version: DIGEST_VERSION,
            tree_digest: self.0.digest(),
        };
        committed_with(header, entry.txn, Some(digest))
    }

    /// What follows a SNAP packet.
    fn stream(&mut self) -> Vec<u8> {
        let image = self.0.freeze();
        let mut cursor = self.0.image_cursor(image);
        let mut bytes = Vec::new();
        while self.0.image_next(&mut cursor, &mut bytes, 1 << 30) != ImageProgress::Done {}
        self.0.thaw(image);

        Writer::new(&mut bytes).string(SNAP_SIGNATURE);
        bytes
    }
}

/// Synchronises the follower with a snapshot at `zxid`, and the packets that were queued meanwhile.
fn send_snapshot(link: &mut Link, zxid: Zxid, stream: &[u8], queued: &[u8]) {
    link.lead(1);
    link.send(&Packet::Snap { zxid });
    link.send_bytes(stream);
    link.send_bytes(queued);
    link.send(&Packet::NewLeader {
        epoch: Epoch(1),
        config: None,
    });
    link.expect("ACK");
    link.send(&Packet::UpToDate { zxid: Zxid::NONE });
    link.expect("ACK");
}

fn wait_until_applied(trio: &Trio, zxid: Zxid) {
    eventually("it has applied the transactions", || {
        trio.ask(1, "srvr").contains(&format!("Zxid: {zxid}\n"))
    });
}

#[test]
fn transactions_that_a_fuzzy_snapshot_contains_are_no_digest_mismatch() {
    for (large_nodes, settings) in [(0, ""), (20, "memoryLimitInMb=32")] {
        let mut trio = follower("fuzzy", FOR_EVER, FOR_EVER, settings);
        let leader = Candidate::of(&trio);
        trio.start_again(1);

        let mut tree = LeaderTree::new();
        tree.create("/before", 1);
        for n in 0..large_nodes {
            tree.create(&format!("/large-{n}"), 1_000_000);
        }
        let start = tree.0.last_processed();
        let mut queued = [tree.create("/a", 1), tree.create("/b", 1)].concat();
        let stream = tree.stream();
        queued.extend(tree.create("/c", 1));

        let mut link = leader.accept();
        send_snapshot(&mut link, start, &stream, &queued);
        wait_until_applied(&trio, tree.0.last_processed());
        assert_eq!(digest_mismatches(&trio), Some(0));
        let has_one_tree = trio.log(1).contains("dropping the old one");
        assert_eq!(has_one_tree, large_nodes > 0);

        // Recovery replays the same transactions on the same snapshot.
        trio.kill(1);
        drop(link);
        trio.start_again(1);
        let mut link = leader.accept();
        link.establish(1);
        link.send_bytes(&tree.create("/d", 1));
        wait_until_applied(&trio, tree.0.last_processed());
        assert_eq!(digest_mismatches(&trio), Some(0));
        assert!(!trio.log(1).contains("digest mismatch"), "{}", trio.log(1));
    }
}

#[test]
fn a_wrong_snapshot_is_reported_at_the_last_commit_before_newleader() {
    let mut trio = follower("fuzzy-wrong", FOR_EVER, FOR_EVER, "");
    let leader = Candidate::of(&trio);
    trio.start_again(1);

    let mut wrong = LeaderTree::new();
    let mut tree = LeaderTree::new();
    wrong.create("/before", 2);
    tree.create("/before", 1);
    let start = tree.0.last_processed();
    let queued = [tree.create("/a", 1), tree.create("/b", 1)].concat();

    let mut link = leader.accept();
    send_snapshot(&mut link, start, &wrong.stream(), &queued);
    trio.wait_for_log(1, "The first mismatch was at zxid 0x100000003.");
}

#[test]
fn a_leader_that_stalls_after_a_fuzzy_snapshot_times_out_after_init_limit() {
    let mut trio = follower("fuzzy-silent", 20, FOR_EVER, "");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    link.lead(2);

    let silent = Instant::now();
    link.send(&Packet::Snap {
        zxid: Zxid::new(Epoch(1), 5),
    });
    link.send_bytes(&LeaderTree::new().stream());
    link.closed();
    assert_passed(silent, ticks(20), "before NEWLEADER");
    assert_eq!(leader.accept().lead(3).last_zxid, Zxid::ZERO);
}

#[test]
fn a_digest_mismatch_is_reported_and_the_follower_keeps_serving() {
    let mut trio = follower("digests", FOR_EVER, FOR_EVER, "maxSessionTimeout=600000");
    let leader = Candidate::of(&trio);
    trio.start_again(1);
    let mut link = leader.accept();
    link.establish(1);
    trio.wait_for_mode(1, "follower");

    for counter in 1..=3 {
        let header = TxnHeader {
            session: SessionId(1),
            cxid: -1,
            zxid: Zxid::new(Epoch(1), counter),
            time: 1,
        };
        let txn = records::set_txn("/", Some(Bytes::new()), -1);
        let digest = TxnDigest {
            version: DIGEST_VERSION,
            tree_digest: 0x1234,
        };
        link.send_bytes(&committed_with(header, txn, Some(digest)));
    }

    eventually("it has counted them", || {
        digest_mismatches(&trio) == Some(3)
    });
    trio.wait_for_log(
        1,
        "Digests are not matching. The first mismatch was at zxid 0x100000001.",
    );
    let first = "First digest mismatch on txn: setData at zxid 0x100000001, expected digest is \
                 0x1234, actual digest is 0x";
    trio.wait_for_log(1, first);
    let said = trio.log(1);
    assert_eq!(said.matches(first).count(), 1, "{said}");
    assert_eq!(
        said.matches("Digests are not matching").count(),
        1,
        "{said}"
    );
    assert_eq!(trio.mode(1).as_deref(), Some("follower"));

    drop(link);
    trio.kill(1);
}
