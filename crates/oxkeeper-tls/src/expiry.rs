//! Warns before a certificate or a revocation list expires.
//!
//! The notice period scales with the lifetime, so that short-lived certificates that are renewed on
//! time cause no warnings.

use crate::Context;
use crate::lifetime::DAY;
use rustls::pki_types::UnixTime;
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_secs(60);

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
