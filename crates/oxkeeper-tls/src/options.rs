//! The settings of one side, as ZooKeeper's keys have them.

use std::fmt;
use std::path::{Path, PathBuf};

/// What `ssl.*` or `ssl.quorum.*` say.
#[derive(Clone, Debug)]
pub struct Options {
    /// What the keys begin with, for messages: `ssl.`, `ssl.quorum.`, `zookeeper.ssl.`.
    pub prefix: &'static str,
    /// What this side shows of itself.
    pub key_store: Option<StoreFile>,
    /// Whom it believes.
    pub trust_store: Option<StoreFile>,
    /// Versions by Java's names, as `TLSv1.3`.
    pub protocols: Vec<String>,
    /// Cipher suites by their IANA names; empty: all that are built in.
    pub cipher_suites: Vec<String>,
    /// Whether clients must show a certificate.
    pub client_auth: ClientAuth,
    /// Whether a server's certificate must name the host that was dialled.
    pub server_names: bool,
    /// Whether a client's certificate must name the host that it comes from.
    pub client_names: bool,
}

impl Options {
    /// As ZooKeeper has them where nothing is set, for keys that begin so.
    pub fn new(prefix: &'static str) -> Options {
        Options {
            prefix,
            key_store: None,
            trust_store: None,
            protocols: vec!["TLSv1.3".into(), "TLSv1.2".into()],
            cipher_suites: Vec::new(),
            client_auth: ClientAuth::Need,
            server_names: true,
            client_names: false,
        }
    }

    /// The whole name of a key.
    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

/// A file with keys or certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreFile {
    /// Or a directory of PEM files as Kubernetes mounts a secret: `tls.crt` and `tls.key`, and `ca.crt` with those to be trusted.
    pub path: PathBuf,
    /// A PEM file with the key, where that is not in the file with its certificate.
    pub key_path: Option<PathBuf>,
    pub password: Password,
    /// A file with the password; it wins over `password`.
    pub password_path: Option<PathBuf>,
    /// `None`: by the file's ending.
    pub kind: Option<StoreKind>,
}

impl StoreFile {
    /// A store without a password, of the kind that its ending tells.
    pub fn new(path: impl Into<PathBuf>) -> StoreFile {
        StoreFile { path: path.into(), key_path: None, password: Password::default(), password_path: None, kind: None }
    }
    /// A PEM file, whatever its ending.
    pub fn pem(path: impl Into<PathBuf>) -> StoreFile {
        StoreFile { kind: Some(StoreKind::Pem), ..StoreFile::new(path) }
    }
    /// Where its content is, if it is a key store.
    pub(crate) fn key_files(&self) -> Vec<PathBuf> {
        self.files(&["tls.crt", "tls.key"])
    }
    /// Where its content is, if it is a trust store.
    pub(crate) fn trust_files(&self) -> Vec<PathBuf> {
        self.files(&["ca.crt"])
    }
    fn files(&self, of_directory: &[&str]) -> Vec<PathBuf> {
        if self.path.is_dir() {
            return of_directory.iter().map(|name| self.path.join(name)).collect();
        }
        std::iter::once(&self.path).chain(&self.key_path).cloned().collect()
    }
}

/// Text that never shows in logs.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Password(String);

impl Password {
    pub fn reveal(&self) -> &str {
        &self.0
    }
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T: Into<String>> From<T> for Password {
    fn from(text: T) -> Password {
        Password(text.into())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The forms of stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreKind {
    Jks,
    Pem,
    Pkcs12,
    /// Bouncy Castle's FIPS key store.
    Bcfks,
}

impl StoreKind {
    /// By the name that `keyStore.type` gives it, in any case.
    pub fn parse(name: &str) -> Option<StoreKind> {
        match name.to_ascii_uppercase().as_str() {
            "JKS" => Some(StoreKind::Jks),
            "PEM" => Some(StoreKind::Pem),
            "PKCS12" => Some(StoreKind::Pkcs12),
            "BCFKS" => Some(StoreKind::Bcfks),
            _ => None,
        }
    }
    /// By the file's ending (reference `KeyStoreFileType.fromFilename`).
    pub fn of_file(path: &Path) -> Option<StoreKind> {
        match path.extension()?.to_str()? {
            "jks" => Some(StoreKind::Jks),
            "pem" => Some(StoreKind::Pem),
            "p12" => Some(StoreKind::Pkcs12),
            "bcfks" => Some(StoreKind::Bcfks),
            _ => None,
        }
    }
}

/// Whether the other side must show a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    None,
    /// It is asked for one, and may have none.
    Want,
    Need,
}
