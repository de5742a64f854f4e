//! Checks certificates against revocation lists (CRLs).
//!
//! As in Java, every certificate below the trust anchor needs a current CRL from its issuer; an unknown status is a rejection.
//! The configured file is consulted first, then the certificate's distribution points.

mod crl;
mod source;

use crate::expiry::Lifetime;
use crate::subject;
use crate::trust::rules::refusal;
use rustls::Error;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use source::{Location, Source};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

/// Distribution points that are kept up to date. Only a trusted CA can name one.
const POINTS_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct Revocation {
    /// The name of the `crl.location` setting.
    key: String,
    file: Option<Arc<Source>>,
    /// The least recently used one first.
    points: Mutex<VecDeque<Arc<Source>>>,
    /// Whether a handshake may wait for a download. On an event loop it fails instead, and the next attempt succeeds.
    may_block: bool,
}

impl Revocation {
    pub fn new(key: String, file: Option<&Path>, may_block: bool) -> Result<Revocation, String> {
        let file = file.map(|path| Source::start(Location::File(path.to_owned())));
        if let Some(file) = &file {
            file.lists(true).map_err(|error| format!("{key}: {}: {error}", file.location))?;
        }
        Ok(Revocation { key, file, points: Mutex::default(), may_block })
    }

    /// Loads the lists that our own certificate names, since peers usually share its CA. Returns whether any source is known.
    pub fn prefetch(&self, certificate: &X509Certificate<'_>) -> bool {
        let locations: Vec<_> =
            distribution_points(certificate).iter().filter_map(|uri| Location::parse(uri)).collect();
        if self.file.is_none() {
            // A source logs its own failures.
            let _loaded = locations.iter().any(|location| self.point(location.clone()).lists(true).is_ok());
        }
        self.file.is_some() || !locations.is_empty()
    }

    /// Call it only for a validated path, or any peer could make the server open a URL of its choice.
    pub fn check(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<(), Error> {
        let uris = distribution_points(certificate);
        let points = uris.iter().filter_map(|uri| Location::parse(uri)).map(|location| self.point(location));
        let mut problems = Vec::new();
        for source in self.file.clone().into_iter().chain(points) {
            let is_revoked = source.lists(self.may_block).and_then(|lists| {
                let covering = lists.iter().filter(|list| list.covers(certificate, &uris));
                let verdicts: Vec<_> =
                    covering.map(|list| list.revokes(certificate, issuer, algorithms, now)).collect();
                // A file may hold several lists of one CA: a revocation outranks a pass, which outranks an unusable list.
                let verdict = verdicts.into_iter().max_by_key(|verdict| verdict.as_ref().ok().copied());
                verdict.unwrap_or_else(|| Err(format!("no CRL of {:?} covers it", subject::text(issuer.subject()))))
            });
            match is_revoked {
                Ok(false) => return Ok(()),
                Ok(true) => return Err(refusal(certificate, format!("is revoked according to {}", source.location))),
                Err(problem) => problems.push(format!("{}: {problem}", source.location)),
            }
        }
        if problems.is_empty() {
            problems.push(format!("it names no http or file CRL distribution point; set {}", self.key));
        }
        Err(refusal(certificate, format!("has an unknown revocation status: {}", problems.join("; "))))
    }

    /// Each loaded list that has an end date.
    pub fn lifetimes(&self) -> Vec<Lifetime> {
        let points = self.points.lock().unwrap_or_else(PoisonError::into_inner);
        let mut lifetimes = Vec::new();
        for source in self.file.iter().chain(points.iter()) {
            let lists = source.lists(false).unwrap_or_default();
            lifetimes.extend(lists.iter().filter_map(|list| list.lifetime(&source.location)));
        }
        lifetimes
    }

    fn point(&self, location: Location) -> Arc<Source> {
        let mut points = self.points.lock().unwrap_or_else(PoisonError::into_inner);
        let known = points.iter().position(|source| source.location == location);
        let source = known.and_then(|index| points.remove(index)).unwrap_or_else(|| Source::start(location));
        if points.len() == POINTS_MAX {
            points.pop_front();
        }
        points.push_back(source.clone());
        source
    }
}

/// The URIs of the complete lists that the certificate's own issuer signs.
fn distribution_points(certificate: &X509Certificate<'_>) -> Vec<String> {
    let points = certificate.extensions().iter().flat_map(|extension| match extension.parsed_extension() {
        ParsedExtension::CRLDistributionPoints(points) => points.as_slice(),
        _ => &[],
    });
    let complete = points.filter(|point| point.reasons.is_none() && point.crl_issuer.is_none());
    complete.filter_map(|point| point.distribution_point.as_ref()).flat_map(crl::uris).collect()
}
