//! `txn`: several commands in one transaction.

use crate::acl;
use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::commands::common::{number, version};
use crate::commands::{create, delete, set};
use crate::failure::{Failure, Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use crate::words;
use oxkeeper_client::{ClientError, MultiResult, NodeOptions, Transaction};
use oxkeeper_types::acl::open_acl;
use std::time::Duration;

pub(crate) const COMMAND: Command = Command {
    usage: "command [command ..]",
    words: (1, usize::MAX),
    about: "Run create, set, delete and check atomically\nPut each command in quotes.",
    examples: &[
        (
            "txn \"check /app 3\" \"set /app/a 1\" \"delete /app/b\"",
            "only if /app is at version 3",
        ),
        (
            "txn \"create /jobs/1 'two words'\" \"create -s /log/entry-\"",
            "use the other kind of quotes inside a command",
        ),
    ],
    ..Command::extension("txn", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let lines: Vec<&str> = (0..arguments.len())
        .filter_map(|at| arguments.get(at))
        .collect();
    let mut transaction = shell.client().transaction();
    for (at, line) in lines.iter().enumerate() {
        transaction = add(shell, transaction, line)
            .map_err(|failure| Failure::new(format!("command {} ('{line}'): {failure}", at + 1)))?;
    }

    let results = match transaction.commit().await {
        Ok(results) => results,
        Err(error) => {
            let refused = if let ClientError::Refused { at, .. } = &error {
                lines.get(*at).copied()
            } else {
                None
            };
            let failure = failed(shell.client(), error);
            return Err(match refused {
                Some(line) => Failure::new(format!("{failure} ('{line}'): nothing was done")),
                None => failure,
            });
        }
    };

    for (line, result) in lines.iter().zip(results) {
        let text = format!("done: {line}");
        let fields = Fields::new().with("command", *line);
        match result {
            MultiResult::Create { path } | MultiResult::Create2 { path, .. } => {
                shell.printer.row(&format!("Created {path}"), || {
                    fields.with("path", path.as_str())
                });
            }
            MultiResult::SetData { stat } => shell
                .printer
                .row(&text, || fields.with("version", stat.version)),
            _ => shell.printer.row(&text, || fields),
        }
    }
    Ok(())
}

/// One command of a line, with the options that it has by itself.
fn add(shell: &Shell, transaction: Transaction, line: &str) -> Result<Transaction, Failure> {
    let words = words::split(line);
    let (name, rest) = words
        .split_first()
        .ok_or_else(|| Failure::new("it is empty"))?;
    let path = |arguments: &Arguments| locate::or_here(shell, arguments.get(0));
    if name == "check" {
        let arguments = Arguments::read(Takes::Words, rest)?;
        let version = arguments
            .get(1)
            .map_or(Ok(-1), |text| number("version", text))?;
        return Ok(transaction.check(&path(&arguments)?, version));
    }

    let command = [create::COMMAND, set::COMMAND, delete::COMMAND]
        .into_iter()
        .find(|command| command.name == name);
    let command = command.ok_or_else(|| Failure::new("expected create, set, delete or check"))?;
    let arguments =
        Arguments::read(command.takes, rest).map_err(|error| command.misused(&error.reason))?;
    if arguments.len() < command.words.0 || arguments.len() > command.words.1 {
        return Err(Failure::new(command.usage()));
    }

    Ok(match command.name {
        "create" if arguments.has("p") => {
            return Err(Failure::new(
                "-p is not atomic; add a create for each parent",
            ));
        }
        "create" => {
            let (mode, ttl) = create::mode(&arguments)?;
            let acl = arguments
                .get(2)
                .map_or_else(open_acl, |text| acl::parse(text, &shell.printer));
            let options = NodeOptions {
                mode,
                acl,
                ttl: ttl.map(|ms| Duration::from_millis(ms as u64)),
            };
            // A sequential node may be named by a slash alone.
            let word = arguments.get(0).expect("it has a path");
            let path = if mode.is_sequential() {
                shell.path(word).into_owned()
            } else {
                path(&arguments)?
            };
            transaction.create(&path, arguments.get(1).unwrap_or(""), options)
        }
        "set" => {
            let data = set::data(shell, &arguments)?;
            transaction.set(&path(&arguments)?, data, version(arguments.value("v"))?)
        }
        _ => transaction.delete(&path(&arguments)?, version(arguments.value("v"))?),
    })
}
