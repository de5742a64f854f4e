//! Creates the parent nodes of recipes.

use crate::core::Directory;
use crate::drive::drive;
use oxkeeper_client::{Client, ClientError};

/// Creates `path` and its missing ancestors; see [`Directory`].
pub(crate) async fn create(client: &Client, path: &str) -> Result<(), ClientError> {
    drive(client, &mut Directory::new(path)).await
}
