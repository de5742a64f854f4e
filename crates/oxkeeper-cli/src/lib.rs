//! The shell: every `zkCli.sh` command with ZooKeeper's output and exit codes, plus extensions.
//!
//! Imports run one way: `repl` and `line` (input) use `table` (the list of commands), which uses
//! `commands`, which use `command` (the type), `shell` (session state), `subtree` (recursive
//! operations) and `printer` (output).
//!
//! The shell reaches servers over the network only. It never reads a server's files.

mod acl;
mod arguments;
mod command;
mod commands;
mod dispatch;
mod failure;
mod files;
mod incident;
#[doc(hidden)]
pub mod internal;
mod job;
mod legacy;
mod line;
mod locate;
mod misspelling;
mod options;
mod output;
mod path;
mod print;
mod printer;
mod progress;
mod quota;
mod repl;
mod screen;
mod server_id;
mod servers;
mod settings;
mod shell;
mod signals;
mod subtree;
mod table;
mod terminal;
mod tree;
mod words;

#[doc(hidden)]
#[allow(deprecated)]
pub use legacy::export;
#[doc(hidden)]
pub use signals::ignores_hangup;

use failure::{Failure, Outcome};
use options::{Start, StartOptions};
use output::Output;
use printer::Printer;
use shell::Shell;
use std::process::ExitCode;

/// Runs the shell with its arguments: options, and optionally one command.
///
/// Call it before the process starts other threads: it may set `KRB5_CONFIG` (see
/// [`std::env::set_var`]).
pub fn run(words: Vec<String>) -> ExitCode {
    start(words, false)
}

/// Like [`run`], under the name `zkCli.sh`: where an extension would change the meaning of a
/// ZooKeeper command, ZooKeeper's applies.
pub fn run_zkcli(words: Vec<String>) -> ExitCode {
    start(words, true)
}

/// Whether the shell has a command of this name.
pub fn has_command(name: &str) -> bool {
    table::COMMANDS.find(name).is_some()
}

/// Prints the result of `oxkeeper changes` as the shell's `changes` does.
#[doc(hidden)]
pub fn print_changes(result: &serde_json::Value, is_json: bool) -> ExitCode {
    print_result(incident::changes::print, result, is_json)
}

/// Prints the result of `oxkeeper events` as the shell's `events` does.
#[doc(hidden)]
pub fn print_events(result: &serde_json::Value, is_json: bool) -> ExitCode {
    print_result(commands::events::print, result, is_json)
}

fn print_result<T: From<serde_json::Value>>(
    print: fn(&Printer, &T) -> Outcome,
    result: &serde_json::Value,
    is_json: bool,
) -> ExitCode {
    let printer = Printer::new(
        if is_json {
            Output::Json
        } else {
            Output::Simple
        },
        false,
    );
    let outcome = print(&printer, &result.clone().into());
    ExitCode::from(
        printer
            .check_output()
            .and(outcome)
            .map_or_else(report, |()| 0),
    )
}

fn start(words: Vec<String>, is_zkcli: bool) -> ExitCode {
    let options = match StartOptions::read(words) {
        Ok(Start::Shell(options)) => StartOptions {
            is_zkcli,
            ..*options
        },
        Ok(Start::Help) => {
            let printer = Printer::new(Output::Simple, false);
            printer.out(&options::help(
                table::COMMANDS.iter().map(|command| command.name),
            ));
            return ExitCode::from(printer.check_output().map_or_else(report, |()| 0));
        }
        Ok(Start::Watchdog(grace)) => {
            job::watch(grace);
            return ExitCode::SUCCESS;
        }
        Err(failure) => return report(failure).into(),
    };

    if let Some(text) = requested_help(&options) {
        let printer = Printer::new(options.output, true);
        printer.begin_result();
        let printed = text.map(|text| printer.out(&text));
        printer.end_result();
        return ExitCode::from(
            printed
                .and(printer.check_output())
                .map_or_else(report, |()| 0),
        );
    }

    let properties = match settings::Properties::gather(&options) {
        Ok(properties) => properties,
        Err(failure) => return report(failure).into(),
    };

    // The session runs on its own thread, so that events and pings continue while this one waits at
    // a prompt.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            return report(Failure::new(format!(
                "cannot start the shell: {error}; check ulimit -u and ulimit -n"
            )))
            .into();
        }
    };

    let code = runtime
        .block_on(Shell::start(options, properties, runtime.handle().clone()))
        .map_or_else(report, repl::run);
    // A session that is left open is not closed on the server.
    runtime.shutdown_background();
    ExitCode::from(code)
}

/// The help that the command line asks for, which needs no server.
fn requested_help(options: &StartOptions) -> Option<Result<String, Failure>> {
    let name = match Vec::from_iter(options.command.iter().map(String::as_str))[..] {
        [name, "--help"] if has_command(name) => Some(name),
        ["help", name] => Some(name),
        ["help"] if !options.is_zkcli => None,
        _ => return None,
    };
    Some(commands::help::text(table::COMMANDS, name))
}

fn report(failure: Failure) -> u8 {
    terminal::report(&terminal::escaped(&failure.message));
    failure.exit_code
}
