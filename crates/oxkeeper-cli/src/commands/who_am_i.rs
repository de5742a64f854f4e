//! `whoami`: the identities of this session.

use crate::arguments::Arguments;
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::output::Fields;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    about: "Print the identities of the session",
    ..Command::zkcli("whoami", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, _: Arguments) -> Outcome {
    let ids = shell
        .client()
        .who_am_i()
        .await
        .map_err(|error| Failure::of(error, ""))?;
    let lines: Vec<String> = ids
        .iter()
        .map(|id| format!("{}: {}", id.scheme, id.id))
        .collect();
    let text = ["Auth scheme: User".to_string()]
        .into_iter()
        .chain(lines.clone())
        .collect::<Vec<_>>()
        .join("\n");
    shell
        .printer
        .fields(&text, || Fields::new().with("identities", lines));
    Ok(())
}
