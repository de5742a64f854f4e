//! The names of TLS versions and cipher suites that Java knows. It fails on any other, where
//! Oxkeeper skips what it does not support.

pub(super) fn is_version(name: &str) -> bool {
    matches!(
        name,
        "TLSv1.3" | "TLSv1.2" | "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello"
    )
}

/// An algorithm of `SSLContext.getInstance`.
pub(super) fn is_protocol(name: &str) -> bool {
    [
        "TLS", "SSL", "TLSv1.3", "TLSv1.2", "TLSv1.1", "TLSv1", "SSLv3",
    ]
    .iter()
    .any(|known| known.eq_ignore_ascii_case(name))
}

/// Leaves out the anonymous, export, single DES and unencrypted suites.
pub(super) fn is_cipher_suite(name: &str) -> bool {
    let Some((exchange, cipher)) = name.split_once("_WITH_") else {
        return matches!(
            name,
            "TLS_AES_128_GCM_SHA256"
                | "TLS_AES_256_GCM_SHA384"
                | "TLS_CHACHA20_POLY1305_SHA256"
                | "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"
        );
    };

    let is_ecdhe = matches!(exchange, "TLS_ECDHE_ECDSA" | "TLS_ECDHE_RSA");
    let is_elliptic = is_ecdhe || matches!(exchange, "TLS_ECDH_ECDSA" | "TLS_ECDH_RSA");
    let is_classic = matches!(exchange, "TLS_RSA" | "TLS_DHE_RSA" | "TLS_DHE_DSS");
    let is_ssl = matches!(exchange, "SSL_RSA" | "SSL_DHE_RSA" | "SSL_DHE_DSS");

    match cipher {
        "AES_128_GCM_SHA256" | "AES_256_GCM_SHA384" | "AES_128_CBC_SHA" | "AES_256_CBC_SHA"
        | "AES_128_CBC_SHA256" => is_elliptic || is_classic,
        "AES_256_CBC_SHA256" => is_classic,
        "AES_256_CBC_SHA384" => is_elliptic,
        "CHACHA20_POLY1305_SHA256" => is_ecdhe || exchange == "TLS_DHE_RSA",
        "3DES_EDE_CBC_SHA" => is_elliptic || is_classic || is_ssl,
        "RC4_128_SHA" => is_elliptic || matches!(exchange, "SSL_RSA" | "TLS_RSA"),
        _ => false,
    }
}
