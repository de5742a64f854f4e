//! [`Location`]: a path in an ensemble, and whether two of them overlap.

use crate::failure::{Failure, failed};
use oxkeeper_client::{Builder, Client, ClientError, Zxid};

pub(crate) struct Location {
    pub client: Client,
    pub path: String,
    /// The connect string of `client`.
    pub servers: String,
    /// Opens another session with the same credentials.
    pub builder: Builder,
}

impl Location {
    pub(crate) fn failed(&self, error: ClientError) -> Failure {
        failed(&self.client, error)
    }

    pub(crate) async fn exists(&self) -> Result<bool, Failure> {
        Ok(self
            .client
            .exists(&self.path)
            .await
            .map_err(|error| self.failed(error))?
            .is_some())
    }

    /// The path including the chroot, with a trailing slash.
    pub(crate) fn prefix(&self) -> String {
        format!(
            "{}{}/",
            self.client.chroot(),
            self.path.trim_end_matches('/')
        )
    }

    /// Whether `other` is this node or a descendant, whatever addresses the two connect to.
    pub(crate) async fn contains(&self, other: &Location) -> Result<bool, Failure> {
        if !other.prefix().starts_with(&self.prefix()) {
            return Ok(false);
        }
        if self.servers == other.servers {
            return Ok(true);
        }
        is_same_ensemble(&other.client, &self.client)
            .await
            .map_err(|error| other.failed(error))
    }
}

/// The protocol has no cluster id, and an ensemble restored from a backup has the same nodes and
/// stats as the original. But only a member of the same ensemble keeps up with the transactions of
/// `writer`. The second round rules out zxids that match by chance.
async fn is_same_ensemble(writer: &Client, reader: &Client) -> Result<bool, ClientError> {
    let latest = async |client: &Client| -> Result<Zxid, ClientError> {
        match client.sync("/").await {
            // A read-only server refuses to sync.
            Ok(()) | Err(ClientError::Server { .. }) => Ok(client.last_zxid()),
            Err(error) => Err(error),
        }
    };

    for _ in 0..2 {
        // This changes nothing, but takes a zxid even if it is refused.
        match writer.transaction().check("/", -1).commit().await {
            Ok(_) | Err(ClientError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }

        let before = latest(writer).await?;
        let seen = latest(reader).await?;
        let after = latest(writer).await?;
        if !(before..=after).contains(&seen) {
            return Ok(false);
        }
    }
    Ok(true)
}
