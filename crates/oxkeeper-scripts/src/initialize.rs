//! `zkServer-initialize.sh`: creates the empty directories of a new server. Output and exit status
//! match ZooKeeper's script. A directory in use by a server is never touched, even with `--force`.

use crate::environment::Environment;
use crate::error::ZooCfgError;
use crate::zoo_cfg::ZooCfg;
use crate::{FAILED, print_out};
use oxkeeper_storage::names::{INITIALIZE, VERSION_DIR};
use oxkeeper_storage::{DirLock, Dirs, StorageError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Why the directories were not initialized.
#[derive(Debug, thiserror::Error)]
enum InitError {
    #[error(transparent)]
    Config(#[from] ZooCfgError),

    #[error(transparent)]
    Lock(#[from] StorageError),

    #[error("{option}: expected a value\n{usage}")]
    MissingValue { option: String, usage: String },

    #[error("Unknown option: {option}\n{usage}")]
    UnknownOption { option: String, usage: String },

    #[error("{usage}")]
    Help { usage: String },

    #[error("--myid={id}: expected the number of this server's server.N line")]
    InvalidMyId { id: String },

    #[error("Unable to find config file at {config}")]
    MissingConfig { config: String },

    #[error("Unable to determine dataDir from {config}")]
    MissingDataDir { config: String },

    #[error(
        "ZooKeeper {kind} directory already exists at {dir} (or use --force to force \
         re-initialization)"
    )]
    AlreadyExists { kind: &'static str, dir: String },

    #[error(
        "cannot {action} {path}: {error}; run this as the server's user, or correct the \
         configuration"
    )]
    Io {
        action: &'static str,
        path: PathBuf,
        error: io::Error,
    },
}

/// The parsed command line.
struct Task {
    config: String,
    my_id: Option<String>,
    force: bool,
}

pub fn run(words: Vec<String>) -> ExitCode {
    let environment = match Environment::read(words) {
        Ok(environment) => environment,
        Err(code) => return code,
    };
    let done = task(&environment).and_then(|task| initialize(&task));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // On standard output, as ZooKeeper's.
        Err(error) => {
            print_out(&format!("{error}\n"));
            ExitCode::from(FAILED)
        }
    }
}

fn task(environment: &Environment) -> Result<Task, InitError> {
    let mut task = Task {
        config: environment.text("ZOOCFG"),
        my_id: None,
        force: false,
    };

    let mut words = environment.words.iter();
    while let Some(word) = words.next().filter(|word| !word.is_empty()) {
        let (option, joined) = word
            .split_once('=')
            .map_or((word.as_str(), None), |(option, value)| {
                (option, Some(value))
            });
        let mut value = || {
            let value = joined
                .or_else(|| words.next().map(String::as_str))
                .filter(|value| !value.is_empty());
            value
                .map(str::to_owned)
                .ok_or_else(|| InitError::MissingValue {
                    option: option.to_owned(),
                    usage: usage(environment),
                })
        };

        match option {
            "--configfile" => task.config = value()?,
            "--myid" => task.my_id = Some(value()?),
            "--force" if joined.is_none() => task.force = true,
            "-h" | "--help" if joined.is_none() => {
                return Err(InitError::Help {
                    usage: usage(environment),
                });
            }
            _ => {
                return Err(InitError::UnknownOption {
                    option: word.clone(),
                    usage: usage(environment),
                });
            }
        }
    }

    match &task.my_id {
        Some(id) if id.parse::<i64>().is_err() => Err(InitError::InvalidMyId { id: id.clone() }),
        _ => Ok(task),
    }
}

fn usage(environment: &Environment) -> String {
    let option = |option: &str, what: &str| format!("     {option:<53} {what}\n");
    [
        format!(
            "usage: {} <parameters>\n  Optional parameters:\n",
            environment.called
        ),
        option("-h", "Display this message"),
        option("--help", "Display this message"),
        option(
            &format!("--configfile={:<40}", environment.text("ZOOCFG")),
            "ZooKeeper config file",
        ),
        option("--myid=#", "Set the myid to be used, if any (1-255)"),
        option("--force", "Force creation of the data/txnlog dirs")
            .trim_end()
            .to_owned(),
    ]
    .concat()
}

fn initialize(task: &Task) -> Result<(), InitError> {
    let config = Path::new(&task.config);
    if matches!(config.try_exists(), Ok(false)) {
        return Err(InitError::MissingConfig {
            config: task.config.clone(),
        });
    }

    let zoo_cfg = ZooCfg::load(config)?;
    let Some(data_dir) = zoo_cfg.value("dataDir") else {
        return Err(InitError::MissingDataDir {
            config: task.config.clone(),
        });
    };
    let log_dir = zoo_cfg.value("dataLogDir");

    if task.force {
        print_out("Force enabled, data/txnlog directories will be re-initialized\n");
    } else {
        check_uninitialized("data", data_dir)?;
        if let Some(log_dir) = log_dir {
            check_uninitialized("txnlog", log_dir)?;
        }
    }

    std::fs::create_dir_all(data_dir)
        .map_err(|error| cannot("create the directory", Path::new(data_dir), error))?;
    let dirs = Dirs::new(Path::new(data_dir), log_dir.map(Path::new));
    let _lock = DirLock::for_dirs(&dirs, false)?;
    for dir in [Some(data_dir), log_dir].into_iter().flatten() {
        empty(Path::new(dir))?;
    }

    match &task.my_id {
        Some(id) => {
            print_out(&format!("Using myid of {id}\n"));
            write(&Path::new(data_dir).join("myid"), &format!("{id}\n"))?;
        }
        None => print_out(&format!(
            "No myid provided, be sure to specify it in {data_dir}/myid if using non-standalone\n"
        )),
    }
    write(&Path::new(data_dir).join(INITIALIZE), "")
}

fn check_uninitialized(kind: &'static str, dir: &str) -> Result<(), InitError> {
    if Path::new(dir).join(VERSION_DIR).is_dir() {
        return Err(InitError::AlreadyExists {
            kind,
            dir: dir.to_owned(),
        });
    }

    Ok(())
}

/// Removes the server's files from the directory, and nothing else.
fn empty(dir: &Path) -> Result<(), InitError> {
    let versions = dir.join(VERSION_DIR);
    let my_id = dir.join("myid");
    let ignore_missing = |result: io::Result<()>| {
        result.or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })
    };

    ignore_missing(std::fs::remove_file(&my_id))
        .map_err(|error| cannot("remove", &my_id, error))?;
    ignore_missing(std::fs::remove_dir_all(&versions))
        .map_err(|error| cannot("remove", &versions, error))?;
    std::fs::create_dir_all(&versions)
        .map_err(|error| cannot("create the directory", &versions, error))
}

fn write(path: &Path, text: &str) -> Result<(), InitError> {
    std::fs::write(path, text).map_err(|error| cannot("write", path, error))
}

fn cannot(action: &'static str, path: &Path, error: io::Error) -> InitError {
    InitError::Io {
        action,
        path: path.to_owned(),
        error,
    }
}
