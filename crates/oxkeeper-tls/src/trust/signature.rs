//! Signatures on certificates, CRLs, OCSP responses and handshakes. The crypto provider verifies
//! them; this module selects the algorithm.
//!
//! The helpers of `rustls` are not used because they parse the certificate with `webpki`, which
//! rejects some that Java accepts.

use super::rules::refusal;
use aws_lc_rs::rsa::RsaPssSaltLength;
use aws_lc_rs::signature::{self, VerificationAlgorithm};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{self, SignatureVerificationAlgorithm, alg_id};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use x509_parser::asn1_rs::{Any, BitString, FromDer, Oid, Tag};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::{
    OID_NIST_HASH_SHA256, OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512, OID_SIG_ECDSA_WITH_SHA256,
    OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512,
};
use x509_parser::prelude::{AlgorithmIdentifier, X509Certificate};
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::{RsaSsaPssParams, SignatureAlgorithm};
use x509_parser::x509::SubjectPublicKeyInfo;

const RSA_BITS_MIN: usize = 2048;

/// SHA-1 with RSA (two spellings), with ECDSA and with DSA.
const SHA1_SIGNATURES: [&str; 4] = [
    "1.2.840.113549.1.1.5",
    "1.3.14.3.2.29",
    "1.2.840.10045.4.1",
    "1.2.840.10040.4.3",
];

/// The content of the identifier 1.2.840.10045.4.3, whose parameter names the digest.
const ECDSA_WITH_SPECIFIED: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03";

/// Checks that the key of `issuer` signed `certificate`.
pub(crate) fn check_certificate(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    check_key_size(issuer)?;
    if certificate.signature_algorithm != certificate.tbs_certificate.signature {
        return Err(CertificateError::BadEncoding.into());
    }

    let signed = Signed {
        der: certificate.as_raw(),
        content: certificate.tbs_certificate.as_ref(),
        algorithm: &certificate.signature_algorithm,
        signature: &certificate.signature_value.data,
    };
    let is_valid = signed
        .verify(issuer.public_key(), algorithms)
        .ok_or_else(|| unsupported(certificate))?;
    if is_valid {
        Ok(())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Checks a sequence that starts with content, algorithm and signature. `None` if the algorithm is
/// unsupported.
pub(crate) fn is_signed_by(
    der: &[u8],
    signer: &X509Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Option<bool> {
    let fields = Any::from_der(der).ok()?.1.data;
    let rest = Any::from_der(fields).ok()?.0;
    let content = &fields[..fields.len() - rest.len()];
    let (rest, algorithm) = AlgorithmIdentifier::from_der(rest).ok()?;
    let signature = BitString::from_der(rest).ok()?.1;

    Signed {
        der,
        content,
        algorithm: &algorithm,
        signature: &signature.data,
    }
    .verify(signer.public_key(), algorithms)
}

/// A certificate, a CRL or an OCSP response, and its three fields.
struct Signed<'a> {
    der: &'a [u8],
    content: &'a [u8],
    algorithm: &'a AlgorithmIdentifier<'a>,
    signature: &'a [u8],
}

impl Signed<'_> {
    /// `None` if the algorithm is unsupported.
    fn verify(
        &self,
        key: &SubjectPublicKeyInfo<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Option<bool> {
        let Signed {
            der,
            content,
            algorithm,
            signature,
        } = *self;
        if let Ok(SignatureAlgorithm::RSASSA_PSS(pss)) = algorithm.try_into() {
            return Some(
                pss_algorithm(&pss)?
                    .verify_sig(&key.subject_public_key.data, content, signature)
                    .is_ok(),
            );
        }

        let standard = standard_ecdsa_id(algorithm);
        let id = standard.as_deref().or(field(der, 1));
        let mut named = algorithms
            .all
            .iter()
            .filter(|known| id == Some(known.signature_alg_id().as_ref()))
            .peekable();
        named.peek()?;
        Some(named.any(|algorithm| verifies(key, *algorithm, content, signature)))
    }
}

/// Translates two spellings of ECDSA that Java accepts and the provider does not know: with a NULL
/// parameter, as Java 8 signs, and with the digest as a parameter.
fn standard_ecdsa_id(
    algorithm: &AlgorithmIdentifier<'_>,
) -> Option<pki_types::AlgorithmIdentifier> {
    let parameter = algorithm.parameters.as_ref()?;
    let (named, known) = match parameter.tag() {
        Tag::Null => (
            algorithm.algorithm.clone(),
            [
                OID_SIG_ECDSA_WITH_SHA256,
                OID_SIG_ECDSA_WITH_SHA384,
                OID_SIG_ECDSA_WITH_SHA512,
            ],
        ),
        Tag::Sequence if algorithm.algorithm.as_bytes() == ECDSA_WITH_SPECIFIED => (
            Oid::from_der(parameter.data).ok()?.1,
            [
                OID_NIST_HASH_SHA256,
                OID_NIST_HASH_SHA384,
                OID_NIST_HASH_SHA512,
            ],
        ),
        _ => return None,
    };

    let standard = [
        alg_id::ECDSA_SHA256,
        alg_id::ECDSA_SHA384,
        alg_id::ECDSA_SHA512,
    ];
    Some(standard[known.iter().position(|id| *id == named)?])
}

/// Checks a TLS 1.2 handshake signature. Unlike in TLS 1.3, its scheme does not fix the curve.
pub(super) fn check_tls12(
    key: &SubjectPublicKeyInfo<'_>,
    message: &[u8],
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    let of_scheme = algorithms
        .mapping
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme);
    let is_valid = of_scheme
        .flat_map(|(_, all)| *all)
        .any(|algorithm| verifies(key, *algorithm, message, signed.signature()));
    if is_valid {
        Ok(())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// The provider rejects short RSA keys too, but does not report why.
pub(crate) fn check_key_size(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else {
        return Ok(());
    };

    let bits = 8 * key.modulus.iter().skip_while(|byte| **byte == 0).count();
    if bits >= RSA_BITS_MIN {
        return Ok(());
    }
    Err(refusal(
        certificate,
        format!("has a {bits}-bit RSA key, which is too weak; use at least {RSA_BITS_MIN} bits"),
    ))
}

/// The handshake's signature could not be verified with another type of key.
pub(super) fn check_key_type(
    certificate: &X509Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    let id = field(certificate.public_key().raw, 0);
    let mut known = algorithms.mapping.iter().flat_map(|(_, all)| *all);
    if known.any(|algorithm| id == Some(algorithm.public_key_alg_id().as_ref())) {
        return Ok(());
    }
    Err(refusal(
        certificate,
        "has an unsupported type of key; use RSA, P-256, P-384, P-521 or Ed25519",
    ))
}

/// `rustls` only knows salts as long as the digest, while OpenSSL 3.0 defaults to the longest that
/// fits.
fn pss_algorithm(parameters: &RsaSsaPssParams<'_>) -> Option<signature::RsaParameters> {
    let (_, algorithm) = [
        (OID_NIST_HASH_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
        (OID_NIST_HASH_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
        (OID_NIST_HASH_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
    ]
    .into_iter()
    .find(|(digest, _)| digest == parameters.hash_algorithm_oid())?;
    Some(
        algorithm.copy_with_pss_salt_length(RsaPssSaltLength::Custom(
            parameters.salt_length().try_into().ok()?,
        )),
    )
}

fn unsupported(certificate: &X509Certificate<'_>) -> Error {
    let oid = &certificate.signature_algorithm.algorithm;
    let id = oid.to_id_string();
    let algorithm = if SHA1_SIGNATURES.contains(&id.as_str()) {
        "SHA-1, which is too weak".to_owned()
    } else {
        format!(
            "an unsupported algorithm ({})",
            oid2sn(oid, oid_registry()).unwrap_or(&id)
        )
    };
    refusal(
        certificate,
        format!("is signed with {algorithm}; reissue it with SHA-256"),
    )
}

fn verifies(
    key: &SubjectPublicKeyInfo<'_>,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    field(key.raw, 0) == Some(algorithm.public_key_alg_id().as_ref())
        && algorithm
            .verify_signature(&key.subject_public_key.data, message, signature)
            .is_ok()
}

/// The content of one field of a DER sequence.
fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    for _ in 0..index {
        rest = Any::from_der(rest).ok()?.0;
    }
    Some(Any::from_der(rest).ok()?.1.data)
}
