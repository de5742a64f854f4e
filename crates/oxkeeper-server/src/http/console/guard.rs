//! Keeps other websites out: checks `Host` against DNS rebinding and `Origin` against forged
//! requests, and sets the CSP.

use super::{Console, Result, forbidden};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, header};
use std::net::IpAddr;

/// Trusted Types without a policy make the browser refuse every API that parses a string as markup
/// or code.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                   connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors \
                   'none'; require-trusted-types-for 'script'; trusted-types 'none'";

pub(super) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", CSP),
        ("cache-control", "no-store"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// The `Host` header in lower case, without port and brackets.
fn host(headers: &HeaderMap) -> Option<String> {
    let authority = Authority::try_from(headers.get(header::HOST)?.as_bytes()).ok()?;
    Some(
        authority
            .host()
            .trim_matches(['[', ']'])
            .to_ascii_lowercase(),
    )
}

pub(super) fn check_host(console: &Console, headers: &HeaderMap) -> Result<()> {
    let host = host(headers).ok_or_else(|| forbidden("the request has no valid Host header"))?;
    let matches = |name: &str| name.eq_ignore_ascii_case(&host);
    let ensemble = console.app.backend.info.ensemble.as_ref();
    // An address cannot be rebound.
    let is_known = host.parse::<IpAddr>().is_ok()
        || matches("localhost")
        || matches(console.app.options.commands.address.host())
        || console.options.hosts.iter().any(|name| matches(name))
        || ensemble.is_some_and(|ensemble| {
            ensemble
                .directory
                .get()
                .own
                .iter()
                .any(|own| matches(&own.host))
        })
        || matches(&rustix::system::uname().nodename().to_string_lossy());

    if is_known {
        Ok(())
    } else {
        Err(forbidden(format!(
            "unknown host name {host}; add it to admin.console.hosts"
        )))
    }
}

/// The scheme is not compared, because a proxy may terminate TLS.
pub(super) fn check_origin(headers: &HeaderMap) -> Result<()> {
    let is_own = |origin: &HeaderValue| {
        let (_, authority) = origin.to_str().ok()?.split_once("://")?;
        Some(
            headers
                .get(header::HOST)?
                .as_bytes()
                .eq_ignore_ascii_case(authority.as_bytes()),
        )
    };

    let has_foreign_origin = headers
        .get(header::ORIGIN)
        .is_some_and(|origin| is_own(origin) != Some(true));
    let is_cross_site = headers
        .get("sec-fetch-site")
        .is_some_and(|site| site != "same-origin" && site != "none");
    if has_foreign_origin || is_cross_site {
        return Err(forbidden(
            "requests from other sites are refused; a proxy must pass the Host header unchanged",
        ));
    }
    Ok(())
}

/// Whether the browser runs on this host, as far as the request shows.
pub(super) fn is_local(peer: IpAddr, headers: &HeaderMap) -> bool {
    let is_loopback =
        |host: String| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_proxied = ["forwarded", "x-forwarded-for", "x-real-ip", "via"]
        .iter()
        .any(|name| headers.contains_key(*name));
    peer.is_loopback() && host(headers).is_some_and(is_loopback) && !is_proxied
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_local_only_if_peer_and_host_are_loopback() {
        for (peer, host, expected) in [
            ("127.0.0.1", "LOCALHOST:8080", true),
            ("::1", "[::1]:8080", true),
            ("192.0.2.7", "localhost:8080", false),
            ("127.0.0.1", "192.0.2.1:8080", false),
            ("127.0.0.1", "localhost.example.com", false),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(host))]);
            assert_eq!(
                is_local(peer.parse().unwrap(), &headers),
                expected,
                "{peer} {host}"
            );
        }
    }
}
