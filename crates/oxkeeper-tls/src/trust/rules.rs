//! The rules that each certificate of a chain must meet, as in Java's `PKIXValidator` and
//! `EndEntityChecker`.

use crate::subject;
use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, OtherError};
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{ASN1Time, FromDer, ParsedExtension, X509Certificate, X509Version};

/// The end of a connection that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Client,
    Server,
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

/// A rejection for which `rustls` has no variant.
#[derive(thiserror::Error)]
#[error("certificate {subject:?} {reason}")]
pub(crate) struct Refusal {
    /// The peer chooses it, so the message escapes it.
    subject: String,
    reason: String,
    /// A CRL or an OCSP response is still being fetched, so a retry may succeed.
    pub is_pending: bool,
}

impl Refusal {
    pub(crate) fn new(certificate: &X509Certificate<'_>, reason: impl Display) -> Refusal {
        Refusal {
            subject: subject::text(certificate.subject()),
            reason: reason.to_string(),
            is_pending: false,
        }
    }
}

/// `rustls` uses this form in its own messages.
impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// An error that names the certificate.
pub(crate) fn refusal(certificate: &X509Certificate<'_>, reason: impl Display) -> Error {
    Refusal::new(certificate, reason).into()
}

pub(crate) fn unix_time(time: ASN1Time) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(
        time.timestamp().try_into().unwrap_or(0),
    ))
}

pub(crate) fn check_dates(certificate: &X509Certificate<'_>, time: UnixTime) -> Result<(), Error> {
    let validity = certificate.validity();
    let not_before = unix_time(validity.not_before);
    let not_after = unix_time(validity.not_after);

    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    Ok(())
}

/// Rejects extensions that restrict the certificate in a way that would go unenforced.
pub(super) fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    let enforced = [
        oid::OID_X509_EXT_BASIC_CONSTRAINTS,
        oid::OID_X509_EXT_KEY_USAGE,
        oid::OID_X509_EXT_EXTENDED_KEY_USAGE,
        oid::OID_X509_EXT_CERT_TYPE,
        oid::OID_X509_EXT_SUBJECT_ALT_NAME,
        oid::OID_X509_EXT_NAME_CONSTRAINTS,
    ];

    // Unlike `syntax::check`, which anchors must pass too, this counts extensions that Java skips.
    certificate
        .extensions_map()
        .map_err(|_| refusal(certificate, "has a duplicate extension"))?;

    for extension in certificate.extensions() {
        let id = &extension.oid;
        match extension.parsed_extension() {
            ParsedExtension::ParseError { .. } if enforced.contains(id) => {
                return Err(refusal(
                    certificate,
                    format!("has a malformed extension ({id})"),
                ));
            }
            _ if !extension.critical => {}
            // Java enforces nsCertType too, but does not accept it as critical.
            _ if enforced.contains(id) && *id != oid::OID_X509_EXT_CERT_TYPE => {}
            ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::InhibitAnyPolicy(_)
            | ParsedExtension::PolicyConstraints(_) => {}
            _ => {
                return Err(refusal(
                    certificate,
                    format!("has an unsupported critical extension ({id})"),
                ));
            }
        }
    }

    Ok(())
}

/// Checks that a leaf certificate may be used in this role.
pub(crate) fn check_usage(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Error> {
    use ParsedExtension::{ExtendedKeyUsage, KeyUsage, NSCertType};
    for extension in certificate.extensions() {
        let missing = match (extension.parsed_extension(), role) {
            (KeyUsage(usage), _) if !usage.digital_signature() => "keyUsage digitalSignature",
            (ExtendedKeyUsage(usage), _) if usage.any => continue,
            (ExtendedKeyUsage(usage), Role::Client) if !usage.client_auth => {
                "extendedKeyUsage clientAuth"
            }
            (ExtendedKeyUsage(usage), Role::Server) if !usage.server_auth => {
                "extendedKeyUsage serverAuth"
            }
            (NSCertType(usage), Role::Client) if !usage.ssl_client() => "nsCertType client",
            (NSCertType(usage), Role::Server) if !usage.ssl_server() => "nsCertType server",
            _ => continue,
        };
        return Err(refusal(
            certificate,
            format!("lacks {missing}; reissue it with that usage"),
        ));
    }
    Ok(())
}

/// Checks that a certificate is a CA that allows this many `intermediates` between itself and the
/// leaf.
pub(super) fn check_ca(
    certificate: &X509Certificate<'_>,
    intermediates: usize,
) -> Result<(), Error> {
    let constraints = certificate
        .basic_constraints()
        .ok()
        .flatten()
        .map(|extension| extension.value);
    let Some(constraints) =
        constraints.filter(|found| found.ca && certificate.version() == X509Version::V3)
    else {
        return Err(refusal(
            certificate,
            "signed another certificate but lacks basicConstraints CA:TRUE",
        ));
    };

    if !certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
    {
        return Err(refusal(
            certificate,
            "signed another certificate but lacks keyUsage keyCertSign",
        ));
    }

    match constraints.path_len_constraint {
        Some(limit) if intermediates > limit as usize => Err(refusal(
            certificate,
            format!("allows {limit} intermediate CAs, but the chain has {intermediates}"),
        )),
        _ => Ok(()),
    }
}

/// A pinned leaf certificate must not vouch for others. Before version 3 a certificate cannot be
/// marked as a CA, and Java lets it issue.
pub(super) fn check_anchor(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    if certificate.version().0 >= X509Version::V3.0 {
        check_ca(certificate, 0)
    } else {
        Ok(())
    }
}

/// Whether the authority key identifier of `certificate` has another key or serial number than
/// `anchor`.
pub(super) fn names_other_ca(
    certificate: &X509Certificate<'_>,
    anchor: &X509Certificate<'_>,
) -> bool {
    let wanted = certificate
        .iter_extensions()
        .find_map(|it| match it.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(id),
            _ => None,
        });
    let Some(wanted) = wanted.filter(|_| anchor.version() == X509Version::V3) else {
        return false;
    };

    let has_other_key =
        anchor
            .iter_extensions()
            .any(|it| match (it.parsed_extension(), &wanted.key_identifier) {
                (ParsedExtension::SubjectKeyIdentifier(own), Some(wanted)) => own != wanted,
                _ => false,
            });
    let has_other_serial = wanted
        .authority_cert_serial
        .is_some_and(|serial| BigUint::from_bytes_be(serial) != anchor.serial);
    has_other_key || has_other_serial
}

pub(super) fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    subject::is_same_name(certificate.subject(), certificate.issuer())
}
