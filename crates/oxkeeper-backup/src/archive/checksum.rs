//! SHA-256 checksums of archived files.

use super::manifest::FileEntry;
use crate::console::Progress;
use crate::error::{Error, Result, cannot, fatal};
use sha2::{Digest, Sha256};
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::Path;

#[derive(Default)]
pub(crate) struct Hasher {
    state: Sha256,
    pub bytes: u64,
}

impl Hasher {
    /// Hashes up to `length` bytes of a file.
    pub(crate) fn of_file(path: &Path, length: u64) -> Result<Hasher> {
        let mut file = File::open(path).map_err(cannot("open", path))?.take(length);
        let progress = Progress::new(format!("Checking {}", name(path)), Some(length));

        let mut hasher = Hasher::default();
        let mut buffer = vec![0; 256 << 10];
        while let count @ 1.. = file.read(&mut buffer).map_err(cannot("read", path))? {
            hasher.update(&buffer[..count]);
            progress.advance(count);
        }

        Ok(hasher)
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.state.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    pub(crate) fn hex(&self) -> String {
        self.state
            .clone()
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    pub(crate) fn entry(&self, path: &Path) -> FileEntry {
        FileEntry {
            name: name(path),
            bytes: self.bytes,
            sha256: self.hex(),
        }
    }
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Finds a missing or truncated file without reading it.
pub(crate) fn verify_length(dir: &Path, entry: &FileEntry) -> Result {
    let path = dir.join(&entry.name);
    match path
        .metadata()
        .ok()
        .filter(|meta| meta.is_file())
        .map(|meta| meta.len())
    {
        None => Err(damaged(&path, "is missing, so the archive is incomplete")),
        Some(bytes) if bytes < entry.bytes => Err(damaged(
            &path,
            format!("is incomplete: it has {bytes} of {} bytes", entry.bytes),
        )),
        Some(_) => Ok(()),
    }
}

/// Compares a file with its manifest entry. The result can continue with appended bytes.
pub(crate) fn verify(dir: &Path, entry: &FileEntry) -> Result<Hasher> {
    verify_length(dir, entry)?;

    let path = dir.join(&entry.name);
    let hasher = Hasher::of_file(&path, entry.bytes)?;
    if hasher.hex() != entry.sha256 {
        return Err(damaged(
            &path,
            "is corrupt: its SHA-256 differs from the manifest's",
        ));
    }

    Ok(hasher)
}

pub(crate) fn damaged(path: &Path, problem: impl Display) -> Error {
    let advice =
        "Replace it from a copy; `oxkeeper backup --verify` lists the ranges that still restore";
    fatal(format!("{} {problem}. {advice}", path.display()))
}
