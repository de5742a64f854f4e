//! Revocation lists and expiry warnings. The TLS guide's test in `tests/manual` covers lists that
//! OpenSSL makes.

#[path = "ocsp.rs"]
mod ocsp;

use super::{TIMEOUT, handshake};
use der::asn1::AnyRef;
use der::{Decode, Encode, Tag};
use oxkeeper_tls::client::{self, PemFiles};
use oxkeeper_tls::{Context, Options, Reload, StoreFile};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    CrlDistributionPoint, CrlIssuingDistributionPoint, CrlScope, DnType, IsCa, KeyIdMethod,
    KeyPair, RevokedCertParams, SigningKey, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

type Ca = CertifiedIssuer<'static, KeyPair>;

const SERVER: u64 = 1;

/// Its encoding needs a leading zero.
const CLIENT: u64 = 0x80;
const INTERMEDIATE: u64 = 3;

fn params(name: &str, serial: u64, point: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    params
        .crl_distribution_points
        .extend(point.map(|uri| CrlDistributionPoint {
            uris: vec![uri.into()],
        }));
    params
}

/// Its signatures use SHA-256, like OpenSSL's.
fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn ca(name: &str, parent: Option<&Ca>) -> Ca {
    let mut params = params(name, INTERMEDIATE, None);
    let key = key();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    match parent {
        Some(parent) => Ca::signed_by(params, key, parent).unwrap(),
        None => Ca::self_signed(params, key).unwrap(),
    }
}

fn revoking(serials: &[u64]) -> CertificateRevocationListParams {
    let this_update = date_time_ymd(2020, 1, 1);
    let entry = |serial: &u64| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: this_update,
        reason_code: None,
        invalidity_date: None,
    };
    CertificateRevocationListParams {
        this_update,
        next_update: date_time_ymd(2200, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    }
}

fn pem(list: CertificateRevocationListParams, ca: &Ca) -> String {
    list.signed_by(ca).unwrap().pem().unwrap()
}

struct Pki {
    dir: tempfile::TempDir,
    root: Ca,
}

impl Pki {
    fn new(name: &str) -> Pki {
        let dir = tempfile::TempDir::with_prefix(name).unwrap();
        Pki {
            dir,
            root: ca("root", None),
        }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let new = self.dir.path().join(format!("{name}.new"));
        std::fs::write(&new, content).unwrap();
        std::fs::rename(new, self.dir.path().join(name)).unwrap();
        self.dir.path().join(name)
    }

    fn context(&self, params: CertificateParams, issuer: &Ca) -> Context {
        let key = key();
        let chain = [
            key.serialize_pem(),
            params.signed_by(&key, issuer).unwrap().pem(),
            issuer.pem(),
        ]
        .concat();

        let key_store = Some(StoreFile::new(self.write("key.pem", chain)));
        let trust_store = Some(StoreFile::new(self.write("ca.pem", self.root.pem())));
        Context::for_both(
            Options {
                key_store,
                trust_store,
                ..Options::new("ssl.")
            },
            Reload::Never,
        )
        .unwrap()
    }

    fn server(&self, lists: Option<&str>) -> Arc<Context> {
        let file = lists.map(|lists| self.write("crl", lists));
        self.context(params("server", SERVER, None), &self.root)
            .with_crls(file.as_deref())
            .unwrap()
            .into()
    }

    /// "ok", or why the server rejects a client of this issuer.
    fn verdict(&self, server: &Arc<Context>, issuer: &Ca, point: Option<&str>) -> String {
        let client = self.context(params("client", CLIENT, point), issuer);
        handshake(client, server.clone()).map_or_else(|error| error.to_string(), |_| "ok".into())
    }
}

fn is_verdict(verdict: &str, expected: &str) -> bool {
    if expected == "ok" {
        verdict == expected
    } else {
        verdict.contains(expected)
    }
}

fn eventually(expected: &str, verdict: impl Fn() -> String) {
    let start = Instant::now();
    while !is_verdict(&verdict(), expected) {
        assert!(
            start.elapsed() < TIMEOUT,
            "expected {expected}, got {}",
            verdict()
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Responds to one GET request, and returns its head. `status` may end with headers.
fn serve(http: &TcpListener, status: &str, body: &[u8]) -> Vec<String> {
    let mut socket = accept(http);
    let head = BufReader::new(&socket)
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty())
        .collect();
    write!(
        socket,
        "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )
    .unwrap();
    socket.write_all(body).unwrap();
    head
}

fn accept(listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(true).unwrap();
    let start = Instant::now();
    loop {
        match listener.accept() {
            Ok((socket, _)) => return socket.set_nonblocking(false).map(|()| socket).unwrap(),
            Err(error) => assert!(start.elapsed() < TIMEOUT, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A DER list whose `TBSCertList` has its encoded fields edited before it is signed.
fn edited(
    list: CertificateRevocationListParams,
    ca: &Ca,
    edit: impl FnOnce(&mut Vec<Vec<u8>>),
) -> Vec<u8> {
    let fields = |der: &[u8]| {
        Vec::<AnyRef>::from_der(der)
            .unwrap()
            .iter()
            .map(|any| any.to_der().unwrap())
            .collect()
    };
    let encode = |tag, content: &[u8]| AnyRef::new(tag, content).unwrap().to_der().unwrap();

    let mut signed: Vec<_> = fields(list.signed_by(ca).unwrap().der());
    let mut content = fields(&signed[0]);
    edit(&mut content);

    signed[0] = encode(Tag::Sequence, &content.concat());
    signed[2] = encode(
        Tag::BitString,
        &[vec![0], ca.key().sign(&signed[0]).unwrap()].concat(),
    );
    encode(Tag::Sequence, &signed.concat())
}

#[test]
fn only_a_current_and_authentic_crl_clears_a_certificate() {
    let pki = Pki::new("verdicts");
    let root = &pki.root;
    let dated = |from, to| CertificateRevocationListParams {
        this_update: date_time_ymd(from, 1, 1),
        next_update: date_time_ymd(to, 1, 1),
        ..revoking(&[])
    };
    let scoped = |uri: &str, scope| {
        let distribution_point = CrlDistributionPoint {
            uris: vec![uri.into()],
        };
        let issuing_distribution_point = Some(CrlIssuingDistributionPoint {
            distribution_point,
            scope,
        });
        pem(
            CertificateRevocationListParams {
                issuing_distribution_point,
                ..revoking(&[])
            },
            root,
        )
    };
    let clean = pem(revoking(&[7]), root);
    let revoked = pem(revoking(&[7, CLIENT]), root);
    for (lists, expected) in [
        (clean.clone(), None),
        (revoked.clone(), Some("\"CN=client\" is revoked")),
        (
            format!("\u{feff}{}{clean}", revoked.trim()).replace('\n', "\r\n "),
            Some("is revoked"),
        ),
        (pem(dated(2020, 2021), root), Some("expired on")),
        (pem(dated(2020, 2021), root) + &clean, None),
        (
            pem(
                CertificateRevocationListParams {
                    revoked_certs: revoking(&[CLIENT]).revoked_certs,
                    ..dated(2020, 2021)
                },
                root,
            ) + &clean,
            Some("is revoked"),
        ),
        (pem(dated(2190, 2191), root), Some("not valid before")),
        (
            pem(revoking(&[]), &ca("root", None)),
            Some("signed by another key"),
        ),
        (
            pem(revoking(&[]), &ca("other", None)),
            Some("no CRL of \"CN=root\""),
        ),
        (scoped("ldap:///a", Some(CrlScope::UserCertsOnly)), None),
        (
            scoped("ldap:///a", Some(CrlScope::CaCertsOnly)),
            Some("no CRL"),
        ),
        (scoped("ldap:///b", None), Some("no CRL")),
    ] {
        let verdict = pki.verdict(&pki.server(Some(&lists)), root, Some("ldap:///a"));
        assert!(
            expected.map_or(verdict == "ok", |text| verdict.contains(text)),
            "{expected:?}: {verdict}"
        );
    }
    assert!(
        pki.verdict(&pki.server(None), root, None)
            .contains("set ssl.crl.location")
    );

    let problems = |lists: String| {
        pki.server(Some(&(pem(dated(2020, 2021), root) + &lists)))
            .crl_problems()
    };
    assert_eq!(problems(clean), [""; 0]);
    assert!(problems(pem(revoking(&[]), &ca("other", None)))[0].contains("expired on"));
}

#[test]
fn intermediates_are_checked_too() {
    let pki = Pki::new("chain");
    let issuer = ca("issuer", Some(&pki.root));
    let verdict = |of_root: String| {
        pki.verdict(
            &pki.server(Some(&(of_root + &pem(revoking(&[]), &issuer)))),
            &issuer,
            None,
        )
    };
    assert_eq!(verdict(pem(revoking(&[CLIENT]), &pki.root)), "ok");
    assert!(
        verdict(pem(revoking(&[INTERMEDIATE]), &pki.root)).contains("\"CN=issuer\" is revoked")
    );
    assert!(verdict(String::new()).contains("unknown revocation status"));
}

#[test]
fn a_changed_file_applies_without_a_restart_unless_it_is_corrupt() {
    let pki = Pki::new("reload");
    let server = pki.server(None);
    let uri = format!("file://{}/point", pki.dir.path().display());
    let verdict = || pki.verdict(&server, &pki.root, Some(&uri));
    pki.write("point", pem(revoking(&[]), &pki.root));
    assert_eq!(verdict(), "ok");
    pki.write("point", "corrupt");
    std::thread::sleep(Duration::from_millis(1200));
    assert_eq!(verdict(), "ok");
    pki.write(
        "point",
        revoking(&[CLIENT]).signed_by(&pki.root).unwrap().der(),
    );
    eventually("is revoked", verdict);
}

#[test]
fn an_older_crl_never_replaces_a_newer_one() {
    let pki = Pki::new("rollback");
    let list = |year, number: u64, serials: &[u64], ca| {
        let this_update = date_time_ymd(year, 1, 1);
        let crl_number = number.into();
        pem(
            CertificateRevocationListParams {
                this_update,
                crl_number,
                ..revoking(serials)
            },
            ca,
        )
    };

    let root = &pki.root;
    let impostor = ca("root", None);
    let server = pki.server(Some(&list(2022, 5, &[CLIENT], root)));

    for (lists, expected) in [
        (list(2024, 9, &[], &impostor), "signed by another key"),
        (
            list(2021, 6, &[], root) + &list(2022, 4, &[], root),
            "is revoked",
        ),
        // The forged list has not raised the bar, and a newer one may lift a hold.
        (list(2023, 1, &[], root), "ok"),
    ] {
        pki.write("crl", lists);
        eventually(expected, || pki.verdict(&server, root, None));
    }
}

#[test]
fn a_corrupt_file_is_an_error_at_start_up() {
    let pki = Pki::new("corrupt");
    let good = pem(revoking(&[]), &pki.root);
    for (content, reason) in [
        ("", "found no CRL"),
        (&pki.root.pem(), "found no CRL"),
        (&(good.clone() + &good[..80]), "number 2"),
    ] {
        let context = pki.context(params("server", SERVER, None), &pki.root);
        let error = context
            .with_crls(Some(&pki.write("crl", content)))
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("ssl.crl.location: ") && error.contains(reason),
            "{error}"
        );
    }
}

#[test]
fn downloads_never_block_a_handshake_and_need_a_trusted_certificate() {
    let pki = Pki::new("http");
    let http = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = pki.server(None);
    let verdict = |issuer, path| {
        pki.verdict(
            &server,
            issuer,
            Some(&format!("http://{}/{path}", http.local_addr().unwrap())),
        )
    };

    let impostor = ca("root", None);
    assert!(verdict(&impostor, "untrusted").contains("BadSignature"));
    assert!(verdict(&pki.root, "ca.crl").contains("still loading"));
    assert_eq!(
        serve(
            &http,
            "200 OK",
            revoking(&[CLIENT]).signed_by(&pki.root).unwrap().der()
        )[0],
        "GET /ca.crl HTTP/1.1"
    );
    eventually("is revoked", || verdict(&pki.root, "ca.crl"));
}

#[test]
fn downloads_follow_relative_redirects_also_over_ipv6() {
    let pki = Pki::new("redirect");
    let list = revoking(&[]).signed_by(&pki.root).unwrap();

    // Some containers have no IPv6.
    for http in [TcpListener::bind("127.0.0.1:0").unwrap()]
        .into_iter()
        .chain(TcpListener::bind("[::1]:0"))
    {
        let server = pki.server(None);
        let host = http.local_addr().unwrap();
        let verdict = || {
            pki.verdict(
                &server,
                &pki.root,
                Some(&format!("http://{host}/a/b/ca.crl")),
            )
        };

        assert!(verdict().contains("still loading"));
        assert!(
            serve(&http, "302 Found\r\nLocation: ../new.crl?v=2", b"")
                .contains(&format!("Host: {host}"))
        );
        assert_eq!(
            serve(&http, "301 Moved\r\nLocation: /last.crl", b"")[0],
            "GET /a/new.crl?v=2 HTTP/1.1"
        );
        assert_eq!(
            serve(&http, "200 OK", list.der())[0],
            "GET /last.crl HTTP/1.1"
        );
        eventually("ok", verdict);
    }
}

#[test]
fn bad_responses_are_reported() {
    let pki = Pki::new("responses");
    for (status, requests, expected) in [
        ("404 Not Found", 1, "HTTP status 404"),
        (
            "302 Found\r\nLocation: file:///ca.crl",
            1,
            "not an http URL",
        ),
        ("302 Found\r\nLocation: ca.crl", 6, "more than 5 redirects"),
    ] {
        let server = pki.server(None);
        let http = TcpListener::bind("127.0.0.1:0").unwrap();
        let verdict = || {
            pki.verdict(
                &server,
                &pki.root,
                Some(&format!("http://{}/ca.crl", http.local_addr().unwrap())),
            )
        };

        verdict();
        (0..requests).for_each(|_| drop(serve(&http, status, b"")));
        eventually(expected, verdict);
    }
}

#[test]
fn the_file_does_not_hide_a_revocation_at_the_distribution_point() {
    let pki = Pki::new("both");
    let clean = pem(revoking(&[]), &pki.root);
    let revoked = pem(revoking(&[CLIENT]), &pki.root);

    for (status, expected) in [
        ("200 OK", "is revoked according to http://"),
        ("503 Unavailable", "ok"),
    ] {
        let server = pki.server(Some(&clean));
        let http = TcpListener::bind("127.0.0.1:0").unwrap();
        let verdict = || {
            pki.verdict(
                &server,
                &pki.root,
                Some(&format!("http://{}/", http.local_addr().unwrap())),
            )
        };
        assert!(verdict().contains("still loading"));
        serve(&http, status, revoked.as_bytes());
        eventually(expected, verdict);
    }

    let point = format!("file://{}", pki.write("point", clean).display());
    assert!(
        pki.verdict(&pki.server(Some(&revoked)), &pki.root, Some(&point))
            .contains("is revoked")
    );
}

#[test]
fn a_crl_without_an_end_date_or_with_a_corrupt_entry_clears_nothing() {
    const NEXT_UPDATE: usize = 4;
    const ENTRIES: usize = 5;

    let pki = Pki::new("edited");
    let endless = |serials| {
        edited(revoking(serials), &pki.root, |fields| {
            drop(fields.remove(NEXT_UPDATE))
        })
    };

    for (list, expected) in [
        (edited(revoking(&[7]), &pki.root, |_| ()), "ok"),
        (
            [
                edited(revoking(&[CLIENT]), &pki.root, |_| ()),
                b"\r\n".to_vec(),
            ]
            .concat(),
            "is revoked",
        ),
        (endless(&[7]), "no nextUpdate"),
        (endless(&[CLIENT]), "is revoked"),
        (
            edited(revoking(&[7, CLIENT]), &pki.root, |fields| {
                fields[ENTRIES][4] = 0x04
            }),
            "corrupt",
        ),
    ] {
        let point = format!("file://{}", pki.write("point", list).display());
        let verdict = pki.verdict(&pki.server(None), &pki.root, Some(&point));
        assert!(
            is_verdict(&verdict, expected),
            "expected {expected}, got {verdict}"
        );
    }
}

#[test]
fn a_client_rejects_a_revoked_server() {
    let pki = Pki::new("client");
    for (serial, is_accepted) in [(7, true), (SERVER, false)] {
        let server = pki.context(params("server", SERVER, None), &pki.root);
        let file = pki
            .write("crl", pem(revoking(&[serial]), &pki.root))
            .display()
            .to_string();
        let find = |key: &str| (key == "zookeeper.ssl.crl.location").then(|| file.clone());
        let files = PemFiles {
            issuers: Some(pki.dir.path().join("ca.pem")),
            certificate: Some(pki.dir.path().join("key.pem")),
            key: None,
        };

        let context = client::context(&find, &files, Reload::Never)
            .unwrap()
            .unwrap();
        assert_eq!(handshake(context, server).is_ok(), is_accepted);
        assert!(
            client::wanted(&find, &files).is_err(),
            "options cannot carry the list"
        );
    }
}

#[test]
fn the_notice_before_expiry_scales_with_the_lifetime() {
    let pki = Pki::new("expiry");
    let end = date_time_ymd(2200, 1, 1);
    let day = Duration::from_secs(86_400);
    let before = |days| {
        UnixTime::since_unix_epoch(Duration::from_secs(end.unix_timestamp() as u64) - day * days)
    };

    for (lifetime, notice) in [(365, 30), (8, 2)] {
        let mut params = params("server", SERVER, None);
        params.not_before = end - day * lifetime;
        params.not_after = end;
        let context = pki.context(params, &pki.root);
        assert_eq!(context.expiry_warnings(before(notice + 1)), [""; 0]);
        let expected = "ssl.keyStore: certificate \"CN=server\" expires on Jan  1 00:00:00 2200 \
                        +00:00; renew it";
        assert_eq!(context.expiry_warnings(before(notice)), [expected]);
    }

    assert!(
        pki.server(Some(&pem(revoking(&[]), &pki.root)))
            .expiry_warnings(before(1))[0]
            .starts_with("a CRL in ")
    );
}
