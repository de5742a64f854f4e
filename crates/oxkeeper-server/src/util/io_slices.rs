//! Prepares the parts of a vectored write.

use std::io::IoSlice;

/// The first `bytes` of `parts`.
pub(crate) fn prefix<'a>(
    parts: impl Iterator<Item = &'a [u8]>,
    mut bytes: usize,
) -> Vec<IoSlice<'a>> {
    let mut prefix = Vec::new();

    for part in parts {
        let length = part.len().min(bytes);
        prefix.push(IoSlice::new(&part[..length]));

        bytes -= length;
        if bytes == 0 {
            break;
        }
    }

    prefix
}
