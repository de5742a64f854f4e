//! PKCS12 files.

use super::{ContentError, Entries, Identity};
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

/// As in Java, the store marks which certificates are trusted. Those in a key's chain are not, nor
/// those that `openssl` added without `-jdktrust`.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Entries, ContentError> {
    super::check_scrypt_memory(bytes)?;
    let store =
        KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict).map_err(|error| {
            match error {
                Error::MacError(_) => ContentError::WrongPassword,
                error => ContentError::Pkcs12(error),
            }
        })?;

    let mut entries = Entries::default();
    for (_, entry) in store.entries() {
        match entry {
            KeyStoreEntry::PrivateKeyChain(chain) => {
                let certs = chain
                    .certs()
                    .iter()
                    .map(|cert| CertificateDer::from(cert.as_der().to_vec()));
                let key = PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec()).into();
                entries.identities.push(Identity {
                    chain: certs.collect(),
                    key,
                });
            }
            KeyStoreEntry::Certificate(cert) => {
                entries
                    .trusted
                    .push(CertificateDer::from(cert.as_der().to_vec()));
            }
            KeyStoreEntry::Secret(_) => {}
        }
    }

    Ok(entries)
}
