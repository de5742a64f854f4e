//! Retries after connection loss and timeouts.

use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode};

/// Retries until the server responds or the session ends. Only for idempotent requests.
pub(crate) async fn until_response<T, F>(mut request: impl FnMut() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    loop {
        match request().await {
            Err(error) if error.is_of_the_connection() => {}
            result => return result,
        }
    }
}

/// Creates a node and its missing ancestors, unless it exists. Returns whether it was created;
/// after a lost response, our own node counts as existing.
pub(crate) async fn create(
    client: &Client,
    path: &str,
    data: &[u8],
    mode: CreateMode,
) -> Result<bool, ClientError> {
    loop {
        match until_response(|| client.create(path, data, mode)).await {
            Ok(_) => return Ok(true),
            Err(error) if error.is(ErrorCode::NodeExists) => return Ok(false),
            Err(error) if error.is(ErrorCode::NoNode) => {
                let (parent, _) = crate::paths::split_prefix(path);
                // The root can only be missing under a chroot that does not exist.
                if parent == "/" {
                    return Err(error);
                }
                until_response(|| crate::parents::create(client, parent)).await?;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Deletes a node that may be gone already.
pub(crate) async fn delete(client: &Client, path: &str) -> Result<(), ClientError> {
    match until_response(|| client.delete(path, -1)).await {
        Err(error) if error.is(ErrorCode::NoNode) => Ok(()),
        result => result,
    }
}
