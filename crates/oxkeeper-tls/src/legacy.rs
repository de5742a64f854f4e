//! Adapters for released functions that return their errors as text.

use crate::trust::Trust;
use crate::{Context, names};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use std::sync::Arc;

#[doc(hidden)]
#[deprecated(note = "use `names::verify`")]
pub fn check(certificate: &CertificateDer<'_>, host: &str) -> Result<(), String> {
    names::verify(certificate, host).map_err(|error| error.to_string())
}

impl Trust {
    #[doc(hidden)]
    #[deprecated(note = "use `Trust::from_certificates`")]
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, String> {
        Trust::from_certificates(certificates, provider).map_err(|error| error.to_string())
    }
}

impl Context {
    #[doc(hidden)]
    #[deprecated(note = "use `Context::verify_client`")]
    pub fn client_subject(
        &self,
        chain: &[CertificateDer<'_>],
        address: IpAddr,
    ) -> Result<String, String> {
        self.verify_client(chain, address)
            .map_err(|error| error.to_string())
    }
}
