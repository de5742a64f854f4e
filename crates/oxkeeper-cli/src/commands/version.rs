//! `version`: prints the shell's version.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_types::release;

pub(crate) const COMMAND: Command = Command {
    takes: Takes::Options(&[]),
    words: (0, usize::MAX),
    about: "Print the shell's version",
    ..Command::zkcli("version", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    if arguments.len() > 0 {
        return Err(Failure::new(COMMAND.usage()));
    }
    shell.printer.out(&format!(
        "ZooKeeper CLI version: {}",
        release::full_version()
    ));
    Ok(())
}
