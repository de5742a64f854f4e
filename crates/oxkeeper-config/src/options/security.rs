//! Security keys.

use super::shorthand::*;

/// The keys that exist once for clients (`ssl.`) and once between servers (`ssl.quorum.`).
macro_rules! tls_rows {
    ($prefix:literal, $names_of_clients:literal) => {
        [
            g(
                concat!($prefix, "keyStore.location"),
                path(),
                "Key store with this server's private key and certificate chain.",
            ),
            g(concat!($prefix, "keyStore.password"), Kind::Secret, "Password of the key store."),
            g(
                concat!($prefix, "keyStore.passwordPath"),
                path(),
                "File with the key store password; overrides the password key.",
            ),
            g(
                concat!($prefix, "keyStore.type"),
                Kind::Choice { allowed: STORE_TYPES, default: "" },
                "Key store format; by default taken from the file extension.",
            ),
            g(
                concat!($prefix, "trustStore.location"),
                path(),
                "Trust store with the trusted CA certificates.",
            ),
            g(
                concat!($prefix, "trustStore.password"),
                Kind::Secret,
                "Password of the trust store.",
            ),
            g(
                concat!($prefix, "trustStore.passwordPath"),
                path(),
                "File with the trust store password; overrides the password key.",
            ),
            g(
                concat!($prefix, "trustStore.type"),
                Kind::Choice { allowed: STORE_TYPES, default: "" },
                "Trust store format; by default taken from the file extension.",
            ),
            g(
                concat!($prefix, "server.trustStore.location"),
                path(),
                "Trust store for accepted connections, if it differs from trustStore. Difference: \
                 ZooKeeper has it from 3.10 on.",
            ),
            g(
                concat!($prefix, "server.trustStore.password"),
                Kind::Secret,
                "Password of that trust store.",
            ),
            g(
                concat!($prefix, "server.trustStore.passwordPath"),
                path(),
                "File with that password; overrides the password key.",
            ),
            g(
                concat!($prefix, "server.trustStore.type"),
                Kind::Choice { allowed: STORE_TYPES, default: "" },
                "Format of that trust store; by default taken from the file extension.",
            ),
            g(concat!($prefix, "protocol"), text("TLSv1.3"), "Newest TLS version between servers. Clients may use 1.2 or 1.3, unless \
                     ssl.protocol=TLSv1.3 is set explicitly."),
            g(
                concat!($prefix, "enabledProtocols"),
                Kind::List { default: "" },
                "Accepted TLS versions; by default derived from the protocol key. Difference: TLS \
                 1.2 and 1.3 only.",
            ),
            g(
                concat!($prefix, "ciphersuites"),
                Kind::List { default: "" },
                "Accepted cipher suites, separated by commas. Difference: AEAD suites only; CBC \
                 suites are skipped with a warning.",
            ),
            g(
                concat!($prefix, "clientAuth"),
                Kind::Choice { allowed: &["none", "want", "need"], default: "need" },
                "Whether the connecting side must present a certificate.",
            ),
            g(
                concat!($prefix, "hostnameVerification"),
                flag(true),
                "Verify host names against certificates.",
            ),
            g(
                concat!($prefix, "clientHostnameVerification"),
                flag($names_of_clients),
                "Also verify the host name of the connecting side. Difference: Between servers, a \
                 member's certificate is accepted from any address unless this key is set to true.",
            ),
            g(
                concat!($prefix, "allowReverseDnsLookup"),
                flag($names_of_clients),
                "Use reverse DNS in hostname verification; see fips-mode. Difference: Only between \
                 servers. Unless clientHostnameVerification is set, a connecting server may also \
                 have a name that resolves to it. ZooKeeper 3.10 defaults to false.",
            ),
            g(
                concat!($prefix, "crl"),
                flag(false),
                "Check certificates against the revocation lists at their distribution points. \
                 Difference: http and file URLs only.",
            ),
            g(
                concat!($prefix, "crl.location"),
                path(),
                "File with revocation lists, reloaded when it changes; implies crl=true. \
                 Difference: Oxkeeper only.",
            ),
            g(
                concat!($prefix, "ocsp"),
                flag(false),
                "Check revocation with OCSP, and with revocation lists if that fails. Difference: \
                 Queries run in the background, so the first handshake with a certificate fails.",
            ),
            g(
                concat!($prefix, "context.supplier.class"),
                TEXT,
                "Java class that supplies the TLS context. Difference: Unsupported: it stops a \
                 server that uses TLS from starting.",
            ),
            g(
                concat!($prefix, "handshakeDetectionTimeoutMillis"),
                int(Unit::Ms, 1, 5000),
                "Timeout for detecting TLS on a unified port. Difference: Unused: detection does \
                 not block.",
            ),
        ]
    };
}

const STORE_TYPES: &[&str] = &["", "JKS", "PEM", "PKCS12", "BCFKS"];
const CLIENT_TLS: [OptionDef; 24] = tls_rows!("ssl.", false);
const QUORUM_TLS: [OptionDef; 24] = tls_rows!("ssl.quorum.", true);

const REST: [OptionDef; 56] = [
    g(
        "authProvider.*",
        TEXT,
        "Class name of an additional authentication provider. \
         Difference: Digest, IP, SASL, X509 and Ensemble providers only; others get a warning.",
    ),
    g(
        "DigestAuthenticationProvider.enabled",
        flag(true),
        "Enable the `digest` authentication scheme.",
    ),
    g(
        "DigestAuthenticationProvider.digestAlg",
        text("SHA1"),
        "Hash algorithm of digest IDs. Difference: SHA1, SHA-256, SHA-512, SHA3-256 or MD5; the \
         server refuses to start with any other.",
    ),
    g(
        "DigestAuthenticationProvider.superDigest",
        Kind::Secret,
        "user:digest of the super user.",
    ),
    g(
        "IPAuthenticationProvider.usexforwardedfor",
        flag(false),
        "HTTP commands: trust the last address in X-Forwarded-For.",
    ),
    g(
        "X509AuthenticationProvider.superUser",
        TEXT,
        "Subject of the super user's certificate.",
    ),
    g("superUser", TEXT, "SASL name of a super user."),
    g("superUser.*", TEXT, "SASL names of further super users."),
    g(
        "SASLAuthenticationProvider.superPassword",
        Kind::Secret,
        "Replaces the password of `user_super` in the JAAS file.",
    ),
    g(
        "letAnySaslUserDoX",
        TEXT,
        "A SASL id that every SASL user counts as.",
    ),
    g(
        "sessionRequireClientSASLAuth",
        flag(false),
        "Require SASL authentication.",
    ),
    g(
        "enforce.auth.enabled",
        flag(false),
        "Require clients to authenticate with one of enforce.auth.schemes.",
    ),
    g(
        "enforce.auth.schemes",
        Kind::List { default: "" },
        "Schemes that satisfy enforce.auth.enabled, separated by commas.",
    ),
    g(
        "sessionSecretFile",
        path(),
        "File with the ensemble's secret for session passwords. Difference: Oxkeeper only.",
    ),
    g(
        "sessionSecretMode",
        Kind::Choice {
            allowed: &["accept", "issue", "require"],
            default: "require",
        },
        "Step of the rollout of sessionSecretFile. Difference: Oxkeeper only.",
    ),
    g(
        "sasl.serverconfig",
        text("Server"),
        "Section of the JAAS file for clients.",
    ),
    g("sasl.client", flag(true), "Clients use SASL.").client(),
    g(
        "sasl.clientconfig",
        text("Client"),
        "Section of the JAAS file of a client.",
    )
    .client(),
    g(
        "sasl.client.username",
        text("zookeeper"),
        "First part of the server's principal.",
    )
    .client(),
    g(
        "sasl.client.canonicalize.hostname",
        flag(true),
        "Use the server's canonical name.",
    )
    .client(),
    g(
        "sasl.client.allowReverseDnsLookup",
        flag(true),
        "Use reverse DNS for the server's name.",
    )
    .client(),
    g("server.principal", TEXT, "The server's principal.").client(),
    g("server.realm", TEXT, "Realm of the server's principal.").client(),
    d(
        "java.security.auth.login.config",
        path(),
        "The JAAS file, which enables SASL.",
    ),
    d(
        "java.security.krb5.conf",
        path(),
        "The Kerberos configuration file; overrides KRB5_CONFIG.",
    ),
    g(
        "kerberos.removeHostFromPrincipal",
        flag(false),
        "Leave the host out of a principal.",
    ),
    g(
        "kerberos.removeRealmFromPrincipal",
        flag(false),
        "Leave the realm out of a principal.",
    ),
    g(
        "kerberos.canonicalizeHostNames",
        flag(false),
        "Use the members' canonical host names in quorum principals.",
    ),
    g(
        "kerberos.minReLoginTimeMs",
        int(Unit::Ms, MIN_INT, 60_000),
        "Time between Kerberos logins.",
    )
    .jvm(),
    g(
        "kerberos.shutdownTimeoutMs",
        long(Unit::Ms, i64::MIN, 5000),
        "Time to wait for the ticket renewal thread.",
    )
    .jvm(),
    g("kinit", TEXT, "Path of kinit.").jvm(),
    g(
        "security.auth_to_local",
        text("DEFAULT"),
        "Rules that map Kerberos principals to user names.",
    ),
    g(
        "requireKerberosConfig",
        flag(false),
        "With SASL, refuse to start without a default realm.",
    ),
    z(
        "quorum.auth.enableSasl",
        flag(false),
        "Accept SASL on the quorum and election ports.",
    ),
    z(
        "quorum.auth.learnerRequireSasl",
        flag(false),
        "Require SASL on outgoing quorum connections.",
    ),
    z(
        "quorum.auth.serverRequireSasl",
        flag(false),
        "Require SASL on incoming quorum connections.",
    ),
    z(
        "quorum.auth.learner.saslLoginContext",
        text("QuorumLearner"),
        "JAAS section for outgoing connections.",
    ),
    z(
        "quorum.auth.server.saslLoginContext",
        text("QuorumServer"),
        "JAAS section for incoming connections.",
    ),
    z(
        "quorum.auth.kerberos.servicePrincipal",
        text("zkquorum/localhost"),
        "Kerberos principal of the other servers; `_HOST` stands for the host of each.",
    ),
    z(
        "sslQuorum",
        flag(false),
        "Use TLS on quorum and election connections.",
    ),
    z(
        "portUnification",
        flag(false),
        "Accept both TLS and plaintext on the quorum and election ports.",
    ),
    z(
        "sslQuorumReloadCertFiles",
        flag(false),
        "Reload the quorum key and trust stores when they change.",
    ),
    g(
        "client.portUnification",
        flag(false),
        "Accept both TLS and plaintext on clientPort.",
    ),
    g(
        "client.certReload",
        flag(false),
        "Reload the client port's key and trust stores when they change.",
    ),
    g(
        "fips-mode",
        flag(true),
        "In ZooKeeper, disables DIGEST-MD5 and reverse DNS. It does not restrict TLS algorithms. \
         Difference: DIGEST-MD5 logins stay possible.",
    ),
    g(
        "ssl.authProvider",
        text("x509"),
        "Authentication scheme of TLS clients. Difference: Custom providers cannot be loaded.",
    ),
    g(
        "ssl.quorum.client.keyStore.location",
        path(),
        "Key store for connecting to other servers, if it differs from ssl.quorum.keyStore. \
         Difference: ZooKeeper has it from 3.10 on.",
    ),
    g(
        "ssl.quorum.client.keyStore.password",
        Kind::Secret,
        "Password of that key store.",
    ),
    g(
        "ssl.quorum.client.keyStore.passwordPath",
        path(),
        "File with that password; overrides the password key.",
    ),
    g(
        "ssl.quorum.client.keyStore.type",
        Kind::Choice {
            allowed: STORE_TYPES,
            default: "",
        },
        "Format of that key store; by default taken from the file extension.",
    ),
    g(
        "ssl.client.keyStore.location",
        path(),
        "A client's key store.",
    )
    .client(),
    g(
        "ssl.client.keyStore.password",
        Kind::Secret,
        "Password of a client's key store.",
    )
    .client(),
    g(
        "ssl.client.keyStore.passwordPath",
        path(),
        "File with the password of a client's key store.",
    )
    .client(),
    g(
        "ssl.client.keyStore.type",
        TEXT,
        "Format of a client's key store.",
    )
    .client(),
    g("ssl.sslProvider", TEXT, "Java TLS provider for clients.").jvm(),
    g(
        "ssl.quorum.sslProvider",
        TEXT,
        "Java TLS provider for the quorum.",
    )
    .jvm(),
];

const CLIENT_START: usize = REST.len();
const QUORUM_START: usize = CLIENT_START + CLIENT_TLS.len();
const ROW_COUNT: usize = QUORUM_START + QUORUM_TLS.len();

const fn join() -> [OptionDef; ROW_COUNT] {
    let mut rows = [REST[0]; ROW_COUNT];
    let mut at = 0;
    while at < rows.len() {
        rows[at] = match at {
            0..CLIENT_START => REST[at],
            CLIENT_START..QUORUM_START => CLIENT_TLS[at - CLIENT_START],
            _ => QUORUM_TLS[at - QUORUM_START],
        };
        at += 1;
    }
    rows
}

pub(super) const ROWS: &[OptionDef] = &join();
