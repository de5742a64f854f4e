//! Converts the settings of a key store or trust store.

use oxkeeper_config::Store;
use oxkeeper_tls::{StoreFile, StoreKind};

/// `None` if its location is not set.
pub fn store_file(store: &Store) -> Option<StoreFile> {
    Some(StoreFile {
        password: store
            .password
            .as_ref()
            .map(|password| password.reveal().into())
            .unwrap_or_default(),
        password_path: store.password_path.clone(),
        kind: store.kind.and_then(StoreKind::parse),
        ..StoreFile::new(store.location.clone()?)
    })
}
