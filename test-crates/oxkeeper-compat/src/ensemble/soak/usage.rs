//! Measures a server's resources from outside, and decides whether they leak.

use super::{Failure, Member, SURVIVOR, expect};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(super) struct Resource {
    pub(super) name: &'static str,
    /// The growth that is no leak. A leader has more descriptors and threads than a follower.
    growth_max: f64,
    /// More than this ends the run, before a fast leak exhausts the machine.
    limit: f64,
}

pub(super) const RESOURCES: [Resource; 4] = [
    Resource {
        name: "memory (MiB)",
        growth_max: 16.0,
        limit: 1024.0,
    },
    Resource {
        name: "descriptors",
        growth_max: 16.0,
        limit: 1000.0,
    },
    Resource {
        name: "threads",
        growth_max: 12.0,
        limit: 1000.0,
    },
    Resource {
        name: "disk (MiB)",
        growth_max: 4.0,
        limit: 1024.0,
    },
];

/// One value for each of [`RESOURCES`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage(pub(super) [f64; 4]);

impl Usage {
    pub(super) fn of(member: &Member) -> Result<Usage, Failure> {
        member
            .pid()
            .and_then(|pid| Usage::measure(pid, &member.data_dir()))
            .ok_or_else(|| Failure(format!("server {} has exited", member.id)))
    }

    /// `None` if the process has exited.
    pub(super) fn measure(pid: u32, data_dir: &Path) -> Option<Usage> {
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let field = |name: &str| -> Option<f64> {
            let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
            rest.split_whitespace().next()?.parse().ok()
        };

        // Leaked memory is the first to be swapped out.
        let memory_kib = field("VmRSS:")? + field("VmSwap:").unwrap_or(0.0);
        Some(Usage([
            memory_kib / 1024.0,
            descriptors as f64,
            field("Threads:")?,
            disk_bytes(data_dir) as f64 / f64::from(1 << 20),
        ]))
    }

    pub(super) fn check_limits(&self, server: u8) -> Result<(), Failure> {
        for (Resource { name, limit, .. }, value) in RESOURCES.iter().zip(self.0) {
            expect(
                value <= *limit,
                format_args!("server {server}: {name} {value:.0}, above the limit of {limit}"),
            )?;
        }
        Ok(())
    }
}

impl std::fmt::Display for Usage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [memory, descriptors, threads, disk] = self.0;
        write!(
            f,
            "{memory:.1} MiB, {descriptors} descriptors, {threads} threads, {disk:.1} MiB on disk"
        )
    }
}

/// Leaves out files that are purged meanwhile.
fn disk_bytes(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else {
        return 0;
    };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

/// Compares the lowest use in the second and in the last quarter of the rounds. The first quarter
/// is the warm-up, and a leak raises the lowest value, whereas a peak does not.
pub(super) fn check_growth(rounds: &[Usage]) -> Result<String, Failure> {
    let quarter = rounds.len() / 4;
    if quarter == 0 {
        return Ok("leaks not checked, which takes four rounds".into());
    }

    let mut changes = Vec::new();
    let mut leaks = Vec::new();
    for (n, resource) in RESOURCES.iter().enumerate() {
        let lowest = |some: &[Usage]| some.iter().map(|usage| usage.0[n]).fold(f64::MAX, f64::min);
        let early = lowest(&rounds[quarter..2 * quarter]);
        let late = lowest(&rounds[rounds.len() - quarter..]);

        let change = format!("{} from {early:.0} to {late:.0}", resource.name);
        if late - early > resource.growth_max {
            leaks.push(change.clone());
        }
        changes.push(change);
    }

    expect(
        leaks.is_empty(),
        format_args!("server {SURVIVOR} leaks: {}", leaks.join(", ")),
    )?;
    Ok(format!("server {SURVIVOR}: {}", changes.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(resource: usize, value: u32) -> Usage {
        let mut usage = Usage([20.0; 4]);
        usage.0[resource] = value.into();
        usage
    }

    #[test]
    fn steady_growth_of_any_resource_is_a_leak() {
        for (n, resource) in RESOURCES.iter().enumerate() {
            let rounds: Vec<Usage> = (0..60).map(|round| usage(n, round)).collect();
            let failure = check_growth(&rounds).unwrap_err();
            assert_eq!(
                failure.0,
                format!("server 5 leaks: {} from 15 to 45", resource.name)
            );
        }
    }

    #[test]
    fn warm_up_and_peaks_are_no_leak() {
        let rounds = [5, 30, 60, 61, 200, 60, 62, 300].map(|value| usage(0, value));
        assert!(check_growth(&rounds).unwrap().contains("from 60 to 62"));
    }

    #[test]
    fn a_short_run_reports_that_leaks_were_not_checked() {
        assert!(
            check_growth(&[usage(0, 1); 3])
                .unwrap()
                .contains("not checked")
        );
    }

    #[test]
    fn every_resource_has_a_limit() {
        for n in 0..RESOURCES.len() {
            assert!(usage(n, 900).check_limits(1).is_ok());
            assert!(usage(n, 1100).check_limits(1).is_err());
        }
    }
}
