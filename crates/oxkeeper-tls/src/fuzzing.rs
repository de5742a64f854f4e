//! Entry points for the fuzz targets in `fuzz/`, which cannot reach private parsers. Not a stable
//! API.
//!
//! A fuzzer cannot forge a signature or a MAC, so each function also runs the code that those
//! protect.

use crate::default_provider;
use crate::trust::rules;

/// Parses `bytes` as CRLs, and looks up `certificate`, a self-signed one in DER, in each.
pub fn crl(bytes: &[u8], certificate: &[u8]) -> Result<(), String> {
    let certificate = rules::parse(certificate).expect("a valid certificate");
    crate::revocation::crl::fuzz(
        bytes,
        &certificate,
        &default_provider().signature_verification_algorithms,
    )
    .map_err(|error| error.to_string())
}

/// Validates `bytes` as the OCSP response for `certificate`, a self-signed one in DER.
pub fn ocsp(bytes: &[u8], certificate: &[u8]) -> Result<(), String> {
    let certificate = rules::parse(certificate).expect("a valid certificate");
    let algorithms = default_provider().signature_verification_algorithms;
    let query = crate::revocation::ocsp::Query::new(&certificate, &certificate, &algorithms)
        .expect("a valid serial");
    query.fuzz(bytes).map_err(|error| error.to_string())
}

/// Opens `bytes` as a BCFKS store, with a low limit on key derivation.
pub fn bcfks(bytes: &[u8]) -> Result<(), String> {
    crate::store::bcfks::fuzz(bytes).map_err(|error| error.to_string())
}
