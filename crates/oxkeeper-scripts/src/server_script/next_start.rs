//! The environment that `zkServer.sh start` or the systemd unit would give a server, for `check`.

use super::{launch, unit};
use crate::environment::Environment;
use oxkeeper_config::read_text;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];
const UNIT_VARIABLES: &str = "/etc/default/oxkeeper";
const UNIT_WORKING_DIR: &str = "/var/lib/oxkeeper";

pub struct StartEnvironment {
    /// Those that were read.
    pub files: Vec<PathBuf>,
    environment: Environment,
    properties: Vec<(String, String)>,
}

/// The files next to this configuration that `zkServer.sh` would source.
pub fn script_files(config: &Path) -> Vec<PathBuf> {
    let files = SCRIPTS.map(|name| config.with_file_name(name));
    files.into_iter().filter(|file| file.is_file()).collect()
}

impl StartEnvironment {
    /// `config` is absolute. A sourced file changes this process's limits and working directory. The
    /// error has the cause and the next step.
    pub fn read(config: &Path, uses_script: bool) -> Result<StartEnvironment, String> {
        let mut start = StartEnvironment {
            files: Vec::new(),
            environment: Environment::new(Vec::new()),
            properties: Vec::new(),
        };

        let has_variables = Path::new(UNIT_VARIABLES).exists();
        if unit::is_unit_config(config) && (has_variables || unit::is_unit_in_use()) {
            start.read_unit()?;
        } else if uses_script {
            start.read_scripts(config)?;
        }
        Ok(start)
    }

    fn read_unit(&mut self) -> Result<(), String> {
        let text = read_text(Path::new(UNIT_VARIABLES)).map_err(|error| {
            format!("{UNIT_VARIABLES}: {error}; let this user read it, or export its variables")
        })?;

        if let Some(text) = text {
            self.files.push(UNIT_VARIABLES.into());
            for (name, value) in unit_variables(&text) {
                self.environment.set(&name, value);
            }
        }
        // A user who cannot enter it cannot read the data either, which the check reports.
        let _ = std::env::set_current_dir(UNIT_WORKING_DIR);
        Ok(())
    }

    fn read_scripts(&mut self, config: &Path) -> Result<(), String> {
        self.files = script_files(config);
        let (Some(first), Some(dir)) = (self.files.first(), config.parent()) else {
            return Ok(());
        };

        for file in &self.files {
            let name = file.display();
            let metadata = std::fs::File::open(file).and_then(|file| file.metadata());
            let metadata = metadata
                .map_err(|error| format!("{name}: {error}; run the check as the server's user"))?;
            // Its owner could otherwise have any command run as root.
            if rustix::process::geteuid().is_root() && metadata.uid() != 0 {
                return Err(format!(
                    "{name} is not root's, so root does not run it; run the check as the server's \
                     user"
                ));
            }
        }

        let first = first.display();
        let environment = Environment::of_start(dir).map_err(|_| {
            format!(
                "zkServer.sh would stop while it reads {first} or the file after it; correct it"
            )
        })?;

        let named = PathBuf::from(environment.config(None));
        let is_other = named.canonicalize().ok() != config.canonicalize().ok();
        if config.ends_with("zoo.cfg") && is_other {
            let named = named.display();
            return Err(format!(
                "ZOOCFG has zkServer.sh start with {named}; check that file"
            ));
        }

        // The default depends on where the script is installed.
        let default_logs = format!("{}/../logs", environment.text("ZOOBINDIR"));
        let properties = launch::properties(&environment).into_iter();
        self.properties = properties
            .filter(|(name, value)| *name == "zookeeper.log.dir" && *value != default_logs)
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        self.environment = environment;
        Ok(())
    }

    /// Applies the variables to this process, and returns the properties that the script adds.
    ///
    /// # Safety
    ///
    /// No other thread may be running; see [`std::env::set_var`].
    pub unsafe fn adopt(&self) -> Vec<(String, String)> {
        // SAFETY: guaranteed by the caller.
        unsafe { self.environment.export() };
        self.properties.clone()
    }
}

/// Parses an `EnvironmentFile` (systemd.exec(5)). Unlike in a shell, nothing is expanded, spaces need
/// no quotes, and a quote is special only at the start of a value.
fn unit_variables(text: &str) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    let mut rest = text;

    while !rest.is_empty() {
        let (line, after_line) = rest.split_once('\n').unwrap_or((rest, ""));
        let is_comment = line.trim_start().starts_with(['#', ';']);
        let Some(equals) = line.find('=').filter(|_| !is_comment) else {
            rest = after_line;
            continue;
        };

        let name = line[..equals].trim();
        let (value, after_value) = unit_value(rest[equals + 1..].trim_start_matches([' ', '\t']));
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_name && !name.is_empty() && !value.contains('\0') {
            variables.push((name.to_owned(), value));
        }
        rest = after_value;
    }
    variables
}

/// Returns the value, and the text after its last line.
fn unit_value(text: &str) -> (String, &str) {
    let mut chars = text.chars();
    let mut quote = text.chars().next().filter(|c| matches!(c, '"' | '\''));
    if quote.is_some() {
        chars.next();
    }

    let mut value = String::new();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None, '\n') => break,
            (Some(open), _) if c == open => quote = None,
            (None | Some('"'), '\\') => match chars.next() {
                None | Some('\n') => {}
                Some(next) if quote.is_none() || "\"\\`$".contains(next) => value.push(next),
                Some(next) => value.extend(['\\', next]),
            },
            _ => value.push(c),
        }
    }
    (value.trim_end().to_owned(), chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_units_variables_are_read_as_systemd_reads_them() {
        let text = "# A=1\n; B=2\nC=-Da=b -Dc=$d \r\nD=\"one\ntwo \\\"\\x\"\n E = 'a\\'\n\
                    export F=1\nG=a \\\nb\nno assignment\nH=";
        let variables = unit_variables(text).into_iter();
        let variables = Vec::from_iter(variables.map(|(name, value)| format!("{name}={value}")));

        let expected = ["C=-Da=b -Dc=$d", "D=one\ntwo \"\\x", "E=a\\", "G=a b", "H="];
        assert_eq!(variables, expected);
    }
}
