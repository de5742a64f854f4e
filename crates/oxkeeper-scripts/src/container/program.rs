//! Finds a container's command, sets its environment and user, and executes it in place of this
//! process.

use super::NO_COMMAND;
use super::variables::Variables;
use crate::environment::Environment;
use crate::{fail, note};
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

/// The server's user in a container that was started as root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct User {
    pub id: u32,
    pub group: u32,
    home: String,
}

pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl User {
    /// The image's `zookeeper` user, with uid 1000 by default.
    pub(crate) fn of_image(variables: &Variables) -> User {
        let users =
            std::fs::read_to_string(variables.below_root("/etc/passwd")).unwrap_or_default();
        let parse = |line: &str| {
            let fields: Vec<&str> = line.split(':').collect();
            match fields.as_slice() {
                ["zookeeper", _, id, group, _, home, ..] => Some(User {
                    id: id.parse().ok()?,
                    group: group.parse().ok()?,
                    home: (*home).to_owned(),
                }),
                _ => None,
            }
        };

        users.lines().find_map(parse).unwrap_or(User {
            id: 1000,
            group: 1000,
            home: "/".into(),
        })
    }

    fn apply(&self, command: &mut Command) {
        command.uid(self.id).gid(self.group).env("HOME", &self.home);
    }
}

/// Re-executes this program with the same arguments as another user.
pub(crate) fn exec_as(words: Vec<String>, user: User) -> ExitCode {
    let called = std::env::args().next().unwrap_or_default();
    let failed = crate::own_binary().map(|program| {
        let mut command = Command::new(program);
        command.arg0(called).args(words);
        user.apply(&mut command);
        command.exec()
    });

    let error = failed.unwrap_or_else(|error| error);
    fail(&format!(
        "cannot switch to user {}: {error}; start the container with --user {}",
        user.id, user.id
    ))
}

pub(crate) struct Program<'a> {
    pub words: Vec<String>,
    /// This binary's other names.
    pub own_names: &'a [&'a str],
    /// Outside an image, such a name is not searched for in PATH.
    pub own_first: bool,
    pub user: Option<User>,
    pub environment: Environment,
}

impl Program<'_> {
    /// Returns only if it cannot be run.
    pub(crate) fn exec(self) -> ExitCode {
        let name = &self.words[0];
        let own = Path::new(name)
            .file_name()
            .and_then(|name| name.to_str())
            .filter(|name| self.own_names.contains(name));

        let error = match own {
            Some(own) if self.own_first => self.exec_own(own),
            _ => match (self.exec_command(Command::new(name)), own) {
                (error, Some(own)) if error.kind() == ErrorKind::NotFound => self.exec_own(own),
                (error, _) => error,
            },
        };

        note(&format!(
            "{name}: cannot be run: {error}; expected a program in the image, or one of {}",
            self.own_names.join(", ")
        ));
        ExitCode::from(NO_COMMAND)
    }

    fn exec_own(&self, name: &str) -> io::Error {
        match crate::own_binary() {
            Ok(program) => {
                let mut command = Command::new(program);
                command.arg0(name);
                self.exec_command(command)
            }
            Err(error) => error,
        }
    }

    fn exec_command(&self, mut command: Command) -> io::Error {
        command.args(&self.words[1..]);
        self.environment.apply(&mut command);
        if let Some(user) = &self.user {
            user.apply(&mut command);
        }
        command.exec()
    }
}
