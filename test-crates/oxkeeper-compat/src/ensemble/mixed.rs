//! A mixed ensemble under write load: each kind of server leads, follows and observes, and members
//! rejoin by DIFF, TRUNC and SNAP. After each stage all members must have the same tree.

use super::load::{Load, Outcome, agree};
use super::member::Member;
use super::visibility;
use super::{Ensemble, EnsembleError, Layout, TIMEOUT, during, timed};
use crate::servers::ServerKind;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{CreateMode, call};
use oxkeeper_storage::log::truncate::remove_durably;
use oxkeeper_storage::names::{list_logs, list_snapshots};
use oxkeeper_storage::snapshot::{SnapshotOptions, write_frozen};
use oxkeeper_storage::{Dirs, RealDisk, RecoverOptions, StorageError, StorageResult, recover};
use oxkeeper_types::Zxid;
use std::sync::Arc;
use std::time::Duration;

/// The only voter of its kind. It has the highest ID, so that it wins a tie.
const SOLO: u8 = 3;
const PAIR: [u8; 2] = [1, 2];

/// More transactions than a leader keeps in memory for learners (commitLogCount).
const BEYOND_MEMORY: usize = 700;

/// Marks the uncommitted writes, so that they can be found in a log file.
const TAIL: &str = "uncommitted-tail";
const TAIL_WRITES: usize = 20;

/// What both kinds of server log when they truncate.
const TRUNCATED_MESSAGE: &str = "Truncating log to get in sync with the leader";

/// What Oxkeeper logs when it cannot truncate.
const CANNOT_TRUNCATE_MESSAGE: &str = "cannot truncate the log to the leader's zxid";

/// How a server with an uncommitted tail rejoins.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rejoin {
    /// Nothing was written meanwhile: its log is truncated (TRUNC).
    Truncated,
    /// There is a newer epoch with writes: it gets a snapshot (SNAP).
    Replaced,
    /// Nothing was written meanwhile, but its oldest snapshot holds the tail, so it requests a
    /// snapshot instead of truncating. ZooKeeper exits with status 13 here.
    Kept,
}

/// One voter of kind `solo`, two of kind `pair`, and an observer.
#[derive(Clone, Debug)]
pub struct Mix {
    pub solo: ServerKind,
    pub pair: ServerKind,
    pub observer: ServerKind,
    /// Whether a leader may send a long stretch of transactions from its log files, rather than a
    /// snapshot.
    pub from_log: bool,
    pub seed: u64,
}

impl Mix {
    pub fn name(&self) -> String {
        let from = if self.from_log { "log" } else { "snapshot" };
        let solo = self.solo.short();
        let pair = self.pair.short();
        let observer = self.observer.short();
        format!("1 {solo} + 2 {pair}, {observer} observes, far behind by {from}")
    }

    fn layout(&self) -> Layout {
        let voter = |kind: &ServerKind| (kind.clone(), false);
        let members = vec![
            voter(&self.pair),
            voter(&self.pair),
            voter(&self.solo),
            (self.observer.clone(), true),
        ];
        // Larger factors are refused.
        let factor = if self.from_log { 1 } else { -1 };
        Layout {
            extra: vec![format!("snapshotSizeFactor={factor}")],
            ..Layout::of(members)
        }
    }

    /// Calls `stage` after each successful stage.
    pub fn run(&self, stage: &mut dyn FnMut(&str)) -> Result<(), EnsembleError> {
        let mut run = Run {
            ensemble: Ensemble::prepare(&self.layout())?,
            outcome: Outcome::default(),
            seed: self.seed,
        };
        let result = run.legs(stage);
        run.ensemble.explained(result)
    }
}

struct Run {
    ensemble: Ensemble,
    outcome: Outcome,
    seed: u64,
}

impl Run {
    fn legs(&mut self, stage: &mut dyn FnMut(&str)) -> Result<(), EnsembleError> {
        let mut report = timed(stage);
        self.ensemble.start_some(&[SOLO, PAIR[1]])?;
        self.ensemble.expect_leader(SOLO)?;
        self.ensemble.start_all()?;
        let pairs = visibility::check_pairs(&self.ensemble)?;
        self.load(600)?;
        report(&format!(
            "{} leads: every write seen everywhere, {pairs} pairs of members",
            self.name(SOLO)
        ));

        self.come_back(PAIR[0], 30)?;
        self.come_back(PAIR[0], BEYOND_MEMORY)?;
        self.come_back(4, BEYOND_MEMORY)?;
        report(&format!(
            "{} brings others up to date{}",
            self.name(SOLO),
            self.synchronisations(SOLO)
        ));

        let leader = self.lose_a_tail(SOLO, Rejoin::Truncated)?;
        report(&format!(
            "{} logged uncommitted writes; {} made it truncate them",
            self.name(SOLO),
            self.name(leader)
        ));

        self.come_back(SOLO, 30)?;
        self.come_back(SOLO, BEYOND_MEMORY)?;
        let leader = self.ensemble.some_leader()?;
        report(&format!(
            "{} brings {} up to date{}",
            self.name(leader),
            self.name(SOLO),
            self.synchronisations(leader)
        ));

        visibility::check_pairs(&self.ensemble)?;
        let is_ours = matches!(self.ensemble.member(leader).kind, ServerKind::Command(_));
        let (back, how) = if is_ours {
            (Rejoin::Kept, ", by snapshot")
        } else {
            (Rejoin::Replaced, "")
        };
        let next = self.lose_a_tail(leader, back)?;
        report(&format!(
            "{} leads, too; what only it had is gone under {}{how}",
            self.name(leader),
            self.name(next)
        ));

        self.load(300)?;
        let tree = self.outcome.check(&self.ensemble)?;
        report(&format!(
            "{} nodes identical on all four servers; {}",
            tree.len(),
            self.outcome.summary()
        ));

        for member in &mut self.ensemble.members {
            member.stop()?;
        }
        Ok(())
    }

    fn name(&mut self, id: u8) -> String {
        self.ensemble.member(id).name()
    }

    fn synchronisations(&mut self, leader: u8) -> String {
        let member = self.ensemble.member(leader);
        match (member.metric("diff_count"), member.metric("snap_count")) {
            (Some(diffs), Some(snaps)) => {
                format!(" ({diffs} times by transactions, {snaps} by snapshot)")
            }
            _ => String::new(),
        }
    }

    /// Writes through sessions that move between members, until `writes` are acknowledged.
    fn load(&mut self, writes: usize) -> Result<(), EnsembleError> {
        self.seed += 1;
        let load = Load::start(&self.ensemble, self.seed, Some(150));
        load.wait(writes)?;
        self.outcome.merge(load.finish()?);
        Ok(())
    }

    /// Kills a member under load, lets it miss `missed` transactions, and restarts it.
    fn come_back(&mut self, id: u8, missed: usize) -> Result<(), EnsembleError> {
        self.seed += 1;
        let load = Load::start(&self.ensemble, self.seed, None);
        load.wait(50)?;

        self.ensemble.member(id).kill();
        self.ensemble.wait_serving()?;
        load.wait(missed)?;

        self.ensemble.member(id).start()?;
        self.ensemble.wait_serving()?;
        load.wait(50)?;

        self.outcome.merge(load.finish()?);
        agree(&self.ensemble)?;
        Ok(())
    }

    /// Makes the leader log writes that no other member gets, and kills it. They must be gone after
    /// it rejoins. Returns the interim leader.
    fn lose_a_tail(&mut self, leader: u8, back: Rejoin) -> Result<u8, EnsembleError> {
        self.ensemble.expect_leader(leader)?;
        let tail = format!("{TAIL}-{}-{}", leader, self.seed);
        let server = self.ensemble.member(leader).address.to_string();
        let options = Options {
            session_timeout: Duration::from_secs(600),
            ..Options::default()
        };
        let client =
            Client::connect(&server, options).map_err(during("connecting to the leader"))?;
        let (_, committed) = client
            .send(call::sync("/"))
            .and_then(|pending| pending.wait_with_zxid(TIMEOUT))
            .map_err(during("reading the last zxid"))?;

        let others: Vec<u8> = (1..=4).filter(|id| *id != leader).collect();
        for id in &others {
            self.ensemble.member(*id).pause();
        }
        for n in 0..TAIL_WRITES {
            let acl = oxkeeper_types::acl::open_acl();
            let create = call::create2(
                &format!("/{tail}-{n}"),
                Some(tail.as_bytes()),
                &acl,
                CreateMode::Persistent,
            );
            drop(client.send(create).map_err(during("sending a write"))?);
        }

        let last = format!("/{tail}-{}", TAIL_WRITES - 1);
        let logged = self
            .ensemble
            .until("the leader has logged what it was sent", |ensemble| {
                ensemble.members[usize::from(leader) - 1].log_contains(last.as_bytes())
            });
        self.ensemble.member(leader).kill();
        // Not resumed: they would log the proposals that are waiting in their sockets.
        for id in &others {
            self.ensemble.member(*id).kill();
        }
        logged?;
        drop(client);

        for id in &others {
            let member = self.ensemble.member(*id);
            if !matches!(member.kind, ServerKind::Command(_)) {
                remove_snapshot_at(member, committed).map_err(wrong)?;
            }
        }
        self.ensemble.start_some(&others)?;
        if back == Rejoin::Replaced {
            self.load(30)?;
        }
        let next = self.ensemble.some_leader()?;

        let member = self.ensemble.member(leader);
        if back == Rejoin::Kept {
            begin_with_snapshot(member).map_err(wrong)?;
        }
        let log_counts = |member: &Member| {
            [TRUNCATED_MESSAGE, CANNOT_TRUNCATE_MESSAGE].map(|words| member.count_log_lines(words))
        };
        let before = log_counts(member);
        member.start()?;
        self.ensemble.wait_serving()?;

        // Oxkeeper writes its log in the background, so it can serve before the lines appear.
        let expected = [back != Rejoin::Replaced, back == Rejoin::Kept];
        let what = format!(
            "{} logs a truncation: {}, and that it is impossible: {}; {} synchronised learners{}",
            self.name(leader),
            expected[0],
            expected[1],
            self.name(next),
            self.synchronisations(next)
        );
        self.ensemble.until(&what, |ensemble| {
            let counts = log_counts(&ensemble.members[usize::from(leader) - 1]);
            [counts[0] > before[0], counts[1] > before[1]] == expected
        })?;

        self.load(30)?;
        let tree = agree(&self.ensemble)?;
        match tree.keys().find(|path| path.contains(TAIL)) {
            Some(path) => Err(EnsembleError::Wrong(format!(
                "{path} was never committed and is there"
            ))),
            None => Ok(next),
        }
    }
}

fn wrong(error: StorageError) -> EnsembleError {
    EnsembleError::Wrong(error.to_string())
}

/// Makes a stopped ZooKeeper member replay its last transaction. Its snapshots fall on random
/// transactions, and a leader that has replayed none sends SNAP in place of TRUNC.
fn remove_snapshot_at(member: &Member, last: Zxid) -> StorageResult<()> {
    let dirs = Dirs::new(&member.data_dir(), None);
    for snapshot in list_snapshots(&RealDisk, &dirs.snapshots)? {
        if snapshot.zxid == last {
            remove_durably(&RealDisk, &dirs.snapshots, &snapshot.path)?;
        }
    }
    Ok(())
}

/// Replaces a stopped Oxkeeper member's files with one snapshot of everything in its log.
fn begin_with_snapshot(member: &Member) -> StorageResult<()> {
    let disk = Arc::new(RealDisk);
    let dirs = Dirs::new(&member.data_dir(), None);
    let mut recovered = recover(disk.clone(), &dirs, &RecoverOptions::default())?;
    let written = write_frozen(
        disk.clone(),
        &dirs,
        &mut recovered.tree,
        &SnapshotOptions::default(),
    )?;

    let logs = list_logs(&*disk, &dirs.logs)?
        .into_iter()
        .map(|log| log.path);
    let snapshots = list_snapshots(&*disk, &dirs.snapshots)?
        .into_iter()
        .map(|snapshot| snapshot.path);
    for path in logs.chain(snapshots).filter(|path| *path != written.path) {
        remove_durably(&*disk, &dirs.snapshots, &path)?;
    }
    Ok(())
}
