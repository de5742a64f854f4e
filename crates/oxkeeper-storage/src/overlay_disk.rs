//! A copy-on-write disk: writes, removals and renames stay in memory, and the underlying disk never
//! changes.
//!
//! `oxkeeper verify` runs the real [`crate::recover()`] on it, so its result cannot differ from the
//! server's. It suits small changes, such as those of a recovery.

use crate::disk::{DirEntry, Disk, DiskFile};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Clones share their state.
#[derive(Clone)]
pub struct OverlayDisk {
    below: Arc<dyn Disk>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Changed files; `None` marks a removed one.
    files: BTreeMap<PathBuf, Option<LayeredFile>>,
    dirs: BTreeSet<PathBuf>,
}

/// A writable file. Clones share their state.
#[derive(Clone)]
struct LayeredFile(Arc<Mutex<Layer>>);

#[derive(Default)]
struct Layer {
    below: Option<Box<dyn DiskFile>>,
    /// The length of the prefix that comes from the underlying file.
    below_length: u64,
    length: u64,
    /// In the order of the writes.
    written: Vec<(u64, Vec<u8>)>,
}

impl OverlayDisk {
    pub fn new(below: Arc<dyn Disk>) -> OverlayDisk {
        OverlayDisk {
            below,
            state: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no call on the state panics")
    }

    /// Opens a file in the overlay, adding it if necessary.
    fn layered(&self, path: &Path) -> io::Result<LayeredFile> {
        if let Some(file) = self.state().files.get(path) {
            return file.clone().ok_or_else(|| io::ErrorKind::NotFound.into());
        }

        let below = self.below.open_read(path)?;
        let length = below.length()?;
        let layer = Layer {
            below: Some(below),
            below_length: length,
            length,
            written: Vec::new(),
        };

        let file = LayeredFile(Arc::new(Mutex::new(layer)));
        self.state()
            .files
            .insert(path.to_path_buf(), Some(file.clone()));
        Ok(file)
    }
}

impl Disk for OverlayDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = LayeredFile(Arc::default());
        self.state()
            .files
            .insert(path.to_path_buf(), Some(file.clone()));
        Ok(Box::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(self.layered(path)?))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let changed = self.state().files.contains_key(path);
        if changed {
            self.open(path)
        } else {
            Ok(Box::new(Unchanged(self.below.open_read(path)?)))
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.layered(from)?;
        let mut state = self.state();
        state.files.insert(from.to_path_buf(), None);
        state.files.insert(to.to_path_buf(), Some(file));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if !self.exists(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.state().files.insert(path.to_path_buf(), None);
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.state();
        let below = match self.below.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && state.dirs.contains(dir) => {
                Vec::new()
            }
            listed => listed?,
        };

        let mut lengths: BTreeMap<String, u64> =
            below.into_iter().map(|e| (e.name, e.length)).collect();
        for (path, file) in state
            .files
            .iter()
            .filter(|(path, _)| path.parent() == Some(dir))
        {
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            match file {
                Some(file) => lengths.insert(name.to_owned(), file.layer().length),
                None => lengths.remove(name),
            };
        }

        Ok(lengths
            .into_iter()
            .map(|(name, length)| DirEntry { name, length })
            .collect())
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.state()
            .dirs
            .extend(dir.ancestors().map(Path::to_path_buf));
        Ok(())
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.state().dirs.contains(path) || self.below.is_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        let state = self.state();
        match state.files.get(path) {
            Some(file) => file.is_some(),
            None => state.dirs.contains(path) || self.below.exists(path),
        }
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// A read-only file of the underlying disk. Syncs are not passed on, because the medium may be
/// read-only.
struct Unchanged(Box<dyn DiskFile>);

impl DiskFile for Unchanged {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, into)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.set_length(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

impl LayeredFile {
    fn layer(&self) -> MutexGuard<'_, Layer> {
        self.0.lock().expect("no call on a layer panics")
    }
}

impl DiskFile for LayeredFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let layer = self.layer();
        let wanted = layer.length.saturating_sub(offset).min(into.len() as u64) as usize;
        let into = &mut into[..wanted];
        into.fill(0);

        let from_below = layer.below_length.saturating_sub(offset).min(wanted as u64) as usize;
        if let Some(below) = layer.below.as_ref().filter(|_| from_below > 0) {
            below.read_at(offset, &mut into[..from_below])?;
        }

        for (start, bytes) in &layer.written {
            let from = offset.max(*start);
            let to = (offset + wanted as u64).min(start + bytes.len() as u64);
            if from < to {
                let source = &bytes[(from - start) as usize..(to - start) as usize];
                into[(from - offset) as usize..(to - offset) as usize].copy_from_slice(source);
            }
        }

        Ok(wanted)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut layer = self.layer();
        layer.length = layer.length.max(offset + bytes.len() as u64);
        layer.written.push((offset, bytes.to_vec()));
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let mut layer = self.layer();
        layer.below_length = layer.below_length.min(length);
        for (start, bytes) in &mut layer.written {
            bytes.truncate(length.saturating_sub(*start) as usize);
        }
        layer.length = length;
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let mut layer = self.layer();
        layer.length = layer.length.max(length);
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.layer().length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::read_all;
    use crate::fault_disk::FaultDisk;

    #[test]
    fn changes_never_reach_the_underlying_disk() {
        let below = FaultDisk::new();
        let dir = Path::new("/d");
        below.create_dir_all(dir).unwrap();
        for (name, text) in [
            ("cut", "0123456789"),
            ("gone", "x"),
            ("moved", "as it was"),
            ("read", "only"),
        ] {
            below
                .create(&dir.join(name))
                .unwrap()
                .write_at(0, text.as_bytes())
                .unwrap();
        }

        let names = |disk: &dyn Disk| {
            let entries = disk.list(dir).unwrap();
            entries
                .into_iter()
                .map(|e| format!("{} {}", e.name, e.length))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let before = names(&below);

        // Apply every kind of change.
        let disk = OverlayDisk::new(Arc::new(below.clone()));
        let file = disk.open(&dir.join("cut")).unwrap();
        file.set_length(4).unwrap();
        file.write_at(6, b"ab").unwrap();
        file.write_at(7, b"c").unwrap();
        disk.remove(&dir.join("gone")).unwrap();
        disk.rename(&dir.join("moved"), &dir.join("here")).unwrap();
        disk.create(&dir.join("new"))
            .unwrap()
            .write_at(1, b"!")
            .unwrap();
        disk.create_dir_all(&dir.join("sub/below")).unwrap();

        // Only the overlay shows them.
        assert_eq!(read_all(&disk, &dir.join("cut")).unwrap(), b"0123\0\0ac");
        assert_eq!(read_all(&disk, &dir.join("here")).unwrap(), b"as it was");
        assert_eq!(names(&disk), "cut 8, here 9, new 2, read 4");
        assert!(
            disk.is_dir(&dir.join("sub"))
                && !disk.exists(&dir.join("gone"))
                && disk.exists(&dir.join("read"))
        );
        assert_eq!(
            disk.open_read(&dir.join("gone")).err().unwrap().kind(),
            io::ErrorKind::NotFound
        );
        assert_eq!(
            disk.remove(&dir.join("moved")).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
        assert_eq!(disk.list(&dir.join("sub/below")).unwrap(), []);
        assert_eq!(names(&below), before);
        assert_eq!(read_all(&below, &dir.join("cut")).unwrap(), b"0123456789");
    }
}
