//! ASN.1 types that key stores and OCSP share.

use der::Sequence;
use der::asn1::{AnyRef, ObjectIdentifier};

/// `AlgorithmIdentifier` of RFC 5280.
#[derive(Sequence)]
pub(crate) struct Algorithm<'a> {
    pub oid: ObjectIdentifier,
    pub parameters: Option<AnyRef<'a>>,
}

impl<'a> Algorithm<'a> {
    pub fn parameters(&self) -> AnyRef<'a> {
        self.parameters.unwrap_or(AnyRef::NULL)
    }
}

pub(crate) const fn oid(dotted: &str) -> ObjectIdentifier {
    ObjectIdentifier::new_unwrap(dotted)
}
