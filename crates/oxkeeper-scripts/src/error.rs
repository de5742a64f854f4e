//! The errors of reading the settings that several scripts need.

use oxkeeper_config::ConfigError;
use oxkeeper_tls::TlsError;
use std::io;
use std::path::PathBuf;

/// A configuration file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ZooCfgError {
    #[error("{path}: configuration file not found; create it, or use --config")]
    NotFound { path: PathBuf },

    #[error("{path}: cannot read the configuration file: {error}")]
    Read { path: PathBuf, error: io::Error },

    #[error(
        "{path}:{line}: expected four hexadecimal digits after \\u; write \\\\ for a backslash"
    )]
    Escape { path: PathBuf, line: usize },
}

/// A script's TLS settings are unusable.
#[derive(Debug, thiserror::Error)]
pub enum TlsSetupError {
    #[error(transparent)]
    Flags(#[from] ConfigError),

    #[error(transparent)]
    Context(#[from] TlsError),
}
