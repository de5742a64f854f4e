//! Host name verification, by a certificate's alternative names or, if it has none, its common name
//! (ZooKeeper's `ZKHostnameVerifier`).

use crate::subject;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::check;

/// Why a certificate is not valid for a host.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// With the message of the X.509 parser.
    #[error("the certificate cannot be read: {0}")]
    Unreadable(String),
    #[error("the certificate has a malformed subjectAltName")]
    MalformedAltName,
    #[error("the certificate names no host, expected {host}")]
    NoNames { host: String },
    #[error("the certificate is for {}, not for {host}", names.join(", ").escape_debug())]
    Mismatch { names: Vec<String>, host: String },
}

/// `host` is a name or an IP address. The error lists the certificate's names.
pub fn verify(certificate: &CertificateDer<'_>, host: &str) -> Result<(), NameError> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| NameError::Unreadable(error.to_string()))?;
    let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();

    let mut names = Vec::new();
    let extension = parsed
        .subject_alternative_name()
        .map_err(|_| NameError::MalformedAltName)?;
    for name in extension
        .iter()
        .flat_map(|extension| &extension.value.general_names)
    {
        let is_same = match name {
            GeneralName::DNSName(name) => {
                names.push((*name).to_owned());
                address.is_none() && is_host(name, host)
            }
            GeneralName::IPAddress(bytes) => {
                let Some(named) = ip(bytes) else { continue };
                names.push(named.to_string());
                address.is_some_and(|address| address.to_canonical() == named.to_canonical())
            }
            _ => continue,
        };
        if is_same {
            return Ok(());
        }
    }

    if names.is_empty() {
        let Some(name) = common_name(&parsed) else {
            return Err(NameError::NoNames { host: host.into() });
        };
        let is_same = match address {
            Some(_) => name.parse().ok() == address,
            None => is_host(&name, host),
        };
        if is_same {
            return Ok(());
        }
        names.push(name);
    }

    Err(NameError::Mismatch {
        names,
        host: host.into(),
    })
}

/// The names that [`verify`] accepts, without wildcards.
pub(crate) fn dns_names(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let extension = parsed.subject_alternative_name().ok()?;

    let mut names = Vec::new();
    for name in extension
        .iter()
        .flat_map(|extension| &extension.value.general_names)
    {
        if let GeneralName::DNSName(name) = name {
            names.push((*name).to_owned());
        }
    }
    if names.is_empty() {
        names.extend(common_name(&parsed));
    }

    names.retain(|name| !name.contains('*') && verify(certificate, name).is_ok());
    Some(names)
}

/// The most specific one.
pub(crate) fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    certificate
        .subject()
        .iter_common_name()
        .last()
        .and_then(subject::value)
}

pub(crate) fn ip(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

/// One `*` stands for a part of a name without a dot.
pub(crate) fn is_host(pattern: &str, host: &str) -> bool {
    // Unicode would fold the Kelvin sign into `k`, and let a name match that name constraints do
    // not see as a host.
    let pattern = pattern.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let Some((before, after)) = pattern.split_once('*') else {
        return pattern == host;
    };
    let rest = host
        .strip_prefix(before)
        .and_then(|rest| rest.strip_suffix(after));
    rest.is_some_and(|rest| !rest.contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_one_part_of_a_name() {
        for (pattern, host, is_same) in [
            ("zk1.example.org", "ZK1.example.org", true),
            ("*.example.org", "zk1.example.org", true),
            ("*.example.org", "a.zk1.example.org", false),
            ("*.example.org", "example.org", false),
            ("zk*.example.org", "zk1.example.org", true),
            ("zk*.example.org", "kz1.example.org", false),
            ("*", "localhost", true),
            ("z\u{212a}1", "zk1", false),
        ] {
            assert_eq!(is_host(pattern, host), is_same, "{pattern} {host}");
        }
    }

    #[test]
    fn alternative_names_count_and_only_without_them_the_common_name() {
        let make = |names: &[&str], common: &str| {
            let mut params = rcgen::CertificateParams::new(
                names.iter().map(ToString::to_string).collect::<Vec<_>>(),
            )
            .unwrap();
            params.distinguished_name = rcgen::DistinguishedName::new();
            params
                .distinguished_name
                .push(rcgen::DnType::CommonName, common);
            params
                .self_signed(&rcgen::KeyPair::generate().unwrap())
                .unwrap()
                .der()
                .clone()
        };

        let named = make(&["zk1", "10.0.0.1", "::1"], "zk9");
        for host in ["zk1", "10.0.0.1", "::1", "[::1]", "0:0:0:0:0:0:0:1"] {
            assert_eq!(verify(&named, host), Ok(()), "{host}");
        }
        assert_eq!(
            verify(&named, "zk9").unwrap_err().to_string(),
            "the certificate is for zk1, 10.0.0.1, ::1, not for zk9"
        );

        assert_eq!(verify(&make(&[], "zk9"), "zk9"), Ok(()));
        assert_eq!(
            verify(&make(&[], "zk9"), "zk1").unwrap_err().to_string(),
            "the certificate is for zk9, not for zk1"
        );
        assert_eq!(verify(&make(&[], "192.0.2.1"), "192.0.2.1"), Ok(()));
        assert!(
            verify(&make(&[], "*.0.2.1"), "192.0.2.1").is_err(),
            "a wildcard would escape IP constraints"
        );
        assert!(
            verify(&CertificateDer::from(vec![1, 2, 3]), "zk1")
                .unwrap_err()
                .to_string()
                .contains("cannot be read")
        );
    }
}
