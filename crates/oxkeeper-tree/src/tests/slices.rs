//! The slices of a tree add up to the tree that one replay gives.

use super::model::{Model, options};
use super::random::{history, step};
use crate::internal::{DigestSum, PathRange, Slice, SliceBounds};
use crate::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::*;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

fn body(tree: &mut Tree) -> Vec<u8> {
    let image = tree.freeze();
    let mut bytes = Vec::new();
    tree.image_next(&mut tree.image_cursor(image), &mut bytes, usize::MAX);
    tree.thaw(image);
    bytes
}

/// Calls `on_txn` with the tree after each transaction.
fn rebuild(body: &[u8], log: &[TxnEntry], memory_max: u64, on_txn: impl Fn(&Tree)) -> Vec<Slice> {
    let closes = log
        .iter()
        .filter(|entry| matches!(entry.txn, Txn::CloseSession { .. }));
    let closing = Arc::new(BTreeSet::from_iter(closes.map(|e| e.header.session)));

    let mut slices = Vec::new();
    let mut next = Some(PathRange::default());
    while let Some(range) = next {
        let bounds = SliceBounds::new(range, memory_max, closing.clone());
        let mut loader = ImageLoader::of_slice(options(), bounds);
        loader.feed(body).unwrap();
        let mut tree = loader.finish().unwrap().tree;
        for entry in log {
            tree.replay_within_bounds(entry);
            on_txn(&tree);
        }

        let slice = Slice::of(tree);
        next = slice.range.rest();
        slices.push(slice);
    }
    slices
}

fn listing(slices: &[Slice]) -> Vec<(String, Option<&[u8]>, &AclList, StatPersisted)> {
    let nodes = slices.iter().flat_map(|slice| slice.nodes(""));
    nodes
        .map(|(path, node)| {
            let data = node.data().filter(|_| !path.ends_with("zookeeper_stats"));
            (path, data, node.acl(), node.stat_persisted())
        })
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// The log may begin before the snapshot, as it does for a fuzzy one.
    #[test]
    fn slices_of_any_size_add_up_to_the_tree(
        ops in history(true, 80),
        snapshot_at in any::<prop::sample::Index>(),
        overlap in 0usize..10,
        memory_max in 0u64..2000,
    ) {
        let mut tree = Tree::new(options());
        let mut model = Model::new();
        let snapshot_at = snapshot_at.index(ops.len());
        let mut snapshot = Vec::new();
        let mut log = Vec::new();
        for (n, (session, op)) in ops.iter().enumerate() {
            if n == snapshot_at {
                snapshot = body(&mut tree);
            }
            log.push(step(&mut tree, &mut model, *session, op, n as i64 + 1, false));
        }
        let log = &log[snapshot_at.saturating_sub(overlap)..];

        let mut whole = ImageLoader::load(options(), &snapshot).unwrap().0.tree;
        for entry in log {
            whole.replay(entry);
        }
        let mut slices = rebuild(&snapshot, log, memory_max, |_| {});

        let mut sum = DigestSum::default();
        slices.iter_mut().for_each(|slice| sum.add(slice));
        assert_eq!(sum.value(), whole.digest());
        for offset in whole.charset_offsets_without(&[]) {
            assert!(sum.matches(whole.digest().wrapping_add(offset)));
        }
        assert!(!sum.matches(whole.digest().wrapping_add(1)));
        assert_eq!(listing(&slices), listing(&[Slice::of(whole)]));
    }
}

#[test]
fn a_slice_stays_within_its_memory_and_uses_most_of_it() {
    const NODES: i64 = 2000;
    const MEMORY_MAX: u64 = 50_000;

    let create = |n: i64| {
        records::entry_at(
            n,
            SessionId(1),
            Zxid(n),
            Txn::Create {
                op: OpCode::Create,
                path: format!("/{}", n * 7919 % NODES),
                data: Some(vec![0; 100].into()),
                acl: acl::open_acl(),
                ephemeral: false,
                parent_cversion: n as i32,
            },
        )
    };
    let mut tree = Tree::new(options());
    for n in 1..=NODES / 2 {
        tree.replay(&create(n));
    }
    let snapshot = body(&mut tree);
    let log = Vec::from_iter((NODES / 2 + 1..=NODES).map(create));
    for entry in &log {
        tree.replay(entry);
    }

    let slices = rebuild(&snapshot, &log, MEMORY_MAX, |slice| {
        // The tiny segments of tests come on top of the nodes.
        assert!(slice.memory().live < MEMORY_MAX / 4 * 5);
    });
    assert!(slices.len() as u64 <= tree.memory().live * 3 / 2 / MEMORY_MAX + 1);
    assert_eq!(listing(&slices), listing(&[Slice::of(tree)]));
}
