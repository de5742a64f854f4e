//! ASN.1 types and helpers that key stores, certificates, CRLs and OCSP share.

use der::Sequence;
use der::asn1::{AnyRef, ObjectIdentifier};
use x509_parser::asn1_rs::{Any, FromDer};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const SEQUENCE: u8 = 0x30;

/// `AlgorithmIdentifier` of RFC 5280.
#[derive(Sequence)]
pub(crate) struct Algorithm<'a> {
    pub oid: ObjectIdentifier,
    pub parameters: Option<AnyRef<'a>>,
}

impl<'a> Algorithm<'a> {
    pub(crate) fn parameters(&self) -> AnyRef<'a> {
        self.parameters.unwrap_or(AnyRef::NULL)
    }
}

pub(crate) const fn oid(dotted: &str) -> ObjectIdentifier {
    ObjectIdentifier::new_unwrap(dotted)
}

/// Consecutive DER elements, read in place.
pub(crate) struct Elements<'a>(pub &'a [u8]);

pub(crate) struct Element<'a> {
    /// With its tag and length.
    pub der: &'a [u8],
    pub content: &'a [u8],
}

impl<'a> Elements<'a> {
    /// Consumes the next element if it is complete and has this tag byte.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Element<'a>> {
        self.0.first().filter(|first| **first == tag)?;
        let (rest, any) = Any::from_der(self.0).ok()?;
        let der = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Some(Element {
            der,
            content: any.data,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> Element<'a> {
    pub(crate) fn fields(&self) -> Elements<'a> {
        Elements(self.content)
    }
}
