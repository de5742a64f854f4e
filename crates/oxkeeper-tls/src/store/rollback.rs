//! Finds why ZooKeeper on Java 17 could not read a store that Oxkeeper reads.

use super::{StoreError, identity, jks, password, pem, read_file, trusted};
use crate::options::{StoreFile, StoreKind};
use der::asn1::ObjectIdentifier;
use pkcs8::pkcs5::pbes2::{AES_192_CBC_OID, PBES2_OID};
use rustls::pki_types::PrivateKeyDer;
use std::collections::BTreeMap;

/// The algorithm identifier in a PKCS #8 key (RFC 8410).
const ED25519: &[u8] = &[0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70];

/// The cause and the next step, or `None` if ZooKeeper reads the store.
type Obstacle = Result<Option<&'static str>, StoreError>;

/// Checks what applies to both key stores and trust stores.
pub fn store_obstacle(file: &StoreFile) -> Obstacle {
    if file.path.is_dir() {
        return Ok(Some(
            "ZooKeeper cannot read a directory; name a single PEM file",
        ));
    }
    if let Some(path) = &file.password_path
        && read_file(path)?.ends_with(b"\r\n")
    {
        return Ok(Some(
            "ZooKeeper takes the carriage return in the password file for part of the password; \
             save the file with a Unix line ending",
        ));
    }
    if !matches!(store_kind(file), Some(StoreKind::Jks | StoreKind::Pkcs12)) {
        return Ok(None);
    }

    let bytes = read_file(&file.path)?;
    let password = password(file)?;

    Ok(if jks::is_jks(&bytes) {
        (password.is_empty() && jks::has_password(&bytes))
            .then_some("ZooKeeper cannot open this JKS store without its password; set it")
    } else if !password.reveal().is_ascii() {
        Some("Java 17 needs an ASCII password for PKCS12; change the store's password")
    } else if has_oid(&bytes, AES_192_CBC_OID) {
        Some("Java cannot decrypt AES-192 in PKCS12; export the store with AES-256")
    } else {
        None
    })
}

/// The subject of a certificate in a PEM trust store that a later one with another key shares.
pub fn repeated_subject(file: &StoreFile) -> Option<String> {
    if store_kind(file) != Some(StoreKind::Pem) {
        return None;
    }

    let mut seen = BTreeMap::new();
    for certificate in trusted(file).ok()? {
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).ok()?;
        let subject = parsed.subject().to_string();

        // A certificate that was only extended has the same key, and verifies the same clients.
        let key = parsed.public_key().raw.to_vec();
        let earlier = seen.insert(subject.to_lowercase(), key.clone());
        if earlier.is_some_and(|earlier| earlier != key) {
            return Some(subject);
        }
    }
    None
}

/// Checks the private key too.
pub fn key_store_obstacle(file: &StoreFile) -> Obstacle {
    if let Some(obstacle) = store_obstacle(file)? {
        return Ok(Some(obstacle));
    }

    let bytes = read_file(&file.path)?;
    if store_kind(file) == Some(StoreKind::Pem) {
        return pem_key_obstacle(file, &String::from_utf8_lossy(&bytes));
    }

    Ok(has_oid(&bytes, pkcs12::PKCS_12_KEY_BAG_OID).then_some(
        "Java skips an unencrypted key in PKCS12; export the store without -keypbe NONE",
    ))
}

/// ZooKeeper's `PemReader` takes only PKCS #8, and decrypts it whenever a password is set.
fn pem_key_obstacle(file: &StoreFile, text: &str) -> Obstacle {
    let key = identity(file)?.key;
    let encrypted = pem::blocks(text)
        .find(|(label, _)| *label == "ENCRYPTED PRIVATE KEY")
        .and_then(|(label, block)| pem::decode(label, block).ok());

    Ok(if !matches!(key, PrivateKeyDer::Pkcs8(_)) {
        Some("ZooKeeper reads only PKCS #8 keys; convert it with `openssl pkcs8 -topk8 -nocrypt`")
    } else if contains(key.secret_der(), ED25519) {
        Some("ZooKeeper cannot read an Ed25519 key from PEM; use an RSA or EC key")
    } else if let Some(encrypted) = encrypted {
        has_oid(&encrypted, PBES2_OID).then_some(
            "ZooKeeper on Java 17 cannot decrypt a PEM key with PBES2, OpenSSL's default; convert \
             the store with `openssl pkcs12 -export`",
        )
    } else if !password(file)?.is_empty() {
        Some("ZooKeeper would try to decrypt this unencrypted key; remove the password")
    } else {
        None
    })
}

/// The configured type, or else the one that the extension implies.
pub fn store_kind(file: &StoreFile) -> Option<StoreKind> {
    file.kind.or_else(|| StoreKind::of_file(&file.path))
}

/// The identifiers of algorithms and key bags are outside the encrypted parts.
fn has_oid(der: &[u8], oid: ObjectIdentifier) -> bool {
    contains(der, oid.as_bytes())
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
