//! Decides whether a client's certificate chain proves an identity.

use crate::names::{self, NameError};
use crate::trust::OfClients;
use crate::{Context, describe, subject};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use std::net::IpAddr;

/// Why a chain proves no identity. `prefix` starts the names of the settings, as in
/// [`Options`](crate::Options).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    #[error("the client presented no certificate")]
    NoCertificate,
    #[error("{prefix}trustStore.location is not set")]
    NoTrustStore { prefix: &'static str },
    #[error("{}", describe(error, prefix))]
    Rejected {
        error: rustls::Error,
        prefix: &'static str,
    },
    #[error(transparent)]
    Name(#[from] NameError),
    #[error("the certificate's subject cannot be read")]
    UnreadableSubject,
}

impl Context {
    /// Applies this context's client checks to a chain from another port's handshake, and returns
    /// its subject. That handshake must have proven that the client holds the key.
    pub fn verify_client(
        &self,
        chain: &[CertificateDer<'_>],
        address: IpAddr,
    ) -> Result<String, IdentityError> {
        let prefix = self.options.prefix;
        let (leaf, others) = chain.split_first().ok_or(IdentityError::NoCertificate)?;
        let trust = self.trust().ok_or(IdentityError::NoTrustStore { prefix })?;

        let verified = OfClients {
            trust,
            needed: true,
        }
        .verify_client_cert(leaf, others, UnixTime::now());
        verified.map_err(|error| IdentityError::Rejected { error, prefix })?;
        if self.options.client_names {
            self.check_client_address(leaf, address)?;
        }

        subject::subject(leaf).ok_or(IdentityError::UnreadableSubject)
    }

    pub(crate) fn check_client_address(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
    ) -> Result<(), NameError> {
        let is_local = self.localhost_clients && address.is_loopback();
        match names::verify(certificate, &address.to_string()) {
            Err(_) if is_local && names::verify(certificate, "localhost").is_ok() => Ok(()),
            result => result,
        }
    }
}
