//! Turns a password or a client certificate into ZooKeeper identities, and remembers logins by
//! bearer token.
//!
//! Cookies are not used: browsers send them to every port of a host.

use super::viewer::Viewer;
use super::{Console, Result, bad_request, guard};
use crate::client::Identity;
use crate::http::attempts::{Attempt, Refusal};
use crate::http::auth::{certified_subject, client_address, root_acl};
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

#[derive(Default)]
pub(super) struct Logins {
    /// The map's keyed hash keeps the time of a lookup from revealing a token.
    by_token: Mutex<HashMap<String, Login>>,
}

#[derive(Clone)]
struct Login {
    user: String,
    ids: Vec<Id>,
    /// Otherwise the login adds an identity, as `addauth` does, but does not grant access to the
    /// console.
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
        lock(&self.by_token)
            .get(token)
            .filter(|login| now < login.expires)
            .cloned()
    }
}

fn token(head: &Parts) -> Option<&str> {
    head.headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .strip_prefix("Bearer ")
}

fn unauthorised(reason: &str) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, reason)
}

/// The identities that the connection itself proves: its address and its certificate.
fn connection_viewer(console: &Console, head: &Parts) -> Result<Viewer> {
    let server = console.server().clone();
    let address = client_address(&console.app, head)
        .ok_or_else(|| bad_request("X-Forwarded-For must end with an IP address"))?;
    let mut identity = Identity::new(address);
    let options = &server.options.auth;

    // A certificate that only the AdminServer trusts still lets its holder log in with a password.
    let name = certified_subject(&console.app, Caller::of(head))
        .ok()
        .filter(|_| options.x509_enabled);
    if let Some(subject) = &name {
        identity.add_certificate(options, subject);
    }

    Ok(Viewer {
        server,
        name,
        address,
        ids: identity.ids().to_vec(),
    })
}

fn allows_anonymous(console: &Console, head: &Parts) -> bool {
    // Where every client needs TLS, a local process must not get in without credentials either.
    let has_plain_port = console.app.backend.reporter.port.address().is_some();
    !console.options.require_login
        && has_plain_port
        && guard::is_local(Caller::of(head).address, &head.headers)
}

pub(super) fn identify(console: &Console, head: &Parts) -> Result<Viewer> {
    let mut viewer = connection_viewer(console, head)?;
    let mut is_admitted = viewer.name.is_some() || allows_anonymous(console, head);
    if let Some(token) = token(head) {
        let login = console
            .logins
            .get(token, Instant::now())
            .ok_or_else(|| unauthorised("your login has expired"))?;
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
    let Viewer {
        server,
        address,
        ids: connection_ids,
        ..
    } = connection_viewer(console, head)?;
    let form: Value = serde_json::from_slice(&console.read_body(body, BODY_BYTES_MAX).await?)
        .map_err(bad_request)?;
    let (Some(user), Some(password)) = (form["user"].as_str(), form["password"].as_str()) else {
        return Err(bad_request("user and password are required"));
    };

    let root_acl = console.on_worker(root_acl).await;
    let check = || {
        let refusal = |cause: &str| Refusal {
            response: unauthorised("unknown user or wrong password"),
            cause: cause.to_owned(),
        };
        let login = verify(console, root_acl, user, password, address);
        let has_users =
            !console.options.users.is_empty() || console.app.backend.reporter.port.sasl.is_some();
        let admits_unverified =
            || !has_users && !login.ids.is_empty() && allows_anonymous(console, head);
        if !login.is_verified && !admits_unverified() {
            return Err(refusal("unknown user or wrong password"));
        }
        if !auth::meets_enforcement(
            &server.options.auth,
            &[connection_ids, login.ids.clone()].concat(),
        ) {
            return Err(refusal("the user's scheme is not in enforce.auth.schemes"));
        }
        Ok(login)
    };

    let login = Attempt {
        target: "console",
        address,
        user: Some(user),
    }
    .run(&console.app, check)
    .await?;
    tracing::info!("console login as {user:?} from {address}");
    Ok(json!({ "token": console.logins.add(login)? }))
}

/// The digest scheme accepts any password, so its identity counts as verified only if the operator
/// has named it.
fn verify(
    console: &Console,
    root_acl: Option<Vec<Acl>>,
    user: &str,
    password: &str,
    address: IpAddr,
) -> Login {
    let options = &console.server().options.auth;
    // Any client can add itself to an ACL that grants ADMIN to all.
    let is_open = |entry: &Acl| entry.id == Id::anyone() && entry.perms.grants_any(Perms::ADMIN);
    let root_acl = root_acl.filter(|acl| !acl.iter().any(is_open));
    let is_named = |id: &Id| {
        options.super_digest.as_ref() == Some(&id.id)
            || console.options.users.contains(&id.id)
            || root_acl
                .iter()
                .any(|acl| acl.iter().any(|entry| entry.id == *id))
    };

    let mut identity = Identity::empty(address);
    identity.add_auth(
        options,
        Some("digest"),
        Some(format!("{user}:{password}").as_bytes()),
    );
    let sasl_name = console
        .app
        .backend
        .reporter
        .port
        .verify_sasl_password(user, password);

    let is_verified = sasl_name.is_some() || identity.ids().iter().any(is_named);
    if let Some(name) = sasl_name {
        identity.add_sasl(options, &name);
    }

    Login {
        user: user.to_owned(),
        ids: identity.ids().to_vec(),
        is_verified,
        expires: Instant::now() + LIFETIME,
    }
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
        let logins = Logins::default();
        let start = Instant::now();
        let add = |n| {
            let expires = start + LIFETIME + Duration::from_millis(n as u64);
            logins
                .add(Login {
                    user: "app".into(),
                    ids: Vec::new(),
                    is_verified: true,
                    expires,
                })
                .unwrap()
        };
        let tokens: Vec<String> = (0..=LOGINS_MAX).map(add).collect();

        assert!(logins.get(&tokens[0], start).is_none());
        assert!(logins.get(&tokens[1], start + LIFETIME).is_some());
        assert!(
            logins
                .get(&tokens[1], start + LIFETIME + Duration::from_secs(1))
                .is_none()
        );
    }
}
