//! `cd` and `pwd`: the base of relative paths.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::{Failure, Outcome};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[path]",
    words: (0, 1),
    about: "Change the base of relative paths",
    examples: &[
        ("cd /app", "'get config' then reads /app/config"),
        ("cd ..", "go to the parent"),
        ("cd", "go to the root"),
    ],
    ..Command::extension("cd", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

pub(crate) const PWD: Command = Command {
    name: "pwd",
    usage: "",
    words: (0, 0),
    needs: Needs::Nothing,
    about: "Print the base of relative paths",
    examples: &[],
    run: |shell, arguments, _| Box::pin(pwd(shell, arguments)),
    ..COMMAND
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, Some(arguments.get(0).unwrap_or("/")))?;
    if shell
        .request(&path, |path| call::exists(path, false))
        .await?
        .is_none()
    {
        return Err(Failure::new(format!("Node does not exist: {path}")));
    }

    shell.directory = path;
    Ok(())
}

async fn pwd(shell: &mut Shell, _: Arguments) -> Outcome {
    shell.printer.fields(&shell.directory, || {
        Fields::new().with("path", shell.directory.as_str())
    });
    Ok(())
}
