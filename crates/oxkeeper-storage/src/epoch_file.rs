//! `acceptedEpoch` and `currentEpoch`: one decimal number each (DK076), replaced atomically and
//! durably (DK077). `oxkeeper-zab` decides when they change.

use crate::disk::{Disk, read_all};
use crate::error::{StorageError, StorageResult};
use crate::names::tmp_name;
use oxkeeper_types::Epoch;
use std::io;
use std::path::Path;

pub fn write_epoch(disk: &dyn Disk, dir: &Path, name: &str, epoch: Epoch) -> StorageResult<()> {
    replace_file(disk, dir, name, epoch.0.to_string().as_bytes())
}

/// Writes and syncs `<name>.tmp`, renames it to `<name>` and syncs the directory. After a crash the
/// file holds either the old or the new content.
pub(crate) fn replace_file(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    content: &[u8],
) -> StorageResult<()> {
    let path = dir.join(name);
    let tmp = dir.join(tmp_name(name));

    let file = disk
        .create(&tmp)
        .map_err(|e| StorageError::io("create", &tmp, e))?;
    file.write_at(0, content)
        .map_err(|e| StorageError::io("write", &tmp, e))?;
    file.sync_data()
        .map_err(|e| StorageError::io("sync", &tmp, e))?;
    drop(file);

    disk.rename(&tmp, &path)
        .map_err(|e| StorageError::io("rename to", &path, e))?;
    disk.sync_dir(dir)
        .map_err(|e| StorageError::io("sync directory", dir, e))
}

/// Returns `None` if the file does not exist.
pub fn read_epoch(disk: &dyn Disk, dir: &Path, name: &str) -> StorageResult<Option<Epoch>> {
    let path = dir.join(name);
    let bytes = match read_all(disk, &path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(StorageError::io("read", &path, e)),
    };

    let text = String::from_utf8_lossy(&bytes);
    match text.lines().next().unwrap_or("").trim().parse() {
        Ok(number) => Ok(Some(Epoch(number))),
        Err(_) => Err(StorageError::BadEpochFile {
            path,
            got: text.chars().take(40).collect(),
        }),
    }
}
