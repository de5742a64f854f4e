//! Protects a server from a tool that loads a second tree in the same container.

use std::path::Path;
use std::time::Duration;
use std::{fs, process, thread};

/// Inside a container, this is its own cgroup.
const CGROUP: &str = "/sys/fs/cgroup";
const INTERVAL: Duration = Duration::from_millis(2);

/// Makes this process end first when memory runs out. Linux would otherwise kill the largest, which
/// is the server.
pub(crate) fn prefer_as_victim() {
    // Other systems have no such file, and a sandbox may deny it.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");

    let cgroup = Path::new(CGROUP);
    if is_near_group_kill(cgroup).is_none() {
        return;
    }

    let _ = thread::Builder::new().spawn(|| {
        while is_near_group_kill(cgroup) != Some(true) {
            thread::sleep(INTERVAL);
        }

        eprintln!(
            "error: this container is about to run out of memory, which would kill all its \
             processes. Raise its limit, or run the command outside it"
        );
        process::exit(3);
    });
}

/// `None` unless the cgroup has a limit at which the kernel kills all its processes.
fn is_near_group_kill(cgroup: &Path) -> Option<bool> {
    let read = |name| fs::read_to_string(cgroup.join(name)).ok();
    if read("memory.oom.group")?.trim() != "1" {
        return None;
    }

    let limit: u64 = read("memory.max")?.trim().parse().ok()?;
    let used: u64 = read("memory.stat")?
        .lines()
        .find_map(|line| line.strip_prefix("anon "))?
        .parse()
        .ok()?;
    Some(used >= limit / 10 * 9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_anonymous_memory_near_a_group_limit_stops_the_tool() {
        let cgroup = tempfile::tempdir().unwrap();
        let write =
            |name, text: &str| fs::write(cgroup.path().join(name), format!("{text}\n")).unwrap();

        for (group, limit, anonymous, expected) in [
            ("1", "100", 90, Some(true)),
            ("1", "100", 89, Some(false)),
            ("0", "100", 90, None),
            ("1", "max", 90, None),
        ] {
            write("memory.oom.group", group);
            write("memory.max", limit);
            write(
                "memory.stat",
                &format!("anon {anonymous}\nfile 10\nanon_thp 0"),
            );
            assert_eq!(is_near_group_kill(cgroup.path()), expected);
        }
    }
}
