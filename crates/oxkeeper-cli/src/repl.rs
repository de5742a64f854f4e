//! The main loop: runs the command of the command line, or reads commands from a terminal or a
//! pipe.

use crate::output::Output;
use crate::shell::Shell;
use crate::table::COMMANDS;
use crate::{dispatch, line, terminal};
use oxkeeper_config::text::Lines;
use std::time::Duration;
use tokio::time::timeout;

/// How long the first prompt waits for a session.
const PROMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs until the input ends or the single command is done. Returns the exit status.
pub(crate) fn run(mut shell: Shell) -> u8 {
    let runtime = shell.runtime().clone();
    let command = shell.options.command.clone();
    if command.is_empty() {
        read_lines(&mut shell);
    } else {
        runtime.block_on(dispatch::execute_words(&mut shell, COMMANDS, &command));
    }

    runtime.block_on(shell.leave());
    shell.exit_code
}

fn read_lines(shell: &mut Shell) {
    let runtime = shell.runtime().clone();
    if terminal::is_interactive() {
        // So that the first prompt shows the connection state.
        let _ =
            runtime.block_on(async { timeout(PROMPT_TIMEOUT, shell.client().connected()).await });
        match line::read_lines(shell) {
            Ok(()) => return,
            Err(reason) => shell
                .printer
                .err(&format!("line editing is unavailable: {reason}")),
        }
    }

    shell
        .printer
        .greet("Welcome to ZooKeeper!\nJLine support is enabled");
    shell.printer.flush();
    // So that the first prompt shows the connection state, after its events.
    let _ = runtime.block_on(async { timeout(PROMPT_TIMEOUT, shell.client().connected()).await });

    // A carriage return alone also ends a command.
    let mut lines = Lines::new(std::io::stdin().lock()).flat_map(|line| match line {
        Ok(line) => line.split('\r').map(|part| Ok(part.to_owned())).collect(),
        Err(error) => vec![Err(error)],
    });
    while !shell.is_leaving {
        if shell.printer.output() == Output::Simple && !shell.options.quiet {
            shell.printer.prompt(&shell.prompt());
        }
        match lines.next() {
            None => return,
            Some(Ok(line)) => runtime.block_on(dispatch::execute(shell, COMMANDS, &line)),
            Some(Err(error)) => {
                shell.exit_code = 1;
                return shell
                    .printer
                    .err(&format!("standard input cannot be read: {error}"));
            }
        }
    }
}
