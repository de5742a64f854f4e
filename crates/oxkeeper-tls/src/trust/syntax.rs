//! Rejects certificates that Java cannot read. `x509-parser` reads them, because it ignores a tag's
//! class and whatever follows the fields that it expects, which could hide a restriction.

use super::rules::refusal;
use crate::asn1::{BIT_STRING, Elements, INTEGER, SEQUENCE};
use rustls::Error;
use std::collections::BTreeSet;
use x509_parser::prelude::{
    GeneralName, ParsedExtension, X509Certificate, X509Extension, X509Version,
};

const BOOLEAN: u8 = 0x01;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SET: u8 = 0x31;

// The tagged fields of `TBSCertificate` (RFC 5280, section 4.1).
const VERSION: u8 = 0xa0;
const UNIQUE_IDS: [u8; 2] = [0x81, 0x82];
const EXTENSIONS: u8 = 0xa3;

// Those of extensions (section 4.2.1).
const POLICY_LIMITS: [u8; 2] = [0x80, 0x81];
const SUBTREE_LISTS: [u8; 2] = [0xa0, 0xa1];
const SUBTREE_DISTANCES: [u8; 2] = [0x80, 0x81];
const DIRECTORY_NAME: u8 = 0xa4;
const OTHER_NAME_TYPES: [u8; 8] = [0xa0, 0x81, 0x82, 0xa3, 0xa5, 0x86, 0x87, 0x88];

/// Consumes some elements, or returns `None` if they are malformed.
type Reader = fn(&mut Elements) -> Option<()>;

pub(super) fn check(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    match defect(certificate) {
        Some(reason) => Err(refusal(certificate, format!("{reason}; reissue it"))),
        None => Ok(()),
    }
}

fn defect(certificate: &X509Certificate<'_>) -> Option<&'static str> {
    let content = &mut Elements(certificate.tbs_certificate.as_ref());
    if nested(content, SEQUENCE, signed_fields).is_none() {
        return Some("is not valid DER");
    }

    let has_extensions = !certificate.extensions().is_empty();
    if has_extensions && certificate.version() != X509Version::V3 {
        return Some("has extensions but is not of version 3");
    }

    let mut seen = BTreeSet::new();
    let mut read = certificate.iter_extensions().filter(|it| !is_skipped(it));
    if !read.all(|extension| seen.insert(extension.oid.as_bytes())) {
        return Some("has a duplicate extension");
    }
    if certificate.issuer().iter().next().is_none() {
        return Some("has no issuer");
    }

    let alt_name = certificate.subject_alternative_name().ok().flatten();
    let is_named = certificate.subject().iter().next().is_some();
    // Java lets a later version without extensions go unnamed.
    let needs_name = has_extensions || certificate.version() == X509Version::V1;
    if needs_name && !is_named && !alt_name.is_some_and(|name| name.critical) {
        return Some("has neither a subject nor a critical subjectAltName");
    }

    // Java skips a malformed extension unless it is critical. A CA whose basicConstraints are
    // skipped cannot issue certificates, so those are needed too.
    let is_needed = |extension: &&X509Extension| match extension.parsed_extension() {
        ParsedExtension::BasicConstraints(constraints) if constraints.ca => true,
        _ => extension.critical,
    };
    if !certificate
        .iter_extensions()
        .filter(is_needed)
        .all(is_well_formed)
    {
        return Some("has a malformed extension");
    }

    has_wildcard_uri_constraint(certificate).then_some("has a URI constraint with a wildcard")
}

/// Whether Java treats the extension as absent, because it cannot read it and need not.
pub(super) fn is_skipped(extension: &X509Extension<'_>) -> bool {
    let is_unreadable = match extension.parsed_extension() {
        // It reads inhibitAnyPolicy only if that is critical.
        ParsedExtension::ParseError { .. } | ParsedExtension::InhibitAnyPolicy(_) => true,
        ParsedExtension::SubjectAlternativeName(names) if names.general_names.is_empty() => true,
        _ => !is_well_formed(extension),
    };
    is_unreadable && !extension.critical
}

/// Checks the structure of an extension that path validation uses.
fn is_well_formed(extension: &X509Extension<'_>) -> bool {
    let any_content: Reader = |content| {
        content.0 = &[];
        Some(())
    };
    let (tag, read): (u8, Reader) = match extension.parsed_extension() {
        ParsedExtension::KeyUsage(_) => (BIT_STRING, any_content),
        ParsedExtension::InhibitAnyPolicy(_) => (INTEGER, any_content),
        ParsedExtension::BasicConstraints(_) => (SEQUENCE, |it| optional(it, &[BOOLEAN, INTEGER])),
        ParsedExtension::PolicyConstraints(_) => (SEQUENCE, |it| optional(it, &POLICY_LIMITS)),
        ParsedExtension::ExtendedKeyUsage(_) => (SEQUENCE, |it| each(it, identifier)),
        ParsedExtension::SubjectAlternativeName(_) => (SEQUENCE, |it| each(it, general_name)),
        ParsedExtension::NameConstraints(_) => (SEQUENCE, name_constraints),
        ParsedExtension::CertificatePolicies(_) | ParsedExtension::PolicyMappings(_) => {
            (SEQUENCE, |it| repeated(it, SEQUENCE, typed_value))
        }
        _ => return true,
    };

    let value = &mut Elements(extension.value);
    nested(value, tag, read).is_some() && value.is_empty()
}

fn has_wildcard_uri_constraint(certificate: &X509Certificate<'_>) -> bool {
    let Ok(Some(constraints)) = certificate.name_constraints() else {
        return false;
    };

    let lists = [
        &constraints.value.permitted_subtrees,
        &constraints.value.excluded_subtrees,
    ];
    let mut bases = lists.into_iter().flatten().flatten().map(|it| &it.base);
    constraints.critical
        && bases.any(|base| matches!(base, GeneralName::URI(host) if host.contains('*')))
}

/// Consumes an element with this tag, whose content `read` must consume completely.
fn nested(from: &mut Elements, tag: u8, read: Reader) -> Option<()> {
    let mut fields = from.take(tag)?.fields();
    read(&mut fields)?;
    fields.is_empty().then_some(())
}

/// Consumes the remaining elements, each like [`nested`].
fn repeated(from: &mut Elements, tag: u8, read: Reader) -> Option<()> {
    each(from, |rest| nested(rest, tag, read))
}

fn each(from: &mut Elements, read: impl Fn(&mut Elements) -> Option<()>) -> Option<()> {
    while !from.is_empty() {
        read(from)?;
    }
    Some(())
}

fn optional(from: &mut Elements, tags: &[u8]) -> Option<()> {
    for tag in tags {
        from.take(*tag);
    }
    Some(())
}

fn signed_fields(fields: &mut Elements) -> Option<()> {
    if fields.0.starts_with(&[VERSION]) {
        nested(fields, VERSION, |version| version.take(INTEGER).map(drop))?;
    }
    fields.take(INTEGER)?;
    nested(fields, SEQUENCE, typed_value)?;
    nested(fields, SEQUENCE, name)?;
    nested(fields, SEQUENCE, |dates| time(dates).and(time(dates)))?;
    nested(fields, SEQUENCE, name)?;
    nested(fields, SEQUENCE, public_key)?;

    optional(fields, &UNIQUE_IDS)?;
    repeated(fields, EXTENSIONS, |wrapper| {
        nested(wrapper, SEQUENCE, |all| repeated(all, SEQUENCE, extension))
    })
}

fn name(parts: &mut Elements) -> Option<()> {
    repeated(parts, SET, |part| repeated(part, SEQUENCE, typed_value))
}

fn general_name(from: &mut Elements) -> Option<()> {
    match OTHER_NAME_TYPES.into_iter().find_map(|tag| from.take(tag)) {
        Some(_) => Some(()),
        None => nested(from, DIRECTORY_NAME, |it| nested(it, SEQUENCE, name)),
    }
}

fn name_constraints(fields: &mut Elements) -> Option<()> {
    for list in SUBTREE_LISTS.into_iter().filter_map(|tag| fields.take(tag)) {
        repeated(&mut list.fields(), SEQUENCE, |subtree| {
            general_name(subtree)?;
            optional(subtree, &SUBTREE_DISTANCES)
        })?;
    }
    Some(())
}

fn time(fields: &mut Elements) -> Option<()> {
    fields
        .take(UTC_TIME)
        .or_else(|| fields.take(GENERALIZED_TIME))
        .map(drop)
}

fn public_key(fields: &mut Elements) -> Option<()> {
    nested(fields, SEQUENCE, typed_value)?;
    fields.take(BIT_STRING).map(drop)
}

fn extension(fields: &mut Elements) -> Option<()> {
    identifier(fields)?;
    fields.take(BOOLEAN);
    fields.take(OCTET_STRING).map(drop)
}

/// An identifier and an optional value, as in an algorithm, a policy or an attribute of a name.
fn typed_value(fields: &mut Elements) -> Option<()> {
    identifier(fields)?;
    if let Some(universal @ (..0x1f | SEQUENCE | SET)) = fields.0.first().copied() {
        fields.take(universal)?;
    }
    Some(())
}

/// The last byte must end a number.
fn identifier(fields: &mut Elements) -> Option<()> {
    (*fields.take(OID)?.content.last()? < 0x80).then_some(())
}
