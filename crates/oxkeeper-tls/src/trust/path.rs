//! Builds a certification path from a peer's certificate to the trust store (RFC 5280, section 6).
//!
//! A certificate that works with ZooKeeper must keep working, so a test compares this module with
//! Java's verdicts on the chains in `tests/pki`. `webpki` rejects version 1 certificates, `CA:TRUE`
//! on a leaf and critical policies. AWS-LC's `X509_verify_cert` (aws-lc-sys 0.48), called once for
//! each anchor, differs from Java on these chains:
//!
//! - `named-like-its-ca`, a leaf with its CA's subject and no key identifier: it takes the leaf for
//!   self-signed.
//! - `two-intermediate-keys`, an intermediate CA with an old and a new key: it tries only the
//!   first.
//! - `leaf-with-path-length`, with `CA:FALSE, pathlen:0`: it rejects the extension.
//! - `dns-cn-label` and `ip-cn-outside`, whose common name is a single label or an address: it
//!   skips name constraints.
//!
//! Using it would lock out the first three, and OCSP would still need our own usage rules and
//! signature checks.

use super::rules::{self, Role};
use super::{Trust, constraints, policies, signature, syntax};
use crate::subject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_parser::prelude::{X509Certificate, X509Name};

/// Certificates below the anchor; the default of Java's `jdk.tls.maxCertificateChainLength`.
const PATH_LENGTH_MAX: usize = 10;

/// Bounds the work that an unauthenticated peer can cause with CAs that sign each other.
const SIGNATURES_MAX: usize = 100;

/// `others`: the rest of what the peer sent, in any order. Certificates that the path does not need
/// are ignored.
pub(super) fn check(
    trust: &Trust,
    leaf: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), Error> {
    let leaf = rules::parse(leaf)?;
    syntax::check(&leaf)?;
    rules::check_dates(&leaf, now)?;
    rules::check_extensions(&leaf)?;
    rules::check_usage(&leaf, role)?;
    signature::check_key_size(&leaf)?;
    signature::check_key_type(&leaf, trust.algorithms())?;

    let others = others.iter().filter_map(|der| rules::parse(der).ok());
    let others: Vec<_> = others
        .map(|other| (subject::canonical(other.subject()), other))
        .collect();
    Search {
        trust,
        others: &others,
        ordered_length: ordered_length(trust, &leaf, &others),
        role,
        now,
        signatures_left: SIGNATURES_MAX,
    }
    .complete(&[&leaf])
}

/// The length of the path, if the peer has sent it in order up to a trusted name.
fn ordered_length(
    trust: &Trust,
    leaf: &X509Certificate<'_>,
    others: &[(String, X509Certificate<'_>)],
) -> Option<usize> {
    let mut issuer = leaf.issuer();
    for (length, (_, next)) in (1..).zip(others) {
        if !subject::is_same_name(issuer, next.subject()) {
            return None;
        }
        if anchors_named(trust, issuer).any(|it| it.public_key().raw == next.public_key().raw) {
            return Some(length);
        }
        issuer = next.issuer();
    }
    anchors_named(trust, issuer)
        .next()
        .map(|_| 1 + others.len())
}

fn anchors_named<'a>(
    trust: &'a Trust,
    name: &X509Name<'_>,
) -> impl Iterator<Item = X509Certificate<'a>> + use<'a> {
    let wanted = subject::canonical(name);
    let named = trust
        .certificates
        .iter()
        .filter(move |(name, _)| *name == wanted);
    named.filter_map(|(_, der)| rules::parse(der).ok())
}

/// A depth-first search, since a renewed or cross-signed CA has several certificates with one name.
struct Search<'a> {
    trust: &'a Trust,
    /// With their canonical subjects.
    others: &'a [(String, X509Certificate<'a>)],
    /// If the peer has sent a path in order, Java tries no other.
    ordered_length: Option<usize>,
    role: Role,
    now: UnixTime,
    signatures_left: usize,
}

/// Starts with the leaf; never empty.
type Path<'a> = [&'a X509Certificate<'a>];

impl<'a> Search<'a> {
    /// Extends a valid partial path to an anchor. The error is that of the first candidate issuer.
    fn complete(&mut self, path: &Path<'a>) -> Result<(), Error> {
        let issuer = path[path.len() - 1].issuer();
        let mut first_error = None;
        let (may_end, candidates) = match self.ordered_length {
            None => (true, self.others),
            Some(length) if length == path.len() => (true, &[][..]),
            Some(_) => (false, &self.others[path.len() - 1..path.len()]),
        };

        for anchor in anchors_named(self.trust, issuer).filter(|_| may_end) {
            let Err(error) = self.end_at(path, &anchor) else {
                return Ok(());
            };
            first_error.get_or_insert(error);
        }

        let issuer = subject::canonical(issuer);
        for (_, other) in candidates.iter().filter(|(name, _)| *name == issuer) {
            if path.len() < PATH_LENGTH_MAX
                && path.iter().all(|used| used.as_raw() != other.as_raw())
            {
                let Err(error) = self.continue_with(path, other) else {
                    return Ok(());
                };
                first_error.get_or_insert(error);
            }
        }

        Err(first_error.unwrap_or(CertificateError::UnknownIssuer.into()))
    }

    /// As in Java, an anchor's own signature and path length are not checked.
    fn end_at(&mut self, path: &Path<'a>, anchor: &X509Certificate<'_>) -> Result<(), Error> {
        self.check_issuer(path, anchor)?;
        rules::check_anchor(anchor)?;

        // Java selects the anchor of an ordered path by its key identifier. It checks an anchor's
        // dates only after it has searched for an intermediate CA.
        let issued = path[path.len() - 1];
        let is_ordered = self.ordered_length.is_some();
        if is_ordered && rules::names_other_ca(issued, anchor) {
            let reason = "has an authorityKeyIdentifier that differs from its CA's; reissue it";
            return Err(rules::refusal(issued, reason));
        }
        if !is_ordered && path.len() > 1 {
            rules::check_dates(anchor, self.now)?;
        }

        policies::check(path)?;
        constraints::check(&[path, &[anchor]].concat(), self.role)?;

        let Some(revocation) = &self.trust.revocation else {
            return Ok(());
        };
        // From the anchor down, so that a revoked CA cannot name a distribution point.
        let mut issuer = anchor;
        for certificate in path.iter().rev() {
            revocation.check(certificate, issuer, self.trust.algorithms(), self.now)?;
            issuer = certificate;
        }
        Ok(())
    }

    fn continue_with(
        &mut self,
        path: &Path<'a>,
        issuer: &'a X509Certificate<'a>,
    ) -> Result<(), Error> {
        self.check_issuer(path, issuer)?;
        rules::check_dates(issuer, self.now)?;
        rules::check_extensions(issuer)?;
        // Self-issued certificates (key rollover) do not count towards a path length.
        let intermediates = path[1..]
            .iter()
            .filter(|ca| !rules::is_self_issued(ca))
            .count();
        rules::check_ca(issuer, intermediates)?;

        self.complete(&[path, &[issuer]].concat())
    }

    fn check_issuer(&mut self, path: &Path<'a>, issuer: &X509Certificate<'_>) -> Result<(), Error> {
        self.signatures_left = self
            .signatures_left
            .checked_sub(1)
            .ok_or(CertificateError::UnknownIssuer)?;

        let issued = path[path.len() - 1];
        signature::check_certificate(issued, issuer, self.trust.algorithms())?;
        if !subject::is_same_name(issued.issuer(), issuer.subject()) {
            let reason = "encodes its issuer's name differently than that CA does; reissue it";
            return Err(rules::refusal(issued, reason));
        }
        syntax::check(issuer)
    }
}
