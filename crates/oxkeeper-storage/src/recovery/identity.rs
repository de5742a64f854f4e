//! The `.history` file: which history a data directory holds, and what this member remembers of its peers.
//!
//! A separate `dataLogDir` gets a `.dataDir` file, by which the two directories recognise each other.

use crate::disk::{Disk, read_all};
use crate::epoch_file::{read_epoch, replace_file};
use crate::error::{StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::names::{CURRENT_EPOCH, Dirs, list_logs, list_snapshots};
use crate::recover::{Epochs, RecoverOptions, Recovered};
use crate::recovery::degraded::is_bad_medium;
use oxkeeper_types::history::{HistoryId, Identity, Position, TERMS_MAX, Term, TermKind};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

pub const HISTORY_FILE: &str = ".history";
pub const PAIRING_FILE: &str = ".dataDir";

/// The content of `.history`. [`oxkeeper_types::history::MemberStatus`] explains the fields that peers see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct HistoryRecord {
    /// 0 until a server has started here.
    pub directory: u64,
    pub identity: Option<Identity>,
    /// Stored ahead of each `currentEpoch`. A higher one in that file was written by another program, or copied in.
    pub epoch: Epoch,
    pub committed: Zxid,
    /// Another program may have written the transactions after this zxid, so `terms` proves nothing about them.
    pub unverified_after: Option<Zxid>,
    pub is_trusted: bool,
    pub has_log_dir: bool,
    /// The voters of the last leader that this member served with.
    pub voters: BTreeSet<ServerId>,
    /// Each peer's directory, or 0 if it ran ZooKeeper or an older release.
    pub peers: BTreeMap<ServerId, u64>,
    pub terms: Vec<Term>,
}

impl HistoryRecord {
    /// `dir` is `dataDir/version-2`. A corrupt file counts as missing: peers then treat the directory as unknown.
    pub fn load(disk: &dyn Disk, dir: &Path) -> StorageResult<Option<HistoryRecord>> {
        Ok(read_text(disk, &dir.join(HISTORY_FILE))?.and_then(|text| HistoryRecord::parse(&text)))
    }

    pub fn store(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
        let pairing = self.pairing();
        if !dirs.are_one() && read_text(disk, &dirs.logs.join(PAIRING_FILE))?.as_ref() != Some(&pairing) {
            replace_file(disk, &dirs.logs, PAIRING_FILE, pairing.as_bytes())?;
        }
        replace_file(disk, &dirs.snapshots, HISTORY_FILE, self.text().as_bytes())
    }

    pub fn push_term(terms: &mut Vec<Term>, term: Term) {
        terms.push(term);
        terms.drain(..terms.len().saturating_sub(TERMS_MAX));
    }

    /// After a later `currentEpoch`, ZooKeeper has run here or other files were copied in. The identity is then only a suggestion.
    fn in_epoch(self, current: Epoch) -> HistoryRecord {
        if current <= self.epoch {
            return self;
        }
        let identity = self.identity.map(|identity| Identity { confirmed: false, ..identity });
        HistoryRecord { identity, epoch: current, ..HistoryRecord::default() }
    }

    fn pairing(&self) -> String {
        let cluster = self.identity.map(|identity| format!("{:x}", identity.id.cluster));
        format!("directory={:x}\ncluster={}\n", self.directory, cluster.unwrap_or_default())
    }

    fn text(&self) -> String {
        let HistoryRecord { directory, identity, epoch, committed, is_trusted, has_log_dir, .. } = self;
        let join = |items: Vec<String>| items.join(",");
        let term = |term: &Term| format!("{:x}:{:x}:{:x}:{}", term.epoch.0, term.token, term.after.0, term.kind as u8);
        let mut text = identity.map_or_else(String::new, |Identity { id, origin, confirmed }| {
            format!("history={id}\norigin={:x}:{:x}\nconfirmed={confirmed}\n", origin.zxid.0, origin.digest)
        });
        text.extend(self.unverified_after.map(|after| format!("unverified={:x}\n", after.0)));
        text += &format!(
            "directory={directory:x}\nepoch={:x}\ncommitted={:x}\ntrusted={is_trusted}\nlogDir={has_log_dir}\n\
             voters={}\npeers={}\nterms={}\n",
            epoch.0,
            committed.0,
            join(self.voters.iter().map(|id| format!("{:x}", id.0)).collect()),
            join(self.peers.iter().map(|(id, directory)| format!("{:x}:{directory:x}", id.0)).collect()),
            join(self.terms.iter().map(term).collect()),
        );
        format!("{text}adler32={:08x}\n", simd_adler32::adler32(&text.as_bytes()))
    }

    fn parse(text: &str) -> Option<HistoryRecord> {
        let (text, checksum) = text.rsplit_once("adler32=")?;
        u32::from_str_radix(checksum.trim(), 16).ok().filter(|sum| *sum == simd_adler32::adler32(&text.as_bytes()))?;
        let list = |key| Some(value(text, key)?.split(',').filter(|item| !item.is_empty()));
        let number = |key| numbers(value(text, key)?).map(|[number]| number);
        let flag = |key| value(text, key)?.parse::<bool>().ok();
        let identity = || {
            let [zxid, digest] = numbers(value(text, "origin")?)?;
            let origin = Position { zxid: Zxid(zxid), digest: digest as u64 };
            Some(Identity { id: value(text, "history")?.parse().ok()?, origin, confirmed: flag("confirmed")? })
        };
        let term = |item| {
            let [epoch, token, after, kind] = numbers(item)?;
            let kind = TermKind::from_number(kind)?;
            Some(Term { epoch: Epoch(epoch), token: token as u64, after: Zxid(after), kind })
        };
        let peer = |item| numbers(item).map(|[id, directory]| (ServerId(id), directory as u64));
        Some(HistoryRecord {
            directory: number("directory")? as u64,
            identity: identity(),
            epoch: Epoch(number("epoch")?),
            committed: Zxid(number("committed")?),
            unverified_after: number("unverified").map(Zxid),
            is_trusted: flag("trusted")?,
            has_log_dir: flag("logDir")?,
            voters: list("voters")?.map(|item| numbers(item).map(|[id]| ServerId(id))).collect::<Option<_>>()?,
            peers: list("peers")?.map(peer).collect::<Option<_>>()?,
            terms: list("terms")?.take(TERMS_MAX).map(term).collect::<Option<_>>()?,
        })
    }
}

fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Exactly `N` hexadecimal numbers, separated by colons.
fn numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let parsed = text.split(':').map(|hex| u64::from_str_radix(hex, 16).ok().map(|number| number as i64));
    parsed.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// An unreadable sector reads as an empty file.
fn read_text(disk: &dyn Disk, path: &Path) -> StorageResult<Option<String>> {
    match read_all(disk, path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if is_bad_medium(&error) => Ok(Some(String::new())),
        Err(error) => Err(StorageError::io("read", path, error)),
    }
}

/// The confirmed identity of the data in `dir`, which is `dataDir/version-2`.
pub fn read_id(disk: &dyn Disk, dir: &Path) -> StorageResult<Option<HistoryId>> {
    let identity = HistoryRecord::load(disk, dir)?.and_then(|record| record.identity);
    Ok(identity.filter(|identity| identity.confirmed).map(|identity| identity.id))
}

/// Marks `dir` as the start of the history `id`. `origin` is the restored snapshot, with the zxid of its new epoch.
pub fn write_restored(disk: &dyn Disk, dir: &Path, id: HistoryId, origin: Position) -> StorageResult<()> {
    let identity = Some(Identity { id, origin, confirmed: true });
    let record = HistoryRecord { identity, epoch: origin.zxid.epoch(), is_trusted: true, ..HistoryRecord::default() };
    replace_file(disk, dir, HISTORY_FILE, record.text().as_bytes())
}

/// Whether the directories hold a log, or a snapshot other than the initial one.
pub fn has_data(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    let has_snapshot = disk.is_dir(&dirs.snapshots)
        && list_snapshots(disk, &dirs.snapshots)?.iter().any(|snapshot| snapshot.zxid > Zxid::ZERO);
    Ok(has_snapshot || has_logs(disk, dirs)?)
}

fn has_logs(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    Ok(disk.is_dir(&dirs.logs) && !list_logs(disk, &dirs.logs)?.is_empty())
}

/// Fails if one of `dataDir` and `dataLogDir` is not mounted, or belongs to another ensemble. Changes nothing.
pub fn check_pairing(disk: &dyn Disk, dirs: &Dirs, options: &RecoverOptions) -> StorageResult<()> {
    let has_snapshots = disk.is_dir(&dirs.snapshots) && !list_snapshots(disk, &dirs.snapshots)?.is_empty();
    let record = if has_snapshots { HistoryRecord::load(disk, &dirs.snapshots)? } else { None };
    let pairing = if dirs.are_one() { None } else { read_text(disk, &dirs.logs.join(PAIRING_FILE))? };
    let (snapshots, logs) = (dirs.snapshots.display(), dirs.logs.display());
    let problem = match (has_snapshots, has_logs(disk, dirs)?, pairing) {
        (true, false, None) if expects_log_dir(disk, dirs, record.as_ref())? => format!(
            "this server kept its transaction logs in a separate dataLogDir, but {logs} is empty. Mount that volume, or \
             correct dataLogDir. If the logs are lost, `oxkeeper rejoin ZOO_CFG` copies the ensemble's data, and \
             `oxkeeper verify ZOO_CFG` shows how to continue from the snapshot"
        ),
        (false, true, Some(_)) if !disk.exists(&dirs.snapshots.join(HISTORY_FILE)) && !options.trust_empty_snapshot => {
            format!(
                "{logs} holds transaction logs, but {snapshots} is empty. Mount that volume, or correct dataDir. If the \
                 snapshots are lost, `oxkeeper rejoin ZOO_CFG` copies the ensemble's data"
            )
        }
        (true, true, Some(theirs)) if record.is_some_and(|record| is_foreign(&record.pairing(), &theirs)) => format!(
            "the snapshots in {snapshots} and the logs in {logs} belong to different ensembles. Check dataDir, \
             dataLogDir and their mounts"
        ),
        _ => return Ok(()),
    };
    Err(StorageError::io(PAIRING_ACTION, &dirs.snapshots, io::Error::other(problem)))
}

pub(crate) const PAIRING_ACTION: &str = "start from";

/// Whether [`check_pairing`] returned this error.
pub fn is_pairing_error(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { action: PAIRING_ACTION, .. })
}

/// Before the first start of this release, only `.lastSynced` shows that there were logs; or, after ZooKeeper, a member that has
/// had a leader but would start with an empty tree. ZooKeeper creates the log directory at every start.
fn expects_log_dir(disk: &dyn Disk, dirs: &Dirs, record: Option<&HistoryRecord>) -> StorageResult<bool> {
    match record {
        Some(record) => Ok(record.has_log_dir),
        None if dirs.are_one() => Ok(false),
        None => Ok(LastSynced::load(disk, dirs)?.is_some_and(|synced| !synced.logs.is_empty())
            || (!disk.is_dir(&dirs.logs)
                && matches!(read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH), Ok(Some(Epoch(1..))))
                && !has_data(disk, dirs)?)),
    }
}

/// Directories of one cluster may be mixed, because a restore by copying files does that.
fn is_foreign(ours: &str, theirs: &str) -> bool {
    let differs =
        |key| value(ours, key).zip(value(theirs, key)).is_some_and(|(a, b)| a != b && !a.is_empty() && !b.is_empty());
    differs("directory") && differs("cluster")
}

/// The record for data that has just been recovered. `random` must not return 0.
pub fn reconcile(
    stored: Option<HistoryRecord>,
    recovered: &Recovered,
    dirs: &Dirs,
    random: &mut dyn FnMut() -> u64,
) -> HistoryRecord {
    let Recovered { tree, last, epochs, report, .. } = recovered;
    // Hidden files survive `rm version-2/*`.
    let was_emptied = |record: &HistoryRecord| report.created && (record.identity.is_some() || record.epoch.0 > 0);
    let mut record = stored.filter(|record| !was_emptied(record)).unwrap_or_default();
    if let Some(epochs) = epochs {
        record = record.in_epoch(epochs.current);
    }
    if record.directory == 0 {
        record.directory = random();
    }
    record.has_log_dir = !dirs.are_one();
    record.is_trusted |= !report.initialize_markers.is_empty();
    if *last == Zxid::NONE {
        return record;
    }
    record.committed = record.committed.min(*last);
    record.terms.retain(|term| term.after <= *last && report.digest_mismatch.is_none());
    let standalone = record.terms.last().filter(|term| term.kind == TermKind::Standalone).copied();
    if epochs.is_none() {
        let origin = Position { zxid: *last, digest: tree.digest() };
        let identity = record.identity.unwrap_or(Identity { id: HistoryId::new(random()), origin, confirmed: true });
        record.identity = Some(Identity { confirmed: true, ..identity });
        record.peers.clear();
        // A member derives missing epoch files from the last zxid.
        record.epoch = record.epoch.max(last.epoch());
        if standalone.is_none() {
            let term = Term { epoch: last.epoch(), token: random(), after: *last, kind: TermKind::Standalone };
            HistoryRecord::push_term(&mut record.terms, term);
        }
    } else if standalone.is_some_and(|term| term.after == *last) {
        // The standalone run wrote nothing.
        record.terms.pop();
        record.identity.take_if(|_| *last == Zxid::ZERO && record.epoch.0 == 0);
    }
    record
}

/// Finds the transactions of a standalone ZooKeeper, which changes no epoch and no hidden file: it starts a log that
/// `.lastSynced` does not list. Call it before that file is updated. A crash can look the same, which at worst keeps a needless copy.
pub fn note_unlisted_logs(disk: &dyn Disk, dirs: &Dirs, record: &mut HistoryRecord) -> StorageResult<()> {
    let Some(term) = record.terms.last() else { return Ok(()) };
    let synced = LastSynced::load(disk, dirs)?;
    let is_unlisted = |first: Zxid| match &synced {
        Some(synced) => first > synced.last && !synced.logs.contains(&first),
        // A member that every quorum needs keeps no such list.
        None => term.kind != TermKind::Standalone && first > term.after,
    };
    let unlisted = list_logs(disk, &dirs.logs)?.into_iter().find(|log| is_unlisted(log.first));
    record.unverified_after = record.unverified_after.or(unlisted.map(|log| Zxid(log.first.0 - 1)));
    Ok(())
}

pub(crate) fn is_trusted(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    Ok(HistoryRecord::load(disk, &dirs.snapshots)?.is_some_and(|record| record.is_trusted))
}

/// Records that the operator has accepted the files as they are, and that other members may have lost theirs.
pub(crate) fn accept(disk: &dyn Disk, dirs: &Dirs, epochs: Option<Epochs>) -> StorageResult<()> {
    let stored = HistoryRecord::load(disk, &dirs.snapshots)?.unwrap_or_default();
    let stored = stored.in_epoch(epochs.map_or(Epoch(0), |epochs| epochs.current));
    let stored =
        if has_data(disk, dirs)? { stored } else { HistoryRecord { epoch: stored.epoch, ..Default::default() } };
    let record = HistoryRecord { is_trusted: true, has_log_dir: !dirs.are_one(), peers: BTreeMap::new(), ..stored };
    record.store(disk, dirs)
}
