//! When a certificate or a CRL expires, and how early that deserves a warning.

use crate::explain::date;
use crate::subject;
use crate::trust::rules::unix_time;
use rustls::pki_types::UnixTime;
use std::fmt::Display;
use std::time::Duration;
use x509_parser::prelude::X509Certificate;

pub(crate) const DAY: Duration = Duration::from_secs(86_400);

const NOTICE_SECONDS_MAX: u64 = 30 * DAY.as_secs();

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
