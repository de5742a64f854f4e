//! What can be wrong with the content of a store.

use super::bcfks;

/// Its text becomes part of a [`StoreError::Content`](super::StoreError::Content).
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContentError {
    #[error("found no private key with a certificate; a key store must hold both")]
    NoKey,
    #[error(
        "found no trusted certificate; use the CA's PEM file, or import it with keytool -importcert"
    )]
    NoTrustedCertificate,
    #[error("cannot decrypt the key {alias:?}; set the store's password, which the key must share")]
    LockedKey { alias: String },
    #[error("the password is wrong, or the file is corrupt")]
    WrongPassword,
    #[error("the password file must be UTF-8")]
    PasswordEncoding,
    #[error(
        "scrypt needs more than the limit of {} MiB; encrypt the key with a lower cost",
        bcfks::SCRYPT_BYTES_MAX >> 20
    )]
    ScryptMemory,

    #[error("a {label} block has no END line")]
    PemUnterminated { label: String },
    #[error("a {label} block is not valid base64")]
    PemBase64 { label: String },
    #[error(
        "the private key uses an unsupported encryption scheme; convert it with openssl pkcs8 \
         -topk8 -v2 aes-256-cbc"
    )]
    PemUnsupportedEncryption,
    #[error("the private key is encrypted, but no password is set")]
    PemNoPassword,
    #[error("the encrypted private key is corrupt")]
    PemCorruptKey,
    #[error("cannot decrypt the private key: the password is wrong, or the file is corrupt")]
    PemWrongPassword,

    #[error("the file is truncated")]
    JksTruncated,
    #[error("unsupported JKS version {0}; expected 1 or 2")]
    JksVersion(u32),
    #[error("the file is corrupt: unknown JKS entry type {0}")]
    JksEntryType(u32),

    #[error("cannot parse it as PKCS12 or JKS ({0}); check the store's type")]
    Pkcs12(p12_keystore::error::Error),
    #[error(transparent)]
    Bcfks(bcfks::Error),
}
