//! Encoded listings equal the ring of children, in the tree and in its views.

use crate::tests::apply;
use crate::view::Names;
use crate::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::jute::Writer;
use proptest::prelude::*;

/// Creates the node, or deletes it if it exists.
fn toggle(tree: &mut Tree, path: String) {
    let txn = if tree.contains(&path) {
        records::delete_txn(&path)
    } else {
        records::create_txn(&path, None)
    };
    apply(tree, txn);
}

fn directory(children: usize) -> Tree {
    let mut tree = Tree::new(TreeOptions::default());
    toggle(&mut tree, "/d".into());
    (0..children).for_each(|n| toggle(&mut tree, format!("/d/é{n}")));
    tree
}

fn from_ring(tree: &Tree) -> Vec<u8> {
    let mut out = Vec::new();
    tree.node("/d")
        .unwrap()
        .children()
        .for_each(|name| Writer::new(&mut out).string(name));
    out
}

/// Also returns the number of nodes that it visited.
fn list(view: View) -> (Vec<u8>, usize) {
    let mut cursor = view.node("/d").unwrap().children();
    let mut out = Vec::new();
    let mut visits = 0;
    while let Some(names) = view.next_names(&mut cursor) {
        match names {
            Names::One(name) => {
                Writer::new(&mut out).string(name);
                visits += 1;
            }
            Names::Many { encoded, visited } => {
                out.extend_from_slice(&encoded.bytes);
                visits += visited;
            }
        }
    }
    (out, visits)
}

#[test]
fn a_change_costs_the_next_listing_one_segment() {
    let mut tree = directory(301);
    assert_eq!(list(tree.current_view()).1, 301);
    assert_eq!(list(tree.current_view()).1, 1 + 100);

    toggle(&mut tree, "/d/é150".into());
    assert_eq!(list(tree.current_view()), (from_ring(&tree), 1 + 99 + 2));
}

#[test]
fn sparse_segments_merge() {
    let mut tree = directory(301);
    let before = tree.segments.slab.len();
    (0..301)
        .filter(|n| n % 3 != 0)
        .for_each(|n| toggle(&mut tree, format!("/d/é{n}")));
    assert!(tree.segments.slab.len() < before / 2);
}

#[test]
fn encoded_listings_stay_within_their_limit() {
    let mut tree = directory(301);
    let live = tree.memory().live;
    list(tree.current_view());
    assert!(tree.memory().listings > 2000);

    tree.trim_listings(500);
    assert_eq!(list(tree.current_view()).0, from_ring(&tree));
    assert!((400..=500).contains(&tree.memory().listings));
    assert_eq!(tree.memory().live, live);
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 100,
        ..ProptestConfig::default()
    })]

    #[test]
    fn listings_follow_every_change(
        width in 2..30_usize,
        steps in prop::collection::vec((0..30_usize, 0..8), 150),
    ) {
        let mut tree = directory(width);
        let mut views = Vec::new();
        for (n, choice) in steps {
            if choice == 0 {
                views.push((tree.view_id(), from_ring(&tree)));
            }
            tree.keep_views(&Vec::from_iter(views.iter().map(|(id, _)| *id)));

            // A grandchild gives the child an extension, to which its segment moves.
            let child = format!("/d/é{}", n % width);
            let path = if choice == 1 && tree.contains(&child) {
                child + "/x"
            } else {
                child
            };
            toggle(&mut tree, path);

            for (id, expected) in &views {
                assert_eq!(&list(tree.view(*id).unwrap()).0, expected);
            }
            assert_eq!(list(tree.current_view()).0, from_ring(&tree));
        }

        toggle(&mut tree, "/d".into());
        assert_eq!(tree.memory().listings, 0);
        assert_eq!(
            tree.segments.slab.len(),
            Tree::new(TreeOptions::default()).segments.slab.len()
        );
    }
}
