//! Moves a source's history into the archive, and publishes only what is committed, verified and on
//! disk.
//!
//! Nothing from a leader enters the manifest before its UPTODATE packet: until then its history may
//! be uncommitted, and its snapshot fuzzy.

use super::report::Reporter;
use super::witness::{Evidence, Witness, has_earlier_node};
use crate::archive::manifest::{Segment, SegmentOrigin};
use crate::archive::segment_writer::{SegmentWriter, SharedTree};
use crate::archive::{Archive, replay};
use crate::console::{Progress, note};
use crate::error::{Error, Result, fatal, unavailable};
use crate::source::{Event, Source, Stream};
use crate::time::Time;
use bytes::Bytes;
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnEntry};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Epoch, Zxid};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A log that exceeds both this and its snapshot ends the segment, which bounds the time of a
/// restore.
const LOG_BYTES_MAX: u64 = 512 << 20;

/// Each attempt may cost the leader a snapshot, so repeated failures back off up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(25);

pub(crate) struct Options {
    pub follow: bool,
    pub keep: Option<Duration>,
    pub snapshot_every: Duration,
    pub timeout: Duration,
    pub check_digests: bool,
    pub stop: Arc<AtomicBool>,
}

/// How the server's identity relates to the archive's.
#[derive(Clone, Copy, PartialEq)]
enum Kinship {
    Same,
    /// After a restore or a membership override.
    Descendant,
    /// One of them has none.
    Unknown,
}

type Authorise<'a> = &'a dyn Fn(&Tree) -> Result;

pub(crate) struct Recorder<'a> {
    source: &'a dyn Source,
    archive: Archive,
    options: Options,
    /// Called once, before anything is published.
    authorise: Option<Authorise<'a>>,
    reporter: Reporter,
    /// Kept between connections, and only if it holds nothing unpublished.
    writer: Option<SegmentWriter>,
    needs_snapshot: bool,
    /// Of the archive's last tree, while a snapshot is awaited.
    witness: Option<Witness>,
    pause: Duration,
}

impl<'a> Recorder<'a> {
    pub(crate) fn new(
        source: &'a dyn Source,
        archive: Archive,
        options: Options,
        reporter: Reporter,
        authorise: Authorise<'a>,
    ) -> Recorder<'a> {
        let needs_snapshot = !options.follow;
        let authorise = Some(authorise);
        Recorder {
            source,
            archive,
            options,
            authorise,
            reporter,
            writer: None,
            needs_snapshot,
            witness: None,
            pause: PAUSE_MIN,
        }
    }

    pub(crate) fn run(mut self) -> Result {
        let known = &self.archive.manifest.source;
        if !known.is_empty() && known.is_disjoint(&self.source.names()) {
            return Err(self.foreign(format!(
                "it was taken from {}",
                Vec::from_iter(known.clone()).join(", ")
            )));
        }

        let started = Instant::now();
        while !self.is_stopping() {
            match self.connect_and_record() {
                Ok(()) => break,
                Err(error @ Error::Fatal(_)) => return Err(error),
                Err(Error::Refused(reason)) => {
                    return self.archive.record_refusal(&reason).and(Err(fatal(reason)));
                }
                Err(_) if self.is_stopping() => break,
                // Failing from the start suggests a wrong configuration.
                Err(error)
                    if !self.reporter.has_reported()
                        && started.elapsed() >= self.options.timeout =>
                {
                    return Err(error);
                }
                Err(Error::Unavailable(reason)) => note(format!("warning: {reason}; retrying")),
                Err(Error::Inconsistent(reason)) => {
                    note(format!("warning: {reason}; requesting a snapshot"));
                    self.needs_snapshot = true;
                    self.writer = None;
                }
            }

            if let Some(newest) = self
                .archive
                .newest()
                .filter(|_| self.reporter.has_reported())
            {
                self.reporter.report(newest, false);
            }

            let paused = Instant::now();
            while paused.elapsed() < self.pause && !self.is_stopping() {
                std::thread::sleep(PAUSE_MIN);
            }
        }

        if self.reporter.has_reported() {
            Ok(())
        } else {
            Err(fatal("stopped before anything was archived"))
        }
    }

    fn is_stopping(&self) -> bool {
        self.options.stop.load(Relaxed)
    }

    fn foreign(&self, reason: String) -> Error {
        Error::Refused(format!(
            "{} belongs to another ensemble: {reason}. If the servers lost their data, restore \
             them from this archive; otherwise back up to a new directory",
            self.archive.dir.display()
        ))
    }

    /// Refuses an unrelated identity.
    fn kinship(&self, stream: &dyn Stream) -> Result<Kinship> {
        match self
            .archive
            .newest()
            .and_then(|newest| newest.history.identity)
            .zip(stream.identity())
        {
            None => Ok(Kinship::Unknown),
            Some((archived, served)) if served == archived => Ok(Kinship::Same),
            Some((archived, served)) if served.descends_from(archived) => Ok(Kinship::Descendant),
            Some((archived, served)) => Err(self.foreign(format!(
                "it holds history {archived}, but the server has {served}"
            ))),
        }
    }

    fn connect_and_record(&mut self) -> Result {
        self.load_newest()?;
        let after = self
            .writer
            .as_ref()
            .map(|writer| resume_point(writer.segment().last_zxid));
        let mut stream = self
            .source
            .open(after, Epoch(self.archive.manifest.highest_epoch))?;
        self.pause = PAUSE_MAX.min(self.pause * 2);

        // Frees the old tree before a new one arrives.
        if let Some(writer) = self.writer.take_if(|_| stream.starts_with_snapshot()) {
            self.witness = Some(Witness::of(&writer.tree.lock()));
        }
        let resumable = self.writer.take();
        let is_resumed = resumable.is_some();
        let mut writer = match resumable {
            Some(writer) => self.catch_up(&mut *stream, writer)?,
            None => self.start_from_snapshot(&mut *stream)?,
        };

        self.needs_snapshot = false;
        self.witness = None;
        if let Some(identity) = stream.identity() {
            writer.set_identity(identity);
        }
        self.archive.manifest.highest_epoch =
            self.archive.manifest.highest_epoch.max(stream.epoch().0);

        let connected = Instant::now();
        let result = if self.options.follow {
            self.follow(&mut *stream, &mut writer)
        } else {
            Ok(())
        };
        drop(stream);

        // After a failed write, a second sync could succeed without having written anything.
        if !matches!(result, Err(Error::Fatal(_))) {
            self.publish(&mut writer, true)?;
            self.writer = Some(writer);
        }
        if is_resumed || connected.elapsed() > PAUSE_MAX {
            self.pause = PAUSE_MIN;
        }

        result
    }

    /// Before connecting, so that the leader does not wait for it.
    fn load_newest(&mut self) -> Result {
        let dir = &self.archive.dir;
        let Some(newest) = self.archive.newest() else {
            return Ok(());
        };

        // Without digests, only its timestamp identifies the last transaction when the server sends
        // it again.
        let is_recognisable =
            newest.last_txn_ms.is_some() && resume_point(newest.last_zxid) != newest.last_zxid;
        if !self.options.check_digests && !is_recognisable {
            self.needs_snapshot = true;
            self.writer = None;
        }

        if !self.needs_snapshot && self.writer.is_none() {
            self.writer = Some(SegmentWriter::resume(
                dir,
                replay::load(dir, newest)?,
                newest,
            )?);
        } else if self.needs_snapshot && self.witness.is_none() {
            // A damaged archive needs a new snapshot most of all.
            let tree =
                replay::load(dir, newest).inspect_err(|error| note(format!("warning: {error}")));
            self.witness = tree.ok().map(|tree| Witness::of(&tree));
        }

        Ok(())
    }

    fn next(&self, stream: &mut dyn Stream, progress: &Progress) -> Result<Event> {
        if self.is_stopping() {
            return Err(unavailable("stopped"));
        }

        let event = stream.next()?;
        let bytes = match &event {
            Event::Txn(txn) => txn.len(),
            _ => 0,
        };
        progress.advance(bytes);
        Ok(event)
    }

    /// Continues the newest segment. On failure the writer is dropped, since it may hold
    /// uncommitted transactions.
    fn catch_up(
        &mut self,
        stream: &mut dyn Stream,
        mut writer: SegmentWriter,
    ) -> Result<SegmentWriter> {
        let &Segment {
            last_zxid: last,
            last_txn_ms,
            ..
        } = writer.segment();
        let mut is_same_history = resume_point(last) == last;
        let progress = Progress::new("Catching up", None);

        loop {
            match self.next(stream, &progress)? {
                Event::Idle => {}
                Event::Txn(txn) if is_same_history => self.record(&mut writer, &txn)?,
                Event::Txn(txn) => {
                    let entry = decode(&txn)?;
                    is_same_history = entry.header.zxid == last;
                    let is_other_txn = last_txn_ms.is_some_and(|time| time.0 != entry.header.time);
                    if is_same_history
                        && (is_other_txn
                            || self.digest_matches(&entry, &mut writer.tree.lock()) == Some(false))
                    {
                        return Err(
                            self.foreign(format!("its data at {last} differs from the server's"))
                        );
                    }
                }
                Event::CaughtUp(time) if is_same_history => {
                    if let Some(authorise) = self.authorise.take() {
                        authorise(&writer.tree.lock())?;
                    }
                    self.kinship(stream)?;
                    writer.cover(time);
                    return Ok(writer);
                }
                Event::CaughtUp(_) => {
                    return Err(Error::Inconsistent(format!(
                        "the server lacks transaction {last}"
                    )));
                }
            }
        }
    }

    /// Applies transactions to the source's snapshot until it is exact.
    fn receive_tree(&self, stream: &mut dyn Stream) -> Result<(Tree, Time)> {
        let mut tree = stream.read_snapshot()?;

        // On a fuzzy tree, only the last digest has to match.
        let mut matches = true;
        let mut last_write = Time::default();
        let progress = Progress::new("Catching up", None);
        loop {
            match self.next(stream, &progress)? {
                Event::Idle => {}
                Event::Txn(txn) => {
                    if let Some(entry) = apply(&mut tree, &txn)? {
                        matches = self.digest_matches(&entry, &mut tree).unwrap_or(matches);
                        last_write = time_of(&entry);
                    }
                }
                Event::CaughtUp(time) if matches => return Ok((tree, time.max(last_write))),
                Event::CaughtUp(_) => return Err(digest_mismatch(tree.last_processed())),
            }
        }
    }

    fn start_from_snapshot(&mut self, stream: &mut dyn Stream) -> Result<SegmentWriter> {
        let (mut tree, time) = self.receive_tree(stream)?;
        if let Some(authorise) = self.authorise.take() {
            authorise(&tree)?;
        }

        let kinship = self.kinship(stream)?;
        let mut history = SegmentOrigin::default();
        if let Some(newest) = self.archive.newest().cloned() {
            let last = newest.last_zxid;
            let zxid = tree.last_processed();
            let evidence = self
                .witness
                .as_ref()
                .map_or(Evidence::Inconclusive, |witness| witness.compare(&tree));
            let is_foreign = evidence == Evidence::Unrelated
                && kinship != Kinship::Descendant
                && !has_earlier_node(&self.archive, &tree, last);
            if is_foreign {
                return Err(self.foreign(format!(
                    "it ends at {last}, and the server at {zxid} has none of its nodes"
                )));
            }
            self.require_current_epoch(stream.epoch())?;

            // ZooKeeper labels an idle tree with the start of the epoch, Oxkeeper with its last
            // transaction.
            let is_at_archive_end = zxid == last || (zxid < last && last.counter() == 0);
            if is_at_archive_end && tree.digest() == newest.digest {
                tree.set_last_processed(last);
                let mut writer = SegmentWriter::resume(&self.archive.dir, tree, &newest)?;
                writer.cover(time);
                return Ok(writer);
            }

            if zxid <= last {
                return Err(self.foreign(format!(
                    "it ends at {last}, but the server has other data at {zxid}"
                )));
            }

            history = newest.history;
            let continues_history = matches!(
                (kinship, evidence),
                (Kinship::Same | Kinship::Unknown, Evidence::Continues)
                    | (Kinship::Same, Evidence::Inconclusive)
            );
            if !continues_history {
                history.number = history.number.saturating_add(1);
                note(format!(
                    "warning: the server was restored, or has none of the archived nodes. A new \
                     history begins at {zxid}; --keep deletes nothing up to {last}"
                ));
            } else if self.options.follow {
                note(format!(
                    "warning: continuing from a snapshot; the archive has a gap from {} to {time}",
                    newest.until
                ));
            }
        }

        self.archive.prepare()?;
        SegmentWriter::start(&self.archive.dir, SharedTree::new(tree), time, history)
    }

    /// Not fatal, because a deposed leader looks like a rolled-back ensemble until it steps down.
    fn require_current_epoch(&mut self, epoch: Epoch) -> Result {
        let highest = self.archive.manifest.highest_epoch;
        if epoch.0 >= highest {
            return Ok(());
        }

        let reason = format!(
            "the server is in epoch {}, but the archive has seen epoch {highest}; an ensemble \
             that was rolled back needs a new archive",
            epoch.0
        );
        self.archive
            .record_refusal(&reason)
            .and(Err(unavailable(reason)))
    }

    fn follow(&mut self, stream: &mut dyn Stream, writer: &mut SegmentWriter) -> Result {
        let mut is_due = true;
        while !self.is_stopping() {
            if is_due && !writer.is_writing_snapshot() {
                is_due = false;
                self.publish(writer, false)?;
                self.rotate_if_due(writer)?;
            }

            match stream.next()? {
                Event::Idle => {}
                Event::Txn(txn) => self.record(writer, &txn)?,
                Event::CaughtUp(time) => {
                    writer.cover(time);
                    is_due = true;
                }
            }
        }

        Ok(())
    }

    fn record(&self, writer: &mut SegmentWriter, txn: &Bytes) -> Result {
        let Some(entry) = apply(&mut writer.tree.lock(), txn)? else {
            return Ok(());
        };
        if self.digest_matches(&entry, &mut writer.tree.lock()) == Some(false) {
            return Err(digest_mismatch(entry.header.zxid));
        }

        writer.cover(time_of(&entry));
        writer.append(&entry.header, txn)
    }

    fn publish(&mut self, writer: &mut SegmentWriter, is_final: bool) -> Result {
        self.archive.manifest.source = self.source.names();
        self.archive.publish(writer.sync()?, self.options.keep)?;
        self.reporter.report(writer.segment(), is_final);
        Ok(())
    }

    fn rotate_if_due(&mut self, writer: &mut SegmentWriter) -> Result {
        let segment = writer.segment();
        let is_old = segment.until.since(segment.from) >= self.options.snapshot_every;
        if segment
            .log
            .as_ref()
            .is_some_and(|log| is_old || log.bytes > LOG_BYTES_MAX.max(segment.snapshot.bytes))
        {
            self.archive.prepare()?;
            *writer = writer.successor()?;
        }
        Ok(())
    }

    /// `None` if there is nothing to compare.
    fn digest_matches(&self, entry: &TxnEntry, tree: &mut Tree) -> Option<bool> {
        let expected = entry
            .digest
            .filter(|digest| self.options.check_digests && digest.version == DIGEST_VERSION);
        expected.map(|expected| tree.matches_digest(expected.tree_digest))
    }
}

/// Requests the last transaction again: other ensembles use the same zxids, but their digests
/// differ.
fn resume_point(last: Zxid) -> Zxid {
    if last.counter() > 1 {
        Zxid(last.0 - 1)
    } else {
        last
    }
}

/// Capped, so that a leader with a fast clock can neither hide lag nor expire the archive.
fn time_of(entry: &TxnEntry) -> Time {
    Time(entry.header.time).min(Time::now())
}

fn decode(txn: &Bytes) -> Result<TxnEntry> {
    TxnEntry::read(txn)
        .map_err(|error| Error::Inconsistent(format!("cannot decode a transaction: {error}")))
}

/// `None` if the tree already has the transaction.
fn apply(tree: &mut Tree, txn: &Bytes) -> Result<Option<TxnEntry>> {
    let entry = decode_after(tree.last_processed(), txn)?;
    if let Some(entry) = &entry {
        tree.replay(entry);
    }
    Ok(entry)
}

/// `None` if the transaction is not newer than `last`. Fails if there is a gap between them.
pub(crate) fn decode_after(last: Zxid, txn: &Bytes) -> Result<Option<TxnEntry>> {
    let entry = decode(txn)?;
    let zxid = entry.header.zxid;

    let is_next = last.0.checked_add(1) == Some(zxid.0);
    let opens_epoch = zxid.epoch() > last.epoch() && zxid.counter() == 1;
    if is_next || opens_epoch {
        return Ok(Some(entry));
    }

    // ZooKeeper 3.9 logs a malformed request under the current zxid, which can be the start of an
    // epoch.
    let is_error_at_epoch_start = zxid.counter() == 0 && matches!(entry.txn, Txn::Error { .. });
    if zxid <= last || is_error_at_epoch_start {
        return Ok(None);
    }

    Err(Error::Inconsistent(format!(
        "the transactions between {last} and {zxid} are missing"
    )))
}

fn digest_mismatch(zxid: Zxid) -> Error {
    Error::Inconsistent(format!(
        "the data at {zxid} does not match the server's digest (compare the members with \
         `oxkeeper hash`; -Dzookeeper.digest.enabled=false skips this check)"
    ))
}
