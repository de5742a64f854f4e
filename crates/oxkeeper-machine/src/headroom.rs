//! Measures how much memory a tool may take without harming a server in the same cgroup or on the
//! same host.

use crate::cgroup::{self, Cgroup, ReadFile, number, read_lossy};
use std::fs;
use std::path::Path;

/// What a tool leaves for the page cache, which holds the server's code and its log writes. With
/// less, the server stalls long before the kernel kills anything.
fn reserve(limit_bytes: u64) -> u64 {
    (limit_bytes / 16).clamp(8 << 20, 256 << 20)
}

/// The limits that apply to this process: those of its cgroups and their ancestors, and the host's.
pub struct Headroom(Vec<Cgroup>);

impl Headroom {
    pub fn find() -> Headroom {
        Headroom(Cgroup::of_process(&cgroup::mounts(), &read_file))
    }

    /// What is left under the tightest limit now. `None` if none can be read.
    pub fn bytes(&self) -> Option<u64> {
        self.bytes_with(&read_file)
    }

    fn bytes_with(&self, read: ReadFile) -> Option<u64> {
        let of_cgroup = |cgroup: &Cgroup| {
            let (limit, usage) = cgroup.limit_and_usage(read)?;
            Some(limit.saturating_sub(usage + reserve(limit)))
        };
        self.0
            .iter()
            .filter_map(of_cgroup)
            .chain(of_host(read))
            .min()
    }
}

fn read_file(path: &Path) -> Option<String> {
    read_lossy(path).ok()
}

fn of_host(read: ReadFile) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let total = number(&text, "MemTotal:")? << 10;
    let available = number(&text, "MemAvailable:")? << 10;
    Some(available.saturating_sub(reserve(total)))
}

/// The anonymous memory of this process that is resident. `None` on other systems than Linux.
pub fn own_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    Some(number(&status, "RssAnon:")? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "46 36 0:42 / /cgroups rw - cgroup2 cgroup2 rw\n\
                          40 36 0:36 /pod/zk /cgroups/memory rw - cgroup cgroup rw,memory";

    /// Numbers that end with `M` in the files are MiB, and so is the result.
    fn headroom(own: &str, files: &[(&str, &str)]) -> Option<u64> {
        let in_bytes = |word: &str| match word.strip_suffix('M') {
            Some(mib) => (mib.parse::<u64>().unwrap() << 20).to_string(),
            None => word.to_owned(),
        };

        let files = [files, &[("/proc/self/cgroup", own)]].concat();
        let read = |path: &Path| {
            let (_, text) = files
                .iter()
                .find(|(name, _)| Path::new("/cgroups").join(name) == path)?;
            let lines = text
                .lines()
                .map(|line| Vec::from_iter(line.split(' ').map(in_bytes)).join(" ") + "\n");
            Some(String::from_iter(lines))
        };
        Headroom(Cgroup::of_process(MOUNTS, &read))
            .bytes_with(&read)
            .map(|bytes| bytes >> 20)
    }

    #[test]
    fn sockets_count_and_the_page_cache_does_not() {
        let stat = "anon 90M\nfile 20M\nsock 10M\nanon_thp 50M";
        let files = [("memory.max", "128M"), ("memory.stat", stat)];
        assert_eq!(headroom("0::/", &files), Some(128 - 90 - 10 - 8));
    }

    #[test]
    fn the_tightest_limit_applies() {
        let files = [
            ("pod/zk/memory.max", "max"),
            ("pod/zk/memory.high", "1600M"),
            ("pod/zk/memory.stat", "anon 100M"),
            ("pod/memory.max", "3200M"),
            ("pod/memory.stat", "anon 2000M"),
        ];
        assert_eq!(headroom("0::/pod/zk", &files[..3]), Some(1400));
        assert_eq!(headroom("0::/pod/zk", &files), Some(1000));
        assert_eq!(headroom("0::/other", &files), None);

        let host = (
            "/proc/meminfo",
            "MemTotal:   8388608 kB\nMemAvailable:  524288 kB",
        );
        assert_eq!(
            headroom("0::/pod/zk", &[&files[..], &[host]].concat()),
            Some(256)
        );
    }

    #[test]
    fn version_1_shows_the_limit_of_a_hidden_ancestor() {
        let stat = "total_rss 80M\nhierarchical_memory_limit 96M";
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/memory.stat", stat),
        ];
        assert_eq!(headroom("4:memory:/pod/zk", &files), Some(96 - 80 - 8));
        assert_eq!(headroom("4:memory:/pod/zk/tool", &files), Some(96 - 80 - 8));
    }

    #[test]
    fn version_1_is_read_at_the_root_of_a_container() {
        let files = [
            ("memory/memory.limit_in_bytes", "128M"),
            ("memory/memory.stat", "rss 1M\ntotal_rss 125M"),
        ];
        assert_eq!(headroom("4:memory:/docker/1\n0::/", &files), Some(0));
    }
}
