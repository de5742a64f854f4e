//! `get`: the data of a node.

use super::sync;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::Outcome;
use crate::files;
use crate::output::Fields;
use crate::print;
use crate::shell::Shell;
use crate::terminal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] [-w] [-b] [-x] path",
    takes: Takes::Options(&[
        CommandOption::flag("s", "Print znode stats additionally"),
        CommandOption::flag("w", "Watch for changes on the znode"),
        CommandOption::flag("b", "Output data in base64 format"),
        CommandOption::flag("x", "Output data in hexdump format"),
        CommandOption::value("o", "write the bytes to a file, - for standard output").extension(),
        sync::LINEARIZABLE,
    ]),
    words: (1, 2),
    lists_options: true,
    about: "Print the data of a node",
    examples: &[
        ("get /app/config", "print as text"),
        ("get --linearizable /app/config", "never print stale data"),
        ("get -x /app/key", "print as a hex dump"),
        (
            "get -o logo.png /app/logo",
            "save the exact bytes to a file",
        ),
        (
            "get -s -w /app",
            "also print the stat, and watch for the next change",
        ),
    ],
    ..Command::zkcli("get", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, mut arguments: Arguments) -> Outcome {
    if arguments.len() > 1 {
        shell.printer.err(
            "'get path [watch]' has been deprecated. Please use 'get [-s] [-w] path' instead.",
        );
        arguments.turn_into_flag(1, "w");
    }

    let path = shell.path(arguments.get(0).expect("it has a path"));
    sync::before_read(shell, &arguments, &path).await?;
    let (data, stat) = shell
        .request(&path, |path| call::get_data(path, arguments.has("w")))
        .await?;
    let is_null = data.is_none();
    let data = data.unwrap_or_default();

    if let Some(file) = arguments.value("o") {
        files::write(shell, file, |out| out.write_all(&data))?;
        if arguments.has("s") {
            shell.printer.stat(&stat);
        }
        return Ok(());
    }

    let data = if is_null { b"null".to_vec() } else { data };
    let text = if arguments.has("x") {
        print::hex_dump(&data, terminal::columns())
    } else if arguments.has("b") {
        STANDARD.encode(&data)
    } else {
        String::from_utf8_lossy(&data).into_owned()
    };
    shell
        .printer
        .fields(&text, || Fields::new().with("path", &*path).bytes(&data));
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}
