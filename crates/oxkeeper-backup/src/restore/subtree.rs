//! Writes a subtree in the format of the shell's `export -R`.

use super::point::{self, Point};
use crate::archive::{Archive, rename_durably};
use crate::console::{Progress, note};
use crate::error::{Result, cannot, fatal};
use oxkeeper_export::entry::{Entry, Kind, below};
use oxkeeper_export::json::Writer;
use oxkeeper_storage::recovery::restore::owner;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::{Owner, path};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub(crate) fn restore(archive: &Archive, at: Option<Point>, root: &str, target: &Path) -> Result {
    path::validate(root, false).map_err(|error| fatal(format!("--subtree {root}: {error}")))?;
    let to_stdout = target == Path::new("-");
    if !to_stdout && target.symlink_metadata().is_ok() {
        return Err(fatal(format!(
            "{} already exists; name a new file",
            target.display()
        )));
    }

    let tree = point::load(archive, at)?;
    let zxid = tree.last_processed();
    let top = tree.node(root).filter(|node| kind(&tree, node).is_some());
    let top = top.ok_or_else(|| {
        fatal(format!(
            "{root} is missing or ephemeral at {zxid}; check the path and --at"
        ))
    })?;

    let (nodes, ephemerals) = if to_stdout {
        write(&tree, top, io::stdout().lock()).map_err(cannot("write", target))?
    } else {
        write_file(&tree, top, target)?
    };
    note(format!(
        "exported {root} at {zxid}: {nodes} node(s), without {ephemerals} ephemeral one(s)"
    ));
    Ok(())
}

fn write_file(tree: &Tree, top: Node<'_>, target: &Path) -> Result<(u64, u64)> {
    let mut temporary = PathBuf::from(target);
    temporary
        .as_mut_os_string()
        .push(format!(".{}.tmp", std::process::id()));
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary);
    let file = file.map_err(cannot("create", target))?;

    write(tree, top, &file)
        .and_then(|counts| file.sync_data().map(|()| counts))
        .map_err(cannot("write", target))
        .and_then(|counts| rename_durably(&temporary, target).map(|()| counts))
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// Returns the numbers of written and of ephemeral nodes.
fn write(tree: &Tree, top: Node<'_>, out: impl Write) -> io::Result<(u64, u64)> {
    let root = top.path();
    let progress = Progress::new("Exporting", None);
    let mut writer = Writer::begin(BufWriter::new(out), &root)?;

    let mut pending = vec![top];
    let mut nodes = 0;
    let mut ephemerals = 0;
    while let Some(node) = pending.pop() {
        let path = node.path();
        // Clients cannot write the servers' own nodes.
        if path == path::SYSTEM && root == "/" {
            continue;
        }
        let Some(kind) = kind(tree, &node) else {
            ephemerals += 1;
            continue;
        };

        let data = node.data().unwrap_or_default().to_vec();
        let acl = node.acl().to_vec();
        progress.advance(path.len() + data.len());
        let has_children = node.num_children() > 0;
        let entry = Entry {
            path: below(&root, &path).into(),
            data,
            acl,
            kind,
            has_children,
        };
        writer.write_with_stat(&entry, &node.stat())?;
        nodes += 1;

        let siblings = pending.len();
        pending.extend(node.children().nodes());
        pending[siblings..].sort_unstable_by_key(|child| std::cmp::Reverse(child.name()));
    }

    writer.finish().map(|()| (nodes, ephemerals))
}

fn kind(tree: &Tree, node: &Node<'_>) -> Option<Kind> {
    match owner(tree, node.stat_persisted().ephemeral_owner) {
        Owner::None => Some(Kind::Persistent),
        Owner::Container => Some(Kind::Container),
        Owner::Ttl { ttl_ms } => Some(Kind::Ttl { ttl_ms }),
        Owner::Session(_) => None,
    }
}
