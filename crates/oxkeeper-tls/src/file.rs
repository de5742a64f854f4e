//! Reads stores and CRLs with a bound, since a mistyped path may name a huge or endless file.

use std::io::{self, Read};
use std::path::Path;

pub(crate) const BYTES_MAX: usize = 32 << 20;

pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let length = std::fs::File::open(path)?
        .take(BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    if length > BYTES_MAX {
        return Err(io::Error::other(format!(
            "larger than the limit of {} MiB",
            BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}
