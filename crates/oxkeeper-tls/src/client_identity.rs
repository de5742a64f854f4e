//! Decides whether a client's certificate chain proves an identity.

use crate::name_lookup::Candidates;
use crate::names::{self, NameError};
use crate::trust::OfClients;
use crate::{Context, describe, subject};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use std::net::IpAddr;
use std::time::Duration;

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
        let trust = self
            .accepting_trust()
            .ok_or(IdentityError::NoTrustStore { prefix })?;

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

    /// Whether a certificate that lacks the client's `address` is accepted as that of one of
    /// `hosts`.
    pub(crate) fn admits_as_host(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
        hosts: &[String],
    ) -> bool {
        let admits = |host: &String| match host.parse::<IpAddr>() {
            // A member that lists itself as 0.0.0.0 has no name among the hosts, but a local backup
            // presents its certificate.
            Ok(host) if host.is_unspecified() => {
                address.is_loopback() && self.is_own_identity(certificate)
            }
            _ => names::verify(certificate, host).is_ok(),
        };
        !self.has_strict_client_names && hosts.iter().any(admits)
    }

    /// Whether DNS ties a name in the certificate to the client's `address`.
    pub(crate) fn looks_up_client(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
        wait: Duration,
    ) -> bool {
        let candidates = if self.has_strict_client_names {
            Candidates::ReverseOnly
        } else {
            Candidates::OwnAndReverse
        };
        let lookup = self.name_lookup.as_ref();
        lookup.is_some_and(|lookup| lookup.confirms(certificate, address, candidates, wait))
    }
}
