//! Logs, counts, delays and limits failed logins. The commands and the console share one allowance.

use super::App;
use super::response::Failure;
use crate::util::lock::lock;
use axum::http::StatusCode;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const WINDOW: Duration = Duration::from_secs(60);

/// Failed password logins within [`WINDOW`].
const PER_ADDRESS_MAX: usize = 10;
const TOTAL_MAX: usize = 4096;
const DELAY: Duration = Duration::from_millis(200);

/// The recent failed password logins.
#[derive(Default)]
pub(super) struct Failures(Mutex<Vec<(IpAddr, Instant)>>);

impl Failures {
    /// Runs `check` unless `address` has no attempts left. The lock is held throughout, so
    /// concurrent guesses count too.
    fn limit<T, E>(
        &self,
        address: IpAddr,
        now: Instant,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Option<Result<T, E>> {
        let mut failures = lock(&self.0);
        failures.retain(|(_, at)| now - *at < WINDOW);
        let from_address = failures.iter().filter(|(from, _)| *from == address).count();
        if from_address >= PER_ADDRESS_MAX || failures.len() >= TOTAL_MAX {
            return None;
        }

        Some(check().inspect_err(|_| failures.push((address, now))))
    }
}

/// A failed login.
pub(super) struct Refusal {
    pub response: Failure,
    /// For the log only: it may show that the password was right.
    pub cause: String,
}

pub(super) struct Attempt<'a> {
    /// The command, or the console.
    pub target: &'a str,
    pub address: IpAddr,
    /// `None` if the login has no password. There is then nothing to guess, so it is not limited.
    pub user: Option<&'a str>,
}

impl Attempt<'_> {
    pub(crate) async fn run<T>(
        self,
        app: &App,
        check: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<T, Failure> {
        let Attempt {
            target,
            address,
            user,
        } = self;
        let result = if user.is_some() {
            app.failures.limit(address, Instant::now(), check)
        } else {
            Some(check())
        };

        let failure = match result {
            Some(Ok(value)) => return Ok(value),
            Some(Err(Refusal { response, cause })) => {
                let user = user.map(|user| format!(" as {user:?}")).unwrap_or_default();
                tracing::warn!("{target} login{user:.100} from {address} failed: {cause}");
                response
            }
            None => Failure::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too many failed logins; try again in a minute",
            ),
        };

        app.backend
            .reporter
            .metrics
            .admin
            .failed_logins
            .fetch_add(1, Relaxed);
        sleep(DELAY).await;
        Err(failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn failures_are_limited_per_address_and_in_total_until_they_expire() {
        let failures = Failures::default();
        let start = Instant::now();
        let attempt = |host: usize, now, result: Result<(), ()>| {
            failures.limit(Ipv4Addr::from(host as u32).into(), now, || result)
        };

        for _ in 0..PER_ADDRESS_MAX {
            assert_eq!(
                (attempt(0, start, Ok(())), attempt(0, start, Err(()))),
                (Some(Ok(())), Some(Err(())))
            );
        }
        assert_eq!(
            (attempt(0, start, Ok(())), attempt(1, start, Ok(()))),
            (None, Some(Ok(())))
        );

        let admitted = (1..=TOTAL_MAX).filter_map(|host| attempt(host, start, Err(())));
        assert_eq!(admitted.count(), TOTAL_MAX - PER_ADDRESS_MAX);
        assert_eq!(attempt(0, start + WINDOW, Ok(())), Some(Ok(())));
    }
}
