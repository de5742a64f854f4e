//! Orders a lock's contenders by the names of the child nodes. Does no I/O.
//!
//! Curator's names are `_c_<uuid>-lock-0000000007`, without the prefix in older versions. Go's
//! UUIDs have no dashes, and kazoo's names are `<hex>__lock__0000000007`. All end in the parent's
//! sequence number, which alone defines the order.

/// Digits at the end of a sequential node's name.
const DIGITS: usize = 10;

/// A child with a sequence number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contender {
    pub name: String,
    pub sequence: i32,
}

/// The sequence number at the end of a name, if any. It has ten characters and is negative once the
/// counter has passed 2,147,483,647. A dash before the digits is a sign only if it follows another
/// separator.
pub(crate) fn sequence(name: &str) -> Option<i32> {
    let digits = name.bytes().rev().take_while(u8::is_ascii_digit).count();
    let before = &name[..name.len() - digits];
    let is_negative = digits >= DIGITS - 1 && (before.ends_with("--") || before.ends_with("_-"));
    if is_negative {
        return name[before.len() - 1..].parse().ok();
    }

    name[name.len() - digits.min(DIGITS)..]
        .parse()
        .ok()
        .filter(|_| digits >= DIGITS)
}

/// The contenders in order, ignoring children without a sequence number. Numbers that have wrapped
/// sort last, provided that they are less than half the range apart.
pub(crate) fn in_order(children: Vec<String>) -> Vec<Contender> {
    let contender = |name: String| sequence(&name).map(|sequence| Contender { name, sequence });
    let mut contenders: Vec<Contender> = children.into_iter().filter_map(contender).collect();

    let base = contenders.first().map_or(0, |any| any.sequence);
    contenders.sort_by(|a, b| {
        (a.sequence.wrapping_sub(base), &a.name).cmp(&(b.sequence.wrapping_sub(base), &b.name))
    });
    contenders
}

/// Marks a reader in Curator's `InterProcessReadWriteLock`.
pub(crate) const READ: &str = "__READ__";

/// Marks a writer, and has the same length.
pub(crate) const WRITE: &str = "__WRIT__";

/// Marks a reader in kazoo.
const KAZOO_READ_MARKER: &str = "__rlock__";

/// Which contenders hold the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// The first `n` contenders. With more than one, see
    /// [`Machine::watches_children`](crate::core::Machine::watches_children).
    First(usize),
    /// Every contender with no writer ahead of it.
    NoWriterBefore,
}

impl Rule {
    /// The index of a contender that blocks the one at `at`, or `None` if that one may proceed.
    pub fn who_goes_first(self, line: &[Contender], at: usize) -> Option<usize> {
        match self {
            Rule::First(count) => at.checked_sub(count),
            Rule::NoWriterBefore => line[..at].iter().rposition(|contender| {
                let reads = |kind| contender.name.contains(kind);
                !reads(READ) && !reads(KAZOO_READ_MARKER)
            }),
        }
    }
}

/// The name prefix by which a client finds its own node after a connection loss (Curator's
/// `ProtectedUtils`).
pub fn protection(id: &str) -> String {
    format!("_c_{id}-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contenders_of_curator_kazoo_and_go_are_in_the_order_of_their_numbers() {
        let names = [
            "_c_53345f98-9423-4e0c-a7b5-9f819e3ec2e1-lock-0000000003",
            "0a0b0c0d0e0f0a0b0c0d0e0f0a0b0c0d__lock__0000000001",
            "_c_53345f9894234e0ca7b59f819e3ec2e2-lock-0000000002",
            "lock-0000000000",
            "leases",
            "config-17",
        ];
        let order: Vec<i32> = in_order(names.map(String::from).to_vec())
            .iter()
            .map(|c| c.sequence)
            .collect();
        assert_eq!(order, [0, 1, 2, 3]);
    }

    #[test]
    fn readers_wait_for_the_previous_writer_and_writers_for_their_predecessor() {
        let kinds = [READ, WRITE, READ, WRITE, READ, READ];
        let line = in_order(
            (0..)
                .zip(kinds)
                .map(|(n, kind)| format!("x{kind}{n:010}"))
                .collect(),
        );

        let waits = [0, 2, 4, 5].map(|at| Rule::NoWriterBefore.who_goes_first(&line, at));
        assert_eq!(waits, [None, Some(1), Some(3), Some(3)]);

        let kazoos = in_order(
            [
                "a__rlock__0000000000",
                "b__lock__0000000001",
                "c__READ__0000000002",
            ]
            .map(String::from)
            .to_vec(),
        );
        assert_eq!(
            [1, 2].map(|at| Rule::NoWriterBefore.who_goes_first(&kazoos, at)),
            [None, Some(1)]
        );

        let waits = [0, 3].map(|at| Rule::First(1).who_goes_first(&line, at));
        assert_eq!(waits, [None, Some(2)]);
        assert_eq!(Rule::First(3).who_goes_first(&line, 3), Some(0));
    }

    #[test]
    fn names_without_a_sequence_number_are_ignored() {
        for name in [
            "",
            "lock-",
            "lock-123",
            "lock-999999999x",
            "9999999999",
            "x-123456789",
        ] {
            assert_eq!(sequence(name), None, "{name}");
        }
        assert_eq!(sequence("n2147483647"), Some(i32::MAX));
    }

    #[test]
    fn the_order_survives_sequence_wraparound() {
        for (name, number) in [
            ("_c_x-lock-2147483647", i32::MAX),
            ("_c_x-lock--2147483648", i32::MIN),
            ("_c_x-lock--000000001", -1),
            ("x__WRIT__-2147483647", i32::MIN + 1),
            ("_c_x-lock-1500000000", 1_500_000_000),
        ] {
            assert_eq!(sequence(name), Some(number), "{name}");
        }

        let names = [
            "l--2147483647",
            "l-2147483646",
            "l--2147483648",
            "l-2147483647",
        ]
        .map(String::from)
        .to_vec();
        let order: Vec<i32> = in_order(names).iter().map(|c| c.sequence).collect();
        assert_eq!(order, [i32::MAX - 1, i32::MAX, i32::MIN, i32::MIN + 1]);
    }
}
