//! Turns a password or a client certificate into ZooKeeper identities, and remembers logins by bearer token.
//!
//! Cookies are not used: browsers send them to every port of a host.

use super::viewer::Viewer;
use super::{Console, Result, bad_request, forbidden, guard};
use crate::http::auth::client_address;
use crate::http::connection::Caller;
use crate::http::response::Failure;
use crate::util::lock::lock;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_machine::sync::Mutex;
use oxkeeper_replica::auth;
use oxkeeper_types::{Acl, Id, Perms};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

const BODY_BYTES_MAX: usize = 4096;
const LIFETIME: Duration = Duration::from_secs(8 * 3600);
const LOGINS_MAX: usize = 1024;
/// Per address and [`FAILURE_WINDOW`].
const FAILURES_MAX: usize = 10;
const FAILURES_TOTAL_MAX: usize = 4096;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Logins {
    /// The map's keyed hash keeps the time of a lookup from revealing a token.
    by_token: Mutex<HashMap<String, Login>>,
    /// Held during a whole attempt, so that concurrent guesses are counted too.
    failures: tokio::sync::Mutex<Vec<(IpAddr, Instant)>>,
}

#[derive(Clone)]
struct Login {
    user: String,
    ids: Vec<Id>,
    /// Otherwise the login adds an identity, as `addauth` does, but does not grant access to the console.
    is_verified: bool,
    expires: Instant,
}

impl Logins {
    fn add(&self, login: Login) -> Result<String> {
        let mut secret = [0; 24];
        getrandom::fill(&mut secret).map_err(Failure::internal)?;
        let token = BASE64_STANDARD.encode(secret);
        let mut logins = lock(&self.by_token);
        if logins.len() >= LOGINS_MAX {
            let oldest = logins.values().map(|login| login.expires).min();
            logins.retain(|_, login| Some(login.expires) != oldest);
        }
        logins.insert(token.clone(), login);
        Ok(token)
    }

    fn get(&self, token: &str, now: Instant) -> Option<Login> {
        lock(&self.by_token).get(token).filter(|login| now < login.expires).cloned()
    }
}

fn caller(head: &Parts) -> &Caller {
    head.extensions.get().expect("the connection attaches it")
}

fn token(head: &Parts) -> Option<&str> {
    head.headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

fn unauthorised(reason: &str) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, reason)
}

/// The identities that the connection itself proves: its address and its certificate.
fn connection_viewer(console: &Console, head: &Parts) -> Result<Viewer> {
    let (server, caller) = (console.server().clone(), caller(head));
    let address = client_address(&console.app, caller, &head.headers)
        .ok_or_else(|| bad_request("X-Forwarded-For must start with an IP address"))?;
    let mut ids = vec![auth::ip_id(address)];
    let name = caller.subject.clone().filter(|_| server.options.auth.x509_enabled);
    if let Some(subject) = &name {
        auth::add_x509_ids(&server.options.auth, subject, &mut ids);
    }
    Ok(Viewer { server, name, address, ids })
}

fn allows_anonymous(console: &Console, head: &Parts) -> bool {
    // Where every client needs TLS, a local process must not get in without credentials either.
    let has_plain_port = console.app.backend.reporter.port.address().is_some();
    !console.options.require_login && has_plain_port && guard::is_local(caller(head).address, &head.headers)
}

pub(super) fn identify(console: &Console, head: &Parts) -> Result<Viewer> {
    let mut viewer = connection_viewer(console, head)?;
    let mut is_admitted = viewer.name.is_some() || allows_anonymous(console, head);
    if let Some(token) = token(head) {
        let login = console.logins.get(token, Instant::now()).ok_or_else(|| unauthorised("your login has expired"))?;
        is_admitted |= login.is_verified;
        viewer.name = Some(login.user);
        viewer.ids.extend(login.ids);
    }
    if is_admitted && auth::meets_enforcement(&viewer.server.options.auth, &viewer.ids) {
        Ok(viewer)
    } else {
        Err(unauthorised("this server requires a login"))
    }
}

pub(super) async fn log_in(console: &Console, head: &Parts, body: Body) -> Result {
    let Viewer { server, address, ids: connection_ids, .. } = connection_viewer(console, head)?;
    let form: Value = serde_json::from_slice(&console.read_body(body, BODY_BYTES_MAX).await?).map_err(bad_request)?;
    let (Some(user), Some(password)) = (form["user"].as_str(), form["password"].as_str()) else {
        return Err(bad_request("user and password are required"));
    };
    let mut failures = console.logins.failures.lock().await;
    failures.retain(|(_, at)| at.elapsed() < FAILURE_WINDOW);
    let from_here = failures.iter().filter(|(from, _)| *from == address).count();
    if from_here >= FAILURES_MAX || failures.len() >= FAILURES_TOTAL_MAX {
        return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, "too many failed logins; try again in a minute"));
    }
    let login = verify(console, user, password, address).await;
    let has_users = !console.options.users.is_empty() || console.app.backend.reporter.port.sasl.is_some();
    if !login.is_verified && (has_users || login.ids.is_empty() || !allows_anonymous(console, head)) {
        failures.push((address, Instant::now()));
        tracing::warn!("console login as {user:?} from {address} failed");
        return Err(unauthorised("unknown user or wrong password"));
    }
    if !auth::meets_enforcement(&server.options.auth, &[connection_ids, login.ids.clone()].concat()) {
        return Err(forbidden("this user's authentication scheme is not in enforce.auth.schemes"));
    }
    tracing::info!("console login as {user:?} from {address}");
    Ok(json!({ "token": console.logins.add(login)? }))
}

/// The digest scheme accepts any password, so its identity counts as verified only if the operator has named it.
async fn verify(console: &Console, user: &str, password: &str, address: IpAddr) -> Login {
    let server = console.server().clone();
    let root_acl =
        console.on_worker(move |_| server.handover.read().tree.node("/").map(|root| root.acl().clone())).await;
    let options = &console.server().options.auth;
    // Any client can add itself to an ACL that grants ADMIN to all.
    let is_open = |entry: &Acl| entry.id == Id::anyone() && entry.perms.grants_any(Perms::ADMIN);
    let root_acl = root_acl.filter(|acl| !acl.iter().any(is_open));
    let is_named = |id: &Id| {
        options.super_digest.as_ref() == Some(&id.id)
            || console.options.users.contains(&id.id)
            || root_acl.iter().any(|acl| acl.iter().any(|entry| entry.id == *id))
    };
    let mut ids = Vec::new();
    auth::authenticate(options, Some("digest"), Some(format!("{user}:{password}").as_bytes()), address, &mut ids);
    let sasl_id = console.app.backend.reporter.port.verify_sasl_password(user, password);
    let is_verified = sasl_id.is_some() || ids.iter().any(is_named);
    if let Some(id) = sasl_id {
        auth::add_sasl_ids(options, &id, &mut ids);
    }
    Login { user: user.to_owned(), ids, is_verified, expires: Instant::now() + LIFETIME }
}

pub(super) fn log_out(console: &Console, head: &Parts) -> Value {
    lock(&console.logins.by_token).remove(token(head).unwrap_or_default());
    json!({})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_expire_and_the_oldest_makes_room() {
        let (logins, start) = (Logins::default(), Instant::now());
        let add = |n| {
            let expires = start + LIFETIME + Duration::from_millis(n as u64);
            logins.add(Login { user: "app".into(), ids: Vec::new(), is_verified: true, expires }).unwrap()
        };
        let tokens: Vec<String> = (0..=LOGINS_MAX).map(add).collect();
        assert!(logins.get(&tokens[0], start).is_none());
        assert!(logins.get(&tokens[1], start + LIFETIME).is_some());
        assert!(logins.get(&tokens[1], start + LIFETIME + Duration::from_secs(1)).is_none());
    }
}
