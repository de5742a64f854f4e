//! Session passwords that only holders of the ensemble's secret can compute.
//!
//! A client takes its password from every connect response, so rolling restarts move live sessions
//! from one kind to the next.

use super::password::{is_session_password, session_password};
use hmac::{Hmac, KeyInit, Mac};
use oxkeeper_proto::client::{PASSWORD_BYTES, Password};
use oxkeeper_types::SessionId;
use sha2::Sha256;
use std::fmt;

/// The steps of a rollout. Servers that are at most one step apart accept each other's passwords.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SecretMode {
    /// Issue ZooKeeper's passwords, and accept both kinds.
    #[default]
    Accept,
    /// Issue secret passwords, and accept both kinds.
    Issue,
    /// Issue and accept only secret passwords.
    Require,
}

/// Issues and checks session passwords. By default they are ZooKeeper's.
#[derive(Clone, Default)]
pub struct SessionPasswords {
    mode: SecretMode,
    /// The first one issues. The others are accepted too, for rotation.
    keys: Vec<Hmac<Sha256>>,
}

impl SessionPasswords {
    /// Panics without a secret.
    pub fn new(mode: SecretMode, secrets: &[&str]) -> SessionPasswords {
        assert!(!secrets.is_empty(), "{mode:?} needs a secret");
        let key = |secret: &&str| {
            Hmac::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length")
        };
        SessionPasswords {
            mode,
            keys: secrets.iter().map(key).collect(),
        }
    }

    /// Lets operators compare servers. No session has the ID that it is derived from, so it is part
    /// of no password.
    pub fn fingerprints(&self) -> Vec<String> {
        let prefix = |key| {
            *mac(key, SessionId::NONE)
                .finalize()
                .into_bytes()
                .first_chunk()
                .expect("SHA-256 has 32 bytes")
        };
        self.keys
            .iter()
            .map(|key| format!("{:08x}", u32::from_be_bytes(prefix(key))))
            .collect()
    }

    pub fn issue(&self, session: SessionId) -> Password {
        if self.mode == SecretMode::Accept {
            return session_password(session);
        }
        *mac(&self.keys[0], session)
            .finalize()
            .into_bytes()
            .first_chunk()
            .expect("SHA-256 has 32 bytes")
    }

    pub(crate) fn accepts(&self, session: SessionId, password: &[u8]) -> bool {
        // The comparison takes constant time, but would also accept a prefix.
        let matches = |key| {
            password.len() == PASSWORD_BYTES
                && mac(key, session).verify_truncated_left(password).is_ok()
        };
        self.keys.iter().any(matches)
            || (self.mode != SecretMode::Require && is_session_password(session, password))
    }
}

fn mac(key: &Hmac<Sha256>, session: SessionId) -> Hmac<Sha256> {
    key.clone().chain_update(session.0.to_be_bytes())
}

impl fmt::Debug for SessionPasswords {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("SessionPasswords")
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::SecretMode::{Accept, Issue, Require};
    use super::*;

    const SESSION: SessionId = SessionId(0x100_0000_0000_0001);

    #[test]
    fn neighbouring_steps_of_a_rollout_and_a_rotation_accept_each_other() {
        let steps = [
            SessionPasswords::default(),
            SessionPasswords::new(Accept, &["old"]),
            SessionPasswords::new(Issue, &["old"]),
            SessionPasswords::new(Require, &["old"]),
            SessionPasswords::new(Require, &["old", "new"]),
            SessionPasswords::new(Require, &["new", "old"]),
            SessionPasswords::new(Require, &["new"]),
        ];
        let accepts = |server: usize, issuer: usize| {
            steps[server].accepts(SESSION, &steps[issuer].issue(SESSION))
        };

        for step in 1..steps.len() {
            assert!(
                accepts(step, step) && accepts(step, step - 1) && accepts(step - 1, step),
                "step {step}"
            );
        }

        assert!(!accepts(3, 0) && !accepts(6, 3));
        assert_eq!(
            steps[4].fingerprints(),
            [steps[1].fingerprints(), steps[6].fingerprints()].concat()
        );
        assert_ne!(steps[3].fingerprints(), steps[6].fingerprints());
    }

    #[test]
    fn a_password_is_the_truncated_hmac_of_the_session_id() {
        let passwords = SessionPasswords::new(Require, &["secret"]);
        let password = passwords.issue(SESSION);
        // From Python's hmac module. Releases must agree on it, or a rolling upgrade loses
        // sessions.
        assert_eq!(
            u128::from_be_bytes(password),
            0x552b83d9d627d25f72c9078ab8a32e17
        );
        assert!(!passwords.accepts(SessionId(1), &password));
        assert!((0..PASSWORD_BYTES).all(|length| !passwords.accepts(SESSION, &password[..length])));
    }
}
