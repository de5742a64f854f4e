//! Decides whether a client's certificate chain proves an identity.

use crate::trust::OfClients;
use crate::{Context, describe, names, subject};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use std::net::IpAddr;

impl Context {
    /// Applies this context's client checks to a chain from another port's handshake, and returns
    /// its subject. That handshake must have proven that the client holds the key.
    pub fn client_subject(
        &self,
        chain: &[CertificateDer<'_>],
        address: IpAddr,
    ) -> Result<String, String> {
        let (leaf, others) = chain
            .split_first()
            .ok_or("the client presented no certificate")?;
        let trust = self
            .trust()
            .ok_or_else(|| format!("{} is not set", self.options.key("trustStore.location")))?;

        let verified = OfClients {
            trust,
            needed: true,
        }
        .verify_client_cert(leaf, others, UnixTime::now());
        verified.map_err(|error| describe(&error, self.options.prefix))?;
        if self.options.client_names {
            self.check_client_address(leaf, address)?;
        }

        subject::subject(leaf).ok_or_else(|| "the certificate's subject cannot be read".to_owned())
    }

    pub(crate) fn check_client_address(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
    ) -> Result<(), String> {
        let is_local = self.localhost_clients && address.is_loopback();
        match names::check(certificate, &address.to_string()) {
            Err(_) if is_local && names::check(certificate, "localhost").is_ok() => Ok(()),
            result => result,
        }
    }
}
