//! An OCSP responder and its cached responses.
//!
//! Handshakes run on event loops, so they only read the cache. Each responder has its own threads,
//! which query new certificates first and keep known ones current, so that a peer that reconnects
//! after days is not turned away.

mod message;
mod query;

pub(crate) use query::Query;

use super::download::{self, Cancellation};
use super::source::{Location, RETRY_INTERVAL};
use query::{Statement, Status};
use rustls::pki_types::UnixTime;
use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_OCSP;
use x509_parser::prelude::{GeneralName, ParsedExtension, X509Certificate};

/// Beyond this, the least recently presented certificate is forgotten.
const ENTRIES_MAX: usize = 16_384;
const THREADS_MAX: usize = 8;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A third of the life of a response that has no end date.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Java queries during every handshake. Here a handshake triggers a refresh, at most this often per
/// certificate.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(PartialEq, Eq, Debug)]
pub(super) enum LookupResult {
    Good,
    /// A good response is still valid, but the last refresh failed.
    GoodEarlier,
    Revoked,
    Pending,
    Failed(Failure),
}

/// Why a responder has neither cleared nor revoked a certificate.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("cannot start a thread: {0}")]
    Thread(String),
    #[error("cannot query the OCSP responder: {0}")]
    Download(download::Error),
    #[error(transparent)]
    Response(query::Error),
    #[error("the OCSP responder does not know it")]
    UnknownCertificate,
}

/// The first HTTP responder in the Authority Information Access extension.
pub(super) fn responder_url(certificate: &X509Certificate<'_>) -> Option<String> {
    let all =
        certificate
            .extensions()
            .iter()
            .flat_map(|extension| match extension.parsed_extension() {
                ParsedExtension::AuthorityInfoAccess(access) => access.accessdescs.as_slice(),
                _ => &[],
            });
    all.filter(|access| access.access_method == OID_PKIX_ACCESS_DESCRIPTOR_OCSP)
        .find_map(|access| {
            let GeneralName::URI(uri) = access.access_location else {
                return None;
            };
            if let Location::Http(url) = Location::parse(uri)? {
                Some(url)
            } else {
                None
            }
        })
}

/// Dropping it aborts its queries and joins its threads.
#[derive(Debug)]
pub(super) struct Responder(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    url: String,
    cache: Mutex<Cache>,
    due: Condvar,
    finished: Condvar,
    cancellation: Cancellation,
}

#[derive(Debug, Default)]
struct Cache {
    /// By [`Query::id`].
    entries: HashMap<Vec<u8>, Entry>,
    threads: Vec<JoinHandle<()>>,
    /// Why the last request got no HTTP response.
    outage: Option<Failure>,
}

#[derive(Debug)]
struct Entry {
    query: Arc<Query>,
    statement: Option<Statement>,
    /// Why the last query failed.
    error: Option<Failure>,
    used: Instant,
    /// `None` until the first query ends.
    queried: Option<Instant>,
    /// `None` while a query is in flight.
    due: Option<Instant>,
}

impl Responder {
    pub(crate) fn new(url: String) -> Responder {
        Responder(Arc::new(Shared {
            url,
            ..Shared::default()
        }))
    }

    pub(crate) fn url(&self) -> &str {
        &self.0.url
    }

    pub(crate) fn verdict(&self, query: Query, may_block: bool, now: UnixTime) -> LookupResult {
        let id = query.id.clone();
        let mut cache = self.0.lock();
        if cache.schedule(query) {
            self.0.due.notify_one();
        }

        if cache.threads.len() < cache.entries.len().min(THREADS_MAX) {
            let shared = self.0.clone();
            match std::thread::Builder::new()
                .name("ocsp".into())
                .spawn(move || shared.run())
            {
                Ok(thread) => cache.threads.push(thread),
                Err(error) if cache.threads.is_empty() => {
                    return LookupResult::Failed(Failure::Thread(error.to_string()));
                }
                Err(_) => {}
            }
        }

        if may_block {
            cache = self.0.wait_for_new_entries(cache);
        }
        let verdict = cache
            .entries
            .get(&id)
            .map_or(LookupResult::Pending, |entry| entry.verdict(now));
        match (verdict, &cache.outage) {
            // Otherwise each new certificate would queue for its own timeout before a CRL could
            // clear it.
            (LookupResult::Pending, Some(outage)) => LookupResult::Failed(outage.clone()),
            (verdict, _) => verdict,
        }
    }

    /// Blocks until each certificate has been queried once.
    pub(crate) fn wait(&self) {
        drop(self.0.wait_for_new_entries(self.0.lock()));
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.0.cancellation.cancel();
        // Taking the lock also ensures that each thread has either seen the cancellation or is
        // waiting for `due`.
        let threads = std::mem::take(&mut self.0.lock().threads);
        self.0.due.notify_all();
        threads.into_iter().for_each(|thread| drop(thread.join()));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_for_new_entries<'a>(&self, cache: MutexGuard<'a, Cache>) -> MutexGuard<'a, Cache> {
        let is_pending =
            |cache: &mut Cache| cache.entries.values().any(|entry| entry.queried.is_none());
        let waited = self
            .finished
            .wait_timeout_while(cache, 2 * download::TIMEOUT, is_pending);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn run(&self) {
        while let Some(query) = self.next_query() {
            let response = download::fetch(
                &self.url,
                Some(&query.request),
                RESPONSE_BYTES_MAX,
                &self.cancellation,
            );
            if self.cancellation.is_cancelled() {
                return;
            }

            let is_outage = matches!(response, Err(download::Error::NoResponse(_)));
            let response = response.map_err(Failure::Download);
            let outage = response.as_ref().err().filter(|_| is_outage).cloned();
            let now = UnixTime::now();
            let result =
                response.and_then(|bytes| query.validate(&bytes, now).map_err(Failure::Response));

            let mut cache = self.lock();
            let is_known_outage = cache.outage.is_some() && outage.is_some();
            cache.outage = outage;
            if query.not_after < now {
                cache.entries.remove(&query.id);
            }

            let entry = cache.entries.get_mut(&query.id);
            let has_recovered =
                result.is_ok() && entry.as_ref().is_some_and(|entry| entry.error.is_some());
            let new_error = entry.and_then(|entry| entry.record(result));
            cache.retry_failures(has_recovered);
            drop(cache);

            self.finished.notify_all();
            if let Some(error) = new_error.filter(|_| !is_known_outage) {
                tracing::warn!(
                    "{}: {error}; using earlier responses and CRLs while they are valid",
                    self.url
                );
            }
        }
    }

    /// Blocks until a query is due. `None` once the responder is dropped.
    fn next_query(&self) -> Option<Arc<Query>> {
        let mut cache = self.lock();
        while !self.cancellation.is_cancelled() {
            let idle = cache
                .entries
                .values_mut()
                .filter_map(|entry| Some((entry.due?, entry)));
            let pause = match idle.min_by_key(|(due, entry)| (entry.queried.is_some(), *due)) {
                Some((due, entry)) if due <= Instant::now() => {
                    entry.due = None;
                    // This thread may have been the only one that was waiting for the next
                    // deadline.
                    self.due.notify_one();
                    return Some(entry.query.clone());
                }
                Some((due, _)) => due.saturating_duration_since(Instant::now()),
                None => REFRESH_INTERVAL,
            };

            cache = self
                .due
                .wait_timeout(cache, pause)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        None
    }
}

impl Cache {
    /// Keeps failures fresh, because each one lets a CRL clear a certificate that the responder may
    /// have revoked since. They are retried in turn, which spares a struggling responder, and all
    /// at once when it has recovered.
    fn retry_failures(&mut self, has_recovered: bool) {
        let now = Instant::now();
        let mut failed = self
            .entries
            .values_mut()
            .filter(|entry| entry.error.is_some())
            .peekable();
        if failed.peek().is_none() {
            self.outage = None;
        }

        let idle = failed.filter_map(|entry| Some((entry.queried, entry.due.as_mut()?)));
        if has_recovered {
            idle.for_each(|(_, due)| *due = now);
        } else if let Some((_, due)) = idle.min_by_key(|(queried, _)| *queried) {
            *due = (now + RETRY_INTERVAL).min(*due);
        }
    }

    /// Notes that a peer presented the certificate. Returns whether that brought a query forward.
    fn schedule(&mut self, query: Query) -> bool {
        let now = Instant::now();
        if let Some(entry) = self.entries.get_mut(&query.id) {
            entry.used = now;
            let (Some(due), Some(queried)) = (&mut entry.due, entry.queried) else {
                return false;
            };
            let soon = queried + REFRESH_INTERVAL_MIN;
            return std::mem::replace(due, soon) > soon;
        }

        if self.entries.len() >= ENTRIES_MAX
            && let Some(oldest) = self
                .entries
                .values()
                .min_by_key(|entry| entry.used)
                .map(|entry| entry.query.clone())
        {
            self.entries.remove(&oldest.id);
        }

        let entry = Entry {
            query: query.into(),
            statement: None,
            error: None,
            used: now,
            queried: None,
            due: Some(now),
        };
        self.entries.insert(entry.query.id.clone(), entry);
        true
    }
}

impl Entry {
    /// Returns the error if it differs from the previous one.
    fn record(&mut self, result: Result<Statement, Failure>) -> Option<Failure> {
        let now = Instant::now();
        self.queried = Some(now);
        self.due = Some(now + REFRESH_INTERVAL);

        if let Ok(mut new) = result
            && self.statement.is_none_or(|old| new.supersedes(&old))
        {
            new.this_update = self
                .statement
                .map_or(new.this_update, |old| old.this_update.max(new.this_update));
            self.statement = Some(new);
        }

        let previous = std::mem::replace(&mut self.error, result.err());
        self.error.clone().filter(|_| self.error != previous)
    }

    fn verdict(&self, now: UnixTime) -> LookupResult {
        let Some(statement) = self.statement else {
            return self
                .error
                .clone()
                .map_or(LookupResult::Pending, LookupResult::Failed);
        };

        match (statement.status, statement.check_dates(now), &self.error) {
            (Status::Revoked, ..) => LookupResult::Revoked,
            (Status::Unknown, ..) => LookupResult::Failed(Failure::UnknownCertificate),
            (Status::Good, Ok(()), None) => LookupResult::Good,
            (Status::Good, Ok(()), Some(_)) => LookupResult::GoodEarlier,
            (Status::Good, Err(stale), None) => LookupResult::Failed(Failure::Response(stale)),
            (Status::Good, Err(_), Some(error)) => LookupResult::Failed(error.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use x509_parser::prelude::FromDer;

    #[test]
    fn drop_aborts_a_query_and_joins_the_threads() {
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (_, certificate) = X509Certificate::from_der(generated.cert.der()).unwrap();
        let algorithms = crate::provider::default_provider().signature_verification_algorithms;
        let query = Query::new(&certificate, &certificate, &algorithms).unwrap();

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let start = Instant::now();
        let responder = Responder::new(format!("http://{}/ocsp", silent.local_addr().unwrap()));
        assert_eq!(
            responder.verdict(query, false, UnixTime::now()),
            LookupResult::Pending
        );
        let _connection = silent.accept().unwrap();

        let shared = Arc::downgrade(&responder.0);
        drop(responder);
        assert_eq!(shared.strong_count(), 0, "a thread still holds the cache");
        assert!(
            start.elapsed() < download::TIMEOUT,
            "the drop waited for the query's timeout"
        );
    }
}
