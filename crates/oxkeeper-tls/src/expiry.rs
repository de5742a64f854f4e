//! Warns before a certificate or a revocation list expires.
//!
//! The notice period scales with the lifetime, so that short-lived certificates that are renewed on
//! time cause no warnings.

use crate::explain::date;
use crate::trust::rules::unix_time;
use crate::{Context, subject};
use rustls::pki_types::UnixTime;
use std::fmt::Display;
use std::time::{Duration, Instant};
use x509_parser::prelude::X509Certificate;

const DAY: Duration = Duration::from_secs(86_400);
const NOTICE_SECONDS_MAX: u64 = 30 * DAY.as_secs();
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Lifetime {
    name: String,
    end: UnixTime,
    notice_seconds: u64,
}

impl Lifetime {
    /// Automatic renewal usually happens with a third of the lifetime left.
    pub(crate) fn of_certificate(certificate: &X509Certificate<'_>, key: &str) -> Lifetime {
        let start = unix_time(certificate.validity().not_before);
        let end = unix_time(certificate.validity().not_after);
        let name = format!(
            "{key}: certificate {:?}",
            subject::text(certificate.subject())
        );
        Lifetime {
            name,
            end,
            notice_seconds: end.as_secs().saturating_sub(start.as_secs()) / 4,
        }
    }

    pub(crate) fn of_crl(location: impl Display, start: UnixTime, end: UnixTime) -> Lifetime {
        let notice_seconds = end.as_secs().saturating_sub(start.as_secs()) / 10;
        Lifetime {
            name: format!("a CRL in {location}"),
            end,
            notice_seconds,
        }
    }

    pub(crate) fn warning(&self, now: UnixTime) -> Option<String> {
        let is_due =
            now.as_secs() + self.notice_seconds.min(NOTICE_SECONDS_MAX) >= self.end.as_secs();
        let verb = if now > self.end { "expired" } else { "expires" };
        is_due.then(|| format!("{} {verb} on {}; renew it", self.name, date(self.end)))
    }
}

/// Logs each warning when it arises and then daily. The closure returns the pause before its next
/// call.
pub(crate) fn logger() -> impl FnMut(&Context) -> Duration {
    let mut logged = Vec::new();
    let mut logged_at = Instant::now();
    move |context| {
        let warnings = context.expiry_warnings(UnixTime::now());
        if warnings != logged || logged_at.elapsed() >= DAY {
            warnings
                .iter()
                .for_each(|warning| tracing::warn!("{warning}"));
            logged = warnings;
            logged_at = Instant::now();
        }
        CHECK_INTERVAL
    }
}
