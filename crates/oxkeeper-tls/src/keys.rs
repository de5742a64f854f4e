//! The keys of a key store, and the choice among them for each handshake, as in Java's PKIX key
//! manager.

use crate::explain::{date, describe};
use crate::store::Identity;
use crate::trust::rules::{self, Role};
use crate::trust::signature;
use crate::{names, subject};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
enum KeyError {
    #[error("the key's certificate is not valid X.509")]
    InvalidCertificate,
    #[error("{}", describe(.0, ""))]
    Weak(rustls::Error),
    #[error(
        "the key of {subject:?} is corrupt or unsupported; use RSA (2048 to 4096 bits), Ed25519, \
         or EC on P-256, P-384 or P-521"
    )]
    Unsupported { subject: String },
    #[error("the private key does not match {subject:?}; its certificate must come first")]
    Mismatch { subject: String },
}

/// Holds the error of each key in the store.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.iter().map(KeyError::to_string).collect::<Vec<_>>().join("; "))]
pub(crate) struct NoUsableKey(Vec<KeyError>);

/// Never empty.
#[derive(Debug)]
pub(crate) struct Keys(Vec<Key>);

#[derive(Debug)]
pub(crate) struct Key {
    pub certified: Arc<CertifiedKey>,
    pub subject: String,
    pub validity: RangeInclusive<UnixTime>,
    roles: Vec<Role>,
    /// The encoded issuer names of its chain.
    issuers: Vec<Vec<u8>>,
}

impl Keys {
    /// Skips unusable keys with a warning, and fails if none is left.
    pub(crate) fn new(
        identities: Vec<Identity>,
        provider: &CryptoProvider,
        mut warn: impl FnMut(String),
    ) -> Result<Keys, NoUsableKey> {
        let mut keys = Vec::new();
        let mut errors = Vec::new();
        for identity in identities {
            match Key::new(identity, provider) {
                Ok(key) => keys.push(key),
                Err(error) => errors.push(error),
            }
        }

        let Some(last) = keys.iter().max_by_key(|key| key.validity.end()) else {
            return Err(NoUsableKey(errors));
        };
        if *last.validity.end() < UnixTime::now() {
            warn(format!(
                "certificate {:?} expired on {}; renew it",
                last.subject,
                date(*last.validity.end())
            ));
        }
        errors
            .iter()
            .for_each(|error| warn(format!("skipping a key: {error}")));

        Ok(Keys(keys))
    }

    /// The key presented to a peer that has no preferences.
    pub(crate) fn default_for(&self, role: Role) -> &Key {
        self.best(|key| key.defects(role))
    }

    /// A key with defects is still presented if there is no better one: the peer may have pinned
    /// it, and otherwise reports what is wrong.
    fn best<R: Ord>(&self, defects: impl Fn(&Key) -> R) -> &Key {
        match self.0.as_slice() {
            [only] => only,
            keys => keys
                .iter()
                .min_by_key(|key| defects(key))
                .expect("a key store has a key"),
        }
    }
}

impl Key {
    /// `CertifiedKey::from_der` would reject version 1 certificates.
    fn new(identity: Identity, provider: &CryptoProvider) -> Result<Key, KeyError> {
        let leaf = identity
            .chain
            .first()
            .and_then(|der| rules::parse(der).ok());
        let leaf = leaf.ok_or(KeyError::InvalidCertificate)?;
        let subject = subject::text(leaf.subject());
        signature::check_key_size(&leaf).map_err(KeyError::Weak)?;

        let Ok(key) = provider.key_provider.load_private_key(identity.key) else {
            return Err(KeyError::Unsupported { subject });
        };
        if key
            .public_key()
            .is_some_and(|key| key.as_ref() != leaf.public_key().raw)
        {
            return Err(KeyError::Mismatch { subject });
        }

        let chain = identity
            .chain
            .iter()
            .filter_map(|der| rules::parse(der).ok());
        Ok(Key {
            subject,
            validity: rules::unix_time(leaf.validity().not_before)
                ..=rules::unix_time(leaf.validity().not_after),
            roles: [Role::Client, Role::Server]
                .into_iter()
                .filter(|role| rules::check_usage(&leaf, *role).is_ok())
                .collect(),
            issuers: chain
                .map(|certificate| certificate.issuer().as_raw().to_vec())
                .collect(),
            certified: Arc::new(CertifiedKey::new(identity.chain, key)),
        })
    }

    /// The more serious one first.
    fn defects(&self, role: Role) -> (bool, bool) {
        (
            !self.roles.contains(&role),
            !self.validity.contains(&UnixTime::now()),
        )
    }

    fn can_sign(&self, schemes: &[SignatureScheme]) -> bool {
        self.certified.key.choose_scheme(schemes).is_some()
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let key = self.best(|key| {
            let other_host = hello
                .server_name()
                .is_some_and(|host| names::verify(&key.certified.cert[0], host).is_err());
            (
                !key.can_sign(hello.signature_schemes()),
                key.defects(Role::Server),
                other_host,
            )
        });
        Some(key.certified.clone())
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, trusted: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let key = self.best(|key| {
            let other_ca = !key
                .issuers
                .iter()
                .any(|issuer| trusted.contains(&issuer.as_slice()));
            (!key.can_sign(schemes), other_ca, key.defects(Role::Client))
        });
        Some(key.certified.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
