//! The types that describe a command. The commands themselves are listed in `table.rs`.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_config::nearest_among;
use std::future::Future;
use std::pin::Pin;

/// The width of ZooKeeper's option tables.
const TABLE_COLUMNS: usize = 74;

pub(crate) type Running<'a> = Pin<Box<dyn Future<Output = Outcome> + 'a>>;
type Run = for<'a> fn(&'a mut Shell, Arguments, Table) -> Running<'a>;

/// Whether ZooKeeper has the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// ZooKeeper's commands, which the usage lists and scripts rely on.
    ZooKeeper,
    Extension,
}

/// A command's precondition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Needs {
    Nothing,
    /// A session that has not ended; without one the shell says `Not connected`.
    Session,
}

/// One command.
pub(crate) struct Command {
    pub name: &'static str,
    /// The usage after the name, exactly as ZooKeeper prints it.
    pub usage: &'static str,
    pub takes: Takes,
    /// The minimum and maximum number of positional arguments. Fewer print the usage; more are
    /// ignored with a warning.
    pub words: (usize, usize),
    /// Usage lists the options below itself.
    pub lists_options: bool,
    pub origin: Origin,
    pub needs: Needs,
    /// A one-line summary for the list in `help`. Further lines appear only in `help COMMAND`.
    pub about: &'static str,
    /// Lines to type, each with what it does.
    pub examples: &'static [(&'static str, &'static str)],
    pub run: Run,
}

impl Command {
    /// The defaults of a command that `zkCli.sh` has: it needs a session, and takes no arguments.
    pub(crate) const fn zkcli(name: &'static str, run: Run) -> Command {
        Command {
            name,
            usage: "",
            takes: Takes::Words,
            words: (0, 0),
            lists_options: false,
            origin: Origin::ZooKeeper,
            needs: Needs::Session,
            about: "",
            examples: &[],
            run,
        }
    }

    /// The same defaults, for a command that only Oxkeeper has.
    pub(crate) const fn extension(name: &'static str, run: Run) -> Command {
        Command {
            origin: Origin::Extension,
            ..Command::zkcli(name, run)
        }
    }

    /// Adds the usage to the reason why it was not run.
    pub(crate) fn misused(&self, reason: &str) -> Failure {
        let name = self.name;
        let usage = self.usage;
        Failure::new(format!(
            "{name}: {reason}; expected '{name} {usage}', see 'help {name}'"
        ))
    }

    /// The usage, as ZooKeeper prints it.
    pub(crate) fn usage(&self) -> String {
        let mut usage = format!("{} {}", self.name, self.usage);
        if self.lists_options {
            usage += "\n";
            let options: Vec<CommandOption> = self
                .takes
                .options()
                .iter()
                .copied()
                .filter(|option| !option.is_extension)
                .collect();
            usage += &option_list(&options);
        }
        usage
    }
}

/// The options below a usage, sorted, with what they do (Apache Commons CLI, `HelpFormatter`).
pub(crate) fn option_list(options: &[CommandOption]) -> String {
    let mut rows: Vec<(String, &str)> = options
        .iter()
        .map(|option| {
            (
                format!(
                    " -{}{}",
                    option.name,
                    if option.has_value { " <arg>" } else { "" }
                ),
                option.about,
            )
        })
        .collect();
    rows.sort_by_key(|(name, _)| name.to_lowercase());
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    debug_assert!(
        rows.iter()
            .all(|(_, about)| width + 3 + about.len() <= TABLE_COLUMNS),
        "it would be wrapped there"
    );

    rows.iter()
        .map(|(name, about)| format!("{name:width$}   {about}\n"))
        .collect()
}

/// A list of commands. It is passed to each command, so that `help` and `redo` need not import the
/// list that contains them.
#[derive(Clone, Copy)]
pub(crate) struct Table(pub &'static [&'static Command]);

impl Table {
    pub(crate) fn iter(self) -> impl Iterator<Item = &'static Command> {
        self.0.iter().copied()
    }

    pub(crate) fn find(self, name: &str) -> Option<&'static Command> {
        self.iter().find(|command| command.name == name)
    }

    /// The command that `name` is likely a misspelling of.
    pub(crate) fn nearest(self, name: &str) -> Option<&'static str> {
        nearest_among(name, self.iter().map(|command| command.name))
    }

    /// What follows the name of an unknown command in a message.
    pub(crate) fn advice(self, name: &str) -> String {
        let nearest = self.nearest(name);
        format!(
            "{}'help' lists the commands",
            nearest.map_or(String::new(), |name| format!("did you mean '{name}'? "))
        )
    }

    /// The usage that ZooKeeper prints for an unknown command. It lists no extensions.
    pub(crate) fn usage(self) -> String {
        let mut lines: Vec<String> = self
            .iter()
            .filter(|command| command.origin == Origin::ZooKeeper)
            .map(|command| format!("\t{} {}", command.name, command.usage))
            .collect();
        lines.sort();
        lines.insert(
            0,
            "ZooKeeper -server host:port -client-configuration properties-file cmd args"
                .to_string(),
        );
        lines.join("\n")
    }
}
