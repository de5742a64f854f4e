//! One parsed revocation list (RFC 5280, sections 5 and 6.3). `webpki` reads only version 2, while `openssl ca` also writes version 1.

use super::CLOCK_SKEW_SECONDS;
use crate::expiry::Lifetime;
use crate::explain::date;
use crate::subject;
use crate::trust::rules::unix_time;
use crate::trust::signature;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateRevocationListDer, UnixTime};
use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::{OID_X509_EXT_DELTA_CRL_INDICATOR, OID_X509_EXT_REASON_CODE};
use x509_parser::prelude::{
    CertificateRevocationList, DistributionPointName, FromDer, GeneralName, ParsedExtension, X509Certificate,
};

#[derive(Debug)]
pub(super) struct Crl {
    der: Vec<u8>,
    /// In canonical form.
    issuer: String,
    this_update: UnixTime,
    next_update: Option<UnixTime>,
    number: Option<BigUint>,
    serials: HashSet<BigUint>,
    /// If set, the list covers only certificates that name one of these distribution points.
    partition: Option<Vec<String>>,
    covers_cas: bool,
    covers_leaves: bool,
    /// The result of the signature check for each CA key, so that a handshake does not hash the whole list.
    signers: Mutex<HashMap<Vec<u8>, bool>>,
}

/// Reads one DER list, or any number of PEM lists.
pub(super) fn parse_all(bytes: &[u8]) -> Result<Vec<Crl>, String> {
    if let Ok(([], list)) = CertificateRevocationList::from_der(bytes) {
        return Ok(vec![Crl::new(&list)?]);
    }
    // The PEM reader skips a block whose first line is indented or follows a byte order mark or another block.
    let text = String::from_utf8_lossy(bytes).replace('\u{feff}', "").replace("----------", "-----\n-----");
    let text: String = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
    let mut lists = Vec::new();
    for der in CertificateRevocationListDer::pem_slice_iter(text.as_bytes()) {
        match der.as_deref().map(CertificateRevocationList::from_der) {
            Ok(Ok(([], list))) => lists.push(Crl::new(&list)?),
            _ => return Err(format!("CRL number {} is truncated or corrupt", lists.len() + 1)),
        }
    }
    if lists.is_empty() { Err("found no CRL; expected PEM (BEGIN X509 CRL) or DER".into()) } else { Ok(lists) }
}

pub(super) fn uris(name: &DistributionPointName<'_>) -> Vec<String> {
    let DistributionPointName::FullName(names) = name else { return Vec::new() };
    names
        .iter()
        .filter_map(|name| if let GeneralName::URI(uri) = name { Some(uri.to_string()) } else { None })
        .collect()
}

impl Crl {
    fn new(list: &CertificateRevocationList<'_>) -> Result<Crl, String> {
        let mut crl = Crl {
            der: list.as_raw().to_vec(),
            issuer: subject::canonical(list.issuer()),
            this_update: unix_time(list.last_update()),
            next_update: list.next_update().map(unix_time),
            number: list.crl_number().cloned(),
            serials: list.iter_revoked_certificates().map(|entry| entry.serial().clone()).collect(),
            partition: None,
            covers_cas: true,
            covers_leaves: true,
            signers: Mutex::default(),
        };
        let incomplete = || Err("delta, indirect and per-reason CRLs are not supported; use the complete CRL".into());
        let of_entries = list.iter_revoked_certificates().flat_map(|entry| entry.extensions());
        for extension in list.extensions().iter().chain(of_entries) {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(scope) => {
                    if scope.indirect_crl || scope.only_some_reasons.is_some() || scope.only_contains_attribute_certs {
                        return incomplete();
                    }
                    crl.partition = scope.distribution_point.as_ref().map(uris);
                    crl.covers_cas = !scope.only_contains_user_certs;
                    crl.covers_leaves = !scope.only_contains_ca_certs;
                }
                _ if extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR => return incomplete(),
                _ if extension.critical && extension.oid != OID_X509_EXT_REASON_CODE => {
                    return Err(format!("a CRL has an unsupported critical extension ({})", extension.oid));
                }
                _ => {}
            }
        }
        Ok(crl)
    }

    /// Whether the certificate, which names the distribution points `uris`, is in this list's scope.
    pub fn covers(&self, certificate: &X509Certificate<'_>, uris: &[String]) -> bool {
        self.issuer == subject::canonical(certificate.issuer())
            && self.partition.as_ref().is_none_or(|own| own.iter().any(|uri| uris.contains(uri)))
            && if certificate.is_ca() { self.covers_cas } else { self.covers_leaves }
    }

    pub fn is_from(&self, ca: &X509Certificate<'_>) -> bool {
        self.issuer == subject::canonical(ca.subject())
    }

    pub fn has_scope_of(&self, other: &Crl) -> bool {
        (&self.partition, self.covers_cas, self.covers_leaves)
            == (&other.partition, other.covers_cas, other.covers_leaves)
    }

    /// For lists of one CA. The date comes first: numbers are optional, and go back when a CA is restored from a backup.
    pub fn supersedes(&self, other: &Crl) -> bool {
        self.has_scope_of(other) && (self.this_update, &self.number) > (other.this_update, &other.number)
    }

    /// Fails if the list is not authentic or is dated in the future.
    pub fn check_issued(
        &self,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<(), String> {
        if !issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.crl_sign())) {
            return Err("its CA lacks keyUsage cRLSign".into());
        }
        let mut signers = self.signers.lock().unwrap_or_else(PoisonError::into_inner);
        let is_authentic = || signature::is_crl_signed_by(&self.der, issuer, algorithms);
        if !*signers.entry(issuer.public_key().raw.to_vec()).or_insert_with(is_authentic) {
            return Err("the CRL is signed by another key or with a weak algorithm".into());
        }
        if self.this_update.as_secs() > now.as_secs() + CLOCK_SKEW_SECONDS {
            return Err(format!("the CRL is not valid before {}; check the clocks", date(self.this_update)));
        }
        Ok(())
    }

    /// Fails if the list is not authentic or not current.
    pub fn revokes(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<bool, String> {
        self.check_issued(issuer, algorithms, now)?;
        match self.next_update {
            Some(end) if end.as_secs() + CLOCK_SKEW_SECONDS < now.as_secs() => {
                Err(format!("the CRL expired on {}; publish a new one", date(end)))
            }
            _ => Ok(self.serials.contains(&certificate.serial)),
        }
    }

    pub fn lifetime(&self, location: impl Display) -> Option<Lifetime> {
        Some(Lifetime::of_crl(location, self.this_update, self.next_update?))
    }
}
