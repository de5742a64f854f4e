//! Checks certificates against OCSP responders and revocation lists (CRLs).
//!
//! As in Java, every certificate below the trust anchor needs a current status from its issuer; an
//! unknown status is a rejection. OCSP comes first if enabled, and the certificate's distribution
//! points are its fallback. The configured file is consulted as well, and a revocation from any of
//! them wins.

mod check;
pub(crate) mod crl;
mod download;
mod newest;
pub(crate) mod ocsp;
mod source;

use crate::TlsError;
use crate::lifetime::Lifetime;
use check::{OcspStatus, StatusCheck};
use ocsp::Responder;
use rustls::Error;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use source::{LoadError, Location, RunningSource, Source};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

/// Distribution points that are kept up to date. Only a trusted CA can name one.
const POINTS_MAX: usize = 128;
const RESPONDERS_MAX: usize = 32;

/// Java's tolerance for the dates of CRLs and OCSP responses.
const CLOCK_SKEW_SECONDS: u64 = 900;

#[derive(Debug)]
pub(crate) struct Revocation {
    /// The name of the `crl.location` setting.
    key: String,
    file: Option<Arc<RunningSource>>,
    /// The least recently used one first.
    points: Mutex<VecDeque<Arc<RunningSource>>>,
    /// Likewise; `None` without OCSP.
    responders: Option<Mutex<VecDeque<Arc<Responder>>>>,
    /// Whether a handshake may wait for a download. On an event loop it fails instead, and the next
    /// attempt succeeds.
    may_block: bool,
}

impl Revocation {
    pub(crate) fn new(
        key: String,
        file: Option<&Path>,
        uses_ocsp: bool,
        may_block: bool,
    ) -> Result<Revocation, TlsError> {
        let file = file.map(|path| Source::start(Location::File(path.to_owned())));
        if let Some(file) = &file {
            let lists = file.lists(true).unwrap_or(Err(LoadError::TimedOut));
            lists.map_err(|error| {
                TlsError::Settings(format!("{key}: {}: {error}", file.location))
            })?;
        }

        Ok(Revocation {
            key,
            file,
            points: Mutex::default(),
            responders: uses_ocsp.then(Mutex::default),
            may_block,
        })
    }

    /// Loads the lists that our own certificate names, since peers usually share its CA. Returns
    /// whether any source is known.
    pub(crate) fn prefetch(&self, certificate: &X509Certificate<'_>) -> bool {
        let locations: Vec<_> = distribution_points(certificate)
            .iter()
            .filter_map(|uri| Location::parse(uri))
            .collect();

        // A source logs its own failures. All start at once, so that unreachable ones cost a single
        // timeout.
        let points: Vec<_> = locations
            .iter()
            .map(|location| self.point(location.clone()))
            .collect();
        let _loaded = points
            .iter()
            .any(|point| matches!(point.lists(true), Some(Ok(_))));

        self.file.is_some() || !locations.is_empty() || self.responder(certificate).is_some()
    }

    /// Verifies this CA's loaded lists and protects them against rollback, even before a handshake
    /// uses them.
    pub(crate) fn track(&self, ca: &X509Certificate<'_>, algorithms: &WebPkiSupportedAlgorithms) {
        let points = self
            .points
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        for source in self.file.iter().chain(&points) {
            source.track(ca, algorithms);
            for list in source
                .lists(false)
                .and_then(Result::ok)
                .iter()
                .flatten()
                .filter(|list| list.is_from(ca))
            {
                // The list remembers the result, and a handshake that needs it reports a failure.
                let _result = list.check_issued(ca, algorithms, UnixTime::now());
            }
        }
    }

    /// Blocks until the first query for each certificate has ended.
    pub(crate) fn wait_for_responders(&self) {
        let Some(responders) = &self.responders else {
            return;
        };
        let responders = responders
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        responders.iter().for_each(|responder| responder.wait());
    }

    /// Call it only for a validated path, or any peer could make the server open a URL of its
    /// choice.
    pub(crate) fn check(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut check = StatusCheck {
            certificate,
            issuer,
            algorithms,
            now,
            may_block: self.may_block,
            problems: Vec::new(),
            is_loading: false,
        };

        let ocsp = match self.responder(certificate) {
            Some(responder) => check.query(&responder)?,
            None => OcspStatus::Unknown,
        };

        // The operator's own file can revoke a certificate that the responder has cleared.
        let uris = distribution_points(certificate);
        let is_cleared_by_file = match &self.file {
            Some(file) => check.is_cleared_by(file, &uris)?,
            None => false,
        };
        if ocsp == OcspStatus::Good {
            return Ok(());
        }

        // The points are mirrors, so the first usable one decides.
        for location in uris.iter().filter_map(|uri| Location::parse(uri)) {
            if check.is_cleared_by(&self.point(location), &uris)? {
                return Ok(());
            }
        }

        // A point that is still loading may have a newer list than the file.
        if ocsp == OcspStatus::GoodEarlier || (is_cleared_by_file && !check.is_loading) {
            return Ok(());
        }

        if check.problems.is_empty() {
            let responder = if self.responders.is_some() {
                "no http OCSP responder and "
            } else {
                ""
            };
            check.problems.push(format!(
                "it names {responder}no http or file CRL distribution point; set {}",
                self.key
            ));
        }
        Err(check.unknown_status())
    }

    /// Each loaded list that has an end date.
    pub(crate) fn lifetimes(&self) -> Vec<Lifetime> {
        let points = self.points.lock().unwrap_or_else(PoisonError::into_inner);
        let mut lifetimes = Vec::new();
        for source in self.file.iter().chain(points.iter()) {
            let lists = source.lists(false).and_then(Result::ok).unwrap_or_default();
            lifetimes.extend(
                lists
                    .iter()
                    .filter_map(|list| list.lifetime(&source.location)),
            );
        }
        lifetimes
    }

    /// For each CA whose lists in `crl.location` can clear no certificate, the reason.
    pub(crate) fn file_problems(&self, now: UnixTime) -> Vec<String> {
        let Some(file) = &self.file else {
            return Vec::new();
        };

        let lists = file.lists(false).and_then(Result::ok).unwrap_or_default();
        let has_current = |list| {
            lists
                .iter()
                .any(|other| other.has_issuer_of(list) && other.check_current(now).is_ok())
        };

        let problems = lists
            .iter()
            .filter(|list| !has_current(list))
            .filter_map(|list| list.check_current(now).err());
        problems
            .map(|problem| format!("{}: {problem}", file.location))
            .collect()
    }

    fn point(&self, location: Location) -> Arc<RunningSource> {
        find_or_add(
            &self.points,
            POINTS_MAX,
            |source| source.location == location,
            || Source::start(location.clone()),
        )
    }

    fn responder(&self, certificate: &X509Certificate<'_>) -> Option<Arc<Responder>> {
        let responders = self.responders.as_ref()?;
        let url = ocsp::responder_url(certificate)?;
        Some(find_or_add(
            responders,
            RESPONDERS_MAX,
            |known| known.url() == url,
            || Responder::new(url.clone()).into(),
        ))
    }
}

/// Looks up an item in a bounded list that evicts the least recently used one.
fn find_or_add<T>(
    items: &Mutex<VecDeque<Arc<T>>>,
    capacity: usize,
    matches: impl Fn(&Arc<T>) -> bool,
    create: impl FnOnce() -> Arc<T>,
) -> Arc<T> {
    let mut items = items.lock().unwrap_or_else(PoisonError::into_inner);
    let item = items
        .iter()
        .position(matches)
        .and_then(|index| items.remove(index))
        .unwrap_or_else(create);

    if items.len() == capacity {
        items.pop_front();
    }
    items.push_back(item.clone());
    item
}

/// The URIs of the complete lists that the certificate's own issuer signs.
fn distribution_points(certificate: &X509Certificate<'_>) -> Vec<String> {
    let points =
        certificate
            .extensions()
            .iter()
            .flat_map(|extension| match extension.parsed_extension() {
                ParsedExtension::CRLDistributionPoints(points) => points.as_slice(),
                _ => &[],
            });
    let complete = points.filter(|point| point.reasons.is_none() && point.crl_issuer.is_none());
    complete
        .filter_map(|point| point.distribution_point.as_ref())
        .flat_map(crl::uris)
        .collect()
}
