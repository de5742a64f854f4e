//! Authorises `snapshot` and `restore`: the identity in the `Authorization` header needs all permissions on `/`.

use super::App;
use super::connection::Caller;
use super::response::Failure;
use axum::http::{HeaderMap, StatusCode, header};
use oxkeeper_replica::auth::{self, AuthVerdict};
use oxkeeper_types::{Id, Perms, Zxid};
use std::net::IpAddr;

pub(super) fn authorise(app: &App, caller: &Caller, headers: &HeaderMap) -> Result<(), Failure> {
    require_admin(app, &authenticate(app, caller, headers)?)
}

pub(super) fn authenticate(app: &App, caller: &Caller, headers: &HeaderMap) -> Result<Vec<Id>, Failure> {
    let unauthorised = |reason| Failure::new(StatusCode::UNAUTHORIZED, reason);
    let header =
        headers.get(header::AUTHORIZATION).ok_or_else(|| unauthorised("Auth info is missing for the command"))?;
    identities(app, caller, headers, header.as_bytes()).ok_or_else(|| unauthorised("Not authenticated"))
}

pub(super) fn require_admin(app: &App, ids: &[Id]) -> Result<(), Failure> {
    let server = &app.backend.reporter.serving;
    let state = server.handover.read();
    // A degraded member has an empty tree, whose open ACL is not the ensemble's.
    let Some(root) = state.tree.node("/").filter(|_| state.tree.last_processed() != Zxid::NONE) else {
        return Err(Failure::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "this server has no data, so it cannot check the ACL of /",
        ));
    };
    let grants = |permission| auth::allowed(&server.options, Some(root.acl()), permission, ids);
    if [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN].into_iter().all(grants) {
        Ok(())
    } else {
        Err(Failure::new(StatusCode::FORBIDDEN, "Not authorized"))
    }
}

/// The header is `digest USER:PASSWORD`, `sasl USER:PASSWORD`, `ip` or `x509`.
fn identities(app: &App, caller: &Caller, headers: &HeaderMap, header: &[u8]) -> Option<Vec<Id>> {
    let options = &app.backend.reporter.serving.options.auth;
    let mut words = str::from_utf8(header).ok()?.split(' ');
    let (scheme, credentials, None) = (words.next()?, words.next(), words.next()) else { return None };
    let mut ids = Vec::new();
    if scheme == "sasl" {
        let (user, password) = credentials?.split_once(':')?;
        auth::add_sasl_ids(options, &app.backend.reporter.port.verify_sasl_password(user, password)?, &mut ids);
        return auth::meets_enforcement(options, &ids).then_some(ids);
    }
    if scheme == "x509" {
        auth::add_x509_ids(options, caller.subject.as_ref()?, &mut ids);
    }
    let address = if scheme == "ip" { client_address(app, caller, headers)? } else { caller.address };
    let verdict = auth::authenticate(options, Some(scheme), credentials.map(str::as_bytes), address, &mut ids);
    (verdict == AuthVerdict::Accepted && !ids.is_empty() && auth::meets_enforcement(options, &ids)).then_some(ids)
}

pub(super) fn client_address(app: &App, caller: &Caller, headers: &HeaderMap) -> Option<IpAddr> {
    match headers.get("x-forwarded-for").filter(|_| app.options.trust_forwarded_for) {
        Some(chain) => chain.to_str().ok()?.split(',').next()?.trim().parse().ok(),
        None => Some(caller.address),
    }
}
