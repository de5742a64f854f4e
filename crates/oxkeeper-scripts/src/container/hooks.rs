//! Runs the user's hooks in `/docker-entrypoint.d` before the configuration is written.

use super::variables::Variables;
use crate::environment::Environment;
use crate::{fail, note, shell_file};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Runs them in name order: `*.envsh` is sourced for its variables, and `*.sh` is executed. A
/// failure has already been reported.
pub(crate) fn run(
    dir: &Path,
    environment: &mut Environment,
    variables: &mut Variables,
) -> Result<(), ExitCode> {
    let listed =
        std::fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        listed => listed.map_err(|error| {
            fail(&format!(
                "{}: cannot list the start-up hooks: {error}",
                dir.display()
            ))
        })?,
    };
    paths.sort();

    for path in paths {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("envsh") => {
                let changes = shell_file::read(&path, environment)?;
                for (name, value) in &changes {
                    variables.set(name, value.clone().unwrap_or_default());
                }
                environment.change(&changes);
            }
            Some("sh") if is_program(&path) => program(&path, environment)?,
            Some("sh") => note(&format!(
                "{}: skipped: not executable; run chmod +x on it",
                path.display()
            )),
            _ => note(&format!(
                "{}: skipped: expected a name that ends in .sh or .envsh",
                path.display()
            )),
        }
    }

    Ok(())
}

fn is_program(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o111 != 0)
}

fn program(path: &Path, environment: &Environment) -> Result<(), ExitCode> {
    let mut command = Command::new(path);
    environment.apply(&mut command);

    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(fail(&format!(
            "{}: hook failed ({status}); aborting start-up",
            path.display()
        ))),
        Err(error) => Err(fail(&format!(
            "{}: cannot run the hook: {error}",
            path.display()
        ))),
    }
}
