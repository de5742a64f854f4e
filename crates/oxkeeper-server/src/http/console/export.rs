//! A subtree in the format of the shell's `export -R`. Like the shell's, it is not a snapshot.

use super::viewer::Viewer;
use super::{Query, Result, bad_request, walk};
use crate::http::response::Failure;
use axum::http::StatusCode;
use oxkeeper_export::entry::{Entry, Kind, below};
use oxkeeper_export::json::Writer;
use oxkeeper_types::{Owner, Stat, path};
use serde_json::json;
use std::io;

/// The server and the browser both hold the whole file in memory.
const BYTES_MAX: usize = 16 << 20;
const NODES_MAX: usize = 100_000;

pub(super) fn export(viewer: &Viewer, query: &Query) -> Result {
    let top = query.path()?;
    let too_large = || {
        let reason = format!(
            "the console exports at most {NODES_MAX} nodes and {} MiB; for more, run: oxkeeper \
             cli export -R PATH FILE",
            BYTES_MAX >> 20
        );
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    };

    let mut nodes = Vec::new();
    let mut bytes = 0;
    let mut ephemerals = 0;
    walk::subtree(viewer, &top, |node| {
        let path = node.path();
        if top == "/" && path == path::SYSTEM {
            return Ok(false);
        }
        viewer.require_read(node)?;

        let kind = match node.owner() {
            Owner::None => Kind::Persistent,
            Owner::Container => Kind::Container,
            Owner::Ttl { ttl_ms } => Kind::Ttl { ttl_ms },
            Owner::Session(_) => {
                ephemerals += 1;
                return Ok(false);
            }
        };

        let data = node.data().unwrap_or_default();
        let acl = viewer.visible_acl(node);
        let path = below(&top, &path).to_owned();
        bytes += path.len()
            + data.len()
            + acl
                .iter()
                .map(|entry| entry.id.id.len() + size_of_val(entry))
                .sum::<usize>();
        if bytes > BYTES_MAX || nodes.len() == NODES_MAX {
            return Err(too_large());
        }

        let entry = Entry {
            path,
            data: data.to_vec(),
            acl,
            kind,
            has_children: node.num_children() > 0,
        };
        nodes.push((entry, node.stat()));
        Ok(true)
    })?;

    if nodes.is_empty() {
        return Err(bad_request(
            "an ephemeral node cannot be exported, because only its client can create it",
        ));
    }
    nodes.sort_by(|(a, _), (b, _)| a.path.split('/').cmp(b.path.split('/')));
    nodes.dedup_by(|(a, _), (b, _)| a.path == b.path);

    let file = String::from_utf8(encode(&top, &nodes).map_err(|_| too_large())?)
        .map_err(Failure::internal)?;
    let masked = nodes
        .iter()
        .filter(|(entry, _)| entry.masked_id().is_some())
        .count();
    let mut response = json!({ "nodes": nodes.len(), "ephemerals": ephemerals, "masked": masked });
    response["file"] = file.into();
    Ok(response)
}

/// Fails beyond `BYTES_MAX`: escapes can make text six times as long.
fn encode(top: &str, nodes: &[(Entry, Stat)]) -> io::Result<Vec<u8>> {
    let mut file = vec![0; BYTES_MAX];
    let mut unused = &mut file[..];
    let mut writer = Writer::begin(&mut unused, top)?;
    nodes
        .iter()
        .try_for_each(|(entry, stat)| writer.write_with_stat(entry, stat))?;
    writer.finish()?;

    let length = BYTES_MAX - unused.len();
    file.truncate(length);
    Ok(file)
}
