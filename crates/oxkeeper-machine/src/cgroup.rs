//! Finds the cgroups that limit this process's memory, and reads their limits.

use std::io;
use std::path::{Path, PathBuf};

/// A sandbox can provide the usual directories without a cgroup file system.
const USUAL_MOUNTS: [(&str, &str); 2] = [
    ("/sys/fs/cgroup", "cgroup2 none rw"),
    ("/sys/fs/cgroup/memory", "cgroup none memory"),
];

/// In version 1, the lowest limit of a cgroup and its ancestors, including hidden ones.
const INHERITED_LIMIT: &str = "hierarchical_memory_limit";

/// Returns the text of a file.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// A path in `mountinfo` need not be UTF-8.
pub fn read_lossy(path: &Path) -> io::Result<String> {
    std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// The cgroup lines of `mountinfo`, which can be long, and the usual mounts that it lacks.
pub fn mounts() -> String {
    let all = read_lossy(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let mut mounts: String = all
        .split_inclusive('\n')
        .filter(|line| line.contains(" - cgroup"))
        .collect();

    for (point, kind) in USUAL_MOUNTS {
        if !mounts.contains(&format!(" {point} ")) {
            mounts += &format!("0 0 0:0 / {point} rw - {kind}\n");
        }
    }
    mounts
}

/// The second word of the line whose first word is `key`.
pub fn number(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| *word == key)?;
        words.next()?.parse().ok()
    })
}

pub struct Cgroup {
    dir: PathBuf,
    is_v2: bool,
    is_ancestor: bool,
}

impl Cgroup {
    /// The process's own cgroups, and those of their ancestors that are mounted.
    pub fn of_process(mounts: &str, read: ReadFile) -> Vec<Cgroup> {
        let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
        mounts
            .lines()
            .filter_map(|mount| in_hierarchy(mount, &groups))
            .flatten()
            .collect()
    }

    /// Without a limit, version 2 gives `None`, and version 1 a number above any host's memory.
    pub fn limit(&self, read: ReadFile) -> Option<u64> {
        // The statistics of an ancestor are slow to gather, and show no further limit.
        let stat = (!self.is_v2 && !self.is_ancestor).then(|| self.stat(read));
        let inherited = stat.and_then(|stat| number(&stat?, INHERITED_LIMIT));
        self.own_limit(read).into_iter().chain(inherited).min()
    }

    /// The limit, and the bytes that the kernel cannot reclaim without swap.
    pub(crate) fn limit_and_usage(&self, read: ReadFile) -> Option<(u64, u64)> {
        let own = self.own_limit(read)?;
        let stat = self.stat(read)?;
        let keys = if self.is_v2 {
            "anon shmem sock kernel_stack pagetables slab_unreclaimable"
        } else {
            "total_rss total_shmem"
        };

        let usage = keys.split(' ').filter_map(|key| number(&stat, key)).sum();
        Some((
            number(&stat, INHERITED_LIMIT).unwrap_or(own).min(own),
            usage,
        ))
    }

    fn own_limit(&self, read: ReadFile) -> Option<u64> {
        let value = |name| read(&self.dir.join(name))?.trim().parse().ok();
        if self.is_v2 {
            // The kernel throttles a process at `memory.high`.
            ["memory.max", "memory.high"]
                .into_iter()
                .filter_map(value)
                .min()
        } else {
            value("memory.limit_in_bytes")
        }
    }

    fn stat(&self, read: ReadFile) -> Option<String> {
        read(&self.dir.join("memory.stat"))
    }
}

/// `None` unless this line of `mountinfo` is a hierarchy with memory.
fn in_hierarchy(mount: &str, groups: &str) -> Option<Vec<Cgroup>> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (paths, kind) = mount.split_once(" - ")?;
    let is_v2 = match Vec::from_iter(kind.split(' '))[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options] if has_memory(options) => false,
        _ => return None,
    };

    let group = groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let is_mounted_here = if is_v2 {
            controllers.is_empty()
        } else {
            has_memory(controllers)
        };
        is_mounted_here.then_some(path)
    });

    let mut fields = paths
        .split(' ')
        .skip(3)
        .map(|field| field.replace("\\040", " ").replace("\\134", "\\"));
    let root = fields.next()?;
    let point = PathBuf::from(fields.next()?);
    // A container may see only its own part of the hierarchy.
    let below = Path::new(group.unwrap_or("/"))
        .strip_prefix(root)
        .unwrap_or(Path::new(""));
    let cgroup = |dir: &Path| Cgroup {
        dir: point.join(dir),
        is_v2,
        is_ancestor: dir != below,
    };
    Some(below.ancestors().map(cgroup).collect())
}
