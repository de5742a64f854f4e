//! Reads that reflect every write acknowledged before they began.

use super::Client;
use crate::ClientError;

impl Client {
    /// Runs `read` once the server has caught up with a leader that a quorum has confirmed. The
    /// result is at least as new as every write or read that completed before this call, on any
    /// client and any server.
    ///
    /// This costs one `sync`: nothing is written to disk, and concurrent calls share quorum
    /// confirmations. Without a quorum it fails and never calls `read`. A ZooKeeper leader responds
    /// to `sync` without confirmation, so the guarantee needs an Oxkeeper leader. Nothing is sent
    /// until the future is polled. Cancel safe if `read` is.
    ///
    /// ```no_run
    /// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
    /// let (data, _) = client.linearizable(|client| client.get("/config")).await?;
    /// # drop(data);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn linearizable<'a, T, F>(
        &'a self,
        read: impl FnOnce(&'a Client) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        // A pipelined read would block later syncs on this connection, which could then not share a
        // confirmation. A reconnect in between is safe: servers refuse a client that has seen a
        // later zxid.
        self.sync("/").await?;
        read(self).await
    }
}
