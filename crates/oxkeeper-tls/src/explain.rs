//! Turns TLS errors into messages that name the cause and the next step.

use crate::trust::rules::Refusal;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};
use x509_parser::time::ASN1Time;

/// Whether a handshake failed because a CRL or OCSP response is still being fetched, so that a
/// retry may succeed.
pub fn is_revocation_pending(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else {
        return false;
    };
    other
        .0
        .downcast_ref::<Refusal>()
        .is_some_and(|refusal| refusal.is_pending)
}

/// Describes a failed handshake. `prefix` starts the names of the settings, as in
/// [`Options`](crate::Options).
pub fn describe(error: &Error, prefix: &str) -> String {
    let negotiation =
        format!("compare {prefix}enabledProtocols and {prefix}ciphersuites on both sides");
    match error {
        Error::General(text) => text.clone(),
        Error::InvalidCertificate(error) => certificate(error),
        Error::NoCertificatesPresented => {
            format!(
                "the peer sent no certificates; give it a key store, or set {prefix}clientAuth=want"
            )
        }
        Error::PeerIncompatible(what) => {
            format!("no version or cipher suite in common ({what:?}); {negotiation}")
        }
        Error::AlertReceived(alert) => {
            let advice = match alert {
                AlertDescription::CertificateRequired => {
                    "the server requires a client certificate, so configure one"
                }
                AlertDescription::UnknownCA => {
                    "add the CA of our certificate to the peer's trust store"
                }
                AlertDescription::CertificateExpired => {
                    "check the dates of our certificate and both clocks"
                }
                AlertDescription::ProtocolVersion => &negotiation,
                _ => "the peer's log has the reason",
            };
            format!("received fatal alert: {alert:?}; {advice}")
        }
        other => other.to_string(),
    }
}

fn certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "the certificate is not signed by a trusted CA (UnknownIssuer); add the CA to \
             the trust store, and any intermediates to the certificate's key store"
                .into()
        }
        CertificateError::BadSignature => {
            "invalid certificate signature (BadSignature); the trust store may hold another CA \
             with the same name"
                .into()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!(
                "a certificate in the chain expired on {}; renew it",
                date(*not_after)
            )
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!(
                "a certificate in the chain is not valid before {}; check the clocks",
                date(*not_before)
            )
        }
        CertificateError::Other(reason) => reason.to_string(),
        other => format!("invalid certificate: {other}"),
    }
}

pub(crate) fn date(time: UnixTime) -> String {
    let date = i64::try_from(time.as_secs())
        .ok()
        .and_then(|seconds| ASN1Time::from_timestamp(seconds).ok());
    date.map_or_else(
        || format!("Unix time {}", time.as_secs()),
        |date| date.to_string(),
    )
}
