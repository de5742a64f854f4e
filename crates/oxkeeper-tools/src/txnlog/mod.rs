//! `zkTxnLogToolkit.sh` and `oxkeeper txnlog`: prints a transaction log, or writes a repaired or
//! truncated copy of it.
//!
//! The output, exit codes and files match ZooKeeper's `TxnLogToolkit`. The original is never
//! changed.

mod chop;
mod dump;
mod line;

use crate::console::{self, Console, Outcome, Stopped};
use crate::java::numbers::decode_long;
use crate::java::options::{Given, Known};
use oxkeeper_storage::RealDisk;
use std::path::Path;
use std::process::ExitCode;

const OPTIONS: &[Known] = &[
    Known::flag('h', "help"),
    Known::flag('r', "recover"),
    Known::flag('v', "verbose"),
    Known::flag('d', "dump"),
    Known::flag('y', "yes"),
    Known::flag('c', "chop"),
    Known::value('z', "zxid", false),
];

const HELP: &str = "\
usage: TxnLogToolkit [-dhrvc] <txn_log_file_name> (-z <zxid>)
 -c,--chop         Chop mode. Chop txn file to a zxid.
 -d,--dump         Dump mode. Dump all entries of the log file with printing the content of a nodepath (default)
 -h,--help         Print help message
 -r,--recover      Recovery mode. Re-calculate CRC for broken entries.
 -v,--verbose      Be verbose in recovery mode: print all entries, not just fixed ones.
 -y,--yes          Non-interactive mode: repair all CRC errors without asking
 -z,--zxid <arg>   Used with chop. Zxid to which to chop.
";

const CHOPPER_HELP: &str = "\
Usage: LogChopper zxid_to_chop_to txn_log_to_chop chopped_filename
    this program will read the txn_log_to_chop file and copy all the transactions
    from it up to (and including) the given zxid into chopped_filename.
";

/// Runs the tool with its command-line arguments.
pub fn run(words: Vec<String>) -> ExitCode {
    console::run(|console| toolkit(&words, console))
}

/// Runs `LogChopper`, whose arguments are a zxid, a log and the output file.
pub fn run_chopper(words: Vec<String>) -> ExitCode {
    console::run(|console| chopper(&words, console))
}

fn toolkit(words: &[String], console: &mut Console<'_>) -> Outcome {
    let given = match Given::parse(OPTIONS, words) {
        Ok(given) => given,
        Err(error) => {
            writeln!(console.err, "{error}\n")?;
            return help(console, 1);
        }
    };
    if given.has('h') {
        return help(console, 0);
    }
    let Some(name) = given.words.first() else {
        return help(console, 1);
    };

    let path = Path::new(name);
    if let Err(error) = std::fs::File::open(path) {
        let cause = if error.kind() == std::io::ErrorKind::PermissionDenied {
            " (permission denied)"
        } else {
            ""
        };
        return Err(Stopped::new(
            1,
            format!("File doesn't exist or not readable: {name}{cause}"),
        ));
    }

    match given.value('z').filter(|_| given.has('c')) {
        Some(zxid) => chop_copy(path, zxid, console),
        None => dump::dump(path, &mode(&given), console),
    }
}

fn help(console: &mut Console<'_>, code: u8) -> Outcome {
    write!(console.out, "{HELP}")?;
    Err(Stopped::new(code, ""))
}

fn mode(given: &Given) -> dump::Mode {
    dump::Mode {
        recover: given.has('r'),
        verbose: given.has('v'),
        yes: given.has('y'),
    }
}

/// Writes the copy alongside the log. As in ZooKeeper, a failure is printed on standard output and
/// does not change the exit code.
fn chop_copy(path: &Path, zxid: &str, console: &mut Console<'_>) -> Outcome {
    let number = decode_long(zxid)
        .ok_or_else(|| Stopped::uncaught(format!("{zxid:?} is not a zxid: expected a number")))?;
    if number < 0 {
        return Err(Stopped::uncaught(format!(
            "cannot truncate a log at zxid {zxid}"
        )));
    }

    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    let target = path.with_file_name(format!("{name}.chopped{number}"));

    let reason = match chop::chop(&RealDisk, path, &target, number, console)? {
        Ok(true) => return Ok(()),
        Ok(false) => format!("Failed to chop {name}"),
        Err(error) => error.to_string(),
    };
    writeln!(console.out, "Got exception: {reason}")?;
    Ok(())
}

fn chopper(words: &[String], console: &mut Console<'_>) -> Outcome {
    let [zxid, log, target] = words else {
        write!(console.out, "{CHOPPER_HELP}")?;
        return Err(Stopped::new(2, ""));
    };

    let chopped = match decode_long(zxid) {
        Some(number) => chop::chop(
            &RealDisk,
            Path::new(log),
            Path::new(target),
            number,
            console,
        )?,
        None => Err(chop::ChopError::InvalidZxid(zxid.clone())),
    };

    if let Err(reason) = &chopped {
        writeln!(console.out, "Got exception: {reason}")?;
    }
    if matches!(chopped, Ok(true)) {
        Ok(())
    } else {
        Err(Stopped::new(2, ""))
    }
}
