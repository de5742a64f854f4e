//! Visits a subtree in ZooKeeper's order (`ZKUtil.visitSubTreeDFS`): a node's children by name,
//! then the descendants of the first.

use crate::failure::{Failure, Outcome};
use crate::shell::server_path;
use oxkeeper_client::{Client, ErrorCode, Request, call};
use oxkeeper_types::path::join;

/// The limit on child lists that are requested ahead.
const AHEAD_MAX: usize = 1000;

/// Calls `found` with each path, skipping nodes that are deleted meanwhile. `watch` sets a watch on
/// each node's children, and on the first node's data.
pub(crate) async fn visit(
    client: &Client,
    path: &str,
    watch: bool,
    mut found: impl AsyncFnMut(&str) -> Outcome,
) -> Outcome {
    let list = |path: &str| -> Result<Request<Vec<String>>, Failure> {
        Ok(client.call(call::get_children(&server_path(client, path)?, watch)))
    };

    let full = server_path(client, path)?;
    client
        .call(call::get_data(&full, watch))
        .await
        .map_err(|error| Failure::of(error, path))?;
    found(path).await?;

    // A stack: the last entry is listed next.
    let mut open = vec![(path.to_string(), None)];
    while let Some((node, pending)) = open.pop() {
        let names = match pending {
            Some(request) => request,
            None => list(&node)?,
        };
        let mut names = match names.await {
            Err(error) if error.is(ErrorCode::NoNode) => continue,
            names => names.map_err(|error| Failure::of(error, &node))?,
        };
        names.sort_unstable();

        for name in &names {
            found(&join(&node, name)).await?;
        }

        let ahead = AHEAD_MAX.saturating_sub(open.len());
        let mut below = Vec::with_capacity(names.len());
        for (at, name) in names.iter().enumerate() {
            let path = join(&node, name);
            let pending = if at < ahead { Some(list(&path)?) } else { None };
            below.push((path, pending));
        }
        open.extend(below.into_iter().rev());
    }
    Ok(())
}
