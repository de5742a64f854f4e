//! Tests of the ZooKeeper models.

use super::*;
use oxkeeper_proto::quorum::LEARNER_PROTOCOL;
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_tree::Tree;
use oxkeeper_types::SessionId;
use oxkeeper_types::node::OwnerRules;

const LINK: LinkId = LinkId(9);

const AT: Now = Now {
    monotonic: Millis(1_000),
    wall: Millis(1_000),
};

fn settings(release: Release) -> Settings {
    Settings {
        me: ServerId(2),
        has_pipeliner: false,
        release,
        voters: (1..=3).map(ServerId).collect(),
        config: String::new(),
        tick: Millis(500),
        init_limit: 10,
        sync_limit: 5,
        window: 100,
        counter_max: 0xffff_fffe,
        tree: TreeOptions {
            digest_enabled: true,
            owner_rules: OwnerRules::default(),
            hash_seed: 1,
        },
        prep: Options::default(),
        seed: 1,
    }
}

fn txn(zxid: Zxid) -> Bytes {
    let header = TxnHeader {
        session: SessionId(5),
        cxid: 1,
        zxid,
        time: 0,
    };
    let mut txn = Vec::new();
    TxnEntry {
        header,
        txn: Txn::Error { code: -4 },
        digest: None,
    }
    .write(&mut txn);
    txn.into()
}

/// Returns what a follower of server 3 sends in response to `packets`. Its disk completes writes at
/// once.
fn follows(release: Release, packets: Vec<Packet>) -> Vec<Packet> {
    let (mut peer, _) = Peer::start(settings(release), Database::default(), AT);
    let found = |state, from| {
        let notification = Notification {
            state,
            leader: ServerId(3),
            zxid: Zxid(0),
            round: 4,
            peer_epoch: Epoch(1),
            version: 2,
            config: None,
        };
        Input::Notification {
            from: ServerId(from),
            notification,
        }
    };

    let mut inputs: VecDeque<Input> = VecDeque::from([
        found(PeerState::Leading, 3),
        found(PeerState::Following, 1),
        Input::Connected { link: LINK },
    ]);
    inputs.extend(
        packets
            .into_iter()
            .map(|packet| Input::Packet { link: LINK, packet }),
    );

    let mut sent = Vec::new();
    while let Some(input) = inputs.pop_front() {
        for output in peer.step(AT, input) {
            match output {
                Output::Write => inputs.push_front(Input::Written),
                Output::Send { packet, .. } => sent.push(packet),
                Output::Report(PeerEvent::Violation(text)) => panic!("{text}"),
                _ => {}
            }
        }
    }

    sent
}

fn acks(release: Release) -> Vec<u32> {
    let at = |n| Zxid::new(Epoch(1), n);
    let proposal = |n| Packet::Proposal {
        zxid: at(n),
        txn: txn(at(n)),
    };

    let sent = follows(
        release,
        vec![
            Packet::LeaderInfo {
                epoch: Epoch(1),
                protocol_version: LEARNER_PROTOCOL,
            },
            Packet::Diff { zxid: at(1) },
            proposal(1),
            Packet::Commit { zxid: at(1) },
            proposal(2),
            Packet::NewLeader {
                epoch: Epoch(1),
                config: None,
            },
            Packet::UpToDate { zxid: Zxid::NONE },
            proposal(3),
        ],
    );

    let ack = |packet: &Packet| match packet {
        Packet::Ack { zxid } => Some(zxid.counter()),
        _ => None,
    };
    sent.iter().filter_map(ack).collect()
}

#[test]
fn ack_order_depends_on_release() {
    assert_eq!(
        acks(Release::V395),
        [0, 0, 2, 3],
        "what is committed has no ACK of its own"
    );
    assert_eq!(acks(Release::V386), [0, 0, 1, 2, 3]);
    assert_eq!(acks(Release::V34), [0, 0, 1, 2, 3]);
    let mut old = acks(Release::V380);
    assert_eq!(old.pop(), Some(3));
    old.sort_unstable();
    assert_eq!(old, [0, 0, 1, 2]);
}

#[test]
#[should_panic(expected = "a proposal of 0x100000003 after 0x100000001")]
fn proposal_gap_is_a_violation() {
    let at = |n| Zxid::new(Epoch(1), n);
    let proposal = |n| Packet::Proposal {
        zxid: at(n),
        txn: txn(at(n)),
    };
    let gap = vec![
        Packet::LeaderInfo {
            epoch: Epoch(1),
            protocol_version: LEARNER_PROTOCOL,
        },
        Packet::Diff { zxid: at(3) },
        proposal(1),
        proposal(3),
    ];

    follows(Release::V395, gap);
}

#[test]
fn fuzzy_snapshot_includes_concurrent_changes() {
    let options = settings(Release::V395).tree;
    let mut tree = Tree::new(options);
    let create = |tree: &mut Tree, n: u32, path: &str| {
        let zxid = Zxid::new(Epoch(1), n);
        let header = TxnHeader {
            session: SessionId(5),
            cxid: 1,
            zxid,
            time: 0,
        };
        let txn = Txn::Create {
            path: path.to_string(),
            data: None,
            acl: oxkeeper_types::acl::open_acl(),
            ephemeral: false,
            parent_cversion: -1,
            op: oxkeeper_types::OpCode::Create,
        };
        tree.apply(
            &TxnEntry {
                header,
                txn,
                digest: None,
            },
            &mut Vec::new(),
        );
    };

    create(&mut tree, 1, "/a");
    create(&mut tree, 2, "/b");

    let mut stream = stream::Stream::begin(&tree);
    stream.write_nodes(&tree, 1);
    create(&mut tree, 3, "/a/late");
    create(&mut tree, 4, "/c");
    let image = stream.finish(&tree);

    let loaded = oxkeeper_tree::ImageLoader::load(options, &image)
        .expect("it is whole")
        .0
        .tree;
    assert!(
        loaded.contains("/a/late"),
        "its parent was written after it"
    );
    assert!(
        !loaded.contains("/c"),
        "the names below the root were written before it"
    );
}
