//! Reads and writes `.history` and `.dataDir`.

use super::anchor::Anchor;
use crate::disk::{Disk, read_all};
use crate::epoch_file::{NewFile, replace_file};
use crate::error::loss::is_bad_medium;
use crate::error::{StorageError, StorageResult};
use crate::names::{Dirs, list_logs, list_snapshots};
use oxkeeper_types::history::{HistoryId, Identity, Position, TERMS_MAX, Term, TermKind};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

pub const HISTORY_FILE: &str = ".history";

pub const PAIRING_FILE: &str = ".dataDir";

/// The content of `.history`. [`oxkeeper_types::history::MemberStatus`] explains the fields that
/// peers see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct HistoryRecord {
    /// 0 until a server has started here.
    pub directory: u64,
    /// The member that used the directory. A copy that runs under another ID is another directory.
    pub server: Option<ServerId>,
    /// The rest is void if the files do not match this. `None` while they are being replaced, and
    /// from release 0.1.1.
    pub anchor: Option<Anchor>,
    /// The last snapshot that covered the whole log when it was begun. It stands in for the anchor
    /// if a cleanup job deletes that log, or recovery moves it aside because it ends too early.
    pub snapshot_ahead: Option<Zxid>,
    pub identity: Option<Identity>,
    /// Stored ahead of each `currentEpoch`. A higher one in that file was written by another
    /// program, or copied in.
    pub epoch: Epoch,
    pub committed: Zxid,
    /// Another program may have written the transactions after this zxid, so `terms` proves nothing
    /// about them.
    pub unverified_after: Option<Zxid>,
    pub is_trusted: bool,
    /// The operator has decided that this history wins. It lasts until the member serves, or the
    /// decision lapses.
    pub is_chosen: bool,
    /// With `is_chosen`: the wall clock at that decision, unless an older release stored it. Not
    /// API.
    #[doc(hidden)]
    pub chosen_at: Option<Millis>,
    pub has_log_dir: bool,
    /// Only release 0.1.1 uses this: the voters of the last leader that it served with.
    pub voters: BTreeSet<ServerId>,
    /// The voters under which the last term began, or under which the member has served since.
    /// Empty if they are unknown. Not API.
    #[doc(hidden)]
    pub electorate: BTreeSet<ServerId>,
    /// Each peer's directory, or 0 if it ran ZooKeeper or an older release.
    pub peers: BTreeMap<ServerId, u64>,
    pub terms: Vec<Term>,
    /// The zxid of a leader's snapshot and the token of its term, until that leader's terms are
    /// stored. Not API.
    #[doc(hidden)]
    pub installed: Option<(Zxid, u64)>,
}

impl HistoryRecord {
    /// `dir` is `dataDir/version-2`. A corrupt file counts as missing: peers then treat the
    /// directory as unknown.
    pub fn load(disk: &dyn Disk, dir: &Path) -> StorageResult<Option<HistoryRecord>> {
        Ok(read_text(disk, &dir.join(HISTORY_FILE))?.and_then(|text| HistoryRecord::parse(&text)))
    }

    pub fn store(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
        let (name, content) = self.prepare(disk, dirs)?;
        replace_file(disk, &dirs.snapshots, name, &content)
    }

    /// Like [`HistoryRecord::store`], but leaves writing `.history` itself to the caller.
    pub(crate) fn prepare(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<NewFile> {
        let pairing = self.pairing();
        if !dirs.are_one()
            && read_text(disk, &dirs.logs.join(PAIRING_FILE))?.as_ref() != Some(&pairing)
        {
            replace_file(disk, &dirs.logs, PAIRING_FILE, pairing.as_bytes())?;
        }

        Ok((HISTORY_FILE, self.text().into_bytes()))
    }

    pub fn push_term(terms: &mut Vec<Term>, term: Term) {
        terms.push(term);
        terms.drain(..terms.len().saturating_sub(TERMS_MAX));
    }

    /// Like [`HistoryRecord::load`], but without what the data files contradict.
    pub fn load_matching(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Option<HistoryRecord>> {
        let Some(record) = HistoryRecord::load(disk, &dirs.snapshots)? else {
            return Ok(None);
        };

        let holds = record.anchor.map_or(Ok(true), |anchor| {
            anchor.holds(disk, dirs, record.snapshot_ahead)
        })?;
        Ok(Some(if holds { record } else { record.void() }))
    }

    /// After a later `currentEpoch`, ZooKeeper has run here or other files were copied in.
    pub(super) fn in_epoch(self, current: Epoch) -> HistoryRecord {
        if current <= self.epoch {
            self
        } else {
            HistoryRecord {
                epoch: current,
                ..self.void()
            }
        }
    }

    /// The identity remains as a suggestion, so that a backup continues after the whole ensemble
    /// was rolled back.
    fn void(self) -> HistoryRecord {
        let identity = self.identity.map(|identity| Identity {
            confirmed: false,
            ..identity
        });
        HistoryRecord {
            identity,
            ..HistoryRecord::default()
        }
    }

    /// Drops the claims that data which ends at `last` does not support.
    pub(super) fn limit_to(&mut self, last: Zxid, digests_match: bool) {
        // Files from before a restore were put back.
        self.identity
            .take_if(|identity| identity.id.generation > 0 && last < identity.origin.zxid);
        self.committed = self.committed.min(last);

        // A term claims that this data is what its leader had, which a wrong digest puts in doubt.
        self.terms
            .retain(|term| term.after <= last && digests_match);
        self.installed
            .take_if(|(zxid, _)| *zxid != last || !digests_match);
    }

    /// Records that the writes after `position` are a standalone server's.
    ///
    /// It continues the zxids of its last epoch. A member that leaves at ⟨3, 7⟩ and runs alone
    /// writes its own ⟨3, 8⟩ while its ensemble writes another, and the term tells the two apart.
    pub(super) fn begin_standalone_run(
        &mut self,
        position: Position,
        random: &mut dyn FnMut() -> u64,
    ) {
        let last = position.zxid;

        // It has no peers to agree with, so it confirms its identity itself.
        let identity = self.identity.unwrap_or(Identity {
            id: HistoryId::new(random()),
            origin: position,
            confirmed: true,
        });
        self.identity = Some(Identity {
            confirmed: true,
            ..identity
        });
        self.peers.clear();

        // A member derives missing epoch files from the last zxid.
        self.epoch = self.epoch.max(last.epoch());

        if self.standalone_run().is_none() {
            let term = Term {
                epoch: last.epoch(),
                token: random(),
                after: last,
                kind: TermKind::Standalone,
            };
            HistoryRecord::push_term(&mut self.terms, term);
        }
    }

    /// A standalone run that wrote nothing has not forked the history, so a member forgets it.
    pub(super) fn forget_idle_standalone_run(&mut self, last: Zxid) {
        let wrote_nothing = self.standalone_run().is_some_and(|term| term.after == last);
        if !wrote_nothing {
            return;
        }

        self.terms.pop();
        let is_unused_directory = last == Zxid::ZERO && self.epoch.0 == 0;
        if is_unused_directory {
            self.identity = None;
        }
    }

    /// The last term, if it is a standalone server's.
    fn standalone_run(&self) -> Option<&Term> {
        self.terms
            .last()
            .filter(|term| term.kind == TermKind::Standalone)
    }

    /// The content of `.dataDir`.
    pub(super) fn pairing(&self) -> String {
        let cluster = self
            .identity
            .map(|identity| format!("{:x}", identity.id.cluster));
        format!(
            "directory={:x}\ncluster={}\n",
            self.directory,
            cluster.unwrap_or_default()
        )
    }

    pub(super) fn text(&self) -> String {
        let HistoryRecord {
            directory,
            epoch,
            committed,
            is_trusted,
            has_log_dir,
            ..
        } = self;

        let mut text = self.optional_lines();
        let join = |items: Vec<String>| items.join(",");
        text += &format!(
            "directory={directory:x}\n\
             epoch={:x}\n\
             committed={:x}\n\
             trusted={is_trusted}\n\
             logDir={has_log_dir}\n\
             voters={}\n\
             peers={}\n\
             terms={}\n",
            epoch.0,
            committed.0,
            format_servers(&self.voters),
            join(
                self.peers
                    .iter()
                    .map(|(id, directory)| format!("{:x}:{directory:x}", id.0))
                    .collect()
            ),
            join(self.terms.iter().map(format_term).collect()),
        );

        format!(
            "{text}adler32={:08x}\n",
            simd_adler32::adler32(&text.as_bytes())
        )
    }

    fn optional_lines(&self) -> String {
        let mut text = String::new();
        if let Some(Identity {
            id,
            origin,
            confirmed,
        }) = self.identity
        {
            text += &format!(
                "history={id}\norigin={:x}:{:x}\nconfirmed={confirmed}\n",
                origin.zxid.0, origin.digest
            );
        }
        if let Some(after) = self.unverified_after {
            text += &format!("unverified={:x}\n", after.0);
        }
        if let Some(server) = self.server {
            text += &format!("server={:x}\n", server.0);
        }
        if !self.electorate.is_empty() {
            text += &format!("electorate={}\n", format_servers(&self.electorate));
        }

        if let Some(Anchor { zxid, checksum }) = self.anchor {
            text += &match checksum {
                Some(checksum) => format!("log={:x}:{checksum:x}\n", zxid.0),
                None => format!("snapshot={:x}\n", zxid.0),
            };
        }
        if let Some(zxid) = self.snapshot_ahead {
            text += &format!("ahead={:x}\n", zxid.0);
        }
        if let Some((zxid, token)) = self.installed {
            text += &format!("installed={:x}:{token:x}\n", zxid.0);
        }

        if self.is_chosen {
            text += "chosen=true\n";
            if let Some(time) = self.chosen_at {
                text += &format!("chosenAt={:x}\n", time.0);
            }
        }
        text
    }

    fn parse(text: &str) -> Option<HistoryRecord> {
        let (text, checksum) = text.rsplit_once("adler32=")?;
        u32::from_str_radix(checksum.trim(), 16)
            .ok()
            .filter(|sum| *sum == simd_adler32::adler32(&text.as_bytes()))?;

        let list = |key| Some(value(text, key)?.split(',').filter(|item| !item.is_empty()));
        let number = |key| numbers(value(text, key)?).map(|[number]| number);
        let flag = |key| value(text, key)?.parse::<bool>().ok();
        let servers = |key| {
            list(key)?
                .map(|item| numbers(item).map(|[id]| ServerId(id)))
                .collect::<Option<_>>()
        };

        Some(HistoryRecord {
            directory: number("directory")? as u64,
            server: number("server").map(ServerId),
            anchor: parse_anchor(text),
            snapshot_ahead: number("ahead").map(Zxid),
            installed: value(text, "installed")
                .and_then(numbers)
                .map(|[zxid, token]| (Zxid(zxid), token as u64)),
            identity: parse_identity(text),
            epoch: Epoch(number("epoch")?),
            committed: Zxid(number("committed")?),
            unverified_after: number("unverified").map(Zxid),
            is_trusted: flag("trusted")?,
            is_chosen: flag("chosen").unwrap_or(false),
            chosen_at: number("chosenAt").map(Millis),
            has_log_dir: flag("logDir")?,
            voters: servers("voters")?,
            electorate: servers("electorate").unwrap_or_default(),
            peers: list("peers")?.map(parse_peer).collect::<Option<_>>()?,
            terms: list("terms")?
                .take(TERMS_MAX)
                .map(parse_term)
                .collect::<Option<_>>()?,
        })
    }
}

fn parse_identity(text: &str) -> Option<Identity> {
    let [zxid, digest] = numbers(value(text, "origin")?)?;
    Some(Identity {
        id: value(text, "history")?.parse().ok()?,
        origin: Position {
            zxid: Zxid(zxid),
            digest: digest as u64,
        },
        confirmed: value(text, "confirmed")?.parse().ok()?,
    })
}

fn parse_anchor(text: &str) -> Option<Anchor> {
    if let Some([zxid, checksum]) = value(text, "log").and_then(numbers) {
        return Some(Anchor {
            zxid: Zxid(zxid),
            checksum: Some(checksum as u32),
        });
    }

    let [zxid] = numbers(value(text, "snapshot")?)?;
    Some(Anchor {
        zxid: Zxid(zxid),
        checksum: None,
    })
}

fn parse_peer(item: &str) -> Option<(ServerId, u64)> {
    let [id, directory] = numbers(item)?;
    Some((ServerId(id), directory as u64))
}

fn parse_term(item: &str) -> Option<Term> {
    let [epoch, token, after, kind] = numbers(item)?;
    Some(Term {
        epoch: Epoch(epoch),
        token: token as u64,
        after: Zxid(after),
        kind: TermKind::from_number(kind)?,
    })
}

fn format_servers(servers: &BTreeSet<ServerId>) -> String {
    let ids: Vec<_> = servers.iter().map(|id| format!("{:x}", id.0)).collect();
    ids.join(",")
}

fn format_term(term: &Term) -> String {
    format!(
        "{:x}:{:x}:{:x}:{}",
        term.epoch.0, term.token, term.after.0, term.kind as u8
    )
}

/// The value of the first line of the form `key=value`.
pub(super) fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Exactly `N` hexadecimal numbers, separated by colons.
fn numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let parsed = text.split(':').map(|hex| {
        u64::from_str_radix(hex, 16)
            .ok()
            .map(|number| number as i64)
    });
    parsed.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// An unreadable sector reads as an empty file.
pub(super) fn read_text(disk: &dyn Disk, path: &Path) -> StorageResult<Option<String>> {
    match read_all(disk, path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if is_bad_medium(&error) => Ok(Some(String::new())),
        Err(error) => Err(StorageError::io("read", path, error)),
    }
}

/// Whether the directories hold a log, or a snapshot other than the initial one.
pub fn has_data(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    let has_snapshot = disk.is_dir(&dirs.snapshots)
        && list_snapshots(disk, &dirs.snapshots)?
            .iter()
            .any(|snapshot| snapshot.zxid > Zxid::ZERO);
    Ok(has_snapshot || has_logs(disk, dirs)?)
}

pub(super) fn has_logs(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    Ok(disk.is_dir(&dirs.logs) && !list_logs(disk, &dirs.logs)?.is_empty())
}
