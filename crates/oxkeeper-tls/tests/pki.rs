//! Certificate chains and key stores made by OpenSSL and keytool (`pki/make`), with Java 17's
//! verdicts (`pki/verdicts.txt`).

#[path = "pki/revocation.rs"]
mod revocation;

use oxkeeper_tls::default_provider;
use oxkeeper_tls::trust::{OfClients, OfServer, Trust};
use oxkeeper_tls::{
    ClientAuth, Context, Options, Reload, StoreFile, Stream, describe, store, subject,
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn file(name: &str) -> StoreFile {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/pki")
        .join(name);
    StoreFile {
        password: "secret".into(),
        ..StoreFile::new(path)
    }
}

fn chain(name: &str) -> Vec<CertificateDer<'static>> {
    store::trusted(&file(&format!("chains/{name}.pem"))).unwrap()
}

/// Why the chain is rejected as a client's and as a server's.
fn rejections_at(chain: &[CertificateDer<'_>], now: UnixTime) -> [Option<String>; 2] {
    rejections_under("roots.pem", chain, now)
}

fn rejections_under(
    roots: &str,
    chain: &[CertificateDer<'_>],
    now: UnixTime,
) -> [Option<String>; 2] {
    let trust = Arc::new(
        Trust::from_certificates(
            store::trusted(&file(roots)).unwrap(),
            default_provider().into(),
        )
        .unwrap(),
    );
    let clients = OfClients {
        trust: trust.clone(),
        needed: true,
    };
    let servers = OfServer {
        trust,
        named: false,
        address: None,
    };

    [
        clients
            .verify_client_cert(&chain[0], &chain[1..], now)
            .err(),
        servers
            .verify_server_cert(
                &chain[0],
                &chain[1..],
                &"localhost".try_into().unwrap(),
                &[],
                now,
            )
            .err(),
    ]
    .map(|error| error.map(|error| describe(&error, "ssl.")))
}

fn rejections(chain: &[CertificateDer<'_>]) -> [Option<String>; 2] {
    // In 2096, whenever the files were made.
    rejections_at(
        chain,
        UnixTime::since_unix_epoch(Duration::from_secs(4_000_000_000)),
    )
}

fn assert_rejected(rejections: [Option<String>; 2], reason: &str) {
    let matches = |text: &Option<String>| text.as_ref().is_some_and(|text| text.contains(reason));
    assert!(
        rejections.iter().all(matches),
        "expected {reason}, got {rejections:?}"
    );
}

/// Chains that Java accepts in both roles, and whether they are accepted here as a client's and as
/// a server's.
const STRICTER_THAN_JAVA: [(&str, [bool; 2]); 8] = [
    // Java ignores the constraints of a CA in the trust store.
    ("constrained-root-label", [true, false]),
    ("constrained-root-outside", [false, false]),
    // Java's constraints miss these, although host verification would accept them for a forbidden
    // host.
    ("dns-cn-underscore", [true, false]),
    ("dns-cn-wildcard", [false, false]),
    ("not-dns-san-wildcard", [false, false]),
    ("not-ip-san-mapped", [false, false]),
    // Weak algorithms.
    ("rsa-sha1", [false, false]),
    ("rsa1024", [false, false]),
];

/// Java 17 accepts these. `keytool8` was issued by Java 8's keytool with an EC key, `specified` is
/// signed with ecdsa-with-Specified, and the root of `upn` constrains user principal names.
#[test]
fn unusual_certificates_are_accepted_only_with_a_valid_signature() {
    let january_2027 = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
    let judge = |der: &[u8]| rejections_under("unusual/roots.pem", &[der.into()], january_2027);

    for name in ["keytool8", "specified", "upn"] {
        let mut der = store::trusted(&file(&format!("unusual/{name}.pem"))).unwrap()[0].to_vec();
        assert_eq!(judge(&der), [None, None], "{name}");

        *der.last_mut().unwrap() ^= 1;
        assert_rejected(judge(&der), "BadSignature");
    }
}

#[test]
fn every_chain_gets_the_verdict_of_java() {
    let verdicts = include_str!("pki/verdicts.txt");
    assert_eq!(
        verdicts.lines().count(),
        file("chains").path.read_dir().unwrap().count()
    );

    for line in verdicts.lines() {
        let [name, client, server] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let name = name.trim_end_matches(".pem");
        let mut expected = [client, server].map(|word| word == "accepted");
        if let Some((_, stricter)) = STRICTER_THAN_JAVA.iter().find(|(known, _)| *known == name) {
            assert_eq!(expected, [true, true], "{name}");
            expected = *stricter;
        }

        let rejections = rejections(&chain(name));
        assert_eq!(
            rejections.each_ref().map(Option::is_none),
            expected,
            "{name}: {rejections:?}"
        );
    }
}

#[test]
fn rejects_the_chains_that_java_rejects() {
    for (name, reason) in [
        ("below-expired-ca", "expired on"),
        ("below-explicit-policy", "requireExplicitPolicy"),
        ("below-impostor", "BadSignature"),
        ("below-leaf", "CA:TRUE"),
        ("below-no-cert-sign", "keyCertSign"),
        ("below-no-constraints", "CA:TRUE"),
        ("below-other-name", "name constraints"),
        ("below-unknown-critical-ca", "critical extension (1.2.3.4)"),
        ("below-version1-ca", "CA:TRUE"),
        (
            "dns-cn-outside",
            "name constraints with DNSName(a.example.com)",
        ),
        ("expired", "expired on"),
        ("no-signature", "digitalSignature"),
        ("self-signed", "UnknownIssuer"),
        ("too-deep", "allows 0 intermediate CAs"),
        ("unknown-critical", "critical extension (1.2.3.4)"),
    ] {
        assert_rejected(rejections(&chain(name)), reason);
    }
    assert_rejected(
        rejections_at(
            &chain("version1"),
            UnixTime::since_unix_epoch(Duration::ZERO),
        ),
        "not valid before",
    );
}

#[test]
fn usage_extensions_restrict_the_role() {
    for (name, accepted) in [
        ("client-only", [true, false]),
        ("server-only", [false, true]),
        ("netscape-server", [false, true]),
    ] {
        assert_eq!(
            rejections(&chain(name)).map(|reason| reason.is_none()),
            accepted,
            "{name}"
        );
    }
}

/// Java 17 still accepts both.
#[test]
fn weak_algorithms_are_rejected_by_name() {
    assert_rejected(rejections(&chain("rsa-sha1")), "SHA-1");
    assert_rejected(rejections(&chain("rsa1024")), "1024-bit RSA");
}

#[test]
fn intermediates_are_required_and_extra_certificates_are_ignored() {
    let mut sent = chain("version1");
    assert_rejected(rejections(&sent[..1]), "UnknownIssuer");
    sent.splice(1..1, chain("below-impostor"));
    assert_eq!(rejections(&sent), [None, None]);
}

#[test]
fn any_change_to_the_signed_content_is_rejected() {
    use x509_parser::prelude::{FromDer, X509Certificate};
    for (name, index) in [("rsa-pss", 0), ("version1", 0), ("version1", 1)] {
        let mut sent = chain(name);
        let original = sent[index].to_vec();
        let signed = X509Certificate::from_der(&original)
            .unwrap()
            .1
            .tbs_certificate
            .as_ref()
            .len();

        for offset in (4..signed).step_by(3) {
            let mut changed = original.clone();
            changed[offset] ^= 1;
            sent[index] = changed.into();
            assert!(
                rejections(&sent).iter().all(Option::is_some),
                "{name}, byte {offset}"
            );
        }
    }
}

/// Each of these is a valid issuer of all the others, so there are billions of paths.
#[test]
fn the_search_is_bounded_for_cas_that_sign_each_other() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let sent = (1..=20u64).map(|serial| {
        params.serial_number = Some(serial.into());
        params.self_signed(&key).unwrap().der().clone()
    });
    assert_rejected(rejections(&sent.collect::<Vec<_>>()), "UnknownIssuer");
}

#[test]
fn legacy_string_types_are_spelled_as_in_java_17() {
    for (name, expected) in [
        ("subject-t61", "CN=J\u{fffd}rgen"),
        ("subject-bmp", "CN=\\00J\\00\u{fffd}e\u{fffd}g\\,"),
    ] {
        assert_eq!(subject::subject(&chain(name)[0]).unwrap(), expected);
    }
}

fn options(key_store: &str) -> Options {
    let key_store = Some(file(&format!("keys/{key_store}")));
    Options {
        key_store,
        trust_store: Some(file("trusted.pem")),
        ..Options::new("ssl.")
    }
}

/// Returns the subjects that the client and the server presented, or the server's error.
fn handshake(
    client: Context,
    server: impl Into<Arc<Context>>,
) -> std::io::Result<[Option<String>; 2]> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let client = Stream::connect(socket, &client.into(), "localhost", None).unwrap();
    let server = Stream::accept(listener.accept().unwrap().0, &server.into(), false);
    std::thread::scope(|scope| {
        scope.spawn(|| client.finish_handshake(TIMEOUT));
        server.finish_handshake(TIMEOUT)
    })?;
    Ok([server.peer_subject(), client.peer_subject()])
}

#[test]
fn key_stores_present_a_valid_key_for_each_role() {
    for (name, subjects) in [
        ("keytool-ec.p12", ["CN=localhost"; 2]),
        ("p521.p12", ["CN=p521"; 2]),
        ("des.pem", ["CN=des"; 2]),
        ("several.p12", ["CN=client-only", "CN=server-only"]),
        ("several.jks", ["CN=client-only", "CN=server-only"]),
    ] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let options = Options {
                protocols: vec![version.into()],
                ..options(name)
            };
            let context = || Context::for_both(options.clone(), Reload::Never).unwrap();

            let presented = handshake(context(), context())
                .unwrap_or_else(|error| panic!("{name} {version}: {error}"));
            assert_eq!(presented.map(Option::unwrap), subjects, "{name} {version}");
        }
    }
}

#[test]
fn a_certificate_without_its_private_key_is_rejected() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let options = Options {
            protocols: vec![version.into()],
            ..options("des.pem")
        };
        let server = Context::for_both(options, Reload::Never).unwrap();
        let key = default_provider()
            .key_provider
            .load_private_key(store::identity(&file("keys/des.pem")).unwrap().key);
        let mut client = (*server.client(None)).clone();
        client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(
            chain("version1"),
            key.unwrap(),
        )));

        let error = handshake(Context::of_client(client.into()), server).unwrap_err();
        assert!(
            error.to_string().contains("BadSignature"),
            "{version}: {error}"
        );
    }
}

#[test]
fn a_large_trust_store_works_and_an_invalid_entry_is_reported() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    let mut text = "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n".to_owned();
    for number in 0..70 {
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, format!("{number:01000}"));
        text += &params.self_signed(&key).unwrap().pem();
    }

    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("large.pem");
    std::fs::write(&path, text + include_str!("pki/trusted.pem")).unwrap();

    for version in ["TLSv1.2", "TLSv1.3"] {
        let trust_store = Some(StoreFile::new(&path));
        let options = Options {
            protocols: vec![version.into()],
            trust_store,
            ..options("des.pem")
        };
        let context = || Context::for_both(options.clone(), Reload::Never).unwrap();
        assert!(context().warnings[0].contains("ignoring certificate number 1,"));
        assert_eq!(
            handshake(context(), context()).unwrap().map(Option::unwrap),
            ["CN=des"; 2],
            "{version}"
        );
    }
}

#[test]
fn a_store_cannot_claim_unbounded_memory() {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let endless = store::trusted(&StoreFile::pem("/dev/zero")).unwrap_err();
    assert!(endless.to_string().contains("limit of 32 MiB"), "{endless}");

    // The scrypt OID and its parameters: N = 2^30, r = 8 and p = 1 need 1 TiB.
    let scrypt = b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x04\x0b\x30\x16\x04\x08saltsalt\x02\x04\x40\0\0\0\x02\x01\x08\x02\x01\x01";
    let label = "ENCRYPTED PRIVATE KEY";
    let pem = format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----",
        BASE64_STANDARD.encode(scrypt)
    );

    for (extension, content) in [("pem", pem.as_bytes()), ("p12", scrypt)] {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join(format!("scrypt.{extension}"));
        std::fs::write(&path, content).unwrap();
        let error = store::identity(&StoreFile {
            password: "secret".into(),
            ..StoreFile::new(&path)
        })
        .unwrap_err();
        assert!(error.to_string().contains("limit of 256 MiB"), "{error}");
    }
}

#[test]
fn an_expired_key_loads_with_a_warning() {
    let context = Context::for_server(options("expired.p12"), Reload::Never).unwrap();
    assert!(
        context.warnings[0].contains("\"CN=expired\" expired on"),
        "{:?}",
        context.warnings
    );
    assert_eq!(context.own_certificate().unwrap().time_left, None);
}

#[test]
fn optional_client_auth_without_a_trust_store_grants_no_identity() {
    let server = |client_auth| {
        Context::for_server(
            Options {
                client_auth,
                trust_store: None,
                ..options("des.pem")
            },
            Reload::Never,
        )
    };
    let client = Context::for_client(options("des.pem"), Reload::Never).unwrap();

    assert_eq!(
        handshake(client, server(ClientAuth::Want).unwrap()).unwrap(),
        [None, Some("CN=des".into())]
    );
    assert!(
        server(ClientAuth::Need)
            .unwrap_err()
            .to_string()
            .contains("ssl.trustStore.location is not set")
    );
}

#[test]
fn a_wrong_triple_des_password_is_reported() {
    let error = store::identity(&StoreFile {
        password: "wrong".into(),
        ..file("keys/des.pem")
    })
    .unwrap_err();
    assert!(
        error.to_string().contains("the password is wrong"),
        "{error}"
    );
}

#[test]
fn pem_blocks_are_found_in_edited_files_unless_commented_out() {
    let text = std::fs::read_to_string(file("roots.pem").path).unwrap();
    let roots = store::trusted(&file("roots.pem")).unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("edited.pem");
    for (edited, expected) in [
        (format!("\u{feff}{text}"), &roots[..]),
        (text.replace('\n', "\r\n  "), &roots[..]),
        (text.replace("-\n-", "--"), &roots[..]),
        (format!("# {text}"), &roots[1..]),
    ] {
        std::fs::write(&path, &edited).unwrap();
        let found = store::trusted(&StoreFile::new(&path));
        std::fs::remove_file(&path).unwrap();
        assert_eq!(found.unwrap(), expected, "{edited}");
    }
}

#[test]
fn a_loopback_client_may_be_named_localhost_where_that_is_enabled() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("localhost.pem");

    for (name, is_enabled, is_accepted) in [
        ("localhost", true, true),
        ("localhost", false, false),
        ("other", true, false),
    ] {
        let own = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        std::fs::write(&path, own.signing_key.serialize_pem() + &own.cert.pem()).unwrap();
        let key_store = Some(StoreFile::new(&path));
        let trust_store = Some(StoreFile::new(&path));
        let options = Options {
            key_store,
            trust_store,
            client_names: true,
            server_names: false,
            ..Options::new("")
        };
        let context = || Context::for_both(options.clone(), Reload::Never).unwrap();
        let server = if is_enabled {
            context().with_localhost_clients()
        } else {
            context()
        };

        assert_eq!(
            handshake(context(), server).is_ok(),
            is_accepted,
            "{name}, {is_enabled}"
        );
    }
}
