//! A log file that rotates by size, like logback's `FixedWindowRollingPolicy`: `x.log` becomes
//! `x.log.1`, that becomes `x.log.2`, and the oldest is removed. It must not log, because the
//! logger itself uses it.

use std::fs::{File, OpenOptions, create_dir_all, rename};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Opens the file lazily, and again after a failure.
#[derive(Debug)]
pub struct RotatingFile {
    path: PathBuf,
    bytes_max: u64,
    files_kept: usize,
    open: Option<(File, u64)>,
}

impl RotatingFile {
    /// Rotates after the line that reaches `bytes_max`, and keeps `files_kept` archives.
    pub fn new(path: PathBuf, bytes_max: u64, files_kept: usize) -> RotatingFile {
        RotatingFile {
            path,
            bytes_max,
            files_kept,
            open: None,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends whole lines. A failure may leave part of them written.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let (mut file, mut bytes) = match self.open.take() {
            Some(open) => open,
            None => self.reopen()?,
        };

        // If rotation fails the file keeps growing, which loses no lines. The next append tries
        // again.
        if bytes >= self.bytes_max && self.rotate().is_ok() {
            (file, bytes) = self.reopen()?;
        }

        file.write_all(lines)?;
        self.open = Some((file, bytes + lines.len() as u64));
        Ok(())
    }

    fn reopen(&self) -> io::Result<(File, u64)> {
        if let Some(dir) = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
            create_dir_all(dir)?;
        }

        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path)?;
        let bytes = file.metadata()?.len();
        Ok((file, bytes))
    }

    /// Shifts archives only up to the first free number and stops at the first error, so that
    /// repeated attempts overwrite nothing but the oldest archive, once.
    fn rotate(&self) -> io::Result<()> {
        let free = (1..self.files_kept)
            .find(|number| !self.numbered(*number).exists())
            .unwrap_or(self.files_kept);
        for number in (1..free).rev() {
            rename(self.numbered(number), self.numbered(number + 1))?;
        }

        match rename(&self.path, self.numbered(1)) {
            // An external tool has already moved or removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn numbered(&self, number: usize) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_rotation_loses_no_lines() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path();
        // A file cannot be renamed onto a directory.
        create_dir_all(dir.join("x.log.2")).unwrap();
        std::fs::write(dir.join("x.log.1"), "old\n").unwrap();

        let mut file = RotatingFile::new(dir.join("x.log"), 1, 2);
        for line in ["a\n", "b\n", "c\n"] {
            file.append(line.as_bytes()).unwrap();
        }

        let texts =
            ["x.log.1", "x.log"].map(|name| std::fs::read_to_string(dir.join(name)).unwrap());
        assert_eq!(texts, ["old\n", "a\nb\nc\n"]);
    }

    #[test]
    fn rotation_removes_the_oldest_archive() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("logs");
        let path = dir.join("new").join("x.log");
        let text = |name: &str| std::fs::read_to_string(path.with_file_name(name)).ok();

        for line in ["one 4567\n", "two\n", "three 89\n", "four 789\n", "five\n"] {
            // A new instance each time: the existing file's size must count.
            RotatingFile::new(path.clone(), 9, 2)
                .append(line.as_bytes())
                .unwrap();
        }
        let mut file = RotatingFile::new(path.clone(), 9, 2);
        for line in ["six 4567\n", "seven 89\n", "eight 89\n", "nine\n", "ten\n"] {
            file.append(line.as_bytes()).unwrap();
        }

        assert_eq!(text("x.log").as_deref(), Some("nine\nten\n"));
        assert_eq!(text("x.log.1").as_deref(), Some("eight 89\n"));
        assert_eq!(text("x.log.2").as_deref(), Some("seven 89\n"));
        assert_eq!(text("x.log.3"), None);

        std::fs::remove_dir_all(&dir).unwrap();
        std::fs::write(&dir, "in the way").unwrap();
        assert!(RotatingFile::new(path, 9, 2).append(b"no\n").is_err());
    }
}
