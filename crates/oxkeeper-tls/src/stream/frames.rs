//! Finds the ends of length-prefixed frames in outgoing plaintext, however the writes divide it.

const PREFIX_BYTES: u8 = 4;

/// The position within the current frame. The text of a four-letter response reads as one very long
/// frame, so it is not split.
#[derive(Debug, Default)]
pub(super) struct Frames {
    prefix_seen: u8,
    /// The length prefix so far; once that is complete, the bytes left of the body.
    length: u32,
}

impl Frames {
    /// Consumes `bytes` up to the end of the current frame and returns how many that is.
    pub(crate) fn advance(&mut self, bytes: &[u8]) -> usize {
        let prefix = bytes.len().min((PREFIX_BYTES - self.prefix_seen).into());
        for byte in &bytes[..prefix] {
            self.length = self.length << 8 | u32::from(*byte);
            self.prefix_seen += 1;
        }

        let body = (bytes.len() - prefix).min(self.length as usize);
        self.length -= body as u32;
        if self.prefix_seen == PREFIX_BYTES && self.length == 0 {
            self.prefix_seen = 0;
        }

        prefix + body
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn records_end_exactly_where_a_frame_or_a_write_ends() {
        let bytes = [3u32, 0, 300, 1]
            .map(|n| [n.to_be_bytes().to_vec(), vec![7; n as usize]].concat())
            .concat();
        for size in 1..=bytes.len() {
            let mut frames = Frames::default();
            let mut offset = 0;
            let mut ends = BTreeSet::new();
            let mut expected = BTreeSet::from([7, 11, 315, 320]);

            for mut write in bytes.chunks(size) {
                expected.insert(offset + write.len());
                while !write.is_empty() {
                    let length = frames.advance(write);
                    write = &write[length..];
                    offset += length;
                    assert!(ends.insert(offset), "no progress at {offset}");
                }
            }

            assert_eq!(ends, expected, "writes of {size} bytes");
        }
    }
}
