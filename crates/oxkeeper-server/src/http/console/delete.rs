//! Deletes a subtree, leaves first. A request deletes for a moment and reports what remains, so the
//! server keeps no state and the deletion stops when the browser does.

use super::viewer::Viewer;
use super::write::{self, Session};
use super::{Console, Query, Result, bad_request, forbidden, walk};
use crate::http::response::Failure;
use axum::http::StatusCode;
use oxkeeper_proto::client::{DeleteRequest, MultiOp, write_multi};
use oxkeeper_proto::jute::Writer;
use oxkeeper_tree::Node;
use oxkeeper_types::{ErrorCode, OpCode, Owner, Perms, path};
use serde_json::json;
use std::iter::successors;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIME: Duration = Duration::from_millis(300);
const BATCH_NODES: usize = 500;

/// Also bounds the time spent building paths under the read lock.
const BATCH_BYTES: usize = 128 << 10;

/// What a delete adds to a multi besides its path: header, length and version.
const OP_BYTES: usize = 17;

fn deletable_path(query: &Query) -> Result<String> {
    let top = query.path()?;
    if top == "/"
        || top
            .strip_prefix(path::SYSTEM)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    {
        return Err(bad_request(
            "the console does not delete / or a subtree of /zookeeper, which the server needs",
        ));
    }
    Ok(top)
}

/// The permissions that the shell's `deleteall` needs to remove this node.
fn check_permissions(viewer: &Viewer, node: Node) -> Result<()> {
    let Some(parent) = node.ancestors().next() else {
        return Ok(());
    };
    if !viewer.may(Perms::DELETE, parent) {
        return Err(forbidden(format!(
            "you lack DELETE permission on {}",
            parent.path()
        )));
    }
    viewer.require_read(node)
}

/// Counts the nodes, and finds a missing permission before anything is deleted.
pub(super) fn preview(viewer: &Viewer, query: &Query) -> Result {
    let top = deletable_path(query)?;
    let mut ephemerals = 0;
    walk::subtree(viewer, &top, |node| {
        ephemerals += usize::from(matches!(node.owner(), Owner::Session(_)));
        check_permissions(viewer, node).map(|()| true)
    })?;

    let nodes = viewer
        .readable(&viewer.state()?.tree, &top)?
        .subtree_nodes();
    Ok(json!({ "nodes": nodes, "ephemerals": ephemerals }))
}

#[derive(Clone)]
struct Target {
    viewer: Viewer,
    path: String,
    czxid: String,
    batch_bytes: usize,
}

impl Target {
    /// Up to `nodes_max` paths in an order in which they can be deleted. Empty once the subtree is
    /// gone.
    fn next_batch(&self, nodes_max: usize) -> Result<Vec<String>> {
        let state = self.viewer.state()?;
        if !state.tree.contains(&self.path) {
            return Ok(Vec::new());
        }

        let top = self.viewer.readable(&state.tree, &self.path)?;
        if top.stat().czxid.to_string() != self.czxid {
            return Err(Failure::new(
                StatusCode::CONFLICT,
                format!("another client has created {} again", self.path),
            ));
        }

        let mut paths = Vec::new();
        let mut bytes = 0;
        let mut next = Some(self.first_leaf(top));
        while let Some(node) = next.filter(|_| paths.len() < nodes_max) {
            check_permissions(&self.viewer, node)?;
            let path = node.path();
            bytes += OP_BYTES + path.len();
            if bytes > self.batch_bytes && !paths.is_empty() {
                break;
            }
            paths.push(path);

            let sibling = || {
                node.and_later_siblings()
                    .nth(1)
                    .map(|sibling| self.first_leaf(sibling))
            };
            next = if node.is(top) {
                None
            } else {
                sibling().or_else(|| node.ancestors().next())
            };
        }

        Ok(paths)
    }

    /// Stops early at a node that the user may not list, which then fails the permission check.
    fn first_leaf<'a>(&self, top: Node<'a>) -> Node<'a> {
        let first_child = |node: &Node<'a>| {
            node.children()
                .nodes()
                .next()
                .filter(|_| self.viewer.may(Perms::READ, *node))
        };
        successors(Some(top), first_child).last().unwrap_or(top)
    }

    /// `None` if this server has no current tree, or the user may no longer read the node.
    fn remaining(&self) -> Option<usize> {
        let state = self.viewer.state().ok()?;
        let count = |top: Node| {
            self.viewer
                .may(Perms::READ, top)
                .then(|| top.subtree_nodes())
        };
        state.tree.node(&self.path).map_or(Some(0), count)
    }
}

/// A failure after the first write is part of a successful response, which also says how far the
/// deletion got.
pub(super) async fn run(console: &Console, viewer: Viewer, query: Query) -> Result {
    let _slot = write::admit(console).await?;
    // Half of the limit leaves room for the headers of the request and of its transaction.
    let batch_bytes = BATCH_BYTES.min(write::request_bytes_max(console) / 2);
    let target = Target {
        viewer,
        path: deletable_path(&query)?,
        czxid: query.text("czxid"),
        batch_bytes,
    };
    let check = target.clone();
    console.on_worker(move |_| check.next_batch(1)).await?;

    let mut session = Session::open(console, &target.viewer).await?;
    let mut deleted = 0;
    let error = delete_batches(console, &mut session, &target, &mut deleted)
        .await
        .err();
    session.close().await;

    let remaining = console.on_worker(move |_| target.remaining()).await;
    Ok(json!({
        "deleted": deleted,
        "remaining": remaining,
        "error": error.map(|failure| failure.reason),
    }))
}

async fn delete_batches(
    console: &Console,
    session: &mut Session<'_>,
    target: &Target,
    deleted: &mut usize,
) -> Result<()> {
    let start = Instant::now();
    let mut nodes_max = BATCH_NODES;
    // Even on a slow disk, a request goes on until its batches are small enough to succeed.
    while start.elapsed() < REQUEST_TIME || (*deleted == 0 && nodes_max > 0) {
        let target = target.clone();
        let paths = console
            .on_worker(move |_| target.next_batch(nodes_max.max(1)))
            .await?;
        if paths.is_empty() {
            break;
        }

        let (op, request) = encode(&paths);
        match session.submit(op, request).await? {
            ErrorCode::Ok => {
                *deleted += paths.len();
                nodes_max = BATCH_NODES.min(2 * nodes_max.max(1));
            }
            // Another client was quicker. A smaller batch is less likely to collide again.
            ErrorCode::NoNode | ErrorCode::NotEmpty => nodes_max = paths.len() / 4,
            other => drop(write::outcome(other)?),
        }
    }
    Ok(())
}

/// A lone path may be too long for a multi.
fn encode(paths: &[String]) -> (OpCode, Vec<u8>) {
    let mut request = Vec::new();
    let mut writer = Writer::new(&mut request);
    let deletes: Vec<_> = paths
        .iter()
        .map(|path| DeleteRequest {
            path: path.into(),
            version: -1,
        })
        .collect();

    if let [only] = &deletes[..] {
        only.write(&mut writer);
        return (OpCode::Delete, request);
    }
    write_multi(
        &deletes.into_iter().map(MultiOp::Delete).collect::<Vec<_>>(),
        &mut writer,
    );
    (OpCode::Multi, request)
}
