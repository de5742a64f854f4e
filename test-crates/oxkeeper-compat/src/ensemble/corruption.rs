//! Disk corruption under write load: data files are removed or have bits flipped, on one server at
//! a time, while it is stopped or running. The server must recover unaided, with the same tree as
//! the others and every acknowledged write.

use super::load::Load;
use super::{Ensemble, EnsembleError, Layout};
use crate::servers::{ServerKind, io};
use oxkeeper_types::internal::Rng;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Acknowledged writes between two faults.
const WRITES_BETWEEN: usize = 60;

/// The damage to a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Damage {
    Removed,
    /// Bits are flipped in the written part.
    Corrupted,
}

/// The server's state when the file is damaged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum When {
    /// It has shut down cleanly.
    Down,
    /// It keeps running for a while, and is then killed and restarted.
    Running,
}

/// Runs for `time` on three servers of kind `ours`, or two and one of `other`. Only the files of
/// `ours` are damaged.
pub fn run(
    ours: &ServerKind,
    other: Option<&ServerKind>,
    time: Duration,
    seed: u64,
) -> Result<String, EnsembleError> {
    let third = other.unwrap_or(ours).clone();
    let members = [ours.clone(), ours.clone(), third].map(|kind| (kind, false));
    let layout = Layout {
        snap_count: 200,
        ..Layout::of(members.into())
    };

    let mut ensemble = Ensemble::start(&layout)?;
    let result = damage_files(
        &mut ensemble,
        if other.is_some() { 2 } else { 3 },
        time,
        seed,
    );
    ensemble.explained(result)
}

fn damage_files(
    ensemble: &mut Ensemble,
    victims: u8,
    time: Duration,
    seed: u64,
) -> Result<String, EnsembleError> {
    let load = Load::start(ensemble, seed, Some(400));
    // Produces several logs and snapshots on each server.
    load.wait(600)?;

    let started = Instant::now();
    let mut rng = Rng::fork(seed, 77);
    let mut done: BTreeMap<(String, Damage, When), usize> = BTreeMap::new();
    let mut rounds = 0;
    let mut longest = Duration::ZERO;

    while started.elapsed() < time {
        let id = rounds % victims + 1;
        rounds += 1;
        let when = if rng.index(2) == 0 {
            When::Down
        } else {
            When::Running
        };
        if when == When::Down {
            ensemble.member(id).stop()?;
        }

        let files = files_of(&ensemble.member(id).data_dir().join("version-2"))?;
        let damage = if rng.index(2) == 0 {
            Damage::Removed
        } else {
            Damage::Corrupted
        };
        // Pick the kind of file with the fewest such faults so far.
        let least = files.iter().min_by_key(|(kind, _)| {
            done.get(&(kind.clone(), damage, when))
                .copied()
                .unwrap_or(0)
        });
        let Some((kind, path)) = least else {
            return Err(EnsembleError::Wrong("a server has no files".into()));
        };

        damage_file(path, damage, &mut rng)?;
        *done.entry((kind.clone(), damage, when)).or_default() += 1;
        if when == When::Running {
            load.wait(WRITES_BETWEEN)?;
            ensemble.member(id).kill();
        }

        let began = Instant::now();
        ensemble.member(id).start()?;
        let what = format!(
            "server {id} serves again; {} was {damage:?} ({when:?})",
            path.display()
        );
        ensemble.until(&what, |ensemble| {
            ensemble.members[usize::from(id) - 1].role().is_some()
        })?;
        longest = longest.max(began.elapsed());

        ensemble.wait_serving()?;
        load.wait(WRITES_BETWEEN)?;
    }

    let outcome = load.finish()?;
    ensemble.wait_caught_up()?;
    let tree = outcome.check(ensemble)?;

    let repaired: usize = ensemble
        .members
        .iter()
        .map(|member| member.count_log_lines("is no longer degraded"))
        .sum();
    if let Some(member) = ensemble
        .members
        .iter()
        .find(|m| m.data_dir().join("version-2/wounded").exists())
    {
        return Err(EnsembleError::Wrong(format!(
            "{} serves, and is still marked as degraded",
            member.name()
        )));
    }

    Ok(format!(
        "{rounds} faults of {} kinds, {repaired} repaired from peers, the longest start \
         took {:.1} s; {} nodes identical on all servers; {}",
        done.len(),
        longest.as_secs_f32(),
        tree.len(),
        outcome.summary()
    ))
}

/// Every file that recovery may need, with its kind. The newest log and snapshot count as kinds of
/// their own.
fn files_of(dir: &Path) -> Result<Vec<(String, PathBuf)>, EnsembleError> {
    let entries = fs::read_dir(dir).map_err(io("list", dir))?;
    let mut names: Vec<String> = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    let hex = |name: &str| {
        name.split_once('.')
            .and_then(|(_, hex)| i64::from_str_radix(hex, 16).ok())
    };
    names.retain(|name| {
        !name.ends_with(".tmp") && !name.starts_with('.') && dir.join(name).is_file()
    });
    names.sort_by_key(|name| (name.split('.').next().map(str::to_owned), hex(name)));

    let kind_of = |at: usize| {
        let kind = names[at].split('.').next().unwrap_or_default().to_owned();
        let is_last = names
            .get(at + 1)
            .is_none_or(|next| !next.starts_with(&format!("{kind}.")));
        if hex(&names[at]).is_some() && is_last {
            format!("newest {kind}")
        } else {
            kind
        }
    };
    Ok((0..names.len())
        .map(|at| (kind_of(at), dir.join(&names[at])))
        .collect())
}

fn damage_file(path: &Path, damage: Damage, rng: &mut Rng) -> Result<(), EnsembleError> {
    if damage == Damage::Removed {
        return Ok(fs::remove_file(path).map_err(io("remove", path))?);
    }

    let mut bytes = fs::read(path).map_err(io("read", path))?;
    let written = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    if written == 0 {
        return Ok(());
    }

    let at = rng.index(written);
    let end = (at + 1 + rng.index(40)).min(written);
    bytes[at..end]
        .iter_mut()
        .for_each(|byte| *byte ^= 1 << rng.index(8));

    // Write in place, so that a server with the file open sees the damage.
    let file = fs::File::options()
        .write(true)
        .open(path)
        .map_err(io("open", path))?;
    std::os::unix::fs::FileExt::write_all_at(&file, &bytes[at..end], at as u64)
        .map_err(io("write", path))?;
    Ok(())
}
