//! File corruption: a flipped bit in synced data, an unreadable range or a missing file. The server
//! must detect it, and its peers must repair it.
//!
//! Only a minority of the voters is affected, once each, so every acknowledged write keeps a
//! healthy copy. `log_gaps.rs` covers losses on all voters. Undetectable corruption is excluded
//! (`docs/internals/FORMATS.md`): a log tail that looks unwritten, a missing log that `.lastSynced`
//! does not list yet, and an increased acceptedEpoch. Without such a log, the files equal those of
//! a server that crashed before the roll.

use super::kinds::Fault;
use crate::machine;
use crate::points;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::variants::{Members, Others};
use crate::world::{Crash, World};
use oxkeeper_storage::Disk;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::names::parse_log_name;
use oxkeeper_storage::recovery::identity::PAIRING_FILE;
use oxkeeper_types::internal::Rng;
use std::path::{Path, PathBuf};

/// Whether the run may corrupt files.
pub(super) fn is_possible(options: &RunOptions) -> bool {
    let counts_alike =
        !options.weighted && options.weights.is_empty() && options.members == Members::Same;
    let all_come_back =
        options.left_dead() == super::LeftDead::None && !super::leaves_half(options);
    let may_corrupt = options.wide && options.crashes && options.faults > 0 && options.voters > 2;
    may_corrupt && counts_alike && all_come_back && !Others::of(options).members
}

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    if !is_possible(options) {
        return Vec::new();
    }

    let r = &mut Rng::named(options.seed, "rot");
    let span = options.duration_ms * 1000;

    let mut healthy: Vec<usize> = (0..options.voters).collect();
    let voters = r.between(1, (options.voters as u64 - 1) / 2);
    let mut damaged: Vec<usize> = (0..voters)
        .map(|_| healthy.swap_remove(r.index(healthy.len())))
        .collect();
    damaged.extend((options.voters..options.servers()).filter(|_| r.chance(30)));

    let corrupt = |server| {
        let restart_us = r.chance(70).then(|| r.between(1_000, 3_000_000));
        (
            r.between(span / 10, span * 19 / 20),
            Fault::Corruption {
                server,
                seed: r.draw(),
                restart_us,
            },
        )
    };
    damaged.into_iter().map(corrupt).collect()
}

fn is_log(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with("log."))
}

/// Epoch files have no checksum, so the flipped bit makes them non-numeric.
fn flip_bit(bytes: &mut [u8], is_text: bool, r: &mut Rng) {
    // Trailing zeros are preallocation, not data.
    let length = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    if length > 0 {
        bytes[r.index(length)] ^= if is_text { 0x80 } else { 1 << r.below(8) };
    }
}

impl World {
    fn lose_file(&mut self, h: usize, path: &Path) {
        self.hosts[h].disk.lose(path);
        if let Some(running) = &mut self.hosts[h].running {
            running.lost_file = path
                .file_name()
                .map(|name| name.to_string_lossy().into_owned());
        }
    }

    pub(super) fn corrupt_file(&mut self, h: usize, seed: u64, restart_us: Option<u64>) {
        let r = &mut Rng::named(seed, "damage");
        if let Some(us) = restart_us {
            self.crash(h, Crash::Killed);
            self.restart_after(h, us);
        }

        let host = &self.hosts[h];
        let mut files: Vec<PathBuf> = Vec::new();
        for dir in [&host.dirs.snapshots, &host.dirs.logs] {
            files.extend(
                host.disk
                    .list(dir)
                    .unwrap_or_default()
                    .into_iter()
                    .map(|entry| dir.join(entry.name)),
            );
        }
        files.sort();
        files.dedup();
        // Without `.dataDir`, an empty `dataLogDir` rightly looks unmounted.
        files.retain(|path| host.disk.is_synced(path) && !path.ends_with(PAIRING_FILE));
        if files.is_empty() {
            return;
        }

        // The newest log, which recovery always needs, or any file.
        let newest_log = files
            .iter()
            .rposition(|path| is_log(path))
            .filter(|_| r.chance(40));
        let path = files.swap_remove(newest_log.unwrap_or_else(|| r.index(files.len())));
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();

        let is_unlisted = parse_log_name(&name)
            .zip(LastSynced::read(&host.disk, &host.dirs))
            .is_some_and(|(first, synced)| first > synced.last);

        let what = match r.below(10) {
            0..3 if !is_unlisted => {
                self.lose_file(h, &path);
                "is gone"
            }
            3..6 => {
                let length = host.disk.bytes_of(&path).map_or(0, |bytes| bytes.len());
                host.disk.make_unreadable(&path, r.index(length.max(1)));
                "cannot be read everywhere"
            }
            _ => {
                host.disk
                    .damage(&path, |bytes| flip_bit(bytes, name.ends_with("Epoch"), r));
                "has a flipped bit"
            }
        };

        self.hosts[h].mark_corrupt();
        self.check.counts.damages += 1;
        self.trace.note(self.now, Actor::Server(h), "rot", &[], || {
            format!("{name} {what}")
        });

        if r.chance(30) {
            // Also crash while the leader's snapshot is installed.
            machine::with(|kernel| kernel.arm(h, Some((points::REPLACING[1], 1))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_may_vanish_at_any_moment_of_recovery() {
        for delay_us in (0..).step_by(100) {
            let mut world = World::new(RunOptions::scripted(3), false);
            assert!(world.run_until(2_500_000));

            world.crash(0, Crash::Killed);
            world.restart_after(0, 1);
            assert!(world.run_until(world.now + 1 + delay_us));
            if world.hosts[0]
                .running
                .as_ref()
                .is_some_and(|running| running.server.is_some())
            {
                return assert!(delay_us > 0);
            }

            let log = world.hosts[0]
                .dirs
                .log_path(oxkeeper_types::Zxid(0x1_0000_0001));
            world.lose_file(0, &log);
            world.hosts[0].mark_corrupt();

            assert!(
                world.run_until(world.now + 3_000_000),
                "after {delay_us} us: {:?}",
                world.check.violation
            );
            assert!(
                world.hosts[0]
                    .running
                    .as_ref()
                    .is_some_and(|running| running.server.is_some())
            );
        }
    }
}
