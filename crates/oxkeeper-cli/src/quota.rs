//! Quotas as the server stores them: one node below `/zookeeper/quota` each, with its limits and
//! usage. Paths here have no chroot, because a quota below another root, where ZooKeeper's shell
//! puts it, has no effect.

use crate::failure::Failure;
use oxkeeper_client::{Client, ErrorCode};
use oxkeeper_tree::StatsTrack;
use oxkeeper_types::path::{QUOTA, QUOTA_LIMITS_NODE, QUOTA_STATS_NODE};

/// Sets one of the limits.
pub(crate) type SetLimit = fn(&mut StatsTrack, i64);

/// The node of the quota for `path`.
pub(crate) fn node(path: &str) -> String {
    if path == "/" {
        QUOTA.to_string()
    } else {
        format!("{QUOTA}{path}")
    }
}

pub(crate) fn limits(path: &str) -> String {
    format!("{QUOTA}{path}/{QUOTA_LIMITS_NODE}")
}

pub(crate) fn stats(path: &str) -> String {
    format!("{QUOTA}{path}/{QUOTA_STATS_NODE}")
}

/// The path that a node below `/zookeeper/quota` refers to.
pub(crate) fn subject(node: &str) -> &str {
    node.strip_prefix(QUOTA).unwrap_or(node)
}

/// The node's limits or usage, or `None` if it does not exist.
pub(crate) async fn read(root: &Client, node: &str) -> Result<Option<StatsTrack>, Failure> {
    match root.get(node).await {
        Ok((text, _)) => match StatsTrack::parse_strictly(&text) {
            Some(track) => Ok(Some(track)),
            None => Err(Failure::new(format!(
                "{node} holds '{}', expected count=N,bytes=N; delete it with delquota and set the \
                 quota again",
                String::from_utf8_lossy(&text)
            ))),
        },
        Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
        Err(error) => Err(Failure::of(error, node)),
    }
}
