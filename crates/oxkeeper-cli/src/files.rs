//! The files that commands read and write, atomically and byte for byte. `-` is standard input or
//! output.

use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub(crate) fn read(shell: &Shell, file: &str) -> Result<Vec<u8>, Failure> {
    if file == "-" && shell.options.command.is_empty() && !shell.is_interactive {
        return Err(Failure::new(
            "cannot read data from standard input, which supplies the commands; use a file",
        ));
    }

    let mut data = Vec::new();
    let result = match file {
        "-" => io::stdin().lock().read_to_end(&mut data).map(drop),
        _ => fs::read(file).map(|read| data = read),
    };
    result.map_err(|error| Failure::new(format!("{} cannot be read: {error}", shown(file))))?;
    Ok(data)
}

pub(crate) fn unwritable(file: &str, error: io::Error) -> Failure {
    Failure::new(format!(
        "{} cannot be written: {error}",
        if file == "-" { "standard output" } else { file }
    ))
}

fn shown(file: &str) -> &str {
    if file == "-" { "standard input" } else { file }
}

/// A file that is renamed into place once it is complete, or standard output.
pub(crate) struct Target {
    out: File,
    /// Its temporary and final names.
    names: Option<(PathBuf, PathBuf)>,
}

impl Target {
    pub(crate) fn open(shell: &Shell, file: &str) -> Result<Target, Failure> {
        // Earlier output comes first if both go to the same stream.
        shell.printer.flush();
        Target::create(file).map_err(|error| unwritable(file, error))
    }

    fn create(file: &str) -> io::Result<Target> {
        if file == "-" {
            return Ok(Target {
                out: io::stdout().as_fd().try_clone_to_owned()?.into(),
                names: None,
            });
        }

        let path = Path::new(file);
        let existing = fs::metadata(path).ok();
        let is_descriptor = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"]
            .iter()
            .any(|prefix| path.starts_with(prefix));
        if is_descriptor || existing.as_ref().is_some_and(|found| !found.is_file()) {
            return Ok(Target {
                out: File::options().write(true).truncate(true).open(path)?,
                names: None,
            });
        }

        // A symbolic link stays, and the file that it points to is replaced.
        let path = if path.is_symlink() {
            fs::canonicalize(path)?
        } else {
            std::path::absolute(path)?
        };

        let mut part = path.as_os_str().to_owned();
        part.push(format!(".{}.part", std::process::id()));
        let mode = existing.map_or(0o666, |found| found.permissions().mode() & 0o777);
        let out = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(mode)
            .open(&part)?;
        Ok(Target {
            out,
            names: Some((part.into(), path)),
        })
    }

    pub(crate) fn out(&mut self) -> &mut (dyn Write + Send) {
        &mut self.out
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        if let Some((part, path)) = &self.names {
            // Delayed write errors, such as a full network volume, show up only here.
            self.out.sync_all()?;
            fs::rename(part, path)?;
            self.names = None;
        }
        Ok(())
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some((part, _)) = &self.names {
            // The write was abandoned, and a partial file would be taken for a complete one.
            let _ = fs::remove_file(part);
        }
    }
}

/// Writes a whole file.
pub(crate) fn write(
    shell: &Shell,
    file: &str,
    write: impl FnOnce(&mut (dyn Write + Send)) -> io::Result<()>,
) -> Outcome {
    let mut target = Target::open(shell, file)?;
    write(target.out()).map_err(|error| unwritable(file, error))?;
    target.finish().map_err(|error| unwritable(file, error))
}
