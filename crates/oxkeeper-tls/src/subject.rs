//! A certificate's subject as text, which is a client's identity in the `x509` scheme.
//!
//! ACLs store this text, so it must match Java's exactly (`X500Principal.getName`): RFC 2253 with
//! its few short names, and every other attribute as an OID with a hexadecimal value.

use rustls::pki_types::CertificateDer;
use std::fmt::Write;
use x509_parser::asn1_rs::Oid;
use x509_parser::der_parser::ber::Tag;
use x509_parser::prelude::{
    AttributeTypeAndValue, FromDer, RelativeDistinguishedName, X509Certificate, X509Name,
};

/// The attributes with short names. The others are printed as OIDs.
const NAMES: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// `None` where the certificate cannot be read.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(text(certificate.subject()))
}

/// A name without differences in case, spacing and string type, for finding an issuer.
pub(crate) fn canonical(name: &X509Name<'_>) -> String {
    format!("{:?}", Vec::from_iter(name.iter().map(canonical_part)))
}

/// Likewise for one part of a name.
pub(crate) fn canonical_part(part: &RelativeDistinguishedName<'_>) -> Vec<String> {
    folded_part(part, |_| true)
}

/// As `X500Principal.equals`, which ignores those differences only in a UTF8String or a
/// PrintableString of an attribute with a short name.
pub(crate) fn is_same_name(a: &X509Name<'_>, b: &X509Name<'_>) -> bool {
    let may_fold = |one: &AttributeTypeAndValue<'_>| {
        let is_named = |(id, _): &(&str, _)| id.parse().is_ok_and(|id: Oid| id == *one.attr_type());
        matches!(
            one.attr_value().tag(),
            Tag::Utf8String | Tag::PrintableString
        ) && NAMES.iter().any(is_named)
    };
    let folded = |part| folded_part(part, may_fold);
    a.as_raw() == b.as_raw() || a.iter().map(folded).eq(b.iter().map(folded))
}

fn folded_part(
    part: &RelativeDistinguishedName<'_>,
    may_fold: fn(&AttributeTypeAndValue<'_>) -> bool,
) -> Vec<String> {
    let folded = |one: &AttributeTypeAndValue<'_>| {
        // A peer can send an identifier whose dotted form takes long to compute.
        let id = one.attr_type().as_bytes().escape_ascii();
        let raw = one.attr_value();
        match value(one).filter(|_| may_fold(one)) {
            Some(text) => format!("'{id}'={}", fold(&text)),
            None => format!("'{id}'#{}:{}", raw.tag().0, raw.data.escape_ascii()),
        }
    };
    let mut attributes: Vec<_> = part.iter().map(folded).collect();
    attributes.sort();
    attributes
}

fn fold(text: &str) -> String {
    text.to_lowercase()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

pub(crate) fn text(name: &X509Name<'_>) -> String {
    let parts: Vec<Vec<String>> = name
        .iter()
        .map(|part| part.iter().map(attribute).collect())
        .collect();
    let parts: Vec<String> = parts.iter().rev().map(|values| values.join("+")).collect();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let name = NAMES
        .iter()
        .find(|(id, _)| *id == number)
        .map(|(_, name)| *name);

    match (name, java_value(attribute)) {
        (Some(name), Some(value)) => format!("{name}={}", escaped(&value)),
        (name, _) => {
            let mut text = format!("{}=#", name.unwrap_or(&number));
            let der =
                x509_parser::asn1_rs::ToDer::to_der_vec(attribute.attr_value()).unwrap_or_default();
            der.iter()
                .for_each(|byte| write!(text, "{byte:02x}").expect("writing to a string"));
            text
        }
    }
}

/// Java 17 decodes every string type as UTF-8, even T61String and BMPString, and existing ACLs hold
/// the result.
fn java_value(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let strings = [
        Tag::Utf8String,
        Tag::PrintableString,
        Tag::Ia5String,
        Tag::T61String,
        Tag::GeneralString,
        Tag::BmpString,
    ];
    let value = attribute.attr_value();
    strings
        .contains(&value.tag())
        .then(|| String::from_utf8_lossy(value.data).into_owned())
}

/// The value decoded according to its string type, for host names.
pub(crate) fn value(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    let bytes = attribute.attr_value().data;
    match value.tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString | Tag::Ia5String | Tag::T61String | Tag::GeneralString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::BmpString => {
            let units = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes);
            String::from_utf16(&units.collect::<Vec<_>>()).ok()
        }
        _ => None,
    }
}

/// Escapes leading and trailing spaces, and special characters.
fn escaped(value: &str) -> String {
    let is_space = |c: char| matches!(c, ' ' | '\r');
    let lead = value.len() - value.trim_start_matches(is_space).len();
    let trail = value.trim_end_matches(is_space).len();

    let mut text = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < lead || at >= trail {
            text.push('\\');
        }
        match c {
            '\0' => text.push_str("\\00"),
            c => text.push(c),
        }
    }
    text
}
