//! What only a rollback needs: the files as Java would read them.

use oxkeeper_config::internal::Sources;
use oxkeeper_tls::StoreKind;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

pub(crate) struct Rollback {
    /// Each setting with its origin.
    pub sources: Result<Sources, String>,
    pub files: Vec<TextFile>,
    /// Of the hosts in the listeners' settings.
    pub addresses: BTreeMap<String, BTreeSet<IpAddr>>,
    pub stores: Vec<Store>,
    /// The hosts of this server's line, with quorum TLS.
    pub own_hosts: Vec<OwnHost>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    ZooCfg,
    Membership,
    MyId,
    JvmOptions,
}

pub(crate) struct TextFile {
    pub path: PathBuf,
    pub format: Format,
    pub bytes: Result<Vec<u8>, String>,
}

pub(crate) struct Store {
    pub key: &'static str,
    pub kind: Option<StoreKind>,
    /// Why Java 17 could not read it.
    pub obstacle: Option<String>,
    /// A subject that two certificates of a PEM trust store share.
    pub repeated_subject: Option<String>,
}

pub(crate) struct OwnHost {
    pub name: String,
    pub is_resolved: bool,
    /// The certificate names one of its addresses.
    pub is_certified: bool,
}
