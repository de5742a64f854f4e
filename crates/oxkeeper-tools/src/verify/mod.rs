//! `oxkeeper verify`: checks all of a server's files, and reports what would happen if it started.
//!
//! The verdict comes from the server's own recovery, run on an overlay disk. Nothing is changed
//! unless the operator accepts data loss.

mod files;
mod progress;
mod report;

use crate::console::{self, Console, Outcome, Stopped};
use crate::java::numbers::decode_long;
use crate::place::{ReadConfig, ServerFiles, cannot};
use oxkeeper_storage::findings::{Finding, Weight};
use oxkeeper_storage::frozen_view::freeze;
use oxkeeper_storage::internal::{fit_advice, pending_warning};
use oxkeeper_storage::names::{LogFile, list_logs, list_snapshots};
use oxkeeper_storage::recovery::accept_loss::{accept_loss_after, last_kept, last_recoverable};
use oxkeeper_storage::recovery::degraded::{is_degraded, is_loss};
use oxkeeper_storage::recovery::identity::has_data;
use oxkeeper_storage::recovery::resolve::{ZOO_CFG, quoted_path};
use oxkeeper_storage::{DirLock, Dirs, Disk, OverlayDisk, RealDisk, StorageError, recover_member};
use oxkeeper_types::Zxid;
use report::{Integrity, Report, Start};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

const USAGE: &str = "\
usage: oxkeeper verify [--json] [--log-dir DIR] DATA_DIR | ZOO_CFG

Check a data directory for corruption without changing it. Safe while the server is running.

  --json                          print the report as JSON
  --log-dir DIR                   the dataLogDir that belongs to DATA_DIR
  --accept-data-loss-after ZXID   first move aside everything after ZXID; superseded by `oxkeeper resolve`

Exit status: 0 no problems, 1 warnings or repairable damage, 2 the server would refuse to start, 3 no data or unreadable directory.";

/// How many times to check a running server's files, because a write in progress can look torn.
const ATTEMPTS: usize = 3;
const PAUSE: Duration = Duration::from_millis(200);

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>, read_config: ReadConfig<'_>) -> ExitCode {
    console::run(|console| check(&words, read_config, console))
}

#[derive(Default)]
struct Args<'w> {
    json: bool,
    log_dir: Option<&'w str>,
    accepted: Option<Zxid>,
    source: Option<&'w str>,
}

fn parse(words: &[String]) -> Result<Args<'_>, Stopped> {
    let mut args = Args::default();
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let mut value = || {
            words
                .next()
                .ok_or_else(|| cannot(format!("{word} needs a value\n{USAGE}")))
        };
        match word {
            "--json" => args.json = true,
            "--log-dir" => args.log_dir = Some(value()?),
            "--accept-data-loss-after" => args.accepted = Some(zxid(value()?)?),
            word if word.starts_with('-') || args.source.is_some() => {
                return Err(cannot(format!("unexpected argument {word}\n{USAGE}")));
            }
            word => args.source = Some(word),
        }
    }

    Ok(args)
}

/// A zxid on a command line: decimal, or hex with `0x`.
pub fn zxid(text: &str) -> Result<Zxid, Stopped> {
    let number = decode_long(text).filter(|number| *number >= 0);
    number.map(Zxid).ok_or_else(|| {
        cannot(format!(
            "{text} is not a zxid: expected a number such as 0x100000003"
        ))
    })
}

fn check(words: &[String], read_config: ReadConfig<'_>, console: &mut Console<'_>) -> Outcome {
    if words.iter().any(|word| word == "--help" || word == "-h") {
        return Ok(writeln!(console.out, "{USAGE}")?);
    }

    let args = parse(words)?;
    let source = args.source.ok_or_else(|| cannot(USAGE))?;
    let config = Some(Path::new(source))
        .filter(|path| path.is_file())
        .map_or(ZOO_CFG.to_owned(), quoted_path);
    let server = ServerFiles::find(source, args.log_dir, read_config)?;

    if let Some(last) = args.accepted {
        accept_loss(&server, last, console)?;
        let has_data =
            has_data(&RealDisk, &server.dirs).map_err(|error| cannot(error.to_string()))?;
        let is_empty_member = server.recover.epochs && last == Zxid::ZERO && !has_data;
        if is_empty_member && !args.json {
            return Ok(writeln!(
                console.out,
                "this member has no data, and will vote when it starts"
            )?);
        }
    }

    if is_empty(&server).map_err(|error| cannot(error.to_string()))? {
        let dir = server.dirs.snapshots.display();
        return Err(cannot(format!(
            "{dir} holds no snapshot and no transaction log: there is no data. Check the path"
        )));
    }

    let report = inspect(&server, &config)?;
    if args.json {
        let text = serde_json::to_string_pretty(&report).expect("all keys are strings");
        writeln!(console.out, "{text}")?;
    } else {
        report.write(console.out)?;
    }

    match report.verdict {
        Integrity::Fine => Ok(()),
        verdict => Err(Stopped::new(verdict as u8, "")),
    }
}

/// A degraded member gets a report even without data, because the report names the way to recover.
fn is_empty(ServerFiles { dirs, .. }: &ServerFiles) -> Result<bool, StorageError> {
    Ok(list_snapshots(&RealDisk, &dirs.snapshots)?.is_empty()
        && logs(&RealDisk, dirs)?.is_empty()
        && !is_degraded(&RealDisk, dirs))
}

/// An empty volume has no `version-2`.
fn logs(disk: &dyn Disk, dirs: &Dirs) -> Result<Vec<LogFile>, StorageError> {
    if disk.exists(&dirs.logs) {
        list_logs(disk, &dirs.logs)
    } else {
        Ok(Vec::new())
    }
}

/// Locks the directories, so that no server uses them while files are moved.
fn accept_loss(server: &ServerFiles, last: Zxid, console: &mut Console<'_>) -> Outcome {
    let _lock =
        DirLock::for_dirs(&server.dirs, false).map_err(|error| cannot(error.to_string()))?;
    let moved = accept_loss_after(Arc::new(RealDisk), &server.dirs, &server.recover, last);
    let moved = moved.map_err(|error| fit_advice(&error, ZOO_CFG, &server.recover));
    for moved in moved.map_err(|text| Stopped::new(Integrity::Lost as u8, text))? {
        writeln!(console.err, "{moved}")?;
    }
    Ok(())
}

/// Checks the files, and retries if a running server may have disturbed the result.
/// `config` is the configuration file for advised commands, quoted for a shell.
fn inspect(server: &ServerFiles, config: &str) -> Result<Report, Stopped> {
    for attempt in 1.. {
        let served = server.is_served();
        let report = inspect_once(server, config, served);
        let is_settled = matches!(&report, Ok(report) if report.verdict == Integrity::Fine);
        if !served || is_settled || attempt == ATTEMPTS {
            return report.map_err(|error| cannot(error.to_string()));
        }
        std::thread::sleep(PAUSE);
    }
    unreachable!("the last attempt returns")
}

fn inspect_once(server: &ServerFiles, config: &str, served: bool) -> Result<Report, StorageError> {
    let files = files::check_all(&server.dirs)?;

    let mut options = server.recover.clone();
    // Temporary files may be in use by the running server.
    options.in_service = served;
    let (_bar, disk) = progress::track(progress::RECOVERY);
    let disk = Arc::new(freeze(disk, &server.dirs)?);

    let mut start = match recover_member(
        Arc::new(OverlayDisk::new(disk.clone())),
        &server.dirs,
        &options,
    ) {
        Ok(recovered) if recovered.report.wound.is_some() => {
            match last_recoverable(disk, &server.dirs, &options) {
                Err(error @ StorageError::Io { .. }) if !is_loss(&error) => return Err(error),
                kept => Start::degraded(&recovered, kept.ok()),
            }
        }
        Ok(recovered) => Start::done(&recovered),
        Err(refusal) => {
            let kept = last_kept(disk, &server.dirs, &options, &refusal)?;
            Start::refused(&refusal, kept, config)
        }
    };
    start.advise(config, &server.recover);

    if logs(&RealDisk, &server.dirs)?.is_empty() {
        let text = format!(
            "warning: {} holds no transaction log, so any writes after the newest snapshot are \
             missing. If the server has a dataLogDir, pass it with --log-dir",
            server.dirs.logs.display()
        );
        start.findings.push(Finding {
            weight: Weight::Notable,
            text,
        });
    }
    if options.epochs {
        start.pending_decision = pending_warning(&RealDisk, &server.dirs, config)?;
    }

    let is_notable = start.pending_decision.is_some()
        || start
            .findings
            .iter()
            .any(|finding| finding.weight > Weight::Usual);
    let verdict = if start.refusal.is_some() {
        Integrity::Lost
    } else if is_notable || files.iter().any(|file| file.is_damaged()) {
        Integrity::Repairable
    } else {
        Integrity::Fine
    };

    Ok(Report {
        verdict,
        served,
        files,
        start,
    })
}
