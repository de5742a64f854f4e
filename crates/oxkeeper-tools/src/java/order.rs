//! The iteration order of `java.util.HashMap`, in which ZooKeeper's tools print children and
//! sessions.
//!
//! The table doubles when it is three quarters full, and each bucket keeps insertion order. If 9 or
//! more keys share a bucket in a table of 64 or more, Java turns the bucket into a tree and their
//! order may differ from ours. That is very unlikely by chance.

/// From this table size on, an overfull bucket becomes a tree; below it, the table grows instead.
const TREES_FROM: usize = 64;

/// The most entries in a bucket before either happens.
const CHAIN_MAX: usize = 8;

/// The hash of a `String`.
pub fn hash_of_text(text: &str) -> u32 {
    spread(text.encode_utf16().fold(0u32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    }))
}

/// The hash of a `Long`.
pub fn hash_of_long(number: i64) -> u32 {
    spread((number ^ ((number as u64) >> 32) as i64) as u32)
}

fn spread(hash: u32) -> u32 {
    hash ^ (hash >> 16)
}

/// The indexes of `hashes` in iteration order, if they are inserted in order into a table that
/// starts with `slots` buckets.
pub fn iteration(hashes: &[u32], slots: usize) -> Vec<usize> {
    let mut slots = slots;
    let slot = |hash: u32, slots: usize| hash as usize & (slots - 1);
    for (before, hash) in hashes.iter().enumerate() {
        if slots < TREES_FROM {
            let chain = hashes[..before]
                .iter()
                .filter(|other| slot(**other, slots) == slot(*hash, slots))
                .count();
            if chain >= CHAIN_MAX {
                slots *= 2;
            }
        }
        if before + 1 > slots * 3 / 4 {
            slots *= 2;
        }
    }

    let mut order: Vec<usize> = (0..hashes.len()).collect();
    order.sort_by_key(|at| slot(hashes[*at], slots));
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected order is what ZooKeeper's tool printed for these children.
    #[test]
    fn iteration_order_matches_java() {
        let names = ["zookeeper", "t", "later", "m", "a", "kept", "secret"];
        let hashes: Vec<u32> = names.iter().map(|name| hash_of_text(name)).collect();
        let order: Vec<&str> = iteration(&hashes, 8)
            .into_iter()
            .map(|at| names[at])
            .collect();
        assert_eq!(
            order,
            ["a", "later", "zookeeper", "t", "secret", "kept", "m"]
        );
        assert_eq!(hash_of_text("hello"), 99_162_322 ^ (99_162_322 >> 16));
    }
}
