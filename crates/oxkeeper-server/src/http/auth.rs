//! Authorises the commands that need all permissions on `/`. Identities come from the client port's
//! [`Identity`] and trust store.

use super::App;
use super::attempts::{Attempt, Refusal};
use super::connection::Caller;
use super::response::Failure;
use crate::client::Identity;
use crate::observability::audit_log::{AdminOperation, AdminRequest};
use crate::shared::incidents::has_all_permissions;
use crate::util::clock::Clock;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::Options;
use oxkeeper_replica::auth::{self, AuthVerdict};
use oxkeeper_types::{Acl, Id, Perms, Zxid};
use std::net::IpAddr;

/// A command that needs authorisation.
pub(super) struct Guarded {
    /// As in the key `admin.NAME.enabled`.
    pub name: &'static str,
    pub enabled: bool,
}

pub(super) struct Access {
    pub result: Result<(), Failure>,
    /// The caller's address, and the identities that it presented.
    pub ids: Vec<Id>,
}

impl Access {
    pub(crate) fn audit(&self, app: &App, operation: AdminOperation, succeeded: bool) {
        if let Some(audit) = &app.backend.audit {
            let auth = self.ids.as_slice().into();
            audit.put_admin(
                Clock::wall(),
                AdminRequest {
                    session: None,
                    auth,
                    operation,
                    succeeded,
                },
            );
        }
    }
}

pub(super) async fn authorise(app: &Arc<App>, request: &Parts, command: &Guarded) -> Access {
    let mut ids = address_ids(app, request);
    Access {
        result: check(app, request, command, true, &mut ids).await,
        ids,
    }
}

/// A member that has not synchronised uses the ACL in its own files. If it has no data, only the
/// super user is admitted.
pub(super) async fn authorise_without_leader(
    app: &Arc<App>,
    request: &Parts,
    command: &Guarded,
) -> Access {
    let mut ids = address_ids(app, request);
    Access {
        result: check(app, request, command, false, &mut ids).await,
        ids,
    }
}

/// Behind a trusted proxy, the caller has only the forwarded address.
fn address_ids(app: &App, request: &Parts) -> Vec<Id> {
    Vec::from_iter(client_address(app, request).map(auth::ip_id))
}

/// Every refusal that does not depend on the credentials comes first, so that none can confirm a
/// password.
async fn check(
    app: &Arc<App>,
    request: &Parts,
    command: &Guarded,
    needs_leader: bool,
    presented: &mut Vec<Id>,
) -> Result<(), Failure> {
    let header = request.headers.get(header::AUTHORIZATION);
    let header = header.ok_or_else(|| {
        Failure::new(
            StatusCode::UNAUTHORIZED,
            "Auth info is missing for the command",
        )
    })?;

    let unavailable = |reason| Failure::new(StatusCode::SERVICE_UNAVAILABLE, reason);
    if !command.enabled {
        return Err(unavailable(format!(
            "disabled by admin.{}.enabled=false",
            command.name
        )));
    }

    let acl = match app.on_worker(root_acl).await {
        None if needs_leader => {
            let cause = "it cannot check the ACL of / until it has synchronised with a leader";
            return Err(unavailable(format!(
                "{}: {cause}",
                Failure::not_serving().reason
            )));
        }
        None => app.on_worker(recovered_root_acl).await,
        acl => acl,
    };

    let header = str::from_utf8(header.as_bytes()).unwrap_or_default();
    let (scheme, data) = header
        .split_once(' ')
        .map_or((header, None), |(scheme, data)| (scheme, Some(data)));
    // Without a colon, the text may be a password.
    let user = data
        .and_then(|data| data.split_once(':'))
        .map_or("", |(user, _)| user);
    let attempt = Attempt {
        target: command.name,
        address: client_address(app, request).unwrap_or(Caller::of(request).address),
        user: matches!(scheme, "digest" | "sasl").then_some(user),
    };

    let check = || {
        let unauthenticated = || Failure::new(StatusCode::UNAUTHORIZED, "Not authenticated");
        let identity = authenticate(app, request, scheme, data);
        let identity = identity.map_err(|error| Refusal {
            response: unauthenticated(),
            cause: error.to_string(),
        })?;
        identity
            .ids()
            .iter()
            .for_each(|id| auth::add_id(presented, id.clone()));

        // A wrong `sasl` password gets 401, so 403 would confirm a right one. A wrong `digest`
        // password is just another identity.
        require_admin(app, acl.as_deref(), identity.ids()).map_err(|refusal| {
            if scheme == "sasl" {
                Refusal {
                    response: unauthenticated(),
                    ..refusal
                }
            } else {
                refusal
            }
        })
    };

    attempt.run(app, check).await
}

/// Why a caller has no identity. It is logged, and never sent to the caller.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    #[error("the Authorization header has more than two words")]
    TooManyWords,
    #[error("the Authorization header is malformed, or its scheme is not enabled")]
    Malformed,
    #[error("X-Forwarded-For does not end with an IP address")]
    BadForwardedAddress,
    #[error("unknown user or wrong password")]
    WrongPassword,
    #[error(
        "x509 needs admin.needClientAuth=true, a client trust store (ssl.trustStore.location) and \
         authProvider.x509"
    )]
    NoTrustStore,
    #[error(transparent)]
    Certificate(oxkeeper_tls::IdentityError),
    #[error("{0} is not in enforce.auth.schemes")]
    SchemeNotAllowed(String),
}

/// The header is `digest USER:PASSWORD`, `sasl USER:PASSWORD`, `ip` or `x509`.
fn authenticate(
    app: &App,
    request: &Parts,
    scheme: &str,
    data: Option<&str>,
) -> Result<Identity, LoginError> {
    let port = &app.backend.reporter.port;
    let caller = Caller::of(request);
    let options = &port.serving.options.auth;
    if data.is_some_and(|data| data.contains(' ')) {
        return Err(LoginError::TooManyWords);
    }

    let address = if scheme == "ip" {
        client_address(app, request)
    } else {
        Some(caller.address)
    };
    let mut identity = Identity::empty(address.ok_or(LoginError::BadForwardedAddress)?);

    if scheme == "sasl" {
        let name = data
            .and_then(|data| data.split_once(':'))
            .and_then(|(user, password)| port.verify_sasl_password(user, password));
        identity.add_sasl(options, &name.ok_or(LoginError::WrongPassword)?);
    } else {
        if scheme == "x509" {
            identity.add_certificate(options, &certified_subject(app, caller)?);
        }
        let verdict = identity.add_auth(options, Some(scheme), data.map(str::as_bytes));
        if verdict != AuthVerdict::Accepted || identity.ids().is_empty() {
            return Err(LoginError::Malformed);
        }
    }

    if !identity.meets_enforcement(options) {
        return Err(LoginError::SchemeNotAllowed(scheme.to_owned()));
    }
    Ok(identity)
}

fn require_admin(app: &App, acl: Option<&[Acl]>, ids: &[Id]) -> Result<(), Refusal> {
    let options = &app.backend.reporter.serving.options;
    let commands = &app.options.commands;
    let forbidden = |text: &str, cause: &str| Refusal {
        response: Failure::new(StatusCode::FORBIDDEN, text),
        cause: cause.into(),
    };

    let Some(acl) = acl else {
        let cause = "this server has no data to check the ACL of / against, so it admits only the \
                     super user";
        let is_super = ids.iter().any(|id| id.scheme == "super");
        return if is_super {
            Ok(())
        } else {
            Err(forbidden(&format!("Not authorized: {cause}"), cause))
        };
    };

    if !has_all_permissions(options, acl, ids) {
        return Err(forbidden(
            "Not authorized",
            "the identity does not have all permissions on /",
        ));
    }

    // With both off, ZooKeeper's AdminServer has no disruptive command for anonymous callers. Ours
    // must not add one.
    if !commands.snapshot_enabled && !commands.restore_enabled && !is_proven(options, acl, ids) {
        let cause = "with snapshot and restore disabled, an open ACL is not enough; use sasl, \
                     x509, the super user or an identity that the ACL of / names";
        return Err(forbidden(&format!("Not authorized: {cause}"), cause));
    }

    Ok(())
}

/// Every caller has an `ip` identity and can invent a `digest` one, so those count only if the
/// operator has named them.
fn is_proven(options: &Options, acl: &[Acl], ids: &[Id]) -> bool {
    let mut named: Vec<Acl> = acl
        .iter()
        .filter(|entry| entry.id != Id::anyone())
        .cloned()
        .collect();
    // An empty ACL would admit everyone.
    named.push(Acl::new(Perms(0), Id::anyone()));

    ids.iter()
        .any(|id| matches!(id.scheme.as_str(), "sasl" | "x509"))
        || auth::allowed(
            &Options {
                skip_acl: false,
                ..options.clone()
            },
            Some(&named),
            Perms::ADMIN,
            ids,
        )
}

/// `None` if the member is degraded or has not synchronised since it started, because its ACL may
/// be empty or outdated. Losing the quorum later does not count: the last voters must accept a
/// restore while the first wait for them.
pub(super) fn root_acl(app: &App) -> Option<Vec<Acl>> {
    let server = &app.backend.reporter.serving;
    // Read the flag first: it is set after the tree is synchronised.
    let state = server
        .mode
        .has_synchronised()
        .then(|| server.handover.read())?;
    state
        .tree
        .node("/")
        .filter(|_| state.tree.last_processed() != Zxid::NONE)
        .map(|root| root.acl().to_vec())
}

/// `None` for a degraded or emptied member, whose open ACL proves nothing.
fn recovered_root_acl(app: &App) -> Option<Vec<Acl>> {
    let state = app.backend.reporter.serving.handover.read();
    state
        .tree
        .node("/")
        .filter(|_| state.tree.last_processed() > Zxid::ZERO)
        .map(|root| root.acl().to_vec())
}

/// The caller's `x509` identity, if the client port would accept its certificate now.
pub(super) fn certified_subject(app: &App, caller: &Caller) -> Result<String, LoginError> {
    let context = app
        .backend
        .reporter
        .port
        .options
        .tls
        .as_ref()
        .or(app.options.client_trust.as_ref());
    let context = context.ok_or(LoginError::NoTrustStore)?;
    context
        .verify_client(&caller.chain, caller.address)
        .map_err(LoginError::Certificate)
}

/// A proxy appends the address that it saw to `X-Forwarded-For`. All earlier ones come from the
/// caller.
pub(super) fn client_address(app: &App, request: &Parts) -> Option<IpAddr> {
    let last_header = request
        .headers
        .get_all("x-forwarded-for")
        .iter()
        .next_back();
    match last_header.filter(|_| app.options.trust_forwarded_for) {
        Some(chain) => chain.to_str().ok()?.rsplit(',').next()?.trim().parse().ok(),
        None => Some(Caller::of(request).address),
    }
}
