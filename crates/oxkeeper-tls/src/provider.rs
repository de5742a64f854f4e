//! The crypto provider: ring, extended with aws-lc-rs for the signatures and EC keys that only the
//! latter accepts.
//!
//! The re-exported `rustls` must keep `ring` as its only provider feature. Programs name
//! `rustls::crypto::ring`, and with two provider features their calls to `ClientConfig::builder()`
//! would panic.

use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair};
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme as Scheme};
use std::sync::Arc;
use webpki::aws_lc_rs::*;

/// A provider that handles Java's keys and certificates, including P-521 and keytool's EC keys.
#[allow(deprecated, reason = "ring is part of the released API")]
pub fn default_provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: ALGORITHMS,
        key_provider: &KeyLoader,
        // Java's order, which only affects what a client offers first.
        kx_groups: vec![
            ring::kx_group::X25519,
            ring::kx_group::SECP256R1,
            &crate::key_exchange::P384,
        ],
        ..ring::default_provider()
    }
}

static ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: webpki::ALL_VERIFICATION_ALGS,
    // TLS 1.3 uses the first algorithm of a scheme; TLS 1.2 allows any curve with its digest.
    mapping: &[
        (
            Scheme::ECDSA_NISTP256_SHA256,
            &[ECDSA_P256_SHA256, ECDSA_P384_SHA256, ECDSA_P521_SHA256],
        ),
        (
            Scheme::ECDSA_NISTP384_SHA384,
            &[ECDSA_P384_SHA384, ECDSA_P256_SHA384, ECDSA_P521_SHA384],
        ),
        (
            Scheme::ECDSA_NISTP521_SHA512,
            &[ECDSA_P521_SHA512, ECDSA_P256_SHA512, ECDSA_P384_SHA512],
        ),
        (Scheme::ED25519, &[ED25519]),
        (
            Scheme::RSA_PSS_SHA256,
            &[RSA_PSS_2048_8192_SHA256_LEGACY_KEY],
        ),
        (
            Scheme::RSA_PSS_SHA384,
            &[RSA_PSS_2048_8192_SHA384_LEGACY_KEY],
        ),
        (
            Scheme::RSA_PSS_SHA512,
            &[RSA_PSS_2048_8192_SHA512_LEGACY_KEY],
        ),
        (Scheme::RSA_PKCS1_SHA256, &[RSA_PKCS1_2048_8192_SHA256]),
        (Scheme::RSA_PKCS1_SHA384, &[RSA_PKCS1_2048_8192_SHA384]),
        (Scheme::RSA_PKCS1_SHA512, &[RSA_PKCS1_2048_8192_SHA512]),
    ],
};

#[derive(Debug)]
struct KeyLoader;

impl KeyProvider for KeyLoader {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        for (scheme, curve) in [
            (
                Scheme::ECDSA_NISTP256_SHA256,
                &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
            ),
            (
                Scheme::ECDSA_NISTP384_SHA384,
                &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
            ),
            (
                Scheme::ECDSA_NISTP521_SHA512,
                &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
            ),
        ] {
            if let Ok(pair) = EcdsaKeyPair::from_private_key_der(curve, der.secret_der()) {
                return Ok(Arc::new(EcKey {
                    pair: Arc::new(pair),
                    scheme,
                }));
            }
        }

        ring::sign::any_supported_type(&der)
    }
}

#[derive(Clone, Debug)]
struct EcKey {
    pair: Arc<EcdsaKeyPair>,
    scheme: Scheme,
}

impl SigningKey for EcKey {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&self.scheme)
            .then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let der: PublicKeyX509Der<'_> = self.pair.public_key().as_der().ok()?;
        Some(der.as_ref().to_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for EcKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        match self.pair.sign(&SystemRandom::new(), message) {
            Ok(signature) => Ok(signature.as_ref().to_vec()),
            Err(error) => Err(Error::General(format!(
                "cannot create an ECDSA signature: {error}"
            ))),
        }
    }

    fn scheme(&self) -> Scheme {
        self.scheme
    }
}

#[cfg(test)]
mod tests {
    #[test]
    #[allow(deprecated)]
    fn programs_still_get_ring_from_the_reexported_rustls() {
        let implicit = crate::rustls::ClientConfig::builder()
            .crypto_provider()
            .cipher_suites
            .clone();
        assert_eq!(
            implicit,
            crate::rustls::crypto::ring::default_provider().cipher_suites
        );
    }
}
