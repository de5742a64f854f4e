//! Files that another program maintains while the server runs. The server's own files go through
//! `oxkeeper_storage::Disk`.

use crate::simulation::simulation;
use std::io::{self, Read};
use std::path::Path;

/// The first byte of a regular file, or `None` if it is empty.
pub fn first_byte(path: &Path) -> io::Result<Option<u8>> {
    if let Some(machine) = simulation() {
        return Ok(machine.read_file(path)?.first().copied());
    }

    // Opening a FIFO would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "not a regular file",
        ));
    }

    let mut first = [0];
    let length = std::fs::File::open(path)?.read(&mut first)?;
    Ok((length == 1).then_some(first[0]))
}
