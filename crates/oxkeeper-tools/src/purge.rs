//! `oxkeeper cleanup` and `zkCleanup.sh`: removes old snapshots and logs, by the same rules as
//! `autopurge.*`.
//!
//! The output and exit codes match ZooKeeper's `PurgeTxnLog`. It is safe while a server runs,
//! because it never removes a file that is being written or that recovery needs. Unlike
//! ZooKeeper's, it removes nothing unless a kept snapshot is readable, and it creates no
//! directories. If the disk is still full afterwards, [`crate::full_disk`] frees more.

use crate::console::{self, Console, Outcome, Stopped};
use crate::java::dates::Dates;
use oxkeeper_storage::internal::check_access;
use oxkeeper_storage::names::VERSION_DIR;
use oxkeeper_storage::purge::{KEEP_MIN, surplus};
use oxkeeper_storage::recovery::startup::refuse_mixed_dirs;
use oxkeeper_storage::{Dirs, Disk, RealDisk};
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "\
Usage:
PurgeTxnLog dataLogDir [snapDir] -n count
\tdataLogDir -- path to the txn log directory
\tsnapDir -- path to the snapshot directory
\tcount -- the number of old snaps/logs you want to keep, value should be greater than or equal to 3
";

/// Runs the tool with its command-line arguments: the directories and `-n count`.
pub fn run(words: Vec<String>) -> ExitCode {
    console::run(|console| purge(&words, console))
}

fn purge(words: &[String], console: &mut Console<'_>) -> Outcome {
    let (logs, snapshots, option, count) = match words {
        [dir, option, count] => (dir, dir, option, count),
        [logs, snapshots, option, count] => (logs, snapshots, option, count),
        _ => return usage("", console),
    };

    for dir in [logs, snapshots] {
        check_access(&Path::new(dir).join(VERSION_DIR)).map_err(Stopped::uncaught)?;
        if dir.is_empty() || !Path::new(dir).exists() {
            let path = if dir.is_empty() {
                std::env::current_dir()
            } else {
                std::path::absolute(dir)
            };
            let path = path.unwrap_or_else(|_| dir.into());
            return usage(
                &format!("Path '{}' does not exist. ", path.display()),
                console,
            );
        } else if !Path::new(dir).is_dir() {
            return Err(Stopped::new(
                1,
                format!("{dir} is not a directory; pass the dataDir and dataLogDir of zoo.cfg"),
            ));
        }
    }

    let keep = match count.parse::<i32>() {
        Err(_) => return usage(&format!("'{count}' can not be parsed to integer."), console),
        Ok(count) => usize::try_from(count).unwrap_or(0),
    };
    if keep < KEEP_MIN {
        return usage(
            &format!("count should be greater than or equal to {KEEP_MIN}"),
            console,
        );
    }
    if option != "-n" {
        return usage("", console);
    }

    remove_surplus(
        &Dirs::new(Path::new(snapshots), Some(Path::new(logs))),
        keep,
        console,
    )
}

fn usage(reason: &str, console: &mut Console<'_>) -> Outcome {
    write!(console.out, "{USAGE}")?;
    Err(Stopped::new(1, reason))
}

fn remove_surplus(dirs: &Dirs, keep: usize, console: &mut Console<'_>) -> Outcome {
    // ZooKeeper succeeds here too, and cron jobs may run before a server's first start.
    if let Some(missing) = [&dirs.snapshots, &dirs.logs]
        .into_iter()
        .find(|dir| !dir.is_dir())
    {
        writeln!(
            console.err,
            "warning: nothing was removed, because there is no directory {}",
            missing.display()
        )?;
        return Ok(());
    }

    refuse_mixed_dirs(&RealDisk, dirs).map_err(Stopped::uncaught)?;
    let surplus = surplus(&RealDisk, dirs, keep).map_err(Stopped::uncaught)?;

    let dates = Dates::here();
    // The output may go to the full disk too, which must not stop the work.
    let report =
        &mut |line: &str| drop(writeln!(console.out, "{line}").and_then(|()| console.out.flush()));
    for path in surplus.logs.iter().chain(&surplus.snapshots) {
        let shown = path.display();
        report(&format!(
            "Removing file: {}\t{shown}",
            dates.medium(modified_ms(path))
        ));
        if let Err(error) = RealDisk.remove(path) {
            writeln!(console.err, "Failed to remove {shown}: {error}")?;
        }
    }

    crate::full_disk::free(dirs, report).map_err(Stopped::uncaught)
}

fn modified_ms(path: &Path) -> i64 {
    let modified = std::fs::metadata(path)
        .and_then(|data| data.modified())
        .ok();
    let since = modified.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::run_captured;

    fn run(words: &[&str]) -> (u8, String, String) {
        let words: Vec<String> = words.iter().map(|word| word.to_string()).collect();
        run_captured("", |console| purge(&words, console))
    }

    #[test]
    fn a_path_that_is_no_data_directory_is_named() {
        let (code, _, error) = run(&["Cargo.toml", "-n", "3"]);
        assert!(
            code == 1 && error.contains("Cargo.toml is not a directory"),
            "{error}"
        );
        let (code, _, error) = run(&["src", "-n", "3"]);
        assert!(
            code == 0 && error.contains("there is no directory src/version-2"),
            "{error}"
        );
    }

    #[test]
    fn bad_arguments_print_the_usage_and_exit_with_1() {
        for words in [
            &[][..],
            &["."],
            &["/", "-x", "3"],
            &["/", "/", "/", "-n", "3"],
        ] {
            assert_eq!(
                run(words),
                (1, USAGE.to_owned(), String::new()),
                "{words:?}"
            );
        }
        for (words, reason) in [
            (
                ["/nowhere", "-n", "3"],
                "Path '/nowhere' does not exist. \n",
            ),
            (
                ["/", "-n", "2"],
                "count should be greater than or equal to 3\n",
            ),
            (["/", "-n", "x"], "'x' can not be parsed to integer.\n"),
        ] {
            assert_eq!(
                run(&words),
                (1, USAGE.to_owned(), reason.to_owned()),
                "{words:?}"
            );
        }
    }
}
