//! Quota enforcement (`ZooKeeperServer.checkQuota`, CW227-CW230).

use crate::observability::report::{QuotaExceeded, QuotaKind};
use oxkeeper_tree::Tree;
use oxkeeper_tree::internal::is_valid_for_quotas;
use oxkeeper_types::{ErrorCode, path};

/// What a write adds to the usage of its quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Growth {
    pub nodes: i64,
    pub bytes: i64,
}

/// Refuses a malformed quota node. A typo would disable the quota, and ZooKeeper before 3.9.7 may
/// crash on such a node and fail to start again.
pub(super) fn check_node(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    if is_valid_for_quotas(path, data) {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

/// Checks against committed usage only, as ZooKeeper does. Exceeding a hard limit rejects the
/// write. Every exceeded limit is added to `exceeded` for logging. Called only with `enforceQuota`.
pub(super) fn check(
    tree: &Tree,
    path: &str,
    growth: Growth,
    exceeded: &mut Vec<QuotaExceeded>,
) -> Result<(), ErrorCode> {
    let Some(quota) = tree.quota_for(path) else {
        return Ok(());
    };
    let (Some(limits), Some(usage)) = (&quota.limits, &quota.usage) else {
        return Ok(());
    };

    let dimensions = [
        (
            QuotaKind::Count,
            growth.nodes,
            usage.count(),
            limits.count(),
            limits.count_hard_limit(),
        ),
        (
            QuotaKind::Bytes,
            growth.bytes,
            usage.bytes(),
            limits.bytes(),
            limits.bytes_hard_limit(),
        ),
    ];
    for (kind, grown, used, soft_limit, hard_limit) in dimensions {
        // A hard limit replaces the soft one. A negative limit is unset.
        let is_hard = hard_limit > -1;
        let limit = if is_hard { hard_limit } else { soft_limit };
        let used = used.saturating_add(grown);
        if grown == 0 || limit <= -1 || used <= limit {
            continue;
        }

        let namespace = path::top_namespace(path).unwrap_or_default().to_owned();
        exceeded.push(QuotaExceeded {
            prefix: quota.prefix.clone(),
            namespace,
            kind,
            is_hard,
            used,
            limit,
        });
        if is_hard {
            return Err(ErrorCode::QuotaExceeded);
        }
    }

    Ok(())
}
