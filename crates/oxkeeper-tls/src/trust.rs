//! Verification of the peer's certificate.
//!
//! As in Java, a certificate that is itself in the trust store is accepted regardless of its dates
//! and usage. Any other needs a valid path to a CA in the trust store.

mod constraints;
mod path;
mod policies;
pub(crate) mod rules;
pub(crate) mod signature;
mod syntax;

use crate::revocation::Revocation;
use crate::{names, subject};
use rules::Role;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::net::IpAddr;
use std::sync::Arc;

/// Java clients refuse a handshake message above 32 KiB (`jdk.tls.maxHandshakeMessageSize`), and
/// TLS cannot encode more than 64 KiB.
const SUBJECTS_BYTES_MAX: usize = 32_000;

/// Why a list of certificates cannot serve as a trust store.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustError {
    #[error("none of its certificates is valid X.509")]
    NoValidCertificate,
}

/// The certificates of a trust store.
#[derive(Debug)]
pub struct Trust {
    /// With their canonical subjects.
    certificates: Vec<(String, CertificateDer<'static>)>,
    /// Sent to clients. Includes pinned certificates, since a Java client presents one only if it
    /// is listed. Empty if they are too long, which lets a client present any certificate.
    subjects: Vec<DistinguishedName>,
    provider: Arc<CryptoProvider>,
    revocation: Option<Arc<Revocation>>,
}

impl Trust {
    /// Fails if none of the certificates can be parsed.
    pub fn from_certificates(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, TrustError> {
        let mut trust = Trust {
            certificates: Vec::new(),
            subjects: Vec::new(),
            provider,
            revocation: None,
        };

        for der in certificates {
            let Ok(certificate) = rules::parse(&der) else {
                continue;
            };
            trust
                .subjects
                .push(certificate.subject().as_raw().to_vec().into());
            trust
                .certificates
                .push((subject::canonical(certificate.subject()), der));
        }
        if trust.certificates.is_empty() {
            return Err(TrustError::NoValidCertificate);
        }

        // Each subject is sent with a two-byte length.
        let subjects_bytes: usize = trust
            .subjects
            .iter()
            .map(|subject| 2 + subject.as_ref().len())
            .sum();
        if subjects_bytes > SUBJECTS_BYTES_MAX {
            trust.subjects = Vec::new();
        }

        Ok(trust)
    }

    pub(crate) fn with_revocation(self, revocation: Option<Arc<Revocation>>) -> Trust {
        if let Some(revocation) = &revocation {
            let anchors = self
                .certificates
                .iter()
                .filter_map(|(_, der)| rules::parse(der).ok());
            anchors.for_each(|anchor| revocation.track(&anchor, self.algorithms()));
        }
        Trust { revocation, ..self }
    }

    pub(crate) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self
            .certificates
            .iter()
            .any(|(_, pinned)| pinned == certificate)
        {
            return signature::check_key_size(&rules::parse(certificate)?);
        }

        path::check(self, certificate, others, role, now)
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }

    fn tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::check_tls12(
            rules::parse(certificate)?.public_key(),
            message,
            signed,
            self.algorithms(),
        )?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = rules::parse(certificate)?;
        verify_tls13_signature_with_raw_key(
            message,
            &certificate.public_key().raw.into(),
            signed,
            self.algorithms(),
        )
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}

/// Verifies client certificates. Names are checked after the handshake, when the client's address
/// is known.
#[derive(Debug)]
pub struct OfClients {
    pub trust: Arc<Trust>,
    /// A client without a certificate is rejected.
    pub needed: bool,
}

impl ClientCertVerifier for OfClients {
    fn client_auth_mandatory(&self) -> bool {
        self.needed
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .check(certificate, others, Role::Client, now)
            .map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}

/// Verifies a server's certificate.
#[derive(Debug)]
pub struct OfServer {
    pub trust: Arc<Trust>,
    /// Its certificate has to name the host that was dialled.
    pub named: bool,
    /// Or this address of it.
    pub address: Option<IpAddr>,
}

impl ServerCertVerifier for OfServer {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(certificate, others, Role::Server, now)?;

        if self.named
            && let Err(mismatch) = names::verify(certificate, &host.to_str())
            && self
                .address
                .is_none_or(|address| names::verify(certificate, &address.to_string()).is_err())
        {
            return Err(Error::General(mismatch.to_string()));
        }

        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}

/// Accepts any certificate, for probes.
#[derive(Debug)]
pub struct OfAnybody(pub Arc<CryptoProvider>);

impl ServerCertVerifier for OfAnybody {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
