//! Key stores and trust stores, read as ZooKeeper reads them.

pub(crate) mod bcfks;
mod error;
mod jks;
pub(crate) mod pem;
mod pkcs12;
pub(crate) mod rollback;

use crate::asn1::{Elements, SEQUENCE};
use crate::options::{Password, StoreFile, StoreKind};
use der::Decode;
use error::ContentError;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

/// A certificate chain, leaf first, and the leaf's private key.
#[derive(Debug)]
pub struct Identity {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// Why a store cannot be used. The message includes the next step.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot read {}: {error}", path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error(
        "{}: unknown file extension; use .pem, .p12, .jks or .bcfks, or set the store's type",
        path.display()
    )]
    Unknown { path: PathBuf },
    /// Never returned; kept for programs that match on it.
    #[doc(hidden)]
    #[error("{}: cannot read this BCFKS store", path.display())]
    Bcfks { path: PathBuf },
    #[error("{}: {why}", path.display())]
    Content { path: PathBuf, why: String },
}

impl StoreError {
    pub(crate) fn content(path: &Path, reason: impl Display) -> StoreError {
        StoreError::Content {
            path: path.to_owned(),
            why: reason.to_string(),
        }
    }
}

/// The contents of a store.
#[derive(Default)]
pub(crate) struct Entries {
    identities: Vec<Identity>,
    /// The alias of a key that the store's password does not decrypt.
    locked_key: Option<String>,
    /// Trusted certificate entries.
    trusted: Vec<CertificateDer<'static>>,
}

/// Reads the first key in the store and its certificates.
pub fn identity(file: &StoreFile) -> Result<Identity, StoreError> {
    identities(file).map(|mut all| all.swap_remove(0))
}

/// Reads every key in the store; there is at least one.
pub(crate) fn identities(file: &StoreFile) -> Result<Vec<Identity>, StoreError> {
    let found = read(file, &file.key_files(), pem::identity)?;
    if !found.identities.is_empty() {
        return Ok(found.identities);
    }

    let reason = match found.locked_key {
        Some(alias) => ContentError::LockedKey { alias },
        None => ContentError::NoKey,
    };
    Err(StoreError::content(&file.path, reason))
}

/// Reads the store's trusted certificates.
pub fn trusted(file: &StoreFile) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let found = read(file, &file.trust_files(), |bytes, _| pem::trusted(bytes))?;
    if found.trusted.is_empty() {
        return Err(StoreError::content(
            &file.path,
            ContentError::NoTrustedCertificate,
        ));
    }
    Ok(found.trusted)
}

fn read(
    file: &StoreFile,
    files: &[PathBuf],
    pem: impl Fn(&[u8], &str) -> Result<Entries, ContentError>,
) -> Result<Entries, StoreError> {
    let path = file.path.clone();
    let is_single_file = files == [path.as_path()];
    let kind = if is_single_file {
        file.kind.or_else(|| StoreKind::of_file(&path))
    } else {
        Some(StoreKind::Pem)
    };
    let kind = kind.ok_or_else(|| StoreError::Unknown { path: path.clone() })?;

    let password = password(file)?;
    // PEM files can be concatenated.
    let bytes = files
        .iter()
        .map(|path| read_file(path))
        .collect::<Result<Vec<_>, _>>()?
        .join(&b'\n');

    let read = match kind {
        StoreKind::Pem => pem(&bytes, password.reveal()),
        StoreKind::Bcfks => bcfks::read(&bytes, password.reveal()).map_err(ContentError::Bcfks),
        // Java accepts either format for both types.
        _ if jks::is_jks(&bytes) => jks::read(&bytes, password.reveal()),
        _ => pkcs12::read(&bytes, password.reveal()),
    };
    read.map_err(|reason| StoreError::content(&path, reason))
}

/// The password, without a trailing line ending.
fn password(file: &StoreFile) -> Result<Password, StoreError> {
    let Some(path) = &file.password_path else {
        return Ok(file.password.clone());
    };

    let bytes = read_file(path)?;
    let text = String::from_utf8(bytes)
        .map_err(|_| StoreError::content(path, ContentError::PasswordEncoding))?;
    Ok(text
        .strip_suffix('\n')
        .map_or(text.as_str(), |text| {
            text.strip_suffix('\r').unwrap_or(text)
        })
        .into())
}

fn read_file(path: &Path) -> Result<Vec<u8>, StoreError> {
    crate::file::read(path).map_err(|error| StoreError::Read {
        path: path.to_owned(),
        error,
    })
}

/// The PKCS8 and PKCS12 libraries allocate whatever scrypt's parameters ask for, and offer no hook.
/// So this finds the parameters by their OID.
fn check_scrypt_memory(der: &[u8]) -> Result<(), ContentError> {
    let oid = bcfks::SCRYPT.as_bytes();
    for (at, _) in der
        .windows(oid.len())
        .enumerate()
        .filter(|(_, window)| *window == oid)
    {
        let parameters = Elements(&der[at + oid.len()..]).take(SEQUENCE);
        let parameters = parameters
            .and_then(|found| pkcs8::pkcs5::pbes2::ScryptParams::from_der(found.der).ok());
        let Some(parameters) = parameters else {
            continue;
        };

        let blocks = u128::from(parameters.cost_parameter) + u128::from(parameters.parallelization);
        if 128 * u128::from(parameters.block_size) * blocks > bcfks::SCRYPT_BYTES_MAX.into() {
            return Err(ContentError::ScryptMemory);
        }
    }
    Ok(())
}
