//! The client certificate with which `check` and `healthcheck` query a TLS port.

use clap::Args;
use oxkeeper_tls::client::PemFiles;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct ClientCertificate {
    /// Client certificate (PEM) for a TLS port [default: the server's own unless --tls-ca is given,
    /// then the key store in CLIENT_JVMFLAGS]
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key, if it is not in the certificate file
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Verify the server against the CAs in this PEM file
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
}

impl ClientCertificate {
    /// The paths are absolute, because the server's environment may change the working directory.
    pub(crate) fn files(&self) -> PemFiles {
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());

        PemFiles {
            issuers: self.tls_ca.as_ref().map(absolute),
            certificate: self.tls_cert.as_ref().map(absolute),
            key: self.tls_key.as_ref().map(absolute),
        }
    }
}
