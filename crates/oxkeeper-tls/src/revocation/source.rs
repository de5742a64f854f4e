//! A file or URL with CRLs. Each has a thread that keeps it current, so a slow server delays
//! neither handshakes nor other sources.

use super::crl::{self, Crl};
use super::download::{self, Cancellation};
use super::newest::NewestLists;
use crate::context::{RELOAD_INTERVAL, Stamp, stamp};
use crate::periodic::Periodic;
use crate::{file, subject};
use rustls::crypto::WebPkiSupportedAlgorithms;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use x509_parser::prelude::X509Certificate;

/// An event loop waits for the first read of a file up to this size, which takes milliseconds.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

/// Java caches a downloaded list for as long.
const DOWNLOAD_INTERVAL: Duration = Duration::from_secs(30);
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Location {
    File(PathBuf),
    Http(String),
}

impl Location {
    /// `None` for other schemes, such as `ldap`.
    pub(crate) fn parse(uri: &str) -> Option<Location> {
        let (scheme, rest) = uri
            .split_once(':')
            .filter(|_| !uri.contains(char::is_control))?;
        if scheme.eq_ignore_ascii_case("http") {
            return Some(Location::Http(format!("http:{}", rest.replace(' ', "%20"))));
        }

        let path = rest
            .strip_prefix("//localhost")
            .or(rest.strip_prefix("//"))
            .unwrap_or(rest);
        let is_local = scheme.eq_ignore_ascii_case("file") && path.starts_with('/');
        is_local.then(|| Location::File(path.replace("%20", " ").into()))
    }

    fn read(&self, cancellation: &Cancellation) -> io::Result<Vec<u8>> {
        match self {
            // Opening a pipe would block.
            Location::File(path) if !path.metadata()?.is_file() => {
                Err(io::Error::other("not a regular file"))
            }
            Location::File(path) => file::read(path),
            Location::Http(url) => {
                download::fetch(url, None, file::BYTES_MAX, cancellation).map_err(io::Error::other)
            }
        }
    }

    fn loads_quickly(&self) -> bool {
        let Location::File(path) = self else {
            return false;
        };
        let is_large = path
            .metadata()
            .is_ok_and(|file| file.len() > SMALL_FILE_BYTES_MAX);
        !is_large
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::File(path) => path.display().fmt(f),
            Location::Http(url) => url.fmt(f),
        }
    }
}

/// I/O errors are kept as text, because a failure is cloned for each handshake and compared with
/// the previous one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("cannot start a thread: {0}")]
    Thread(String),
    #[error("{0}")]
    Read(String),
    #[error("reading it timed out")]
    TimedOut,
    #[error(transparent)]
    Parse(#[from] crl::ParseError),
}

/// Canonical subject and public key.
type CaId = (String, Vec<u8>);
type Lists = Result<Vec<Arc<Crl>>, LoadError>;

#[derive(Debug)]
pub(super) struct Source {
    pub location: Location,
    /// `None` until the first attempt ends.
    lists: Mutex<Option<Lists>>,
    attempted: Condvar,
    histories: Mutex<HashMap<CaId, Arc<NewestLists>>>,
    cancellation: Cancellation,
}

/// A source and its thread. Dropping it aborts a download and joins the thread.
#[derive(Debug)]
pub(super) struct RunningSource {
    source: Arc<Source>,
    _thread: Option<Periodic>,
}

impl Deref for RunningSource {
    type Target = Source;

    fn deref(&self) -> &Source {
        &self.source
    }
}

impl Drop for RunningSource {
    fn drop(&mut self) {
        self.cancellation.cancel();
    }
}

/// What the previous attempt found.
#[derive(Default)]
struct Previous {
    stamp: Stamp,
    digest: Option<[u8; 32]>,
    error: Option<LoadError>,
}

impl Source {
    pub(crate) fn start(location: Location) -> Arc<RunningSource> {
        let source = Arc::new(Source {
            location,
            lists: Mutex::default(),
            attempted: Condvar::new(),
            histories: Mutex::default(),
            cancellation: Cancellation::default(),
        });

        let mut previous = Previous::default();
        let thread = Periodic::spawn("crl", Arc::downgrade(&source), move |source| {
            source.reload(&mut previous)
        });
        let thread =
            thread.map_err(|error| source.publish(Err(LoadError::Thread(error.to_string()))));

        Arc::new(RunningSource {
            source,
            _thread: thread.ok(),
        })
    }

    /// The last lists that loaded, or `None` during the first attempt. That is awaited if
    /// `may_block`, or for a small file.
    pub(crate) fn lists(&self, may_block: bool) -> Option<Lists> {
        let lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        let waits = lists.is_none() && (may_block || self.location.loads_quickly());
        // Longer than a connect or a read may take, so that its failure is reported.
        let timeout = if waits {
            2 * download::TIMEOUT
        } else {
            Duration::ZERO
        };
        let waited = self
            .attempted
            .wait_timeout_while(lists, timeout, |lists| lists.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    /// From now on, an older list of this CA does not replace a newer one.
    pub(crate) fn track(&self, ca: &X509Certificate<'_>, algorithms: &WebPkiSupportedAlgorithms) {
        let id = (
            subject::canonical(ca.subject()),
            ca.public_key().raw.to_vec(),
        );
        self.histories
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(id)
            .or_insert_with(|| NewestLists::new(ca, algorithms).into());
    }

    /// Also verifies the signatures of known CAs, so that no handshake has to.
    fn undo_rollbacks(&self, lists: &mut [Arc<Crl>]) {
        let current = self
            .lists
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut current = current.and_then(Result::ok).unwrap_or_default();
        let histories = self
            .histories
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();

        for ((name, _), history) in histories {
            // The CA may have been unknown when the current lists were loaded.
            history.apply(&mut current);
            if history.apply(lists) {
                tracing::warn!(
                    "{}: the CRL of {name:?} is older than an earlier one; keeping the newer list",
                    self.location
                );
            }
        }
    }

    fn publish(&self, new: Lists) {
        let mut lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        if new.is_ok() || !matches!(*lists, Some(Ok(_))) {
            *lists = Some(new);
        }
        self.attempted.notify_all();
    }

    /// Returns the pause before the next attempt.
    fn reload(&self, previous: &mut Previous) -> Duration {
        let error = self
            .refresh(previous)
            .err()
            .filter(|_| !self.cancellation.is_cancelled());
        if let Some(error) = error.as_ref().filter(|_| error != previous.error) {
            self.publish(Err(error.clone()));
            tracing::warn!(
                "cannot load the CRL {}: {error}; keeping any previous one",
                self.location
            );
        }
        previous.error = error;

        match self.location {
            Location::File(_) => RELOAD_INTERVAL,
            Location::Http(_) if previous.digest.is_none() => RETRY_INTERVAL,
            Location::Http(_) => DOWNLOAD_INTERVAL,
        }
    }

    fn refresh(&self, previous: &mut Previous) -> Result<(), LoadError> {
        let stamp = if let Location::File(path) = &self.location {
            stamp(path)
        } else {
            None
        };
        if stamp.is_some() && stamp == previous.stamp {
            return Ok(());
        }

        let bytes = self
            .location
            .read(&self.cancellation)
            .map_err(|error| LoadError::Read(error.to_string()))?;
        previous.stamp = stamp;

        let digest = Some(Sha256::digest(&bytes).into());
        if previous.digest != digest {
            let mut lists: Vec<_> = crl::parse_all(bytes)?.into_iter().map(Arc::new).collect();
            self.undo_rollbacks(&mut lists);
            self.publish(Ok(lists));
            previous.digest = digest;
            tracing::info!("loaded the CRL {}", self.location);
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::time::Instant;

    #[test]
    fn drop_aborts_a_download_and_joins_the_thread() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let start = Instant::now();
        let running = Source::start(Location::Http(format!(
            "http://{}/crl",
            silent.local_addr().unwrap()
        )));
        let _connection = silent.accept().unwrap();

        let source = Arc::downgrade(&running.source);
        drop(running);
        assert_eq!(
            source.strong_count(),
            0,
            "the thread still holds the source"
        );
        assert!(
            start.elapsed() < download::TIMEOUT,
            "the drop waited for the download's timeout"
        );
    }
}
