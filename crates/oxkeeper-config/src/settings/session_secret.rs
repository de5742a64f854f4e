//! `sessionSecretFile` and `sessionSecretMode`.

use crate::reader::{Reader, invalid_value};
use crate::report::ConfigError;
use std::path::PathBuf;

const FILE: &str = "sessionSecretFile";
const MODE: &str = "sessionSecretMode";

/// The secret from which session passwords are derived.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SessionSecret {
    pub file: PathBuf,
    pub mode: SessionSecretMode,
}

/// The steps of rolling out a secret, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionSecretMode {
    /// Accepts both kinds of password, and issues ZooKeeper's.
    Accept,
    /// Accepts both kinds, and issues derived ones.
    Issue,
    /// Accepts only derived passwords.
    Require,
}

impl SessionSecret {
    pub(crate) fn read(r: &mut Reader) -> Result<Option<SessionSecret>, ConfigError> {
        let file = r.path(FILE);
        let name = r.choice(MODE)?;
        let row = r.row(MODE);
        let mode = match name {
            "accept" => SessionSecretMode::Accept,
            "issue" => SessionSecretMode::Issue,
            _ => SessionSecretMode::Require,
        };

        match (file, r.sources.find(row)) {
            (None, Some(found)) => Err(invalid_value(row, &found, format!("{FILE} to be set too"))),
            // Falling back to the default would skip a step of the rollout, and end sessions.
            (_, Some(found)) if !found.value.eq_ignore_ascii_case(name) => {
                Err(invalid_value(row, &found, row.allowed()))
            }
            (file, _) => Ok(file.map(|file| SessionSecret { file, mode })),
        }
    }
}
