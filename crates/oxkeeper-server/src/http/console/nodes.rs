//! One znode. Each field needs the permission that a client would need for it.

use super::viewer::Viewer;
use super::{Query, Result, acl};
use crate::util::lock::lock;
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_tree::{Node, QuotaUsage, Tree};
use oxkeeper_types::{Owner, Perms, path};
use serde_json::{Value, json};

pub(super) fn node(viewer: &Viewer, query: &Query) -> Result {
    let path = query.path()?;
    let state = viewer.state()?;
    let node = viewer.readable(&state.tree, &path)?;
    let stat = node.stat();
    let owner = node.owner();
    let acl = viewer.visible_acl(node);
    // The server rewrites quota statistics and the membership without a new mzxid.
    let is_known = query.text("known") == stat.mzxid.to_string() && !path.starts_with(path::SYSTEM);
    let data = (!is_known).then(|| node.data().map(<[u8]>::to_vec));
    let may_delete = node
        .ancestors()
        .next()
        .is_some_and(|parent| viewer.may(Perms::DELETE, parent));
    let [may_write, may_create, is_admin] =
        [Perms::WRITE, Perms::CREATE, Perms::ADMIN].map(|p| viewer.may(p, node));
    let quota = quota(viewer, &state.tree, &path);
    drop(state);

    let watchers = lock(&viewer.server.watches).watcher_count(&path);
    let mut fields = json!({
        "path": path,
        "kind": kind(owner),
        "czxid": stat.czxid.to_string(),
        "mzxid": stat.mzxid.to_string(),
        "pzxid": stat.pzxid.to_string(),
        "ctime": stat.ctime,
        "mtime": stat.mtime,
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "bytes": stat.data_length,
        "children": stat.num_children,
        "watchers": watchers,
        "acl": acl::to_json(&acl),
        "quota": quota,
        "may": {
            "write": may_write,
            "create": may_create,
            "admin": is_admin,
            "delete": may_delete && !path::is_special(&path),
        },
    });

    match owner {
        Owner::Session(session) => fields["owner"] = session.to_string().into(),
        Owner::Ttl { ttl_ms } => fields["ttl"] = ttl_ms.into(),
        Owner::None | Owner::Container => {}
    }
    if let Some(data) = data {
        fields["data"] = data.map(|data| BASE64_STANDARD.encode(data)).into();
    }
    Ok(fields)
}

fn kind(owner: Owner) -> &'static str {
    match owner {
        Owner::None => "persistent",
        Owner::Session(_) => "ephemeral",
        Owner::Container => "container",
        Owner::Ttl { .. } => "TTL",
    }
}

fn quota(viewer: &Viewer, tree: &Tree, path: &str) -> Option<Value> {
    let QuotaUsage {
        prefix,
        limits,
        usage,
    } = tree.quota_for(path)?;
    for name in [path::QUOTA_LIMITS_NODE, path::QUOTA_STATS_NODE] {
        viewer
            .readable(tree, &format!("{}{prefix}/{name}", path::QUOTA))
            .ok()?;
    }

    let limits = limits?;
    let usage = usage?;
    Some(json!({
        "path": prefix,
        "count": {
            "used": usage.count(),
            "soft": limits.count(),
            "hard": limits.count_hard_limit(),
        },
        "bytes": {
            "used": usage.bytes(),
            "soft": limits.bytes(),
            "hard": limits.bytes_hard_limit(),
        },
    }))
}

/// What lists show of a node besides its name; null without READ permission.
pub(super) fn summary(viewer: &Viewer, node: Node) -> Value {
    if !viewer.may(Perms::READ, node) {
        return Value::Null;
    }
    let stat = node.stat();
    json!({
        "kind": kind(node.owner()),
        "bytes": stat.data_length,
        "children": stat.num_children,
        "mtime": stat.mtime,
        "mzxid": stat.mzxid.to_string(),
    })
}
