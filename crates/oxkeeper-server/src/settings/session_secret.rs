//! Loads `sessionSecretFile`.

use super::tls::refused;
use oxkeeper_config::{Configuration, SessionSecret, SessionSecretMode, read_text};
use oxkeeper_replica::auth::{SecretMode, SessionPasswords};
use std::io;
use std::os::unix::fs::PermissionsExt;

const WORLD_READABLE: u32 = 0o004;

/// Every client holds a password, and could guess a short secret offline.
const SECRET_BYTES_MIN: usize = 32;

/// The file has one secret per line.
pub(super) fn passwords(config: &Configuration) -> io::Result<SessionPasswords> {
    let Some(SessionSecret {
        file: path, mode, ..
    }) = &config.session_secret
    else {
        return Ok(SessionPasswords::default());
    };
    let invalid = |cause: String| {
        let advice =
            "create it with `openssl rand -base64 32`, and give every server the same file";
        refused(format!(
            "sessionSecretFile={}: {cause}; {advice}",
            path.display()
        ))
    };
    let text = read_text(path).map_err(|error| invalid(error.to_string()))?;
    let text = text.ok_or_else(|| invalid("there is no such file".into()))?;
    let mut secrets = Vec::new();
    for (number, line) in (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty())
    {
        // A comment would be accepted as a secret.
        if line.len() < SECRET_BYTES_MIN || line.starts_with('#') {
            return Err(invalid(format!(
                "line {number} must be a secret of at least {SECRET_BYTES_MIN} characters"
            )));
        }
        secrets.push(line);
    }
    if secrets.is_empty() {
        return Err(invalid("the file is empty".into()));
    }
    let (mode, mode_name) = match mode {
        SessionSecretMode::Accept => (SecretMode::Accept, "accept"),
        SessionSecretMode::Issue => (SecretMode::Issue, "issue"),
        SessionSecretMode::Require => (SecretMode::Require, "require"),
    };
    if mode != SecretMode::Require {
        tracing::warn!(
            "sessionSecretMode={mode_name} still accepts computable session passwords; finish the \
             rollout"
        );
    }
    if path
        .metadata()
        .is_ok_and(|metadata| metadata.permissions().mode() & WORLD_READABLE != 0)
    {
        tracing::warn!(
            "{} holds secrets and is world-readable; run chmod o-r on it",
            path.display()
        );
    }
    let passwords = SessionPasswords::new(mode, &secrets);
    let fingerprints = passwords.fingerprints().join(", ");
    tracing::info!(
        "session secret: mode {mode_name}, fingerprints {fingerprints}; every server must log the \
         same"
    );
    Ok(passwords)
}
