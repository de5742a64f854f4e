//! The sequence counters of a subtree, which a copy must preserve.

use oxkeeper_client::Stat;
use std::collections::BTreeMap;

/// About 1 GB of transaction log. Larger numbers in names are more likely to be timestamps.
pub const STEPS_MAX: u32 = 10_000_000;
const DIGITS: usize = 10;

/// The number of a node's next sequential child. Clients see a `cversion` that counts deletions
/// too.
pub fn counter(stat: &Stat) -> u32 {
    stat.cversion.wrapping_add(stat.num_children) as u32 / 2
}

/// What is known about the counters in a subtree, by path below its root.
#[derive(Default)]
pub struct Counters(BTreeMap<String, Counter>);

#[derive(Default)]
struct Counter {
    /// The counter at the source.
    source: Option<u32>,
    children: u32,
    /// Of `children`, those that the target lacked.
    created: u32,
    /// One above the highest plausible number in a child's name.
    named: u32,
    has_sequential_child: bool,
}

impl Counter {
    fn implied(&self) -> u32 {
        self.children.max(self.named)
    }
}

/// A counter that creating the node's children does not reach.
pub struct Wanted<'a> {
    pub path: &'a str,
    pub counter: u32,
    /// Children that this copy creates.
    pub created: u32,
}

impl Counters {
    /// Adds a node, after its parent.
    pub fn add(&mut self, path: &str, source: Option<u32>) {
        if source.is_some_and(|counter| counter > 0) {
            self.0.entry(path.into()).or_default().source = source;
        }

        let Some((parent, name)) = path.rsplit_once('/') else {
            return;
        };
        let parent = self.0.entry(parent.into()).or_default();
        parent.children += 1;
        if let Some(number) = number(name) {
            parent.has_sequential_child |= parent.source.is_some_and(|counter| number < counter);
            if number < STEPS_MAX {
                parent.named = parent.named.max(number + 1);
            }
        }
    }

    /// Notes that the target lacked a node that was added.
    pub fn note_created(&mut self, path: &str) {
        if let Some(parent) = path
            .rsplit_once('/')
            .and_then(|(parent, _)| self.0.get_mut(parent))
        {
            parent.created += 1;
        }
    }

    /// The counters that an export must list, because its nodes imply others.
    pub fn listed(&self) -> BTreeMap<&str, u32> {
        let listed =
            |counter: &Counter| counter.source.filter(|source| *source != counter.implied());
        self.0
            .iter()
            .filter_map(|(path, counter)| Some((path.as_str(), listed(counter)?)))
            .collect()
    }

    /// A restore must keep all counters, and a copy those whose sequential children it takes along.
    pub fn wanted(&self, is_restore: bool) -> impl Iterator<Item = Wanted<'_>> {
        self.0
            .iter()
            .filter(move |(_, node)| is_restore || node.has_sequential_child)
            .filter_map(|(path, node)| {
                let counter = node.source.unwrap_or(node.implied());
                (counter > node.children).then_some(Wanted {
                    path,
                    counter,
                    created: node.created,
                })
            })
    }
}

fn number(name: &str) -> Option<u32> {
    let digits = name.get(name.len().checked_sub(DIGITS)?..)?;
    digits
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| digits.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(source: Option<u32>, names: &[&str]) -> Counters {
        let mut counters = Counters::default();
        counters.add("", source);
        names
            .iter()
            .for_each(|name| counters.add(&format!("/{name}"), Some(0)));
        counters
    }

    #[test]
    fn the_counter_follows_from_the_stat() {
        for (created, children) in [(0, 0), (7, 2), (i32::MAX, 1), (i32::MAX, 0)] {
            let cversion = created.wrapping_mul(2).wrapping_sub(children);
            assert_eq!(
                counter(&Stat {
                    cversion,
                    num_children: children,
                    ..Stat::default()
                }),
                created as u32
            );
        }
    }

    #[test]
    fn counters_come_from_the_source_or_else_from_plausible_names() {
        for (source, names, listed, restored, copied) in [
            (Some(2), &["a", "n0000000001"][..], None, None, None),
            (
                Some(8),
                &["n0000000006", "n0000000007"],
                None,
                Some(8),
                Some(8),
            ),
            (Some(9), &["n0000000006"], Some(9), Some(9), Some(9)),
            (Some(9), &[], Some(9), Some(9), None),
            (Some(1), &["id-0000500000"], Some(1), None, None),
            (
                Some(50_000_001),
                &["n0050000000"],
                Some(50_000_001),
                Some(50_000_001),
                Some(50_000_001),
            ),
            (
                None,
                &["0000000006", "é123456789", "+000000009"],
                None,
                Some(7),
                None,
            ),
            (None, &["at-1798182149", "9999999999"], None, None, None),
        ] {
            let counters = queue(source, names);
            let wanted = |is_restore| {
                counters
                    .wanted(is_restore)
                    .next()
                    .map(|wanted| wanted.counter)
            };
            let found = (
                counters.listed().get("").copied(),
                wanted(true),
                wanted(false),
            );
            assert_eq!(found, (listed, restored, copied), "{names:?}");
        }
    }
}
