//! One znode, and a page of its children. Each field needs the permission that a client would need for it.

use super::viewer::Viewer;
use super::{Query, Result, scan};
use crate::util::lock::lock;
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_replica::auth;
use oxkeeper_tree::{Node, QuotaUsage, Tree};
use oxkeeper_types::{Acl, Owner, Perms, path};
use serde_json::{Value, json};

const PAGE: usize = 100;
/// The tree keeps no index by name. Sorting more children would make a page cost as much as a full listing.
const SORTED_MAX: usize = 2000;

pub(super) fn node(viewer: &Viewer, query: &Query) -> Result {
    let path = query.path()?;
    let state = viewer.state()?;
    let node = viewer.readable(&state.tree, &path)?;
    let (stat, owner, acl) = (node.stat(), node.owner(), node.acl().clone());
    // The server rewrites quota statistics and the membership without a new mzxid.
    let is_known = query.text("known") == stat.mzxid.to_string() && !path.starts_with(path::SYSTEM);
    let data = (!is_known).then(|| node.data().map(<[u8]>::to_vec));
    let may_delete = node.ancestors().next().is_some_and(|parent| viewer.may(Perms::DELETE, parent));
    let [may_write, may_create, is_admin] = [Perms::WRITE, Perms::CREATE, Perms::ADMIN].map(|p| viewer.may(p, node));
    let quota = quota(viewer, &state.tree, &path);
    drop(state);

    let watchers = lock(&viewer.server.watches).watcher_count(&path);
    let acl = if is_admin { acl.to_vec() } else { auth::masked_acl(&acl) };
    let entry = |entry: &Acl| json!({ "scheme": entry.id.scheme, "id": entry.id.id, "perms": entry.perms.0 });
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
        "acl": acl.iter().map(entry).collect::<Value>(),
        "quota": quota,
        "may": { "write": may_write, "create": may_create, "delete": may_delete && !path::is_special(&path) },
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
    let QuotaUsage { prefix, limits, usage } = tree.quota_for(path)?;
    for name in [path::QUOTA_LIMITS_NODE, path::QUOTA_STATS_NODE] {
        viewer.readable(tree, &format!("{}{prefix}/{name}", path::QUOTA)).ok()?;
    }
    let (limits, usage) = (limits?, usage?);
    Some(json!({
        "path": prefix,
        "count": { "used": usage.count(), "soft": limits.count(), "hard": limits.count_hard_limit() },
        "bytes": { "used": usage.bytes(), "soft": limits.bytes(), "hard": limits.bytes_hard_limit() },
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

/// The page that starts with the child named `from`. An unsorted listing restarts if that child has been deleted.
pub(super) fn children(viewer: &Viewer, query: &Query) -> Result {
    let (path, from) = (query.path()?, query.text("from"));
    let state = viewer.state()?;
    let parent = viewer.readable(&state.tree, &path)?;
    let (total, start) = (parent.num_children(), parent.child(&from));
    let is_sorted = total <= SORTED_MAX;
    let has_restarted = !is_sorted && !from.is_empty() && start.is_none();
    let mut names: Vec<String> = match start {
        _ if is_sorted => parent.children().filter(|name| *name >= from.as_str()).map(str::to_owned).collect(),
        Some(start) => start.and_later_siblings().take(PAGE + 1).map(|child| child.name().to_owned()).collect(),
        None => parent.children().take(PAGE + 1).map(str::to_owned).collect(),
    };
    drop(state);

    if is_sorted {
        names.sort_unstable();
    }
    let mut rows = Vec::new();
    scan::for_each(viewer, names.iter().take(PAGE), |tree, name| {
        let child = tree.node(&path).and_then(|parent| parent.child(name));
        rows.extend(child.map(|child| json!({ "name": name, "stat": summary(viewer, child) })));
    })?;
    Ok(
        json!({ "rows": rows, "total": total, "sorted": is_sorted, "restarted": has_restarted, "next": names.get(PAGE) }),
    )
}
