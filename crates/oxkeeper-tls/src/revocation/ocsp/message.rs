//! The ASN.1 structures of RFC 6960. Signed parts stay undecoded until they are needed, so that
//! their bytes are preserved.
//!
//! `x509-ocsp` declares the same, but would add older copies of `der` and `x509-cert` to the build.

use crate::asn1::Algorithm;
use der::Sequence;
use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetString};

#[derive(Sequence)]
pub(crate) struct CertId<'a> {
    pub hash_algorithm: Algorithm<'a>,
    pub issuer_name_hash: OctetString,
    pub issuer_key_hash: OctetString,
    pub serial: AnyRef<'a>,
}

impl CertId<'_> {
    /// Responders differ in whether the hash algorithm has NULL parameters or none.
    pub(crate) fn matches(&self, other: &CertId<'_>) -> bool {
        self.hash_algorithm.oid == other.hash_algorithm.oid
            && self.issuer_name_hash == other.issuer_name_hash
            && self.issuer_key_hash == other.issuer_key_hash
            && self.serial == other.serial
    }
}

#[derive(Sequence)]
pub(crate) struct Response<'a> {
    pub status: AnyRef<'a>,
    #[asn1(context_specific = "0", optional = "true")]
    pub body: Option<ResponseBytes>,
}

#[derive(Sequence)]
pub(crate) struct ResponseBytes {
    pub kind: ObjectIdentifier,
    pub content: OctetString,
}

#[derive(Sequence)]
pub(crate) struct BasicResponse<'a> {
    pub data: AnyRef<'a>,
    pub algorithm: AnyRef<'a>,
    pub signature: BitStringRef<'a>,
    #[asn1(context_specific = "0", optional = "true")]
    pub certificates: Option<Vec<AnyRef<'a>>>,
}

#[derive(Sequence)]
pub(crate) struct ResponseData<'a> {
    #[asn1(context_specific = "0", optional = "true")]
    pub version: Option<u8>,
    pub responder_id: AnyRef<'a>,
    pub produced_at: AnyRef<'a>,
    pub responses: Vec<SingleResponse<'a>>,
    #[asn1(context_specific = "1", optional = "true")]
    pub extensions: Option<Vec<Extension>>,
}

/// Times stay undecoded because `der` rejects fractions of a second, which Java accepts.
#[derive(Sequence)]
pub(crate) struct SingleResponse<'a> {
    pub id: CertId<'a>,
    /// The tag is `[0]` for good, `[1]` for revoked and `[2]` for unknown.
    pub status: AnyRef<'a>,
    pub this_update: AnyRef<'a>,
    #[asn1(context_specific = "0", optional = "true")]
    pub next_update: Option<AnyRef<'a>>,
    #[asn1(context_specific = "1", optional = "true")]
    pub extensions: Option<Vec<Extension>>,
}

#[derive(Sequence)]
pub(crate) struct Extension {
    pub oid: ObjectIdentifier,
    pub critical: Option<bool>,
    pub value: OctetString,
}
