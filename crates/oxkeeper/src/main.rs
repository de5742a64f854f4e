//! The `oxkeeper` binary: arguments, signals, exit codes. Each sub-command is a module.

mod allocator;
mod changes;
mod check;
mod cleanup;
mod client_certificate;
mod events;
mod four_letter_word;
mod full_disk;
mod generate;
mod healthcheck;
#[cfg(target_os = "linux")]
mod huge_pages;
mod logging;
mod names;
mod oom;
mod quickstart;
mod resolve;
mod server;
mod signals;
#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
mod static_resolver;
mod thread_dump;
mod time_zone;
mod tools;
mod trial;

use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use oxkeeper_machine::internal::Headroom;
use std::path::PathBuf;
use std::process::ExitCode;

/// An error that is only printed.
type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Parser)]
#[command(
    name = "oxkeeper",
    version,
    about = "A drop-in replacement for Apache ZooKeeper"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a server in the foreground
    Server(server::ServerArguments),
    /// Check whether a server can start with a configuration
    Check(check::CheckArguments),
    /// Verify Oxkeeper against the writes of a running ZooKeeper ensemble
    Trial(trial::TrialArguments),
    /// Run an ensemble on this machine, for a demo or for tests
    #[command(
        after_help = "Examples:\n  oxkeeper quickstart --servers 5 --base-port 3181\n  \
                      oxkeeper quickstart --temporary --servers 1"
    )]
    Quickstart(quickstart::QuickstartArguments),
    /// Send a four-letter word such as ruok, srvr or mntr
    #[command(name = "4lw")]
    FourLetterWord(four_letter_word::FourLetterWord),
    /// Exit with 0 if the local server is healthy, else with 1
    #[command(after_help = "Example:\n  oxkeeper healthcheck --ready")]
    Healthcheck(healthcheck::HealthcheckArguments),
    /// Back up a running ensemble, once or continuously
    Backup(Box<oxkeeper_backup::BackupArguments>),
    /// Restore a backup to a point in time
    Restore(oxkeeper_backup::RestoreArguments),
    /// Show the history of a node from a data directory or a backup
    Changes(changes::ChangesArguments),
    /// Show one server's elections, stalls and repairs from its files
    Events(events::EventsArguments),
    /// Keep or discard a server's history, whether it is running or stopped
    Resolve(resolve::ResolveArguments),
    /// Move a stopped member's data aside, so that it copies the ensemble's
    #[command(
        after_help = "The files go to version-2/replaced-ZXID; nothing is deleted.\n\n\
                      Example:\n  oxkeeper rejoin /etc/oxkeeper/zoo.cfg"
    )]
    Rejoin {
        /// The member's configuration file
        zoo_cfg: PathBuf,
    },
    /// Create zkServer.sh, zkCli.sh and the other script links
    #[command(
        display_order = LAST,
        after_help = "Example:\n  oxkeeper install-links /usr/local/bin"
    )]
    InstallLinks {
        /// The links point to DIR/oxkeeper if it exists, else to this binary
        dir: PathBuf,
        /// Replace existing files that are not links
        #[arg(long)]
        force: bool,
    },
    /// Print a shell completion script
    #[command(display_order = LAST, after_help = "Example:\n  source <(oxkeeper completions bash)")]
    Completions {
        /// Target shell
        shell: clap_complete::Shell,
    },
    /// Write the man pages
    #[command(
        display_order = LAST,
        after_help = "Example:\n  oxkeeper man /usr/local/share/man/man1"
    )]
    Man {
        /// Output directory; created if missing
        dir: PathBuf,
    },
    /// Print the version and the ZooKeeper release it matches
    #[command(display_order = LAST, after_help = "Example:\n  oxkeeper version")]
    Version,
}

/// Lists a subcommand after those of [`tools`].
const LAST: usize = 100;

/// The whole command line.
fn command() -> clap::Command {
    Arguments::command().subcommands(tools::descriptions())
}

fn version() -> String {
    format!(
        "oxkeeper {}, behaves as Apache ZooKeeper {}",
        env!("CARGO_PKG_VERSION"),
        oxkeeper_server::COMPATIBLE_WITH
    )
}

/// Points `oxkeeper status` and other shell commands to `oxkeeper cli`.
fn suggest_shell(mut error: clap::Error) -> clap::Error {
    if let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && oxkeeper_cli::has_command(name)
    {
        let tip =
            format!("'{name}' is a shell command; run: oxkeeper cli [--server HOST:PORT] {name}");
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }

    error
}

fn main() -> ExitCode {
    allocator::purge_small_ranges();

    oxkeeper_server::util::panics::end_the_process();
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    static_resolver::use_builtin_sources();
    oxkeeper_client::internal::set_resolver(oxkeeper_config::internal::look_up);

    if let Some(code) = names::run(std::env::args_os()) {
        return code;
    }
    if let Some(code) = tools::run(std::env::args_os()) {
        return code;
    }

    let matches = command()
        .try_get_matches()
        .unwrap_or_else(|error| suggest_shell(error).exit());
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // `check` and `trial` call `prefer_as_victim` themselves.
    if let Command::Backup(_)
    | Command::Restore(_)
    | Command::Changes(_)
    | Command::Events(_)
    | Command::Resolve(_)
    | Command::Rejoin { .. } = arguments.command
    {
        allocator::stay_within(Headroom::find().bytes().unwrap_or(u64::MAX));
        oom::prefer_as_victim();
    }

    match arguments.command {
        Command::Server(arguments) => server::run(&arguments),
        Command::Check(arguments) => check::run(&arguments),
        Command::Trial(arguments) => trial::run(&arguments),
        Command::Quickstart(arguments) => quickstart::run(&arguments),
        Command::InstallLinks { dir, force } => {
            oxkeeper_scripts::links::install(&dir, &names::all(), force)
        }
        Command::FourLetterWord(arguments) => arguments.run(),
        Command::Healthcheck(arguments) => healthcheck::run(arguments),
        Command::Backup(arguments) => arguments.run(),
        Command::Rejoin { zoo_cfg } => oxkeeper_tools::rejoin::run(server::files_of(&zoo_cfg)),
        Command::Resolve(arguments) => resolve::run(&arguments),
        Command::Restore(arguments) => arguments.run(),
        Command::Changes(arguments) => arguments.run(),
        Command::Events(arguments) => arguments.run(),
        Command::Completions { shell } => generate::completions(shell),
        Command::Man { dir } => generate::man_pages(&dir),
        Command::Version => {
            println!("{}", version());
            ExitCode::SUCCESS
        }
    }
}
