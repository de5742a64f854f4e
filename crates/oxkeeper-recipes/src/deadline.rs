//! Timeouts of the `try_` methods. As in Curator, they limit the wait for other clients, not the
//! round trips to the server, so a zero timeout still takes a free lock.

use oxkeeper_client::{Client, ClientError};
use std::future::pending;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// How long after the deadline a connected server may take to finish the attempt.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(crate) struct Deadline(Option<Instant>);

impl Deadline {
    pub(crate) const NEVER: Deadline = Deadline(None);

    pub(crate) fn after(timeout: Duration) -> Deadline {
        Deadline(Instant::now().checked_add(timeout))
    }

    async fn reached(self) {
        match self.0 {
            Some(instant) => sleep_until(instant).await,
            None => pending().await,
        }
    }

    /// Waits for an event caused by another client. Returns `None` at the deadline.
    pub(crate) async fn wait<T>(self, event: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            event = event => Some(event),
            () = self.reached() => None,
        }
    }

    /// Runs an attempt that uses [`Deadline::wait`]. Cancels it after the deadline if the server is
    /// unavailable.
    pub(crate) async fn bound<T>(
        self,
        client: &Client,
        attempt: impl Future<Output = Result<Option<T>, ClientError>>,
    ) -> Result<Option<T>, ClientError> {
        let unavailable = async {
            self.reached().await;
            let mut states = client.state();
            timeout(GRACE, async {
                while states
                    .next()
                    .await
                    .is_some_and(|state| state.is_connected())
                {}
            })
            .await
        };

        tokio::select! {
            biased;
            result = attempt => result,
            _ = unavailable => Ok(None),
        }
    }
}
