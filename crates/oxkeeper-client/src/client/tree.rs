//! Operations that need several requests: retries after a connection loss, and recursive deletion.

use super::Client;
use crate::{ClientError, ErrorCode};
use std::future::Future;

/// Repeats a request for as long as it fails with [`ClientError::ConnectionLost`]. Use it only for
/// reads and idempotent writes; for other writes, see [`ClientError::may_have_happened`].
///
/// If no server is reachable, it fails with [`ClientError::Timeout`] after the request timeout.
/// Cancel safe if `request` is.
///
/// ```no_run
/// use oxkeeper_client::retry;
///
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let (data, _) = retry(|| client.get("/config")).await?;
/// # drop(data);
/// # Ok(())
/// # }
/// ```
pub async fn retry<T, F>(mut request: impl FnMut() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    loop {
        match request().await {
            Err(ClientError::ConnectionLost { .. }) => {}
            result => return result,
        }
    }
}

impl Client {
    /// Deletes a node and all its descendants, including those created meanwhile. Succeeds if the
    /// node does not exist.
    ///
    /// This is not atomic: an error or cancellation leaves the rest of the subtree in place.
    /// Connection loss is retried. Deleting the server's root fails with `BadArguments`.
    ///
    /// ```no_run
    /// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
    /// client.delete_all("/jobs/yesterday").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn delete_all(&self, path: &str) -> Result<(), ClientError> {
        let mut open = vec![path.to_string()];
        while let Some(node) = open.last() {
            match retry(|| self.delete(node, -1)).await {
                Err(error) if error.is(ErrorCode::NotEmpty) => {
                    let below = if node == "/" { "" } else { node };
                    let children: Vec<String> = match retry(|| self.children(node)).await {
                        Ok((names, _)) => {
                            names.iter().map(|name| format!("{below}/{name}")).collect()
                        }
                        Err(error) if error.is(ErrorCode::NoNode) => Vec::new(),
                        Err(error) => return Err(error),
                    };
                    open.extend(children);
                }
                Err(error) if !error.is(ErrorCode::NoNode) => return Err(error),
                _ => drop(open.pop()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::OpCode;

    #[tokio::test]
    async fn retries_only_after_a_connection_loss() {
        let op = OpCode::GetData;
        let path = "/a".to_string();
        let lost = ClientError::ConnectionLost {
            op,
            path: path.clone(),
            host: "h:1".into(),
        };
        let late = ClientError::Timeout {
            op,
            path,
            after_ms: 1,
            sent: true,
        };
        for (responses, expected) in [
            (vec![Ok(1), Ok(2)], Ok(1)),
            (vec![Err(lost.clone()), Err(lost.clone()), Ok(3)], Ok(3)),
            (vec![Err(lost), Err(late.clone()), Ok(4)], Err(late)),
        ] {
            let mut responses = responses.into_iter();
            let retried = retry(|| {
                std::future::ready(responses.next().expect("it stops at the first response"))
            });
            assert_eq!(retried.await, expected);
        }
    }
}
