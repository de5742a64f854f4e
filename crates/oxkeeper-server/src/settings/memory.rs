//! Finds the memory limit: `memoryLimitInMb`, else the lowest limit of the process's cgroups, else
//! the host's memory.

use crate::shared::memory::MemoryLimit;
use oxkeeper_config::Configuration;
use oxkeeper_machine::internal::cgroup::{self, Cgroup, ReadFile, read_lossy};
use rustix::io::Errno;
use std::cell::Cell;
use std::io;
use std::path::Path;

impl MemoryLimit {
    /// `None` if the key turns it off, or the system reports none.
    pub fn from_configuration(config: &Configuration) -> Option<MemoryLimit> {
        match config.budgets.memory_bytes {
            Some(0) => None,
            Some(bytes) => Some(MemoryLimit {
                bytes,
                source: "memoryLimitInMb",
            }),
            None => MemoryLimit::of_system(),
        }
    }

    /// What Linux allows this process.
    pub fn of_system() -> Option<MemoryLimit> {
        SystemLimit::find().read()
    }
}

/// Reads the system's limit, which changes when a container is resized.
pub(crate) struct SystemLimit {
    mounts: String,
}

impl SystemLimit {
    pub(crate) fn find() -> SystemLimit {
        SystemLimit {
            mounts: cgroup::mounts(),
        }
    }

    /// Also `None` while descriptors or memory are short, which must not look as if a limit had
    /// been removed.
    pub(crate) fn read(&self) -> Option<MemoryLimit> {
        let is_incomplete = Cell::new(false);
        let note = |error: io::Error| {
            if matches!(
                Errno::from_io_error(&error),
                Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
            ) {
                is_incomplete.set(true);
            }
        };

        let limit = detect(&self.mounts, &|path| read_lossy(path).map_err(note).ok());
        limit.filter(|_| !is_incomplete.get())
    }
}

fn detect(mounts: &str, read: ReadFile) -> Option<MemoryLimit> {
    let meminfo = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let host = cgroup::number(&meminfo, "MemTotal:").map(|kib| (kib << 10, "the host"));
    let cgroups = Cgroup::of_process(mounts, read)
        .into_iter()
        .filter_map(|cgroup| Some((cgroup.limit(read)?, "the cgroup")));

    let (bytes, source) = host
        .into_iter()
        .chain(cgroups)
        .min_by_key(|(bytes, _)| *bytes)?;
    Some(MemoryLimit { bytes, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str =
        "40 36 0:36 /docker/1 /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory";

    const V2: &str = "46 36 0:42 / /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw";

    fn limit(mounts: &str, groups: &str, files: &[(&str, &str)]) -> (u64, &'static str) {
        let proc = [("/proc/meminfo", "MemTotal:   4000 kB\n")];
        let all = [&proc[..], &[("/proc/self/cgroup", groups)], files].concat();
        let read = |path: &Path| {
            all.iter()
                .find(|(name, _)| path == Path::new(name))
                .map(|(_, text)| text.to_string())
        };
        detect(mounts, &read)
            .map(|limit| (limit.bytes, limit.source))
            .unwrap()
    }

    #[test]
    fn the_lowest_limit_of_any_ancestor_applies() {
        let files = [
            ("/sys/fs/cgroup/pod/zk/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "2000\n"),
        ];
        assert_eq!(limit(V2, "0::/pod/zk\n", &files), (2000, "the cgroup"));
        assert_eq!(
            limit(V2, "0::/\n", &[("/sys/fs/cgroup/memory.high", "3000\n")]),
            (3000, "the cgroup")
        );
        assert_eq!(limit(V2, "0::/other\n", &files), (4_096_000, "the host"));
    }

    #[test]
    fn version_1_is_read_at_the_root_of_a_container() {
        let groups = "5:cpu:/x\n4:memory:/docker/1\n0::/\n";
        let file = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        assert_eq!(limit(V1, groups, &[(file, "1000\n")]), (1000, "the cgroup"));
        assert_eq!(
            limit(V1, groups, &[(file, "9223372036854771712\n")]),
            (4_096_000, "the host")
        );
        assert_eq!(detect("", &|_| None), None);
    }

    #[test]
    fn version_1_reports_the_limit_of_a_hidden_parent() {
        let files = [
            (
                "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
            (
                "/sys/fs/cgroup/memory/memory.stat",
                "rss 7\nhierarchical_memory_limit 5000\nhierarchical_memsw_limit 9000\n",
            ),
        ];
        assert_eq!(
            limit(V1, "4:memory:/docker/1\n", &files),
            (5000, "the cgroup")
        );
    }
}
