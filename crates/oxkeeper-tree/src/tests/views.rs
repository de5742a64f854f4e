//! A view keeps showing the state at which it began, whatever happens to the tree.

use super::model::{Model, options};
use super::random::{Op, history, step};
use crate::*;
use oxkeeper_types::{AclList, SessionId, Stat};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Seen = (Option<Vec<u8>>, Stat, Option<AclList>, Vec<String>);

fn list(view: View, mut cursor: ListCursor) -> Vec<String> {
    let path = |node| {
        let mut path = String::new();
        view.write_path(node, &mut path);
        path
    };
    std::iter::from_fn(|| view.next(&mut cursor))
        .map(path)
        .collect()
}

fn in_view(view: View, path: &str) -> Option<Seen> {
    let node = view.node(path)?;
    Some((
        node.data().map(<[u8]>::to_vec),
        node.stat(),
        node.acl().cloned(),
        list(view, node.children()),
    ))
}

fn in_tree(tree: &Tree, path: &str) -> Option<Seen> {
    let node = tree.node(path)?;
    let children = node.children().nodes().map(|child| child.path()).collect();
    Some((
        node.data().map(<[u8]>::to_vec),
        node.stat(),
        tree.acl_of(&node).cloned(),
        children,
    ))
}

#[test]
fn a_view_ends_when_it_is_not_kept_or_the_tree_is_replaced() {
    let mut tree = Tree::new(options());
    let dropped = tree.view_id();
    tree.keep_views(&[]);
    let kept = tree.view_id();
    tree.keep_views(&[kept]);
    assert!(tree.view(dropped).is_none() && tree.view(kept).is_some());
    let mut replacement = Tree::new(options());
    replacement.succeed(&tree);
    assert!(
        [dropped, kept, tree.view_id()]
            .iter()
            .all(|id| replacement.view(*id).is_none())
    );
}

#[test]
fn views_share_what_a_change_saves() {
    let saved_for = |count: usize| {
        let mut tree = Tree::new(options());
        let mut model = Model::new();
        let mut used = Vec::new();
        for _ in 0..count {
            used.push(tree.view_id());
            tree.keep_views(&used);
        }

        let create = Op::Create {
            path: "/a".into(),
            kind: 0,
            data: None,
            acl: 0,
        };
        step(&mut tree, &mut model, 1, &create, 1, false);
        let saved = tree.memory().saved;
        tree.keep_views(&used[..1]);
        assert_eq!(tree.memory().saved, saved, "the oldest view inherits it");
        tree.keep_views(&[tree.view_id()]);
        assert_eq!(tree.memory().saved, 0);
        saved
    };

    assert!(saved_for(1) > 0);
    assert_eq!(saved_for(100), saved_for(1));
}

#[test]
fn a_large_value_or_an_acl_counts_once_and_only_after_the_tree_has_dropped_it() {
    const VALUE_BYTES: u64 = 1 << 20;
    let create = |path: String, data, acl| Op::Create {
        path,
        kind: 0,
        data,
        acl,
    };

    let mut tree = Tree::new(options());
    let mut model = Model::new();
    let mut zxid = 0;
    let mut apply = |tree: &mut Tree, op: Op| {
        zxid += 1;
        step(tree, &mut model, 1, &op, zxid, false);
        tree.memory().saved
    };

    let others_bytes = tree.acls.bytes();
    apply(
        &mut tree,
        create("/a".into(), Some(vec![0; VALUE_BYTES as usize]), 2),
    );
    let list_bytes = (tree.acls.bytes() - others_bytes) as u64;

    let mut used = Vec::new();
    let mut saved = 0;
    for n in 0..10 {
        used.push(tree.view_id());
        tree.keep_views(&used);
        saved = apply(&mut tree, create(format!("/a/{n}"), None, 0));
    }
    assert!(saved < VALUE_BYTES / 10, "{saved}");

    assert_eq!(
        apply(&mut tree, Op::SetAcl("/a".into(), 0)),
        saved + list_bytes
    );
    assert_eq!(
        apply(&mut tree, Op::SetData("/a".into(), None)) / VALUE_BYTES,
        1
    );

    tree.keep_views(&used[..1]);
    assert_eq!(tree.memory().saved / VALUE_BYTES, 1);
    tree.keep_views(&[]);
    assert_eq!(tree.memory().saved, 0);
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 100,
        ..ProptestConfig::default()
    })]

    #[test]
    fn views_show_the_tree_as_it_was_when_they_began(
        ops in history(true, 80),
        raw in any::<bool>(),
        interval in 1..10_usize,
        drops in prop::collection::vec(0..40_usize, 80),
    ) {
        let mut tree = Tree::new(options());
        let mut model = Model::new();
        let mut paths = BTreeSet::from(["/".to_owned(), "/a/".to_owned()]);
        let mut views = Vec::new();
        let mut used = Vec::new();
        for (n, (session, op)) in ops.iter().enumerate() {
            paths.extend(model.nodes.keys().cloned());
            if n % interval == 0 {
                let nodes: Vec<_> = paths
                    .iter()
                    .map(|path| (path.clone(), in_tree(&tree, path)))
                    .collect();
                let owner = SessionId(*session);
                let owned = (
                    tree.ephemerals_cursor(owner),
                    Vec::from_iter(tree.ephemerals_of(owner)),
                );
                views.push((
                    tree.view_id(),
                    std::collections::BTreeMap::from_iter(nodes),
                    owned,
                ));
                used.push(tree.view_id());
            }
            if let Some(&at) = drops.get(n).filter(|at| **at < used.len()) {
                used.remove(at);
                views.remove(at);
            }
            tree.keep_views(&used);
            step(&mut tree, &mut model, *session, op, n as i64 + 1, raw);
        }
        paths.extend(model.nodes.keys().cloned());
        for (id, nodes, (cursor, owned)) in views {
            let view = tree.view(id).unwrap();
            for path in &paths {
                assert_eq!(
                    in_view(view, path),
                    nodes.get(path).cloned().flatten(),
                    "{path:?}"
                );
            }
            assert_eq!(list(view, cursor), owned);
        }

        used.push(tree.view_id());
        tree.keep_views(&used);
        tree.keep_views(&used[used.len() - 1..]);
        assert_eq!(tree.memory().saved, 0);
    }
}
