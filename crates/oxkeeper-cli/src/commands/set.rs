//! `set`: replaces a node's data.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::version;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::shell::Shell;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "path data [-s] [-v version] [-b]",
    takes: Takes::Options(&[
        CommandOption::flag("s", "Print znode stats additionally"),
        CommandOption::value("v", "Set with an expected version"),
        CommandOption::flag("b", "Supply data in base64 format"),
    ]),
    words: (2, 2),
    lists_options: true,
    about: "Set the data of a node",
    examples: &[
        (
            "set /app/motto \"two words\"",
            "quote data that contains spaces",
        ),
        ("set /app/count 5 -v 4", "only if the node is at version 4"),
        ("set /app/key aGVsbG8= -b", "binary data as base64"),
        (
            "set /app/logo @logo.png",
            "read a file; write @@ for a literal @ (not as zkCli.sh)",
        ),
        ("set /app/config -", "read standard input (not as zkCli.sh)"),
    ],
    ..Command::zkcli("set", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let data = data(shell, &arguments)?;
    let version = version(arguments.value("v"))?;
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let stat = shell
        .request(&path, |path| call::set_data(path, Some(&data), version))
        .await?;
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}

/// The value: text, Base64, a file or standard input.
pub(crate) fn data(shell: &Shell, arguments: &Arguments) -> Result<Vec<u8>, Failure> {
    let given = arguments.get(1).expect("it has data");
    match given.strip_prefix('@') {
        _ if arguments.has("b") => STANDARD
            .decode(given)
            .map_err(|error| Failure::new(format!("'{given}' is not base64: {error}"))),
        _ if shell.options.is_zkcli => Ok(given.as_bytes().to_vec()),
        _ if given == "-" => files::read(shell, "-"),
        // So that text can begin with it.
        Some(text) if text.starts_with('@') => Ok(text.as_bytes().to_vec()),
        Some(file) if !file.is_empty() => files::read(shell, file).map_err(|failure| {
            Failure::new(format!(
                "{failure}; to store the text '{given}', write '@{given}'"
            ))
        }),
        _ => Ok(given.as_bytes().to_vec()),
    }
}
