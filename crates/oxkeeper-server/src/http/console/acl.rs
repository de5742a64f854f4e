//! Replaces a node's ACL, or with `review=true` only reports what the new one would mean for the
//! user.

use super::viewer::{Viewer, existing};
use super::{Console, Query, Result, bad_request, forbidden, write};
use crate::shared::incidents::EACH_PERMISSION;
use axum::body::Body;
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_proto::jute::Writer;
use oxkeeper_replica::auth;
use oxkeeper_types::{Acl, AclList, ErrorCode, Id, OpCode, Perms};
use serde_json::{Value, json};

pub(super) fn to_json(acl: &[Acl]) -> Value {
    acl.iter()
        .map(
            |entry| json!({ "scheme": entry.id.scheme, "id": entry.id.id, "perms": entry.perms.0 }),
        )
        .collect()
}

pub(super) async fn set(console: &Console, viewer: Viewer, query: Query, body: Body) -> Result {
    let _slot = write::admit(console).await?;
    let is_review = query.text("review") == "true";
    let body = console
        .read_body(body, write::request_bytes_max(console))
        .await?;

    let user = viewer.clone();
    let (request, review) = console
        .on_worker(move |_| prepare(&user, &query, &body))
        .await?;
    if is_review {
        Ok(review)
    } else {
        write::once(console, &viewer, OpCode::SetAcl, request).await
    }
}

/// The request, and the ACL as it would be stored with the permissions that the user would lose.
fn prepare(viewer: &Viewer, query: &Query, body: &[u8]) -> Result<(Vec<u8>, Value)> {
    let path = query.path()?;
    let version = write::version(query)?;
    let options = &viewer.server.options;
    let old = current_acl(viewer, &path, version, &query.text("czxid"))?;

    let entries: Vec<Value> =
        serde_json::from_slice(body).map_err(|_| bad_request("the ACL must be a JSON array"))?;
    if entries.is_empty() {
        return Err(bad_request("an ACL needs at least one entry"));
    }

    let parse = |(at, entry)| {
        parse(viewer, entry, &old)
            .map_err(|error| bad_request(format!("entry {}: {error}", at + 1)))
    };
    let acl = entries
        .iter()
        .enumerate()
        .map(parse)
        .collect::<Result<Vec<Acl>>>()?;
    let acl = auth::fixup_acl(options, &viewer.ids, Some(acl))
        .map_err(|_| bad_request("the ACL is too large"))?;

    let grants = |acl: &[Acl], perms| auth::allowed(options, Some(acl), perms, &viewer.ids);
    let lost = EACH_PERMISSION
        .into_iter()
        .filter(|perms| grants(&old, *perms) && !grants(&acl, *perms));
    let review = json!({ "acl": to_json(&acl), "lost": lost.map(|perms| perms.0).sum::<i32>() });

    let mut request = Vec::new();
    let mut writer = Writer::new(&mut request);
    writer.string(&path);
    writer.acl_list(&acl);
    writer.int(version);
    Ok((request, review))
}

fn current_acl(viewer: &Viewer, path: &str, version: i32, czxid: &str) -> Result<AclList> {
    let state = viewer.state()?;
    let node = existing(&state.tree, path)?;
    if !viewer.may(Perms::ADMIN, node) {
        return Err(forbidden(format!("you lack ADMIN permission on {path}")));
    }
    if node.stat().aversion != version || node.stat().czxid.to_string() != czxid {
        write::outcome(ErrorCode::BadVersion)?;
    }
    Ok(node.acl().clone())
}

/// Why an entry of the new ACL is refused.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("expected a scheme, an id, and perms from 0 to 31")]
    Malformed,
    #[error(
        "the digest is masked and would match no password; enter the real hash or remove \
         the entry"
    )]
    MaskedDigest,
    #[error(
        "expected digest:USER:HASH, where HASH is the Base64 digest of USER:PASSWORD, not \
         the password"
    )]
    NotADigest,
    #[error("the only identity of this scheme is world:anyone")]
    NotAnyone,
    #[error("auth stands for your own identities, and you are not logged in")]
    NotLoggedIn,
    #[error("expected an address or a network, such as ip:10.0.0.0/8")]
    NotAnAddress,
    #[error("the ID is malformed, or this scheme is not enabled on the server")]
    RejectedId,
    #[error("the server does not know this scheme or does not accept this ID")]
    UnknownScheme,
}

fn parse(viewer: &Viewer, entry: &Value, old: &[Acl]) -> std::result::Result<Acl, EntryError> {
    let (Some(scheme), Some(id), Some(perms @ 0..=31)) = (
        entry["scheme"].as_str(),
        entry["id"].as_str(),
        entry["perms"].as_i64(),
    ) else {
        return Err(EntryError::Malformed);
    };

    let entry = Acl::new(Perms(perms as i32), Id::new(scheme, id));
    if scheme == "digest" {
        let hash = id.split_once(':').map_or("", |(_, hash)| hash);
        if hash == "x" {
            return Err(EntryError::MaskedDigest);
        }

        // The server accepts any text as a hash, so a typed password would be stored in the clear
        // and match nothing.
        let is_hash = BASE64_STANDARD
            .decode(hash)
            .is_ok_and(|bytes| matches!(bytes.len(), 20 | 28 | 32 | 48 | 64));
        if !is_hash && !old.iter().any(|known| known.id == entry.id) {
            return Err(EntryError::NotADigest);
        }
    }

    if auth::fixup_acl(
        &viewer.server.options,
        &viewer.ids,
        Some(vec![entry.clone()]),
    )
    .is_ok()
    {
        return Ok(entry);
    }

    Err(match scheme {
        "world" => EntryError::NotAnyone,
        "auth" => EntryError::NotLoggedIn,
        "ip" => EntryError::NotAnAddress,
        "x509" | "sasl" => EntryError::RejectedId,
        _ => EntryError::UnknownScheme,
    })
}
