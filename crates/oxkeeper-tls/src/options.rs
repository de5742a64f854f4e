//! The settings of one side, as ZooKeeper's keys have them.

use std::fmt;
use std::path::{Path, PathBuf};

/// The settings under `ssl.*` or `ssl.quorum.*`.
#[derive(Clone, Debug)]
pub struct Options {
    /// The keys' prefix, for messages: `ssl.`, `ssl.quorum.`, `zookeeper.ssl.`.
    pub prefix: &'static str,
    /// This side's key and certificate.
    pub key_store: Option<StoreFile>,
    /// The trusted certificates.
    pub trust_store: Option<StoreFile>,
    /// Versions by Java's names, as `TLSv1.3`.
    pub protocols: Vec<String>,
    /// Cipher suites by their IANA names; empty: all that are built in.
    pub cipher_suites: Vec<String>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// Whether a server's certificate must name the host that was dialled.
    pub server_names: bool,
    /// Whether a client's certificate must name the host that it comes from.
    pub client_names: bool,
}

impl Options {
    /// ZooKeeper's defaults, for keys with this prefix.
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
    /// May also be a directory of PEM files, as Kubernetes mounts a secret: `tls.crt`, `tls.key`,
    /// and the trusted `ca.crt`.
    pub path: PathBuf,
    /// A PEM file with the key, if that is separate from the certificate.
    pub key_path: Option<PathBuf>,
    pub password: Password,
    /// A file with the password; it wins over `password`.
    pub password_path: Option<PathBuf>,
    /// `None`: by the file's extension.
    pub kind: Option<StoreKind>,
}

impl StoreFile {
    /// A store without a password, whose type follows from its extension.
    pub fn new(path: impl Into<PathBuf>) -> StoreFile {
        StoreFile {
            path: path.into(),
            key_path: None,
            password: Password::default(),
            password_path: None,
            kind: None,
        }
    }

    /// A PEM file, whatever its extension.
    pub fn pem(path: impl Into<PathBuf>) -> StoreFile {
        StoreFile {
            kind: Some(StoreKind::Pem),
            ..StoreFile::new(path)
        }
    }

    /// Its files as a key store.
    pub(crate) fn key_files(&self) -> Vec<PathBuf> {
        self.files(&["tls.crt", "tls.key"])
    }

    /// Its files as a trust store.
    pub(crate) fn trust_files(&self) -> Vec<PathBuf> {
        self.files(&["ca.crt"])
    }

    fn files(&self, of_directory: &[&str]) -> Vec<PathBuf> {
        if self.path.is_dir() {
            return of_directory
                .iter()
                .map(|name| self.path.join(name))
                .collect();
        }
        std::iter::once(&self.path)
            .chain(&self.key_path)
            .cloned()
            .collect()
    }
}

/// Text that never appears in logs.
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

/// Store formats.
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

    /// By the file's extension (ZooKeeper's `KeyStoreFileType.fromFilename`).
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

/// Whether the peer must present a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    None,
    /// A certificate is requested, but optional.
    Want,
    Need,
}
