//! Bouncy Castle's BCFKS stores (`BcFKSKeyStoreSpi`), for which there is no crate.
//!
//! A store is an encrypted list of entries and its HMAC. Each private key is encrypted once more.
//! The HMAC and each ciphertext have their own key, which is derived from the password and the name
//! of its purpose.

use super::{Entries, Identity};
use crate::asn1::{Algorithm, oid};
use aes_kw::{KwpAes256, aes::Aes256};
use ccm::consts::{U8, U12, U16};
use ccm::{AeadInOut, Ccm, KeyInit};
use der::asn1::{AnyRef, ObjectIdentifier, OctetString};
use der::{Decode, Encode, Sequence, Tag, Tagged};
use pbkdf2::hmac::{Mac, SimpleHmac};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha2::Sha512;
use sha3::Sha3_512;
use std::num::NonZeroU32;

const PBES2: ObjectIdentifier = oid("1.2.840.113549.1.5.13");
const PBKDF2: ObjectIdentifier = oid("1.2.840.113549.1.5.12");
pub(crate) const SCRYPT: ObjectIdentifier = oid("1.3.6.1.4.1.11591.4.11");
const HMAC_SHA512: ObjectIdentifier = oid("1.2.840.113549.2.11");
const HMAC_SHA3_512: ObjectIdentifier = oid("2.16.840.1.101.3.4.2.16");
const AES256_CCM: ObjectIdentifier = oid("2.16.840.1.101.3.4.1.47");
const AES256_KWP: ObjectIdentifier = oid("2.16.840.1.101.3.4.1.48");

const CERTIFICATE: u32 = 0;
const PRIVATE_KEY: u32 = 1;
const PROTECTED_PRIVATE_KEY: u32 = 3;

/// For the whole file: PBKDF2 iterations plus scrypt's N * r * p. By default each derivation takes
/// 51,200.
const KDF_ROUNDS_MAX: u64 = 10_000_000;
pub(crate) const SCRYPT_BYTES_MAX: u64 = 256 << 20;
const KEY_BYTES_MAX: u8 = 64;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot parse it as BCFKS ({0}); the file is corrupt, or the store's type is wrong")]
    Syntax(#[from] der::Error),
    #[error("the password is wrong, or the file is corrupt")]
    Password,
    #[error(
        "unsupported {0}; the file is corrupt, or needs converting to PKCS12 with keytool \
         -importkeystore"
    )]
    Unsupported(String),
    #[error(
        "key derivation exceeds the limit of {KDF_ROUNDS_MAX} rounds per store or {} MiB; save \
         the store with a lower cost",
        SCRYPT_BYTES_MAX >> 20
    )]
    Cost,
}

#[derive(Sequence)]
struct Store<'a> {
    data: AnyRef<'a>,
    integrity_check: AnyRef<'a>,
}

#[derive(Sequence)]
struct MacCheck<'a> {
    algorithm: Algorithm<'a>,
    kdf: Algorithm<'a>,
    mac: OctetString,
}

#[derive(Sequence)]
struct Encrypted<'a> {
    algorithm: Algorithm<'a>,
    content: OctetString,
}

#[derive(Sequence)]
struct StoreData<'a> {
    version: u32,
    integrity_algorithm: AnyRef<'a>,
    created: AnyRef<'a>,
    modified: AnyRef<'a>,
    entries: Vec<Entry<'a>>,
    comment: Option<AnyRef<'a>>,
}

#[derive(Sequence)]
struct Entry<'a> {
    kind: u32,
    alias: String,
    created: AnyRef<'a>,
    modified: AnyRef<'a>,
    data: OctetString,
    comment: Option<AnyRef<'a>>,
}

#[derive(Sequence)]
struct KeyEntry<'a> {
    key: Encrypted<'a>,
    chain: Vec<AnyRef<'a>>,
}

#[derive(Sequence)]
struct Pbes2Parameters<'a> {
    kdf: Algorithm<'a>,
    cipher: Algorithm<'a>,
}

#[derive(Sequence)]
struct Pbkdf2Parameters<'a> {
    salt: OctetString,
    iterations: u32,
    key_bytes: Option<u8>,
    prf: Algorithm<'a>,
}

#[derive(Sequence)]
struct ScryptParameters {
    salt: OctetString,
    cost: u32,
    block_size: u16,
    parallelism: u16,
    key_bytes: Option<u8>,
}

#[derive(Sequence)]
struct CcmParameters {
    nonce: OctetString,
    tag_bytes: Option<u8>,
}

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Entries, Error> {
    read_store(
        bytes,
        &mut Keys {
            password,
            rounds_left: KDF_ROUNDS_MAX,
        },
    )
}

#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(bytes: &[u8]) -> Result<(), Error> {
    let keys = || Keys {
        password: "secret",
        rounds_left: 64,
    };
    let content =
        Encrypted::from_der(bytes).map(|encrypted| keys().decrypt(&encrypted, "STORE_ENCRYPTION"));
    drop((content, read_entries(bytes, &mut keys())));
    read_store(bytes, &mut keys()).map(drop)
}

fn read_store(bytes: &[u8], keys: &mut Keys<'_>) -> Result<Entries, Error> {
    let store = Store::from_der(bytes)?;
    if store.integrity_check.tag() != Tag::Sequence {
        return Err(Error::Unsupported(
            "integrity check (a signature instead of a password)".into(),
        ));
    }

    let mut data = store.data.to_der()?;
    keys.verify(&store.integrity_check.decode_as()?, &data)?;
    if let Ok(encrypted) = store.data.decode_as() {
        data = keys.decrypt(&encrypted, "STORE_ENCRYPTION")?;
    }

    read_entries(&data, keys)
}

fn read_entries(data: &[u8], keys: &mut Keys<'_>) -> Result<Entries, Error> {
    let mut entries = Entries::default();
    for entry in StoreData::from_der(data)?.entries {
        match entry.kind {
            CERTIFICATE => entries.trusted.push(entry.data.as_bytes().to_vec().into()),
            PRIVATE_KEY | PROTECTED_PRIVATE_KEY => {
                let KeyEntry { key, chain } = KeyEntry::from_der(entry.data.as_bytes())?;
                let chain = chain
                    .iter()
                    .map(|certificate| certificate.to_der().map(CertificateDer::from));
                let chain = chain.collect::<Result<Vec<_>, _>>()?;
                match keys.decrypt(&key, "PRIVATE_KEY_ENCRYPTION") {
                    _ if chain.is_empty() => {}
                    Ok(key) => entries.identities.push(Identity {
                        chain,
                        key: PrivatePkcs8KeyDer::from(key).into(),
                    }),
                    Err(Error::Password) => entries.locked_key = Some(entry.alias),
                    Err(error) => return Err(error),
                }
            }
            _symmetric_key => {}
        }
    }

    Ok(entries)
}

/// Derives and applies the keys of one store.
struct Keys<'a> {
    password: &'a str,
    rounds_left: u64,
}

impl Keys<'_> {
    fn verify(&mut self, check: &MacCheck<'_>, data: &[u8]) -> Result<(), Error> {
        let matches = match check.algorithm.oid {
            HMAC_SHA512 => mac_matches::<SimpleHmac<Sha512>>,
            HMAC_SHA3_512 => mac_matches::<SimpleHmac<Sha3_512>>,
            other => return Err(Error::Unsupported(format!("MAC {other}"))),
        };

        let key = self.derive(&check.kdf, "INTEGRITY_CHECK")?;
        if matches(&key, data, check.mac.as_bytes()) {
            Ok(())
        } else {
            Err(Error::Password)
        }
    }

    fn decrypt(&mut self, encrypted: &Encrypted<'_>, purpose: &str) -> Result<Vec<u8>, Error> {
        if encrypted.algorithm.oid != PBES2 {
            return Err(Error::Unsupported(format!(
                "encryption scheme {}",
                encrypted.algorithm.oid
            )));
        }

        let Pbes2Parameters { kdf, cipher } = encrypted.algorithm.parameters().decode_as()?;
        let key = self.derive(&kdf, purpose)?;
        let content = encrypted.content.as_bytes();
        let plain = match cipher.oid {
            AES256_CCM => {
                let CcmParameters { nonce, tag_bytes } = cipher.parameters().decode_as()?;
                let open = match (nonce.as_bytes().len(), tag_bytes.unwrap_or(12)) {
                    (12, 8) => open::<Ccm<Aes256, U8, U12>>,
                    (12, 12) => open::<Ccm<Aes256, U12, U12>>,
                    (12, 16) => open::<Ccm<Aes256, U16, U12>>,
                    sizes => {
                        return Err(Error::Unsupported(format!(
                            "CCM nonce and tag sizes {sizes:?}"
                        )));
                    }
                };
                open(&key, nonce.as_bytes(), content)
            }
            AES256_KWP => unwrap(&key, content),
            other => return Err(Error::Unsupported(format!("cipher {other}"))),
        };

        plain.ok_or(Error::Password)
    }

    fn derive(&mut self, kdf: &Algorithm<'_>, purpose: &str) -> Result<Vec<u8>, Error> {
        // As in PKCS12: UTF-16 with a terminator, but nothing at all for an empty password.
        let texts = [self.password, purpose]
            .into_iter()
            .filter(|text| !text.is_empty());
        let secret: Vec<_> = texts
            .flat_map(|text| text.encode_utf16().chain([0]))
            .flat_map(u16::to_be_bytes)
            .collect();

        match kdf.oid {
            PBKDF2 => self.pbkdf2(&secret, &kdf.parameters().decode_as()?),
            SCRYPT => self.scrypt(&secret, &kdf.parameters().decode_as()?),
            other => Err(Error::Unsupported(format!(
                "key derivation function {other}"
            ))),
        }
    }

    fn pbkdf2(
        &mut self,
        secret: &[u8],
        parameters: &Pbkdf2Parameters<'_>,
    ) -> Result<Vec<u8>, Error> {
        use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA512, derive};

        let mut key = self.reserve(parameters.iterations.into(), parameters.key_bytes)?;
        let iterations = NonZeroU32::new(parameters.iterations).ok_or_else(bad_parameters)?;
        let salt = parameters.salt.as_bytes();

        match parameters.prf.oid {
            // The default. A reload delays handshakes, and AWS-LC's assembly is fast in every build
            // profile.
            HMAC_SHA512 => derive(PBKDF2_HMAC_SHA512, iterations, salt, secret, &mut key),
            HMAC_SHA3_512 => {
                pbkdf2::pbkdf2::<SimpleHmac<Sha3_512>>(secret, salt, iterations.get(), &mut key)
                    .map_err(|_| bad_parameters())?
            }
            other => return Err(Error::Unsupported(format!("PBKDF2 function {other}"))),
        }
        Ok(key)
    }

    fn scrypt(&mut self, secret: &[u8], parameters: &ScryptParameters) -> Result<Vec<u8>, Error> {
        let n = u64::from(parameters.cost);
        let r = u64::from(parameters.block_size);
        // Bouncy Castle stores the parallelism, but derives with the block size in its place.
        if 128 * r * (n + r) > SCRYPT_BYTES_MAX {
            return Err(Error::Cost);
        }

        let mut key = self.reserve(n * r * r, parameters.key_bytes)?;
        let cost = scrypt::Params::new(n.trailing_zeros() as u8, r as u32, r as u32);
        let cost = cost
            .ok()
            .filter(|_| n.is_power_of_two())
            .ok_or_else(bad_parameters)?;
        scrypt::scrypt(secret, parameters.salt.as_bytes(), &cost, &mut key)
            .map_err(|_| bad_parameters())?;
        Ok(key)
    }

    /// Counts a derivation against the limit, and returns the buffer for its key.
    fn reserve(&mut self, rounds: u64, key_bytes: Option<u8>) -> Result<Vec<u8>, Error> {
        self.rounds_left = self.rounds_left.checked_sub(rounds).ok_or(Error::Cost)?;
        match key_bytes.unwrap_or(32) {
            bytes @ 32..=KEY_BYTES_MAX => Ok(vec![0; bytes.into()]),
            _ => Err(bad_parameters()),
        }
    }
}

fn bad_parameters() -> Error {
    Error::Unsupported("key derivation parameters".into())
}

fn mac_matches<M: Mac + KeyInit>(key: &[u8], data: &[u8], expected: &[u8]) -> bool {
    M::new_from_slice(key).is_ok_and(|mac| mac.chain_update(data).verify_slice(expected).is_ok())
}

fn open<C: AeadInOut + KeyInit>(key: &[u8], nonce: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    let (text, tag) = content.split_at(content.len().checked_sub(size_of::<ccm::aead::Tag<C>>())?);
    let cipher = C::new_from_slice(key).ok()?;
    let mut text = text.to_vec();
    cipher
        .decrypt_inout_detached(
            nonce.try_into().ok()?,
            &[],
            text.as_mut_slice().into(),
            tag.try_into().ok()?,
        )
        .ok()?;
    Some(text)
}

fn unwrap(key: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    // RFC 5649 needs at least one whole block, which the crate does not check.
    let cipher = KwpAes256::new_from_slice(key)
        .ok()
        .filter(|_| content.len() >= 16)?;
    cipher
        .unwrap_key(content, &mut vec![0; content.len()])
        .ok()
        .map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_derivation_costs_are_bounded() {
        let salt = || OctetString::new([0; 8]).unwrap();
        let pbkdf2 = |iterations| {
            let prf = Algorithm {
                oid: HMAC_SHA512,
                parameters: None,
            };
            Pbkdf2Parameters {
                salt: salt(),
                iterations,
                key_bytes: None,
                prf,
            }
        };
        let mut keys = Keys {
            password: "",
            rounds_left: KDF_ROUNDS_MAX,
        };

        for (cost, block_size) in [(1 << 22, 1), (1 << 14, 32), (u32::MAX, u16::MAX)] {
            let parameters = ScryptParameters {
                salt: salt(),
                cost,
                block_size,
                parallelism: 1,
                key_bytes: None,
            };
            assert!(matches!(keys.scrypt(b"a", &parameters), Err(Error::Cost)));
        }

        assert!(matches!(
            keys.pbkdf2(b"a", &pbkdf2(0)),
            Err(Error::Unsupported(_))
        ));
        keys.pbkdf2(b"a", &pbkdf2(1)).unwrap();
        assert!(
            matches!(
                keys.pbkdf2(b"a", &pbkdf2(KDF_ROUNDS_MAX as u32)),
                Err(Error::Cost)
            ),
            "costs add up"
        );
    }
}
