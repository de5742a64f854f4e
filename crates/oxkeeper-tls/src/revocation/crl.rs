//! One revocation list (RFC 5280, sections 5 and 6.3).
//!
//! `webpki` reads only version 2, while `openssl ca` also writes version 1. `x509-parser` needs
//! over 15 times a list's size, so it gets only the small fields, and the entries are indexed in
//! place.

use super::CLOCK_SKEW_SECONDS;
use crate::asn1::{BIT_STRING, Elements, INTEGER, SEQUENCE};
use crate::explain::date;
use crate::lifetime::Lifetime;
use crate::store::pem;
use crate::subject;
use crate::trust::rules::unix_time;
use crate::trust::signature;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use std::collections::HashMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{
    ASN1Time, DistributionPointName, FromDer, GeneralName, ParsedExtension, X509Certificate,
    X509Extension, X509Name,
};

/// For a name or an extension, whose parsed form is many times larger.
const FIELD_BYTES_MAX: usize = 64 << 10;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const CRL_EXTENSIONS: u8 = 0xa0;

#[derive(Debug)]
pub(super) struct Crl {
    der: Vec<u8>,
    /// In canonical form.
    issuer: String,
    this_update: UnixTime,
    next_update: Option<UnixTime>,
    number: Option<BigUint>,
    /// Where the revoked serial numbers are in `der`, without leading zeros. Sorted by their bytes.
    serials: Vec<Range<u32>>,
    /// If set, the list covers only certificates that name one of these distribution points.
    partition: Option<Vec<String>>,
    covers_cas: bool,
    covers_leaves: bool,
    /// The result of the signature check for each CA key, so that a handshake does not hash the
    /// whole list.
    signers: Mutex<HashMap<Vec<u8>, bool>>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Defect {
    #[error("is truncated or corrupt")]
    Corrupt,
    #[error("is a delta, indirect or per-reason CRL, which is not supported; use the complete CRL")]
    Incomplete,
    #[error("has an unsupported critical extension ({0})")]
    Critical(String),
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("the CRL {0}")]
    Der(Defect),
    #[error("CRL number {number} {defect}")]
    Pem { number: usize, defect: Defect },
    #[error("found no CRL; expected PEM (BEGIN X509 CRL) or DER")]
    NoCrl,
}

/// Why a well-formed list cannot clear a certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    #[error("its CA lacks keyUsage cRLSign")]
    IssuerMayNotSign,
    #[error("the CRL is signed by another key or with a weak algorithm")]
    BadSignature,
    #[error("the CRL is not valid before {}; check the clocks", date(*.0))]
    NotValidYet(UnixTime),
    #[error("the CRL has no nextUpdate date; publish one that has")]
    NoNextUpdate,
    #[error("the CRL expired on {}; publish a new one", date(*.0))]
    Expired(UnixTime),
}

/// Reads one DER list, or any number of PEM lists.
pub(super) fn parse_all(mut bytes: Vec<u8>) -> Result<Vec<Crl>, ParseError> {
    let der_length = Elements(&bytes).take(SEQUENCE).map(|list| list.der.len());
    // Editors and web servers append newlines.
    if let Some(length) = der_length.filter(|length| bytes[*length..].trim_ascii().is_empty()) {
        bytes.truncate(length);
        return Crl::parse(bytes)
            .map(|list| vec![list])
            .map_err(ParseError::Der);
    }

    let mut lists = Vec::new();
    for (label, block) in
        pem::blocks(&String::from_utf8_lossy(&bytes)).filter(|(label, _)| *label == "X509 CRL")
    {
        let list = pem::decode(label, block)
            .map_err(|_| Defect::Corrupt)
            .and_then(Crl::parse);
        let number = lists.len() + 1;
        lists.push(list.map_err(|defect| ParseError::Pem { number, defect })?);
    }

    if lists.is_empty() {
        Err(ParseError::NoCrl)
    } else {
        Ok(lists)
    }
}

#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(
    bytes: &[u8],
    ca: &X509Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), ParseError> {
    for list in parse_all(bytes.to_vec())? {
        assert!(
            list.serials
                .iter()
                .all(|serial| list.contains(slice(&list.der, serial)))
        );
        drop((
            list.covers(ca, &[]),
            list.lifetime(""),
            list.revokes(ca, ca, algorithms, list.this_update),
        ));
    }
    Ok(())
}

/// The fields of a `TBSCertList`.
struct Fields<'a> {
    issuer: X509Name<'a>,
    this_update: UnixTime,
    next_update: Option<UnixTime>,
    entries: Elements<'a>,
    extensions: Elements<'a>,
}

impl<'a> Fields<'a> {
    fn split(der: &'a [u8]) -> Option<Fields<'a>> {
        let mut signed = Elements(der).take(SEQUENCE)?.fields();
        let mut fields = signed.take(SEQUENCE)?.fields();
        let algorithm = signed.take(SEQUENCE)?;
        let _signature = signed.take(BIT_STRING)?;

        let _version = fields.take(INTEGER);
        fields
            .take(SEQUENCE)
            .filter(|inner| inner.der == algorithm.der)?;
        let issuer = X509Name::from_der(small_sequence(&mut fields)?).ok()?.1;
        let time = |der| Some(unix_time(ASN1Time::from_der(der).ok()?.1));
        let this_update = time(take_time(&mut fields)?)?;
        let next_update = take_time(&mut fields).map_or(Some(None), |der| time(der).map(Some))?;
        let entries = optional_list(&mut fields);
        let extensions = match fields.take(CRL_EXTENSIONS) {
            Some(tagged) => tagged.fields().take(SEQUENCE)?.fields(),
            None => Elements(&[]),
        };

        (fields.is_empty() && signed.is_empty()).then_some(Fields {
            issuer,
            this_update,
            next_update,
            entries,
            extensions,
        })
    }
}

/// Returns the next entry's serial number and extensions.
fn take_entry<'a>(entries: &mut Elements<'a>) -> Option<(&'a [u8], Elements<'a>)> {
    let mut fields = entries.take(SEQUENCE)?.fields();
    let serial = fields.take(INTEGER)?;
    let _date = take_time(&mut fields)?;
    let extensions = optional_list(&mut fields);
    fields
        .is_empty()
        .then_some((without_leading_zeros(serial.content), extensions))
}

fn take_extension<'a>(extensions: &mut Elements<'a>) -> Result<X509Extension<'a>, Defect> {
    small_sequence(extensions)
        .and_then(|der| Some(X509Extension::from_der(der).ok()?.1))
        .ok_or(Defect::Corrupt)
}

fn take_time<'a>(fields: &mut Elements<'a>) -> Option<&'a [u8]> {
    Some(
        fields
            .take(UTC_TIME)
            .or_else(|| fields.take(GENERALIZED_TIME))?
            .der,
    )
}

fn small_sequence<'a>(fields: &mut Elements<'a>) -> Option<&'a [u8]> {
    Some(fields.take(SEQUENCE)?.der).filter(|der| der.len() <= FIELD_BYTES_MAX)
}

fn optional_list<'a>(fields: &mut Elements<'a>) -> Elements<'a> {
    fields
        .take(SEQUENCE)
        .map_or(Elements(&[]), |list| list.fields())
}

fn without_leading_zeros(serial: &[u8]) -> &[u8] {
    &serial[serial.iter().take_while(|byte| **byte == 0).count()..]
}

fn slice<'a>(der: &'a [u8], range: &Range<u32>) -> &'a [u8] {
    &der[range.start as usize..range.end as usize]
}

pub(super) fn uris(name: &DistributionPointName<'_>) -> Vec<String> {
    let DistributionPointName::FullName(names) = name else {
        return Vec::new();
    };
    names
        .iter()
        .filter_map(|name| {
            if let GeneralName::URI(uri) = name {
                Some(uri.to_string())
            } else {
                None
            }
        })
        .collect()
}

impl Crl {
    fn parse(mut der: Vec<u8>) -> Result<Crl, Defect> {
        der.shrink_to_fit();
        let Fields {
            issuer,
            this_update,
            next_update,
            mut entries,
            mut extensions,
        } = Fields::split(&der).ok_or(Defect::Corrupt)?;
        let mut crl = Crl {
            der: Vec::new(),
            issuer: subject::canonical(&issuer),
            this_update,
            next_update,
            number: None,
            serials: Vec::new(),
            partition: None,
            covers_cas: true,
            covers_leaves: true,
            signers: Mutex::default(),
        };

        while !extensions.is_empty() {
            crl.apply(&take_extension(&mut extensions)?)?;
        }

        while !entries.is_empty() {
            let (serial, mut extensions) = take_entry(&mut entries).ok_or(Defect::Corrupt)?;
            while !extensions.is_empty() {
                let extension = take_extension(&mut extensions)?;
                if extension.critical && extension.oid != oid::OID_X509_EXT_REASON_CODE {
                    return Err(Defect::Critical(extension.oid.to_id_string()));
                }
            }

            // A source delivers far less than 4 GiB.
            let start = (serial.as_ptr().addr() - der.as_ptr().addr()) as u32;
            crl.serials.push(start..start + serial.len() as u32);
        }

        crl.serials.shrink_to_fit();
        crl.serials
            .sort_unstable_by_key(|serial| slice(&der, serial));
        Ok(Crl { der, ..crl })
    }

    fn apply(&mut self, extension: &X509Extension<'_>) -> Result<(), Defect> {
        match extension.parsed_extension() {
            ParsedExtension::IssuingDistributionPoint(scope) => {
                if scope.indirect_crl
                    || scope.only_some_reasons.is_some()
                    || scope.only_contains_attribute_certs
                {
                    return Err(Defect::Incomplete);
                }
                self.partition = scope.distribution_point.as_ref().map(uris);
                self.covers_cas = !scope.only_contains_user_certs;
                self.covers_leaves = !scope.only_contains_ca_certs;
            }
            ParsedExtension::CRLNumber(number) => self.number = Some(number.clone()),
            _ if extension.oid == oid::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT => {
                return Err(Defect::Corrupt);
            }
            _ if extension.oid == oid::OID_X509_EXT_DELTA_CRL_INDICATOR => {
                return Err(Defect::Incomplete);
            }
            _ if extension.critical => return Err(Defect::Critical(extension.oid.to_id_string())),
            _ => {}
        }

        Ok(())
    }

    fn contains(&self, serial: &[u8]) -> bool {
        self.serials
            .binary_search_by_key(&without_leading_zeros(serial), |range| {
                slice(&self.der, range)
            })
            .is_ok()
    }

    /// Whether the certificate, which names the distribution points `uris`, is in this list's
    /// scope.
    pub(crate) fn covers(&self, certificate: &X509Certificate<'_>, uris: &[String]) -> bool {
        if self.issuer != subject::canonical(certificate.issuer()) {
            return false;
        }

        let is_in_partition = self
            .partition
            .as_ref()
            .is_none_or(|own| own.iter().any(|uri| uris.contains(uri)));
        let covers_kind = if certificate.is_ca() {
            self.covers_cas
        } else {
            self.covers_leaves
        };
        is_in_partition && covers_kind
    }

    pub(crate) fn is_from(&self, ca: &X509Certificate<'_>) -> bool {
        self.issuer == subject::canonical(ca.subject())
    }

    pub(crate) fn has_scope_of(&self, other: &Crl) -> bool {
        (&self.partition, self.covers_cas, self.covers_leaves)
            == (&other.partition, other.covers_cas, other.covers_leaves)
    }

    /// For lists of one CA. The date comes first: numbers are optional, and go back when a CA is
    /// restored from a backup.
    pub(crate) fn supersedes(&self, other: &Crl) -> bool {
        self.has_scope_of(other)
            && (self.this_update, &self.number) > (other.this_update, &other.number)
    }

    /// Fails if the list is not authentic or is dated in the future.
    pub(crate) fn check_issued(
        &self,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<(), Unusable> {
        if !issuer
            .key_usage()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.crl_sign()))
        {
            return Err(Unusable::IssuerMayNotSign);
        }

        let mut signers = self.signers.lock().unwrap_or_else(PoisonError::into_inner);
        let is_authentic = || signature::is_signed_by(&self.der, issuer, algorithms) == Some(true);
        if !*signers
            .entry(issuer.public_key().raw.to_vec())
            .or_insert_with(is_authentic)
        {
            return Err(Unusable::BadSignature);
        }

        if self.this_update.as_secs() > now.as_secs() + CLOCK_SKEW_SECONDS {
            return Err(Unusable::NotValidYet(self.this_update));
        }
        Ok(())
    }

    /// Fails if the list is not authentic, or would clear the certificate although it is not
    /// current.
    pub(crate) fn revokes(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<bool, Unusable> {
        self.check_issued(issuer, algorithms, now)?;
        // A revocation does not expire, or an older list that is still current would undo it.
        if self.contains(certificate.raw_serial()) {
            Ok(true)
        } else {
            self.check_current(now).map(|()| false)
        }
    }

    pub(crate) fn check_current(&self, now: UnixTime) -> Result<(), Unusable> {
        match self.next_update {
            // Java ignores such a list, which could be replayed for ever.
            None => Err(Unusable::NoNextUpdate),
            Some(end) if end.as_secs() + CLOCK_SKEW_SECONDS < now.as_secs() => {
                Err(Unusable::Expired(end))
            }
            Some(_) => Ok(()),
        }
    }

    pub(crate) fn has_issuer_of(&self, other: &Crl) -> bool {
        self.issuer == other.issuer
    }

    pub(crate) fn lifetime(&self, location: impl Display) -> Option<Lifetime> {
        Some(Lifetime::of_crl(
            location,
            self.this_update,
            self.next_update?,
        ))
    }
}
