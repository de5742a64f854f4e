//! What the operator does to stopped servers.

use super::SETTLE_US;
use crate::host::Host;
use crate::settings;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_storage::epoch_file::write_epoch;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, LAST_SYNCED};
use oxkeeper_storage::recovery::accept_loss::{accept_loss_after, last_recoverable};
use oxkeeper_storage::recovery::degraded::lacks_logs;
use oxkeeper_storage::recovery::identity::{self, HISTORY_FILE};
use oxkeeper_storage::recovery::replaced::move_all;
use oxkeeper_storage::recovery::resolve::Decision;
use oxkeeper_storage::snapshot::{SnapshotOptions, write_frozen};
use oxkeeper_storage::{Disk, OverlayDisk, RecoverOptions, recover};
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::history::{HistoryId, Position};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, OpCode, SessionId, Zxid, acl::open_acl};
use std::path::Path;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    /// The servers are only stopped, so that they fall behind.
    Stop,
    Wipe,
    /// Another ensemble's volume; one written by ZooKeeper has no identity.
    ForeignVolume {
        has_identity: bool,
    },
    Restore,
    Unmount,
    Swap,
    /// To an earlier copy of the volume, or only of its visible files.
    RollBack {
        with_hidden_files: bool,
    },
    /// A standalone run by ZooKeeper changes no hidden file.
    Standalone {
        by_zookeeper: bool,
    },
    OutdatedConfiguration,
    CorrectConfiguration,
}

/// The server can recognise each of these.
const MILD: [Mistake; 8] = [
    Mistake::Stop,
    Mistake::Stop,
    Mistake::Wipe,
    Mistake::Wipe,
    Mistake::ForeignVolume { has_identity: true },
    Mistake::ForeignVolume {
        has_identity: false,
    },
    Mistake::Restore,
    Mistake::Unmount,
];

const AMBIGUOUS: [Mistake; 7] = [
    Mistake::Swap,
    Mistake::RollBack {
        with_hidden_files: true,
    },
    Mistake::RollBack {
        with_hidden_files: false,
    },
    Mistake::Standalone { by_zookeeper: true },
    Mistake::Standalone {
        by_zookeeper: false,
    },
    Mistake::OutdatedConfiguration,
    Mistake::CorrectConfiguration,
];

fn put(disk: &FaultDisk, path: &Path, bytes: &[u8]) {
    let dir = path.parent().expect("files are in directories");
    let written = disk
        .create_dir_all(dir)
        .and_then(|()| disk.create(path)?.write_durable_at(0, bytes));
    written
        .and_then(|()| disk.sync_dir(dir))
        .expect("the disk is healthy");
}

/// Makes the files of `to` that `is_chosen` equal to those of `from`.
pub(super) fn mirror(from: &FaultDisk, to: &FaultDisk, is_chosen: impl Fn(&Path) -> bool) {
    to.files()
        .into_keys()
        .filter(|path| is_chosen(path))
        .for_each(|path| to.lose(&path));
    from.files()
        .iter()
        .filter(|(path, _)| is_chosen(path))
        .for_each(|(path, bytes)| put(to, path, bytes));
}

pub(super) fn is_visible(path: &Path) -> bool {
    !path.to_string_lossy().contains("/.")
}

/// Another ensemble's tree. It has a node unless `time` is 0.
pub(super) fn foreign_tree(last: Zxid, time: i64) -> Tree {
    let mut tree = Tree::new(settings::tree_options());
    if time != 0 {
        let header = TxnHeader {
            session: SessionId(1),
            cxid: 0,
            zxid: Zxid::new(last.epoch(), 2),
            time,
        };
        let path = "/foreign".to_owned();
        let acl = open_acl();
        let txn = Txn::Create {
            op: OpCode::Create,
            path,
            data: None,
            acl,
            ephemeral: false,
            parent_cversion: -1,
        };
        tree.replay(&TxnEntry {
            header,
            txn,
            digest: None,
        });
    }

    tree.set_last_processed(last);
    tree
}

/// A new volume with this tree as its only snapshot.
pub(super) fn install(host: &mut Host, tree: &mut Tree, id: Option<HistoryId>) {
    host.replace_disk(FaultDisk::new());
    let disk = &host.disk;
    let dir = &host.dirs.snapshots;
    let origin = Position {
        zxid: tree.last_processed(),
        digest: tree.digest(),
    };

    disk.create_dir_all(dir).expect("the disk is healthy");
    let written = write_frozen(
        Arc::new(disk.clone()),
        &host.dirs,
        tree,
        &SnapshotOptions::default(),
    )
    .and_then(|_| {
        [ACCEPTED_EPOCH, CURRENT_EPOCH]
            .iter()
            .try_for_each(|name| write_epoch(disk, dir, name, origin.zxid.epoch()))
    })
    .and_then(|()| {
        id.iter()
            .try_for_each(|id| identity::write_restored(disk, dir, *id, origin))
    });
    written.expect("the disk is healthy");
}

impl World {
    pub(super) fn take_backups(&mut self, r: &mut Rng) {
        for h in (0..self.options.voters).filter(|_| r.chance(60)) {
            let copy = self.hosts[h].disk.copy();
            self.operator().backups.entry(h).or_default().push(copy);
        }
    }

    pub(super) fn make_mistake(&mut self, subset: &[usize], is_mild: bool, r: &mut Rng) {
        let mut mistake = if is_mild || r.chance(30) {
            *r.pick(&MILD)
        } else {
            *r.pick(&AMBIGUOUS)
        };

        let mut touched = self.operator().touched.clone();
        if mistake != Mistake::Stop {
            touched.extend(subset);
        }
        if is_mild && 2 * touched.len() >= self.options.voters {
            mistake = Mistake::Stop;
        } else {
            self.operator().is_ambiguous |=
                !MILD.contains(&mistake) || 2 * touched.len() >= self.options.voters;
            self.operator().touched = touched;
        }

        self.trace.note(self.now, Actor::World, "mistake", &[], || {
            format!("{mistake:?} on hosts {subset:?}")
        });
        self.check_writes_on_disk();

        let foreign_zxid = Zxid::new(Epoch(r.between(1, 60) as i64), 7);
        let foreign_id = HistoryId::new(r.draw());
        for &h in subset {
            match mistake {
                Mistake::Stop => {}
                Mistake::Wipe => self.hosts[h].replace_disk(FaultDisk::new()),
                Mistake::ForeignVolume { has_identity } => {
                    let mut tree = foreign_tree(foreign_zxid, foreign_zxid.epoch().0 % 4);
                    install(
                        &mut self.hosts[h],
                        &mut tree,
                        has_identity.then_some(foreign_id),
                    );
                }
                Mistake::Restore => {
                    let source = if r.chance(70) { subset[0] } else { h };
                    self.restore(h, source, r);
                }
                Mistake::Unmount => self.start_unmounted(h, r),
                Mistake::Swap => {
                    let own = self.hosts[h].disk.clone();
                    let first = self.hosts[subset[0]].disk.clone();
                    self.hosts[h].disk = first;
                    self.hosts[subset[0]].disk = own;
                }
                Mistake::RollBack { with_hidden_files } => {
                    let Some(backup) = self.draw_backup(h, r) else {
                        continue;
                    };
                    mirror(&backup, &self.hosts[h].disk, |path| {
                        with_hidden_files || is_visible(path)
                    });
                }
                Mistake::Standalone { by_zookeeper } => self.run_standalone(h, by_zookeeper, r),
                Mistake::OutdatedConfiguration => {
                    // The subset is a majority of its list, whenever such a list exists.
                    let others = (0..self.options.voters).filter(|other| !subset.contains(other));
                    let voters: Vec<usize> = subset
                        .iter()
                        .copied()
                        .chain(others.take(subset.len().max(2) - 1))
                        .collect();
                    self.configure(h, self.options.ensemble_of(&voters));
                }
                Mistake::CorrectConfiguration => self.configure(h, self.options.ensemble()),
            }

            self.forget_removed_writes();
        }
    }

    pub(super) fn wipe_voter(&mut self, h: usize) {
        self.trace.note(self.now, Actor::World, "mistake", &[], || {
            format!("Wipe on hosts [{h}]")
        });
        self.operator().touched.insert(h);
        self.hosts[h].replace_disk(FaultDisk::new());
        self.forget_removed_writes();
    }

    pub(super) fn configure(&mut self, h: usize, members: Ensemble) {
        self.hosts[h].list = members;
        self.hosts[h].settings = None;
    }

    fn draw_backup(&mut self, h: usize, r: &mut Rng) -> Option<FaultDisk> {
        self.operator()
            .backups
            .get(&h)
            .map(|backups| r.pick(backups).copy())
    }

    fn recover_options(&self, h: usize) -> RecoverOptions {
        settings::of_host(&self.options, &self.hosts[h])
            .files
            .recover
    }

    /// Writes what `oxkeeper restore` would, from a backup of server `source`.
    fn restore(&mut self, h: usize, source: usize, r: &mut Rng) {
        let Some(backup) = self.draw_backup(source, r) else {
            return;
        };

        let dirs = self.hosts[h].dirs.clone();
        let options = RecoverOptions {
            heals: false,
            ..self.recover_options(h)
        };
        let parent = identity::read_id(&backup, &dirs.snapshots).expect("the disk is healthy");
        let Ok(recovered) = recover(
            Arc::new(OverlayDisk::new(Arc::new(backup))),
            &dirs,
            &options,
        ) else {
            return;
        };

        let mut tree = recovered.tree;
        let id = HistoryId::restored(
            parent,
            Position {
                zxid: recovered.last,
                digest: tree.digest(),
            },
        );
        tree.set_last_processed(Zxid::new(Epoch(recovered.last.epoch().0 + 100), 0));
        install(&mut self.hosts[h], &mut tree, Some(id));
    }

    pub(super) fn run_for_a_while(&mut self, h: usize) {
        self.operator().failed_starts.remove(&h);
        self.hosts[h].dead = false;
        self.restart_after(h, 1_000);
        self.run_until(self.now + SETTLE_US / 2);
    }

    fn start_unmounted(&mut self, h: usize, r: &mut Rng) {
        let Host { disk, dirs, .. } = &self.hosts[h];
        let volume = disk.copy();
        let logs = dirs.logs.clone();
        let is_paired = disk.exists(&logs.join(identity::PAIRING_FILE))
            && identity::has_data(disk, dirs).unwrap_or(false);
        if !is_paired || !disk.exists(&dirs.snapshots.join(HISTORY_FILE)) {
            return;
        }

        mirror(&FaultDisk::new(), disk, |path| path.starts_with(&logs));
        self.run_for_a_while(h);
        self.shut_down(h, r);

        let Host { disk, dirs, .. } = &self.hosts[h];
        let is_refused = self
            .operator
            .as_ref()
            .is_some_and(|operator| operator.failed_starts.contains(&h));
        if !is_refused && !lacks_logs(disk, dirs) {
            // A leader has begun to repair it, so the volume stays away.
            return;
        }

        let is_snapshot = |path: &Path| {
            path.parent() == Some(&dirs.snapshots) && path.to_string_lossy().contains("/snapshot.")
        };
        let snapshots = |disk: &FaultDisk| {
            Vec::from_iter(
                disk.files()
                    .into_iter()
                    .filter(|(path, _)| is_snapshot(path)),
            )
        };
        if snapshots(disk) != snapshots(&volume) {
            self.check.fail(
                "FailedStart",
                format!(
                    "server {} changed its snapshots without its dataLogDir",
                    h + 1
                ),
            );
        }

        mirror(&volume, &self.hosts[h].disk, |path| path.starts_with(&logs));
    }

    pub(super) fn run_standalone(&mut self, h: usize, by_zookeeper: bool, r: &mut Rng) {
        let members = self.hosts[h].list.clone();
        let before = self.hosts[h].disk.copy();
        self.configure(
            h,
            Ensemble::of_majority(members.member(self.hosts[h].id).cloned(), Zxid::ZERO),
        );

        self.run_for_a_while(h);
        (0..r.below(4)).for_each(|_| self.write_on(h));
        self.shut_down(h, r);
        self.configure(h, members);

        if by_zookeeper {
            mirror(&before, &self.hosts[h].disk, |path| {
                path.ends_with(HISTORY_FILE) || path.ends_with(LAST_SYNCED)
            });
        }
    }

    /// Keeps one server's data, and gives up the others' where they do not join by themselves.
    pub(super) fn repair_as_documented(&mut self, r: &mut Rng) {
        let everyone: Vec<usize> = (0..self.hosts.len()).collect();
        let keeper = r.index(self.options.voters);
        let resolves = r.chance(70);

        for is_forced in [false, true] {
            everyone.iter().for_each(|h| self.shut_down(*h, r));

            let has_data = |h: &usize| {
                last_recoverable(
                    Arc::new(self.hosts[*h].disk.clone()),
                    &self.hosts[*h].dirs,
                    &self.recover_options(*h),
                )
                .is_ok()
            };
            let keeper = [keeper]
                .into_iter()
                .chain(0..self.options.voters)
                .find(has_data);

            for &h in &everyone {
                self.configure(h, self.options.ensemble());
                let disk = self.hosts[h].disk.clone();
                let dirs = self.hosts[h].dirs.clone();
                let options = self.recover_options(h);
                if is_forced && Some(h) == keeper {
                    let last = last_recoverable(Arc::new(disk.clone()), &dirs, &options)
                        .expect("it has data");
                    if resolves {
                        Decision::Keep(last)
                            .apply_at(None, Arc::new(disk), &dirs, &options)
                            .expect("it is the last zxid");
                    } else {
                        accept_loss_after(Arc::new(disk), &dirs, &options, last)
                            .expect("it is the last zxid");
                    }
                } else if is_forced && !resolves {
                    move_all(&disk, &dirs).expect("the disk is healthy");
                }
            }

            self.trace.note(self.now, Actor::World, "repair", &[], || {
                format!("forced: {is_forced}, keeping {keeper:?}, by resolve: {resolves}")
            });
            self.operator().is_ambiguous |= is_forced;

            if self.start_all(keeper.filter(|_| is_forced), is_forced && resolves, r)
                || !self.check_operator_rules()
            {
                self.check_operator_rules();
                return;
            }
        }

        let modes: Vec<_> = self
            .hosts
            .iter()
            .map(|host| host.running.as_ref().map(|running| running.mode))
            .collect();
        self.check.fail(
            "Repairable",
            format!("not all servers serve after the repair: {modes:?}"),
        );
    }

    /// Starts `first` and then one server after the other. With `discards`, those that stay out
    /// give up their data. Returns whether all serve in the end.
    fn start_all(&mut self, first: Option<usize>, discards: bool, r: &mut Rng) -> bool {
        let order: Vec<usize> = first
            .into_iter()
            .chain((0..self.hosts.len()).filter(|h| Some(*h) != first))
            .collect();
        order.iter().for_each(|h| self.run_for_a_while(*h));

        if discards {
            self.run_until(self.now + SETTLE_US);
            if first.is_some_and(|first| !self.has_role(first)) {
                return false;
            }
            for h in order {
                if !self.has_role(h) {
                    self.shut_down(h, r);
                    move_all(&self.hosts[h].disk, &self.hosts[h].dirs)
                        .expect("the disk is healthy");
                    self.run_for_a_while(h);
                }
            }
        }

        self.all_serve_soon()
    }

    pub(super) fn all_serve_soon(&mut self) -> bool {
        let limit = self.now + 75_000_000;
        let all_serve = |world: &World| (0..world.hosts.len()).all(|h| world.has_role(h));
        while !all_serve(self) && self.now < limit && self.run_until(self.now + SETTLE_US) {}
        all_serve(self)
    }
}
