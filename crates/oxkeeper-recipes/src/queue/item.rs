//! The data format and node names of Curator's queues (`ItemSerializer`,
//! `DistributedPriorityQueue`, `DistributedDelayQueue`, `DistributedIdQueue`). Does no I/O.

/// The prefix of every node name.
pub(crate) const NAME: &str = "queue-";

/// The first four bytes of a node.
const VERSION: u32 = 0x0001_0001;

/// Precedes each item's length and bytes.
const ITEM: u8 = 1;

/// Follows the last item.
const END: u8 = 2;

/// Delimits the id or due time in a name.
const BAR: char = '|';

/// The data of a node with these items.
pub(crate) fn to_bytes<I: AsRef<[u8]>>(items: impl IntoIterator<Item = I>) -> Vec<u8> {
    let mut bytes = VERSION.to_be_bytes().to_vec();
    for item in items {
        let item = item.as_ref();
        bytes.push(ITEM);
        bytes.extend((item.len() as u32).to_be_bytes());
        bytes.extend(item);
    }
    bytes.push(END);
    bytes
}

/// Data that is not in Curator's item format. Each message continues "its data ..." in
/// [`super::QueueError::Damaged`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("ends at byte {at} where {expected} is expected")]
    Truncated { at: usize, expected: &'static str },
    #[error("begins with {0:#010x} where {VERSION:#010x} is expected")]
    UnknownVersion(u32),
    #[error("has {0} where {ITEM} (an item) or {END} (the end) is expected")]
    UnknownMarker(u8),
}

/// Decodes a node's items. As in Curator, bytes after the end marker are ignored.
pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Vec<Vec<u8>>, DecodeError> {
    let truncated = |expected| DecodeError::Truncated {
        at: bytes.len(),
        expected,
    };

    let (version, mut rest) = bytes
        .split_first_chunk()
        .ok_or_else(|| truncated("the version"))?;
    let version = u32::from_be_bytes(*version);
    if version != VERSION {
        return Err(DecodeError::UnknownVersion(version));
    }

    let mut items = Vec::new();
    loop {
        let (code, tail) = rest
            .split_first()
            .ok_or_else(|| truncated("an item or the end"))?;
        match *code {
            END => return Ok(items),
            ITEM => {
                let (length, tail) = tail
                    .split_first_chunk()
                    .ok_or_else(|| truncated("an item's length"))?;
                let length = u32::from_be_bytes(*length) as usize;
                let (item, tail) = tail
                    .split_at_checked(length)
                    .ok_or_else(|| truncated("the end of an item"))?;
                items.push(item.to_vec());
                rest = tail;
            }
            other => return Err(DecodeError::UnknownMarker(other)),
        }
    }
}

/// The name prefix for a priority. Lower priorities sort first, including negative ones.
pub(crate) fn with_priority(priority: i32) -> String {
    format!("{NAME}{}{priority:08X}", if priority < 0 { 0 } else { 1 })
}

/// The name prefix for an item that is due at this time, in milliseconds since 1970.
pub(crate) fn with_due(due_ms: u64) -> String {
    format!("{NAME}{BAR}{due_ms:08X}{BAR}")
}

/// Path separators and delimiters in the id become `_`.
pub(crate) fn with_id(id: &str) -> String {
    format!("{NAME}{BAR}{}{BAR}", id.replace(['/', BAR], "_"))
}

/// When an item is due; immediately if its name has no time.
pub(crate) fn due_ms(name: &str) -> u64 {
    let mut parts = name.rsplit(BAR).skip(1);
    let field = parts.next().filter(|_| parts.next().is_some());
    field
        .and_then(|hex| u64::from_str_radix(hex, 16).ok())
        .unwrap_or(0)
}

/// The id between the first two delimiters, or the whole name if there are none.
pub(crate) fn id(name: &str) -> &str {
    let mut parts = name.splitn(3, BAR).skip(1);
    parts
        .next()
        .filter(|_| parts.next().is_some())
        .unwrap_or(name)
}

/// The sort key in a queue with ids: the name without the id.
pub(crate) fn without_id(name: &str) -> (&str, &str) {
    match name
        .split_once(BAR)
        .and_then(|(before, rest)| Some((before, rest.split_once(BAR)?.1)))
    {
        Some(parts) => parts,
        None => (name, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_curators_bytes_both_ways() {
        let bytes = to_bytes([&b"ab"[..], b""]);
        assert_eq!(
            bytes,
            [0, 1, 0, 1, 1, 0, 0, 0, 2, b'a', b'b', 1, 0, 0, 0, 0, 2]
        );
        assert_eq!(from_bytes(&bytes).unwrap(), [b"ab".to_vec(), b"".to_vec()]);
        assert_eq!(from_bytes(&to_bytes([""; 0])).unwrap(), [b""; 0]);
    }

    #[test]
    fn foreign_data_is_rejected() {
        let whole = to_bytes(["ab"]);
        for length in 0..whole.len() {
            assert!(
                from_bytes(&whole[..length])
                    .unwrap_err()
                    .to_string()
                    .contains("expected"),
                "{length} bytes"
            );
        }

        assert!(
            from_bytes(b"hello")
                .unwrap_err()
                .to_string()
                .contains("0x00010001")
        );
        assert!(
            from_bytes(&[0, 1, 0, 1, 9])
                .unwrap_err()
                .to_string()
                .contains("has 9")
        );
        assert!(
            from_bytes(&[0, 1, 0, 1, 1, 255, 255, 255, 255, 0])
                .unwrap_err()
                .to_string()
                .contains("the end of an item")
        );
    }

    #[test]
    fn names_are_curators() {
        assert_eq!(
            [0, 255, -1, i32::MIN].map(with_priority),
            [
                "queue-100000000",
                "queue-1000000FF",
                "queue-0FFFFFFFF",
                "queue-080000000"
            ]
        );
        let mut sorted = [5, -5, 0, i32::MAX, i32::MIN].map(with_priority);
        sorted.sort();
        assert_eq!(sorted, [i32::MIN, -5, 0, 5, i32::MAX].map(with_priority));

        let name = format!("{}0000000001", with_due(1_700_000_000_000));
        assert_eq!(
            (name.as_str(), due_ms(&name)),
            ("queue-|18BCFE56800|0000000001", 1_700_000_000_000)
        );
        assert_eq!(
            [
                due_ms("queue-0000000001"),
                due_ms("queue-|x|0000000001"),
                due_ms("|")
            ],
            [0; 3]
        );

        let name = format!("{}0000000001", with_id("a/b|c"));
        assert_eq!(
            (name.as_str(), id(&name)),
            ("queue-|a_b_c|0000000001", "a_b_c")
        );
        assert_eq!(without_id(&name), ("queue-", "0000000001"));
        assert_eq!(
            (id("queue-7"), without_id("queue-7")),
            ("queue-7", ("queue-7", ""))
        );
    }
}
