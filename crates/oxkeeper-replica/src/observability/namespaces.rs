//! Bytes read and written per top-level node (ZooKeeper's `DataTree.updateReadStat` and
//! `updateWriteStat`).
//!
//! Each thread that serves requests keeps its own statistics, and the I/O layer merges them.

use crate::observability::distribution::Distribution;
use hashbrown::HashMap;
use oxkeeper_proto::txn::Txn;
use oxkeeper_tree::Applied;
use oxkeeper_types::limits::NAMESPACES_MAX;
use oxkeeper_types::path;

/// ZooKeeper adds this to each read for the accompanying stat.
const STAT_BYTES: usize = 68;

/// Longer names get no metrics, because a name stays in memory after its node is deleted.
const NAME_BYTES_MAX: usize = 1024;

/// Statistics of one namespace: the number of operations and their total, minimum and maximum size
/// in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NamespaceFigures {
    pub count: u64,
    pub sum: u64,
    pub min: u64,
    pub max: u64,
}

impl NamespaceFigures {
    const NONE: NamespaceFigures = NamespaceFigures {
        count: 0,
        sum: 0,
        min: u64::MAX,
        max: 0,
    };

    fn add(&mut self, value: u64) {
        self.merge(&NamespaceFigures {
            count: 1,
            sum: value,
            min: value,
            max: value,
        });
    }

    pub fn merge(&mut self, other: &NamespaceFigures) {
        self.count += other.count;
        self.sum = self.sum.wrapping_add(other.sum);
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }
}

/// Statistics for at most [`NAMESPACES_MAX`] namespaces. Further namespaces are not counted.
#[derive(Clone, Debug, Default)]
pub struct Namespaces {
    stats: HashMap<Box<str>, (NamespaceFigures, Distribution), foldhash::fast::FixedState>,
}

impl Namespaces {
    /// Records a read that returned `bytes` of data or child names.
    pub fn read(&mut self, path: &str, bytes: usize) {
        self.add(path, bytes + STAT_BYTES);
    }

    /// Records the creates, deletes and data changes of an applied transaction.
    pub fn wrote(&mut self, txn: &Txn, applied: &Applied) {
        match txn {
            Txn::Create { path, data, .. }
            | Txn::CreateContainer { path, data, .. }
            | Txn::CreateTtl { path, data, .. }
            | Txn::SetData { path, data, .. } => {
                self.add(path, data.as_ref().map_or(0, |d| d.len()))
            }
            Txn::Delete { path, .. } => self.add(path, 0),
            // A failed multi has no effect.
            Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error { .. })) => {}
            Txn::Multi(parts) => parts
                .iter()
                .zip(&applied.multi)
                .for_each(|(part, done)| self.wrote(part, done)),
            Txn::CloseSession { .. } => applied
                .deleted_ephemerals
                .iter()
                .for_each(|path| self.add(path, 0)),
            Txn::SetAcl { .. }
            | Txn::Check { .. }
            | Txn::CreateSession { .. }
            | Txn::Error { .. } => {}
        }
    }

    /// The size includes the path. The root belongs to no namespace.
    fn add(&mut self, path: &str, bytes: usize) {
        let Some(namespace) = path::top_namespace(path) else {
            return;
        };

        let value = (path::utf16_length(path) + bytes) as u64;
        if let Some((stats, sizes)) = self.stats.get_mut(namespace) {
            sizes.add(value);
            stats.add(value);
        } else if self.stats.len() < NAMESPACES_MAX && namespace.len() <= NAME_BYTES_MAX {
            let mut stats = NamespaceFigures::NONE;
            let mut sizes = Distribution::default();
            sizes.add(value);
            stats.add(value);
            self.stats.insert(namespace.into(), (stats, sizes));
        }
    }

    /// In no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &NamespaceFigures)> {
        self.stats.iter().map(|(name, (stats, _))| (&**name, stats))
    }

    /// The distribution of sizes in one namespace.
    pub fn sizes(&self, namespace: &str) -> Option<&Distribution> {
        self.stats.get(namespace).map(|(_, sizes)| sizes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_counts_path_data_and_stat_under_its_namespace() {
        let mut all = Namespaces::default();
        all.read("/a/b", 10);
        all.read("/a", 0);
        all.read("/", 5);
        all.read(&format!("/{}", "n".repeat(NAME_BYTES_MAX + 1)), 5);

        assert_eq!(
            all.iter().collect::<Vec<_>>(),
            [(
                "a",
                &NamespaceFigures {
                    count: 2,
                    sum: 82 + 70,
                    min: 70,
                    max: 82
                }
            )]
        );
    }

    #[test]
    fn namespace_count_is_bounded() {
        let mut all = Namespaces::default();
        (0..NAMESPACES_MAX + 5).for_each(|n| all.read(&format!("/{n}"), 0));
        assert_eq!(all.iter().count(), NAMESPACES_MAX);
        all.read("/0", 0);
        assert_eq!(
            all.iter().map(|(_, stats)| stats.count).sum::<u64>(),
            NAMESPACES_MAX as u64 + 1
        );
    }
}
