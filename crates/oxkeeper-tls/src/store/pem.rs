//! PEM files: a private key with its certificate chain, or a list of trusted certificates.
//!
//! Like ZooKeeper's `PemReader`, and unlike the reader of `rustls`, this finds a block anywhere in
//! the text: after a byte order mark, indented, or joined to the previous one without a line break.

use super::{ContentError, Entries, Identity};
use base64::Engine;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use pkcs8::der::Decode;
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

pub(crate) fn identity(bytes: &[u8], password: &str) -> Result<Entries, ContentError> {
    let text = String::from_utf8_lossy(bytes);
    let chain = certificates(&text)?;
    let identity = key(&text, password)?
        .filter(|_| !chain.is_empty())
        .map(|key| Identity { chain, key });
    Ok(Entries {
        identities: identity.into_iter().collect(),
        ..Entries::default()
    })
}

pub(crate) fn trusted(bytes: &[u8]) -> Result<Entries, ContentError> {
    Ok(Entries {
        trusted: certificates(&String::from_utf8_lossy(bytes))?,
        ..Entries::default()
    })
}

/// The label of each block that is not commented out, and the text up to the next block.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = text.split("-----BEGIN ");
    let is_comment = |before: &str| {
        before
            .rsplit(['\n', '\r'])
            .next()
            .is_some_and(|line| line.contains('#'))
    };
    let active = parts
        .clone()
        .zip(parts.skip(1))
        .filter(move |(before, _)| !is_comment(before));
    active.filter_map(|(_, block)| block.split_once("-----"))
}

pub(crate) fn decode(label: &str, block: &str) -> Result<Vec<u8>, ContentError> {
    let (body, _) = block
        .split_once("-----END ")
        .ok_or_else(|| ContentError::PemUnterminated {
            label: label.into(),
        })?;
    let body: String = body.split_whitespace().collect();
    base64::prelude::BASE64_STANDARD
        .decode(body)
        .map_err(|_| ContentError::PemBase64 {
            label: label.into(),
        })
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, ContentError> {
    blocks(text)
        .filter(|(label, _)| {
            matches!(
                *label,
                "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE"
            )
        })
        .map(|(label, block)| {
            let mut der = decode(label, block)?;
            // OpenSSL appends its trust settings to a TRUSTED CERTIFICATE. Java ignores them.
            let appended = Any::from_der(&der).map_or(0, |(rest, _)| rest.len());
            der.truncate(der.len() - appended);
            Ok(der.into())
        })
        .collect()
}

/// The first private key.
fn key(text: &str, password: &str) -> Result<Option<PrivateKeyDer<'static>>, ContentError> {
    for (label, block) in blocks(text) {
        return Ok(Some(match label {
            "RSA PRIVATE KEY" | "EC PRIVATE KEY" if block.contains("DEK-Info:") => {
                return Err(ContentError::PemUnsupportedEncryption);
            }
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(decode(label, block)?.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(decode(label, block)?.into()),
            "PRIVATE KEY" => PrivateKeyDer::Pkcs8(decode(label, block)?.into()),
            "ENCRYPTED PRIVATE KEY" => {
                PrivateKeyDer::Pkcs8(decrypt(&decode(label, block)?, password)?.into())
            }
            _ => continue,
        }));
    }
    Ok(None)
}

fn decrypt(der: &[u8], password: &str) -> Result<Vec<u8>, ContentError> {
    if password.is_empty() {
        return Err(ContentError::PemNoPassword);
    }

    super::check_scrypt_memory(der)?;
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| ContentError::PemCorruptKey)?;

    let key =
        if info.encryption_algorithm.oid == pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC {
            decrypt_triple_des(&info, password)
        } else {
            let info = EncryptedPrivateKeyInfoRef::try_from(der).ok();
            let info = info
                .filter(|info| info.encryption_algorithm.pbes2().is_some())
                .ok_or(ContentError::PemUnsupportedEncryption)?;
            info.decrypt(password)
                .ok()
                .map(|key| key.as_bytes().to_vec())
        };

    // A wrong password yields valid padding once in 256 tries.
    key.filter(|key| PrivateKeyInfoRef::from_der(key).is_ok())
        .ok_or(ContentError::PemWrongPassword)
}

/// PBE-SHA1-3DES (RFC 7292, appendix C), which the `pkcs8` crate lacks.
fn decrypt_triple_des(info: &EncryptedPrivateKeyInfo, password: &str) -> Option<Vec<u8>> {
    let Pkcs12PbeParams { salt, iterations } = info
        .encryption_algorithm
        .parameters
        .as_ref()?
        .decode_as()
        .ok()?;
    let derive = |kind, length| {
        derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), kind, iterations, length).ok()
    };
    let key = derive(Pkcs12KeyType::EncryptionKey, 24)?;
    let iv = derive(Pkcs12KeyType::Iv, 8)?;

    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    cipher
        .decrypt_padded_vec::<Pkcs7>(info.encrypted_data.as_bytes())
        .ok()
}
