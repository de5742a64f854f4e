//! `zkServer-initialize.sh`: creates the empty directories of a new server. Output and exit status
//! match ZooKeeper's script. A directory in use by a server is never touched, even with `--force`.

use crate::environment::Environment;
use crate::zoo_cfg::ZooCfg;
use crate::{FAILED, say};
use oxkeeper_storage::names::{INITIALIZE, VERSION_DIR};
use oxkeeper_storage::{DirLock, Dirs};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::ExitCode;

/// What is to be done.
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
        Err(text) => {
            say(&format!("{text}\n"));
            ExitCode::from(FAILED)
        }
    }
}

fn task(environment: &Environment) -> Result<Task, String> {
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
                .ok_or_else(|| format!("{option}: expected a value\n{}", usage(environment)))
        };
        match option {
            "--configfile" => task.config = value()?,
            "--myid" => task.my_id = Some(value()?),
            "--force" if joined.is_none() => task.force = true,
            "-h" | "--help" if joined.is_none() => return Err(usage(environment)),
            _ => return Err(format!("Unknown option: {word}\n{}", usage(environment))),
        }
    }
    match &task.my_id {
        Some(id) if id.parse::<i64>().is_err() => Err(format!(
            "--myid={id}: expected the number of this server's server.N line"
        )),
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

fn initialize(task: &Task) -> Result<(), String> {
    let config = Path::new(&task.config);
    if matches!(config.try_exists(), Ok(false)) {
        return Err(format!("Unable to find config file at {}", task.config));
    }
    let zoo_cfg = ZooCfg::read(config)?;
    let Some(data_dir) = zoo_cfg.value("dataDir") else {
        return Err(format!("Unable to determine dataDir from {}", task.config));
    };
    let log_dir = zoo_cfg.value("dataLogDir");
    if task.force {
        say("Force enabled, data/txnlog directories will be re-initialized\n");
    } else {
        let there = |(what, dir): (&str, &str)| {
            let text = format!(
                "ZooKeeper {what} directory already exists at {dir} (or use --force to force \
                 re-initialization)"
            );
            Path::new(dir).join(VERSION_DIR).is_dir().then_some(text)
        };
        if let Some(text) = there(("data", data_dir)).or_else(|| there(("txnlog", log_dir?))) {
            return Err(text);
        }
    }
    std::fs::create_dir_all(data_dir)
        .map_err(|error| cannot("create the directory", Path::new(data_dir), &error))?;
    let dirs = Dirs::new(Path::new(data_dir), log_dir.map(Path::new));
    let _lock = DirLock::for_dirs(&dirs, false).map_err(|error| error.to_string())?;
    for dir in [Some(data_dir), log_dir].into_iter().flatten() {
        empty(Path::new(dir))?;
    }
    match &task.my_id {
        Some(id) => {
            say(&format!("Using myid of {id}\n"));
            write(&Path::new(data_dir).join("myid"), &format!("{id}\n"))?;
        }
        None => say(&format!(
            "No myid provided, be sure to specify it in {data_dir}/myid if using non-standalone\n"
        )),
    }
    write(&Path::new(data_dir).join(INITIALIZE), "")
}

/// Removes the server's files from the directory, and nothing else.
fn empty(dir: &Path) -> Result<(), String> {
    let versions = dir.join(VERSION_DIR);
    let my_id = dir.join("myid");
    let gone = |result: io::Result<()>| {
        result.or_else(|error| match error.kind() {
            ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })
    };
    gone(std::fs::remove_file(&my_id)).map_err(|error| cannot("remove", &my_id, &error))?;
    gone(std::fs::remove_dir_all(&versions))
        .map_err(|error| cannot("remove", &versions, &error))?;
    std::fs::create_dir_all(&versions)
        .map_err(|error| cannot("create the directory", &versions, &error))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|error| cannot("write", path, &error))
}

fn cannot(what: &str, path: &Path, error: &io::Error) -> String {
    format!(
        "cannot {what} {}: {error}; run this as the server's user, or correct the configuration",
        path.display()
    )
}
