//! Runs one command line: finds the command, parses its arguments and reports the outcome.

use crate::arguments::{Arguments, SyntaxError};
use crate::command::{Command, Needs, Origin, Table};
use crate::failure::{EXIT_NOT_FOUND, Failure, Outcome};
use crate::options::is_start_option;
use crate::shell::Shell;
use crate::{signals, terminal};
use oxkeeper_client::SessionState;

/// Runs a line, adds it to the history and records its exit status. An empty line is ignored.
pub(crate) async fn execute(shell: &mut Shell, table: Table, line: &str) {
    let words = shell.split(line);
    if words.is_empty() {
        return;
    }
    shell.history.push(line.to_string());
    execute_words(shell, table, &words).await;
}

/// Runs a command that is already split into words, and prints any failure.
pub(crate) async fn execute_words(shell: &mut Shell, table: Table, words: &[String]) {
    shell.printer.begin_result();
    let outcome = run(shell, table, words).await;
    shell.printer.end_result();

    let outcome = outcome.and(shell.printer.check_output());
    shell.exit_code = match outcome {
        Ok(()) if shell.is_leaving => shell.exit_code,
        Ok(()) => 0,
        Err(failure) => {
            // A program that was run has reported its own failure.
            if !failure.message.is_empty() {
                shell.printer.err(&terminal::escaped(&failure.message));
            }
            failure.exit_code
        }
    };

    shell.is_leaving |= signals::must_exit();
    shell.printer.flush();
}

/// As [`execute_words`], for commands that run others.
pub(crate) async fn run(shell: &mut Shell, table: Table, words: &[String]) -> Outcome {
    let Some((name, rest)) = words.split_first() else {
        return Ok(());
    };
    if rest == ["--help"] && table.find(name).is_some() {
        return Box::pin(run(shell, table, &["help".to_owned(), name.clone()])).await;
    }

    // ZooKeeper has no `help`, and prints its usage as for any unknown command.
    let wants_usage = shell.options.is_zkcli && words == ["help"];
    let Some(command) = table.find(name).filter(|_| !wants_usage) else {
        return Err(unknown_command(shell, table, name, wants_usage));
    };

    let state = shell.client().current_state();
    if command.needs == Needs::Session && state.is_final() {
        if state == SessionState::AuthFailed {
            let path = rest
                .iter()
                .find(|word| word.starts_with('/'))
                .map_or("", String::as_str);
            return Err(Failure::of(shell.client().ended().await, path));
        }
        // ZooKeeper's commands succeed here, but a skipped export or lock must not.
        if command.origin == Origin::Extension {
            return Err(Failure::new(
                "Not connected: the session has ended; run 'connect' to start a new one",
            ));
        }
        shell.printer.out("Not connected");
        return Ok(());
    }

    let arguments = parse_arguments(shell, command, rest)?;
    (command.run)(shell, arguments, table).await
}

fn unknown_command(shell: &Shell, table: Table, name: &str, wants_usage: bool) -> Failure {
    let advice = table.advice(name);
    let zkcli = format!("Command not found: Command not found {name}");
    let is_typo = !shell.options.is_zkcli && table.nearest(name).is_some();
    let message = match (shell.is_interactive && !wants_usage, is_typo) {
        (true, _) => format!("unknown command '{name}'; {advice}"),
        // Scripts may look for ZooKeeper's line.
        (false, true) => format!("{zkcli}\n{advice}"),
        (false, false) => format!("{}\n{zkcli}", table.usage()),
    };

    Failure {
        message,
        exit_code: EXIT_NOT_FOUND,
    }
}

fn parse_arguments(
    shell: &Shell,
    command: &Command,
    rest: &[String],
) -> Result<Arguments, Failure> {
    let name = command.name;
    // Scripts parse ZooKeeper's texts for its commands; other cases print what was expected.
    let is_plain = shell.is_interactive || command.origin == Origin::Extension;
    let to_failure = |error: SyntaxError| match misplaced_option(shell, name, rest) {
        Some(misplaced) => misplaced,
        None if is_plain || shell.is_native_command() => command.misused(&error.reason),
        None => error.into(),
    };
    let mut arguments = Arguments::read(command.takes, rest).map_err(to_failure)?;

    let (words_min, words_max) = command.words;
    if arguments.len() < words_min {
        return Err(if is_plain {
            command.misused("missing argument")
        } else {
            Failure::new(command.usage())
        });
    }

    if let Some(word) = arguments.leave_out(words_max) {
        // Ignoring `--server` would run the command against localhost.
        if let Some(misplaced) = misplaced_option(shell, name, rest) {
            return Err(misplaced);
        }
        let hint = if words_max > 1 {
            "; quote text that contains spaces"
        } else {
            ""
        };
        shell.printer.err(&format!(
            "'{word}' is ignored; usage: {name} {}{hint}",
            command.usage
        ));
    }

    Ok(arguments)
}

/// Explains a command line such as `oxkeeper cli ls / --server HOST`.
fn misplaced_option(shell: &Shell, name: &str, words: &[String]) -> Option<Failure> {
    let word = words
        .iter()
        .find(|word| shell.is_native_command() && is_start_option(word))?;
    // The value may be a password.
    let option = word
        .split_once('=')
        .map_or(word.as_str(), |(option, _)| option);
    Some(Failure::new(format!(
        "{option} must come before the command: oxkeeper cli {option} ... {name} ..."
    )))
}
