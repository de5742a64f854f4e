//! Moves a source's history into the archive, and publishes only what is committed, verified and on
//! disk.
//!
//! Nothing from a leader enters the manifest before its UPTODATE packet: until then its history may
//! be uncommitted, and its snapshot fuzzy.

use super::report::Reporter;
use super::single::Spool;
use super::witness::{Evidence, Witness, WitnessWriter};
use crate::archive::manifest::{Segment, SegmentOrigin};
use crate::archive::replay::Replay;
use crate::archive::segment_writer::{SegmentWriter, SharedTree};
use crate::archive::{Archive, checksum};
use crate::console::{Progress, note};
use crate::error::{Error, Result, fatal, unavailable};
use crate::source::{Event, Source, Stream};
use crate::time::Time;
use bytes::Bytes;
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnEntry};
use oxkeeper_tree::Tree;
use oxkeeper_types::history::HistoryId;
use oxkeeper_types::{Epoch, Zxid, path};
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
    /// For one [slice](crate::archive::slices) of a tree.
    pub memory_max: u64,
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

/// The exact state that a source's snapshot has led to.
struct Served {
    zxid: Zxid,
    digest: u64,
    time: Time,
    epoch: Epoch,
    identity: Option<HistoryId>,
    /// Only if the archive has one to compare it with.
    witness: Option<Witness>,
}

/// Where a [`Served`] state belongs in the archive.
enum Place {
    EndOf(Segment),
    NewSegment(SegmentOrigin),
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
    fn kinship(&self, served: Option<HistoryId>) -> Result<Kinship> {
        match self
            .archive
            .newest()
            .and_then(|newest| newest.history.identity)
            .zip(served)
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

        if !self.options.follow {
            return self.record_once(stream);
        }

        // Frees the old tree before a new one arrives.
        if let Some(writer) = self.writer.take_if(|_| stream.starts_with_snapshot()) {
            self.witness = Some(Witness::of(&writer.tree.lock(), &self.archive.dir)?);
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
        let result = self.follow(&mut *stream, &mut writer);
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
            let (tree, _) = Replay::open(dir, newest)?.whole(&|_| true)?;
            self.writer = Some(SegmentWriter::resume(dir, tree, newest)?);
        } else if self.needs_snapshot && self.witness.is_none() {
            // A damaged archive needs a new snapshot most of all.
            self.witness =
                Witness::of_segment(dir, newest, newest.last_zxid, self.options.memory_max)?;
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
                    self.kinship(stream.identity())?;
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

        let dir = self.archive.dir.clone();
        let witness = self.witness.as_ref().map(|_| Witness::of(&tree, &dir));
        let served = Served {
            zxid: tree.last_processed(),
            digest: tree.digest(),
            time,
            epoch: stream.epoch(),
            identity: stream.identity(),
            witness: witness.transpose()?,
        };

        match self.place(&served)? {
            Place::EndOf(newest) => {
                tree.set_last_processed(newest.last_zxid);
                let mut writer = SegmentWriter::resume(&dir, tree, &newest)?;
                writer.cover(time);
                Ok(writer)
            }
            Place::NewSegment(history) => {
                self.archive.prepare()?;
                SegmentWriter::start(&dir, SharedTree::new(tree), time, history)
            }
        }
    }

    /// Like [`Recorder::receive_tree`], into files. Also returns the digest that they must lead to.
    fn receive_spool(&self, stream: &mut dyn Stream) -> Result<(Spool, Option<u64>, Time)> {
        let mut spool = Spool::of_snapshot(stream, &self.archive.dir)?;

        let mut expected = None;
        let mut last_write = Time::default();
        let progress = Progress::new("Catching up", None);
        loop {
            match self.next(stream, &progress)? {
                Event::Idle => {}
                Event::Txn(txn) => {
                    if let Some(entry) = decode_after(spool.last, &txn)? {
                        let is_unchanged = matches!(entry.txn, Txn::Error { .. });
                        let earlier = expected.filter(|_| is_unchanged);
                        expected = self.expected_digest(&entry).or(earlier);
                        last_write = time_of(&entry);
                        spool.append(&entry, &txn);
                    }
                }
                Event::CaughtUp(time) => return Ok((spool, expected, time.max(last_write))),
            }
        }
    }

    /// A backup without `--follow`.
    fn record_once(&mut self, mut stream: Box<dyn Stream + '_>) -> Result {
        let (spool, expected, time) = self.receive_spool(&mut *stream)?;
        let epoch = stream.epoch();
        let identity = stream.identity();
        // The leader would queue transactions for it.
        drop(stream);

        let dir = self.archive.dir.clone();
        let witness = self.witness.as_ref().map(|_| WitnessWriter::create(&dir));
        let mut witness = witness.transpose()?;
        let state = spool.merge(&dir, self.options.memory_max, |slice| {
            if let Some(witness) = &mut witness {
                witness.add_slice(slice);
            }
            // The check reads this node and the root, which every slice has.
            let authorise = self
                .authorise
                .take_if(|_| slice.range.contains(path::CONFIG));
            authorise.map_or(Ok(()), |authorise| authorise(&slice.tree))
        })?;

        let zxid = state.zxid;
        if expected.is_some_and(|expected| !state.digest.matches(expected)) {
            return Err(digest_mismatch(zxid));
        }

        let digest = state.digest.value();
        let witness = witness.map(|witness| witness.finish(zxid)).transpose()?;
        let place = self.place(&Served {
            zxid,
            digest,
            time,
            epoch,
            identity,
            witness,
        })?;
        let mut segment = match place {
            Place::EndOf(newest) => {
                newest
                    .files()
                    .try_for_each(|file| checksum::verify(&dir, file).map(drop))?;
                newest
            }
            Place::NewSegment(history) => {
                self.archive.prepare()?;
                Segment::starting_at(zxid, time, digest, history, state.write_snapshot(&dir)?)
            }
        };

        segment.until = segment.until.max(time);
        segment.history.identity = identity.or(segment.history.identity);
        self.archive.manifest.highest_epoch = self.archive.manifest.highest_epoch.max(epoch.0);
        self.publish_segment(segment, true)
    }

    /// Refuses a state that neither continues the archive nor was restored from it.
    fn place(&mut self, served: &Served) -> Result<Place> {
        let kinship = self.kinship(served.identity)?;
        let Some(newest) = self.archive.newest().cloned() else {
            return Ok(Place::NewSegment(SegmentOrigin::default()));
        };

        let last = newest.last_zxid;
        let zxid = served.zxid;
        let memory_max = self.options.memory_max;
        let mut evidence = Evidence::Inconclusive;
        if let Some((archived, witness)) = self.witness.as_ref().zip(served.witness.as_ref()) {
            evidence = archived.compare(witness, memory_max)?;
            let is_foreign = evidence == Evidence::Unrelated
                && kinship != Kinship::Descendant
                && !witness.has_earlier_node(&self.archive, last, memory_max)?;
            if is_foreign {
                return Err(self.foreign(format!(
                    "it ends at {last}, and the server at {zxid} has none of its nodes"
                )));
            }
        }
        self.require_current_epoch(served.epoch)?;

        // ZooKeeper labels an idle tree with the start of the epoch, Oxkeeper with its last
        // transaction.
        let is_at_archive_end = zxid == last || (zxid < last && last.counter() == 0);
        if is_at_archive_end && served.digest == newest.digest {
            return Ok(Place::EndOf(newest));
        }

        if zxid <= last {
            return Err(self.foreign(format!(
                "it ends at {last}, but the server has other data at {zxid}"
            )));
        }

        let mut history = newest.history;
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
                "warning: continuing from a snapshot; the archive has a gap from {} to {}",
                newest.until, served.time
            ));
        }

        Ok(Place::NewSegment(history))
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
        self.publish_segment(writer.sync()?, is_final)
    }

    fn publish_segment(&mut self, segment: Segment, is_final: bool) -> Result {
        self.archive.manifest.source = self.source.names();
        self.archive.publish(segment.clone(), self.options.keep)?;
        self.reporter.report(&segment, is_final);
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
        self.expected_digest(entry)
            .map(|expected| tree.matches_digest(expected))
    }

    fn expected_digest(&self, entry: &TxnEntry) -> Option<u64> {
        entry
            .digest
            .filter(|digest| self.options.check_digests && digest.version == DIGEST_VERSION)
            .map(|digest| digest.tree_digest)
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

pub(super) fn decode(txn: &Bytes) -> Result<TxnEntry> {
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
