//! Finds the memory limit: `memoryLimitInMb`, else the lowest limit of the process's cgroups, else the host's memory.

use crate::shared::memory::MemoryLimit;
use oxkeeper_config::ServerConfig;
use std::path::{Path, PathBuf};

type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

impl MemoryLimit {
    /// `None` if the key turns it off, or the system reports none.
    pub fn of(config: &ServerConfig) -> Option<MemoryLimit> {
        match config.budgets.memory_bytes {
            Some(0) => None,
            Some(bytes) => Some(MemoryLimit { bytes, source: "memoryLimitInMb" }),
            None => MemoryLimit::of_system(),
        }
    }

    /// What Linux allows this process.
    pub fn of_system() -> Option<MemoryLimit> {
        detect(&|path| std::fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }
}

fn detect(read: Read) -> Option<MemoryLimit> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let (meminfo, groups, mounts) = (text("/proc/meminfo"), text("/proc/self/cgroup"), text("/proc/self/mountinfo"));
    let host_kib = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next());
    let host = host_kib.and_then(|kib| kib.parse::<u64>().ok()).map(|kib| (kib << 10, "the host"));
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &groups)).flatten();
    // Without a limit, version 2 has `max`, and version 1 a number above any host's memory.
    let cgroups = files.filter_map(|file| Some((read(&file)?.trim().parse().ok()?, "the cgroup")));
    let (bytes, source) = host.into_iter().chain(cgroups).min_by_key(|(bytes, _)| *bytes)?;
    Some(MemoryLimit { bytes, source })
}

/// The limits of the process's cgroup and of its ancestors, if this line of `mountinfo` is a hierarchy with memory.
fn limit_files(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (paths, kind) = mount.split_once(" - ")?;
    // The kernel throttles a process at `memory.high`.
    let (files, is_v2): (&[&str], _) = match Vec::from_iter(kind.split(' '))[..] {
        ["cgroup2", ..] => (&["memory.max", "memory.high"], true),
        ["cgroup", _, options] if has_memory(options) => (&["memory.limit_in_bytes"], false),
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        (if is_v2 { controllers.is_empty() } else { has_memory(controllers) }).then_some(path)
    })?;
    let mut fields = paths.split(' ').skip(3).map(|field| field.replace("\\040", " ").replace("\\134", "\\"));
    let (root, point) = (fields.next()?, PathBuf::from(fields.next()?));
    // A container may see only its own part of the hierarchy.
    let below = Path::new(group).strip_prefix(root).unwrap_or(Path::new(""));
    let dirs = below.ancestors().map(|dir| point.join(dir));
    Some(dirs.flat_map(|dir| files.iter().map(move |file| dir.join(file))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "40 36 0:36 /docker/1 /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory";
    const V2: &str = "46 36 0:42 / /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw";

    fn limit(mounts: &str, groups: &str, files: &[(&str, &str)]) -> (u64, &'static str) {
        let proc = [("/proc/meminfo", "MemTotal:   4000 kB\n"), ("/proc/self/mountinfo", mounts)];
        let all = [&proc[..], &[("/proc/self/cgroup", groups)], files].concat();
        let read = |path: &Path| all.iter().find(|(name, _)| path == Path::new(name)).map(|(_, text)| text.to_string());
        detect(&read).map(|limit| (limit.bytes, limit.source)).unwrap()
    }

    #[test]
    fn the_lowest_limit_of_any_ancestor_applies() {
        let files = [("/sys/fs/cgroup/pod/zk/memory.max", "max\n"), ("/sys/fs/cgroup/pod/memory.max", "2000\n")];
        assert_eq!(limit(V2, "0::/pod/zk\n", &files), (2000, "the cgroup"));
        assert_eq!(limit(V2, "0::/\n", &[("/sys/fs/cgroup/memory.high", "3000\n")]), (3000, "the cgroup"));
        assert_eq!(limit(V2, "0::/other\n", &files), (4_096_000, "the host"));
    }

    #[test]
    fn version_1_is_read_at_the_root_of_a_container() {
        let (groups, file) = ("5:cpu:/x\n4:memory:/docker/1\n0::/\n", "/sys/fs/cgroup/memory/memory.limit_in_bytes");
        assert_eq!(limit(V1, groups, &[(file, "1000\n")]), (1000, "the cgroup"));
        assert_eq!(limit(V1, groups, &[(file, "9223372036854771712\n")]), (4_096_000, "the host"));
        assert_eq!(detect(&|_| None), None);
    }
}
