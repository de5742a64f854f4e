//! `watch`: prints changes as they happen.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::number;
use crate::failure::{Failure, Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::printer::Printer;
use crate::shell::Shell;
use oxkeeper_client::Watched;

pub(crate) const COMMAND: Command = Command {
    usage: "[-R] [-n count] path",
    takes: Takes::Options(&[
        CommandOption::flag("R", "watch recursively"),
        CommandOption::value("n", "exit after this many events"),
    ]),
    words: (0, 1),
    lists_options: true,
    about: "Print changes to a node until Ctrl-C",
    examples: &[
        (
            "watch -R /app",
            "print type, path and zxid of each event in the subtree",
        ),
        ("watch -n 1 /app/ready", "wait for the next change"),
    ],
    ..Command::extension("watch", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// Stops the shell from printing the same events itself, until the command ends or is cancelled.
struct Quiet(Printer, bool);

impl Quiet {
    fn new(printer: &Printer) -> Quiet {
        let before = printer.prints_events();
        printer.set_prints_events(false);
        Quiet(printer.clone(), before)
    }
}

impl Drop for Quiet {
    fn drop(&mut self) {
        self.0.set_prints_events(self.1);
    }
}

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let count_max: Option<u64> = arguments
        .value("n")
        .map(|text| number("-n", text))
        .transpose()?;

    let _quiet = Quiet::new(&shell.printer);
    let client = shell.client();
    let watch = if arguments.has("R") {
        client.watch(&path).recursive()
    } else {
        client.watch(&path).children()
    };
    let mut changes = watch.await.map_err(|error| failed(client, error))?;

    // A script may start making changes once it sees this line.
    shell.printer.err(&format!("watching {path}"));
    let mut count = 0;
    while count_max.is_none_or(|max| count < max) {
        match changes.next().await {
            Some(Watched::Event(event)) => {
                let text = format!(
                    "{:?} {} 0x{:x}",
                    event.kind,
                    shell.printer.name(&event.path),
                    event.zxid.0
                );
                shell.printer.row(&text, || Fields::event(&event));
                count += 1;
            }
            Some(Watched::Gap) => shell.printer.row(
                "Gap: events may have been missed while disconnected",
                || {
                    Fields::new()
                        .with("event", "Gap")
                        .with("path", path.as_str())
                },
            ),
            None if !client.current_state().is_final() => {
                return Err(Failure::new(
                    "the watch ended with its connection, because zookeeper.disableAutoWatchReset \
                     is set",
                ));
            }
            None => {
                return Err(Failure::new(
                    "the watch stopped because the session ended; connect again",
                ));
            }
        }
        shell.printer.flush();
        if shell.printer.is_closed() {
            break;
        }
    }
    Ok(())
}
