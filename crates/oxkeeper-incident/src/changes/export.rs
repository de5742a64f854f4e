//! Exports a node or subtree as it was before a transaction, for `recover`.

use super::replay::{Node, Nodes, ancestors, for_each_change};
use super::{Access, Files, Request, coverage, is_within, load_before, replay};
use crate::error::ScanError;
use oxkeeper_export::entry::{Entry, Kind, below};
use oxkeeper_export::json::Writer;
use oxkeeper_types::{Owner, Perms, Stat, Zxid, path};
use std::collections::BTreeMap;

/// A node or subtree in the format of the shell's `export -R`.
#[derive(Default)]
pub struct Export {
    pub document: Vec<u8>,
    pub notes: Vec<String>,
    pub is_partial: bool,
}

impl Export {
    pub(super) fn lacks(&mut self, note: String) {
        self.notes.push(note);
        self.is_partial = true;
    }
}

/// The state just before the transaction `before`, without ephemeral nodes. Of the request, only
/// the path and recursion count.
///
/// With a `bytes_max`, the document is at most a third larger than that, even once it is escaped as
/// a JSON string.
pub fn export_before(
    files: &Files,
    request: &Request,
    before: Zxid,
    access: &dyn Access,
    bytes_max: usize,
) -> Result<Export, ScanError> {
    let top = request.path.as_str();
    let is_system = |path: &str| top == "/" && is_within(path, path::SYSTEM);
    let tracks = |path: &str| {
        path == top || (request.is_recursive && is_within(path, top) && !is_system(path))
    };
    let mut nodes = Nodes::new(tracks, usize::MAX, bytes_max);
    let (start, fuzzy_end) = load_before(files, &mut nodes, Zxid::ZERO, before)?;
    if fuzzy_end >= before {
        return Err(ScanError::FuzzySnapshot { before });
    }

    replay(files, start, before, top, |entry| {
        if entry.header.zxid < before {
            for_each_change(&entry.txn, &mut |_, path, txn| {
                drop(nodes.apply(entry.header.session, path, txn))
            });
        }
    })?;

    if nodes.is_too_large() {
        return Err(ScanError::TooLarge {
            path: top.into(),
            mebibytes: bytes_max >> 20,
        });
    }
    match nodes.nodes.get(top).map(|node| node.owner) {
        None => {
            return Err(ScanError::NoNode {
                path: top.into(),
                before,
            });
        }
        Some(Owner::Session(_)) => {
            return Err(ScanError::Ephemeral { path: top.into() });
        }
        Some(_) => {}
    }

    let mut export = write_document(&nodes.nodes, top, before, access, bytes_max)?;
    if request.is_recursive {
        coverage::check(files, top, before, &mut export)?;
    }
    Ok(export)
}

/// Encodes the nodes that `access` may read, and notes how many it may not.
fn write_document(
    nodes: &BTreeMap<String, Node>,
    top: &str,
    before: Zxid,
    access: &dyn Access,
    bytes_max: usize,
) -> Result<Export, ScanError> {
    let mut document = Vec::new();
    let mut hidden = 0;
    let mut writer = Writer::begin(&mut document, top).map_err(ScanError::Write)?;
    if bytes_max < usize::MAX {
        writer = writer.without_text();
    }

    for (path, node) in nodes {
        let kind = match node.owner {
            Owner::Session(_) => continue,
            Owner::None => Kind::Persistent,
            Owner::Container => Kind::Container,
            Owner::Ttl { ttl_ms } => Kind::Ttl { ttl_ms },
        };

        let is_readable = |path| {
            nodes
                .get(path)
                .is_some_and(|node| access.allows(&node.acl, Perms::READ))
        };
        if !is_readable(path.as_str()) || !ancestors(path, top).all(is_readable) {
            hidden += 1;
            continue;
        }

        let data = node.data.as_ref().ok_or_else(|| ScanError::FuzzyValue {
            path: path.clone(),
            before,
        })?;
        let path = below(top, path).to_owned();
        let data = data.start.to_vec();
        let acl = access.visible_acl(&node.acl);
        // Clients derive the counter from this form.
        let stat = Stat {
            cversion: node.counter.wrapping_mul(2),
            ..Stat::default()
        };
        writer
            .write_with_stat(
                &Entry {
                    path,
                    data,
                    acl,
                    kind,
                    has_children: false,
                },
                &stat,
            )
            .map_err(ScanError::Write)?;
    }
    writer.finish().map_err(ScanError::Write)?;

    let mut export = Export {
        document,
        ..Export::default()
    };
    if hidden > 0 {
        export.lacks(format!(
            "{hidden} node(s) are left out, because the ACLs of that time do not grant you READ"
        ));
    }
    Ok(export)
}
