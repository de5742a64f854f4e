//! Removes a dropped guard's nodes in the background.

use oxkeeper_client::{Client, ClientError, ErrorCode};
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs `remove` on the client's runtime, from any thread. Retries through outages, like Curator's
/// guaranteed delete: a node that stayed behind would block other clients for the rest of the
/// session.
pub(crate) fn spawn<F>(client: &Client, mut remove: impl FnMut(Client) -> F + Send + 'static)
where
    F: Future<Output = Result<(), ClientError>> + Send,
{
    let owned = client.clone();
    client.runtime().spawn(async move {
        while remove(owned.clone())
            .await
            .is_err_and(|error| is_transient(&error))
        {
            sleep(RETRY_PAUSE).await;
        }
    });
}

/// Whether the same request may succeed later in this session.
pub(crate) fn is_transient(error: &ClientError) -> bool {
    error.is_of_the_connection()
        || matches!(
            error,
            ClientError::Unreachable { .. } | ClientError::TooManyRequests { .. }
        )
        || matches!(
            error.code(),
            Some(ErrorCode::NotReadOnly | ErrorCode::SessionMoved | ErrorCode::ThrottledOp)
        )
}
