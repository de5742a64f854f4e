//! `oxkeeper hash`: the tree digest at a zxid, for comparing servers and backups.
//!
//! This is the digest that ZooKeeper and Oxkeeper already maintain. It covers the path, data and
//! stat of every node outside `/zookeeper/`, so ACLs count only by their version and sessions only
//! by their ephemeral nodes. It detects loss and corruption, but not forgery. A running server
//! reports it for every 128th zxid (the four-letter word `hash`); from files it can be computed for
//! any zxid that they cover.

use crate::console::{self, Console, Outcome, Stopped};
use crate::place::{ReadConfig, ServerFiles, cannot};
use crate::verify::zxid;
use oxkeeper_storage::log::truncate::truncate_history;
use oxkeeper_storage::{OverlayDisk, RealDisk, StorageError, recover};
use oxkeeper_types::Zxid;
use std::io;
use std::process::ExitCode;
use std::sync::Arc;

const USAGE: &str = "\
usage: oxkeeper hash [--at ZXID] [--log-dir DIR] SOURCE [SOURCE ...]

Print the digest of all nodes as `zxid: hash`. A SOURCE is a DATA_DIR, a ZOO_CFG, or the HOST:PORT of an Oxkeeper or ZooKeeper
server with `hash` in 4lw.commands.whitelist. Several sources are compared at their latest common zxid.

  --at ZXID       compare at this zxid; a running server records every 128th
  --log-dir DIR   the dataLogDir that belongs to the DATA_DIRs

Exit status: 0 equal, 1 different, 3 cannot be compared.";

/// Sends the four-letter word `hash` to a host and port, and returns the response. An error names
/// the address.
pub type Ask<'a> = &'a dyn Fn(&str, u16) -> io::Result<String>;

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>, read_config: ReadConfig<'_>, query: Ask<'_>) -> ExitCode {
    console::run(|console| hash(&words, read_config, query, console))
}

enum Source {
    /// Oldest first.
    Server(Vec<(Zxid, u64)>),
    /// A data directory and its last zxid.
    Files(Box<ServerFiles>, Zxid),
}

/// Why a source has no hash for a zxid.
#[derive(Debug, thiserror::Error)]
enum HashError {
    #[error(
        "no hash for zxid {0}: a server records every 128th zxid and keeps the last 1024 hashes"
    )]
    NotRecorded(Zxid),
    #[error(
        "cannot rebuild the state at zxid {0}: there is no earlier snapshot, or no such transaction"
    )]
    CannotRebuild(Zxid),
    #[error("the snapshot is fuzzy and includes changes after zxid {0}: choose a later zxid")]
    FuzzySnapshot(Zxid),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

fn hash(
    words: &[String],
    read_config: ReadConfig<'_>,
    query: Ask<'_>,
    console: &mut Console<'_>,
) -> Outcome {
    let mut at = None;
    let mut log_dir = None;
    let mut names = Vec::new();
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let mut value = || {
            words
                .next()
                .ok_or_else(|| cannot(format!("{word} needs a value\n{USAGE}")))
        };
        match word {
            "--help" | "-h" => return Ok(writeln!(console.out, "{USAGE}")?),
            "--at" => at = Some(zxid(value()?)?),
            "--log-dir" => log_dir = Some(value()?),
            word if word.starts_with('-') => {
                return Err(cannot(format!("unexpected argument {word}\n{USAGE}")));
            }
            word => names.push(word),
        }
    }
    if names.is_empty() {
        return Err(cannot(USAGE));
    }

    let sources = names
        .iter()
        .map(|name| Source::open(name, log_dir, read_config, query))
        .collect::<Result<Vec<Source>, Stopped>>()?;
    let at = match at {
        Some(at) => at,
        None => common(&sources).ok_or_else(|| {
            cannot("the sources have no zxid in common; retry after 128 more writes")
        })?,
    };

    let mut hashes = Vec::new();
    for (name, source) in names.iter().zip(&sources) {
        let hash = source
            .at(at)
            .map_err(|error| cannot(format!("{name}: {error}")))?;
        // The format of the four-letter word, followed by the source's name if there are several.
        let suffix = if names.len() > 1 {
            format!("  {name}")
        } else {
            String::new()
        };
        writeln!(console.out, "{:x}: {}{suffix}", at.0, hash as i64)?;
        hashes.push(hash);
    }

    if hashes.iter().all(|hash| *hash == hashes[0]) {
        Ok(())
    } else {
        Err(Stopped::new(1, "the hashes differ"))
    }
}

/// The latest zxid that all sources have a hash for. Files can supply any zxid, so the servers
/// determine it.
fn common(sources: &[Source]) -> Option<Zxid> {
    let last = sources.iter().map(Source::last).min()??;
    let servers: Vec<&Vec<(Zxid, u64)>> = sources
        .iter()
        .filter_map(|source| {
            if let Source::Server(all) = source {
                Some(all)
            } else {
                None
            }
        })
        .collect();
    let Some((first, others)) = servers.split_first() else {
        return Some(last);
    };

    let has_hash = |all: &Vec<(Zxid, u64)>, at: Zxid| all.iter().any(|(zxid, _)| *zxid == at);
    let known = first.iter().rev().map(|(zxid, _)| *zxid);
    known
        .into_iter()
        .find(|at| *at <= last && others.iter().all(|all| has_hash(all, *at)))
}

impl Source {
    fn open(
        name: &str,
        log_dir: Option<&str>,
        read_config: ReadConfig<'_>,
        query: Ask<'_>,
    ) -> Result<Source, Stopped> {
        let named = |error: Stopped| cannot(format!("{name}: {}", error.text));
        if !std::path::Path::new(name).exists()
            && let Some((host, port)) = name.rsplit_once(':')
            && let Ok(port) = port.parse()
        {
            let response = query(host, port).map_err(|error| cannot(error.to_string()))?;
            return parse(&response).map(Source::Server).map_err(named);
        }

        Source::of_files(name, log_dir, read_config).map_err(named)
    }

    fn of_files(
        name: &str,
        log_dir: Option<&str>,
        read_config: ReadConfig<'_>,
    ) -> Result<Source, Stopped> {
        let mut files = ServerFiles::find(name, log_dir, read_config)?;
        files.recover.tree.digest_enabled = true;
        files.recover.epochs = false;
        files.recover.in_service = true;

        let disk = Arc::new(OverlayDisk::new(Arc::new(RealDisk)));
        let last = recover(disk, &files.dirs, &files.recover)
            .map_err(|error| cannot(error.to_string()))?
            .last;
        Ok(Source::Files(Box::new(files), last))
    }

    fn last(&self) -> Option<Zxid> {
        match self {
            Source::Server(all) => all.last().map(|(zxid, _)| *zxid),
            Source::Files(_, last) => Some(*last),
        }
    }

    fn at(&self, at: Zxid) -> Result<u64, HashError> {
        match self {
            Source::Server(all) => match all.iter().find(|(zxid, _)| *zxid == at) {
                Some((_, hash)) => Ok(*hash),
                None => Err(HashError::NotRecorded(at)),
            },
            Source::Files(files, _) => hash_of_files(files, at),
        }
    }
}

/// Truncates the history on an overlay disk, and runs the server's recovery on the rest.
fn hash_of_files(files: &ServerFiles, at: Zxid) -> Result<u64, HashError> {
    let disk = Arc::new(OverlayDisk::new(Arc::new(RealDisk)));
    let truncated = truncate_history(&*disk, &files.dirs, at)?;
    let recovered = recover(disk, &files.dirs, &files.recover)?;

    if truncated.is_none() || recovered.last != at {
        return Err(HashError::CannotRebuild(at));
    }
    if recovered.tree.is_awaiting_snapshot_digest() {
        return Err(HashError::FuzzySnapshot(at));
    }

    Ok(recovered.tree.digest())
}

/// Parses the four-letter word's response, with lines such as `80: -12345`.
fn parse(text: &str) -> Result<Vec<(Zxid, u64)>, Stopped> {
    let line = |line: &str| {
        let (zxid, hash) = line.split_once(": ")?;
        Some((
            Zxid(i64::from_str_radix(zxid, 16).ok()?),
            hash.trim().parse::<i64>().ok()? as u64,
        ))
    };

    let all = text.lines().map(|response| {
        line(response).ok_or_else(|| cannot(format!("unexpected response: {}", text.trim())))
    });
    let all: Vec<(Zxid, u64)> = all.collect::<Result<_, _>>()?;
    if all.is_empty() {
        return Err(cannot(
            "no hash yet: a server records one for every 128th zxid after it starts",
        ));
    }

    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_zxid_is_the_latest_that_all_sources_have() {
        let server =
            |zxids: &[i64]| Source::Server(zxids.iter().map(|zxid| (Zxid(*zxid), 0)).collect());
        let files = |last| {
            let files = ServerFiles {
                dirs: oxkeeper_storage::Dirs::new("/d".as_ref(), None),
                recover: Default::default(),
            };
            Source::Files(Box::new(files), Zxid(last))
        };

        assert_eq!(
            common(&[server(&[128, 256, 384]), server(&[256, 384, 512])]),
            Some(Zxid(384))
        );
        assert_eq!(
            common(&[files(300), server(&[128, 256, 384])]),
            Some(Zxid(256))
        );
        assert_eq!(common(&[files(300), files(200)]), Some(Zxid(200)));
        assert_eq!(common(&[server(&[128]), server(&[256])]), None);
    }

    #[test]
    fn server_responses_are_parsed_or_reported() {
        assert_eq!(
            parse("80: 5\n100: -1\n").unwrap(),
            [(Zxid(128), 5), (Zxid(256), u64::MAX)]
        );
        let refusal = "hash is not executed because it is not in the whitelist.";
        assert!(parse(refusal).unwrap_err().text.contains(refusal));
        assert!(parse("").unwrap_err().text.contains("no hash yet"));
    }
}
