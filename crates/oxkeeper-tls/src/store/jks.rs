//! JKS stores (`sun.security.provider.JavaKeyStore`), for which there is no maintained crate.
//!
//! The format is big-endian: magic, version 1 or 2, a count, the entries, and a SHA-1 of the
//! password, a fixed text and all preceding bytes. Keys are XORed with a chain of SHA-1 hashes,
//! which is no real protection today.

use super::{ContentError, Entries, Identity};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};
use x509_parser::asn1_rs::{FromDer, OctetString};
use x509_parser::x509::AlgorithmIdentifier;

const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// Hashed between the password and the content.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const SUM_BYTES: usize = 20;

/// The OID of the key protection algorithm.
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;

pub(crate) fn is_jks(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

pub(crate) fn has_password(bytes: &[u8]) -> bool {
    bytes
        .split_last_chunk::<SUM_BYTES>()
        .is_some_and(|(content, sum)| sha1(&[WHITENER, content]) != *sum)
}

/// Without a password, certificates are read and keys are not.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Entries, ContentError> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let (content, sum) = bytes
        .split_last_chunk::<SUM_BYTES>()
        .ok_or(ContentError::JksTruncated)?;
    if !password.is_empty() && sha1(&[&password, WHITENER, content]) != *sum {
        return Err(ContentError::WrongPassword);
    }

    let mut rest = Bytes(content);
    rest.take(MAGIC.len())?;
    let version = rest.number()?;
    if !matches!(version, 1 | 2) {
        return Err(ContentError::JksVersion(version));
    }

    let mut entries = Entries::default();
    for _ in 0..rest.number()? {
        let tag = rest.number()?;
        let alias = rest.short()?;
        let _created = rest.take(8)?;
        match tag {
            PRIVATE_KEY => {
                let encrypted = rest.long()?;
                let count = rest.number()?;
                let chain = (0..count)
                    .map(|_| rest.certificate(version))
                    .collect::<Result<Vec<_>, _>>()?;
                match decrypt_key(encrypted, &password).filter(|_| !password.is_empty()) {
                    _ if chain.is_empty() => {}
                    Some(key) => entries.identities.push(Identity {
                        chain,
                        key: PrivatePkcs8KeyDer::from(key).into(),
                    }),
                    None => entries.locked_key = Some(String::from_utf8_lossy(alias).into_owned()),
                }
            }
            TRUSTED_CERTIFICATE => entries.trusted.push(rest.certificate(version)?),
            other => {
                return Err(ContentError::JksEntryType(other));
            }
        }
    }

    Ok(entries)
}

/// The decrypted key, or `None` if the password is wrong.
fn decrypt_key(encrypted: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (_, sequence) = x509_parser::asn1_rs::Sequence::from_der(encrypted).ok()?;
    let (rest, algorithm) = AlgorithmIdentifier::from_der(&sequence.content).ok()?;
    let (_, content) = OctetString::from_der(rest).ok()?;
    if algorithm.algorithm.to_id_string() != KEY_PROTECTOR {
        return None;
    }

    let (salt, rest) = content.as_ref().split_first_chunk::<SUM_BYTES>()?;
    let (encrypted, sum) = rest.split_last_chunk::<SUM_BYTES>()?;
    let mut pad = *salt;
    let mut key = Vec::with_capacity(encrypted.len());
    for piece in encrypted.chunks(SUM_BYTES) {
        pad = sha1(&[password, &pad]);
        key.extend(piece.iter().zip(&pad).map(|(byte, pad)| byte ^ pad));
    }

    (sha1(&[password, &key]) == *sum).then_some(key)
}

fn sha1(parts: &[&[u8]]) -> [u8; SUM_BYTES] {
    let mut hasher = Sha1::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().into()
}

/// The remaining input.
struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], ContentError> {
        let (taken, rest) = self
            .0
            .split_at_checked(count)
            .ok_or(ContentError::JksTruncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, ContentError> {
        Ok(u32::from_be_bytes(
            self.take(4)?.try_into().expect("4 bytes"),
        ))
    }

    /// Bytes with a two-byte length prefix.
    fn short(&mut self) -> Result<&'a [u8], ContentError> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().expect("2 bytes"));
        self.take(length.into())
    }

    /// Bytes with a four-byte length prefix.
    fn long(&mut self) -> Result<&'a [u8], ContentError> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, ContentError> {
        if version == 2 {
            let _form = self.short()?;
        }
        self.long().map(|der| CertificateDer::from(der.to_vec()))
    }
}
