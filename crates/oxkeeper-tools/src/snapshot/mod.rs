//! `zkSnapShotToolkit.sh` and `oxkeeper snapshot`: prints the nodes and sessions of a snapshot as
//! text or JSON.
//!
//! The output and exit codes match ZooKeeper's `SnapshotFormatter`.

mod json;
pub mod walk;

use crate::console::{self, Console, Outcome, Stopped};
use crate::java::dates::Dates;
use crate::java::numbers::wide_hex;
use crate::java::order::{hash_of_long, iteration};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_storage::internal::check_access;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Zxid;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use walk::{Snapshot, Step, walk};

const USAGE: &str = "\
USAGE: SnapshotFormatter [-d|-json] snapshot_file
       -d dump the data for each znode
       -json dump znode info in json format";

/// The initial capacity of ZooKeeper's session map.
const SESSION_SLOTS: usize = 16;

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>) -> ExitCode {
    console::run(|console| formatter(&words, console))
}

fn formatter(words: &[String], console: &mut Console<'_>) -> Outcome {
    let flags = words
        .iter()
        .take_while(|word| matches!(word.as_str(), "-d" | "-json"))
        .count();
    let [name] = &words[flags..] else {
        return Err(Stopped::new(2, USAGE));
    };
    check_file(name)?;

    let has = |flag: &str| words[..flags].iter().any(|word| word == flag);
    if has("-d") && has("-json") {
        return Err(Stopped::new(
            2,
            "Cannot specify both data dump (-d) and json mode (-json) in same call",
        ));
    }

    let snapshot = Snapshot::load(Path::new(name), console)?;
    if has("-json") {
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        return Ok(json::write(&snapshot.tree, now.as_millis(), console.out)?);
    }

    let of_nodes = write_nodes(&snapshot.tree, has("-d"), console.out)?;
    write_sessions(&snapshot.tree, console.out)?;
    writeln!(
        console.out,
        "----\nLast zxid: 0x{:x}",
        snapshot.zxid.max(of_nodes).0
    )?;
    Ok(())
}

fn check_file(name: &str) -> Outcome {
    let absolute = std::path::absolute(name).unwrap_or_else(|_| name.into());
    check_access(&absolute).map_err(|error| Stopped::new(2, error.to_string()))?;

    let reason = match std::fs::metadata(name) {
        Err(_) => format!("File '{}' does not exist.", absolute.display()),
        Ok(_) if std::fs::File::open(name).is_err() => {
            format!(
                "Read permission is denied on the file '{}'",
                absolute.display()
            )
        }
        Ok(data) if data.is_dir() => format!(
            "'{}' is a directory. it must be a file.",
            absolute.display()
        ),
        Ok(_) => return Ok(()),
    };
    Err(Stopped::new(2, reason))
}

/// Prints every node, and returns the latest zxid that changed any of them.
fn write_nodes(tree: &Tree, with_data: bool, out: &mut dyn Write) -> io::Result<Zxid> {
    writeln!(out, "ZNode Details (count={}):", tree.node_count())?;

    let dates = Dates::here();
    let mut latest = Zxid(i64::MIN);
    for step in walk(tree.node("/").expect("every tree has a root")) {
        let Step::Enter(node, _) = step else { continue };
        writeln!(out, "----\n{}", node.path())?;
        write_node(&node, &dates, with_data, out)?;
        let stat = node.stat_persisted();
        latest = latest.max(stat.mzxid).max(stat.pzxid);
    }

    writeln!(out, "----")?;
    Ok(latest)
}

fn write_node(
    node: &Node<'_>,
    dates: &Dates,
    with_data: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let stat = node.stat_persisted();
    writeln!(
        out,
        "  cZxid = {}\n  ctime = {}",
        wide_hex(stat.czxid.0),
        dates.plain(stat.ctime)
    )?;
    writeln!(
        out,
        "  mZxid = {}\n  mtime = {}",
        wide_hex(stat.mzxid.0),
        dates.plain(stat.mtime)
    )?;
    writeln!(
        out,
        "  pZxid = {}\n  cversion = {}",
        wide_hex(stat.pzxid.0),
        stat.cversion
    )?;
    writeln!(
        out,
        "  dataVersion = {}\n  aclVersion = {}",
        stat.version, stat.aversion
    )?;
    writeln!(out, "  ephemeralOwner = {}", wide_hex(stat.ephemeral_owner))?;

    let data = node.data().unwrap_or_default();
    if with_data {
        writeln!(out, "  data = {}", STANDARD.encode(data))
    } else {
        writeln!(out, "  dataLength = {}", data.len())
    }
}

fn write_sessions(tree: &Tree, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "Session Details (sid, timeout, ephemeralCount):")?;
    let sessions: Vec<_> = tree.sessions().iter().collect();
    let hashes: Vec<u32> = sessions.iter().map(|(id, _)| hash_of_long(id.0)).collect();
    for at in iteration(&hashes, SESSION_SLOTS) {
        let (id, timeout) = sessions[at];
        writeln!(
            out,
            "{}, {}, {}",
            wide_hex(id.0),
            timeout.0,
            tree.ephemerals_of(id).count()
        )?;
    }
    Ok(())
}
