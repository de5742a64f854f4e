//! Revocation lists and expiry warnings. The TLS guide's test in `tests/manual` covers lists that OpenSSL makes.

#[path = "ocsp.rs"]
mod ocsp;

use super::{TIMEOUT, handshake};
use oxkeeper_tls::client::{self, PemFiles};
use oxkeeper_tls::{Context, Options, Reload, StoreFile};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    CrlIssuingDistributionPoint, CrlScope, DnType, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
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
    params.crl_distribution_points.extend(point.map(|uri| CrlDistributionPoint { uris: vec![uri.into()] }));
    params
}

/// Its signatures use SHA-256, like OpenSSL's.
fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn ca(name: &str, parent: Option<&Ca>) -> Ca {
    let (mut params, key) = (params(name, INTERMEDIATE, None), key());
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
    dir: PathBuf,
    root: Ca,
}

impl Pki {
    fn new(name: &str) -> Pki {
        let dir = std::env::temp_dir().join(format!("oxkeeper-crl-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        Pki { dir, root: ca("root", None) }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let new = self.dir.join(format!("{name}.new"));
        std::fs::write(&new, content).unwrap();
        std::fs::rename(new, self.dir.join(name)).unwrap();
        self.dir.join(name)
    }

    fn context(&self, params: CertificateParams, issuer: &Ca) -> Context {
        let key = key();
        let chain = [key.serialize_pem(), params.signed_by(&key, issuer).unwrap().pem(), issuer.pem()].concat();
        let key_store = Some(StoreFile::new(self.write("key.pem", chain)));
        let trust_store = Some(StoreFile::new(self.write("ca.pem", self.root.pem())));
        Context::for_both(Options { key_store, trust_store, ..Options::new("ssl.") }, Reload::Never).unwrap()
    }

    fn server(&self, lists: Option<&str>) -> Arc<Context> {
        let file = lists.map(|lists| self.write("crl", lists));
        self.context(params("server", SERVER, None), &self.root).with_crls(file.as_deref()).unwrap().into()
    }

    /// "ok", or why the server rejects a client of this issuer.
    fn verdict(&self, server: &Arc<Context>, issuer: &Ca, point: Option<&str>) -> String {
        let client = self.context(params("client", CLIENT, point), issuer);
        handshake(client, server.clone()).map_or_else(|error| error.to_string(), |_| "ok".into())
    }
}

impl Drop for Pki {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn is_verdict(verdict: &str, expected: &str) -> bool {
    if expected == "ok" { verdict == expected } else { verdict.contains(expected) }
}

fn eventually(expected: &str, verdict: impl Fn() -> String) {
    let start = Instant::now();
    while !is_verdict(&verdict(), expected) {
        assert!(start.elapsed() < TIMEOUT, "expected {expected}, got {}", verdict());
        std::thread::sleep(Duration::from_millis(100));
    }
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
        let distribution_point = CrlDistributionPoint { uris: vec![uri.into()] };
        let issuing_distribution_point = Some(CrlIssuingDistributionPoint { distribution_point, scope });
        pem(CertificateRevocationListParams { issuing_distribution_point, ..revoking(&[]) }, root)
    };
    let (clean, revoked) = (pem(revoking(&[7]), root), pem(revoking(&[7, CLIENT]), root));
    for (lists, expected) in [
        (clean.clone(), None),
        (revoked.clone(), Some("\"CN=client\" is revoked")),
        (format!("\u{feff}{}{clean}", revoked.trim()).replace('\n', "\r\n "), Some("is revoked")),
        (pem(dated(2020, 2021), root), Some("expired on")),
        (pem(dated(2020, 2021), root) + &clean, None),
        (pem(dated(2190, 2191), root), Some("not valid before")),
        (pem(revoking(&[]), &ca("root", None)), Some("signed by another key")),
        (pem(revoking(&[]), &ca("other", None)), Some("no CRL of \"CN=root\"")),
        (scoped("ldap:///a", Some(CrlScope::UserCertsOnly)), None),
        (scoped("ldap:///a", Some(CrlScope::CaCertsOnly)), Some("no CRL")),
        (scoped("ldap:///b", None), Some("no CRL")),
    ] {
        let verdict = pki.verdict(&pki.server(Some(&lists)), root, Some("ldap:///a"));
        assert!(expected.map_or(verdict == "ok", |text| verdict.contains(text)), "{expected:?}: {verdict}");
    }
    assert!(pki.verdict(&pki.server(None), root, None).contains("set ssl.crl.location"));
}

#[test]
fn intermediates_are_checked_too() {
    let pki = Pki::new("chain");
    let issuer = ca("issuer", Some(&pki.root));
    let verdict =
        |of_root: String| pki.verdict(&pki.server(Some(&(of_root + &pem(revoking(&[]), &issuer)))), &issuer, None);
    assert_eq!(verdict(pem(revoking(&[CLIENT]), &pki.root)), "ok");
    assert!(verdict(pem(revoking(&[INTERMEDIATE]), &pki.root)).contains("\"CN=issuer\" is revoked"));
    assert!(verdict(String::new()).contains("unknown revocation status"));
}

#[test]
fn a_changed_file_applies_without_a_restart_unless_it_is_corrupt() {
    let pki = Pki::new("reload");
    let (server, uri) = (pki.server(None), format!("file://{}/point", pki.dir.display()));
    let verdict = || pki.verdict(&server, &pki.root, Some(&uri));
    pki.write("point", pem(revoking(&[]), &pki.root));
    assert_eq!(verdict(), "ok");
    pki.write("point", "corrupt");
    std::thread::sleep(Duration::from_millis(1200));
    assert_eq!(verdict(), "ok");
    pki.write("point", revoking(&[CLIENT]).signed_by(&pki.root).unwrap().der());
    eventually("is revoked", verdict);
}

#[test]
fn an_older_crl_never_replaces_a_newer_one() {
    let pki = Pki::new("rollback");
    let list = |year, number: u64, serials: &[u64], ca| {
        let (this_update, crl_number) = (date_time_ymd(year, 1, 1), number.into());
        pem(CertificateRevocationListParams { this_update, crl_number, ..revoking(serials) }, ca)
    };
    let (root, impostor) = (&pki.root, ca("root", None));
    let server = pki.server(Some(&list(2022, 5, &[CLIENT], root)));
    for (lists, expected) in [
        (list(2024, 9, &[], &impostor), "signed by another key"),
        (list(2021, 6, &[], root) + &list(2022, 4, &[], root), "is revoked"),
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
    for (content, reason) in
        [("", "found no CRL"), (&pki.root.pem(), "found no CRL"), (&(good.clone() + &good[..80]), "number 2")]
    {
        let context = pki.context(params("server", SERVER, None), &pki.root);
        let error = context.with_crls(Some(&pki.write("crl", content))).unwrap_err().to_string();
        assert!(error.starts_with("ssl.crl.location: ") && error.contains(reason), "{error}");
    }
}

#[test]
fn downloads_never_block_a_handshake_and_need_a_trusted_certificate() {
    let (pki, http) = (Pki::new("http"), TcpListener::bind("127.0.0.1:0").unwrap());
    let server = pki.server(None);
    let verdict =
        |issuer, path| pki.verdict(&server, issuer, Some(&format!("http://{}/{path}", http.local_addr().unwrap())));
    let impostor = ca("root", None);
    assert!(verdict(&impostor, "untrusted").contains("BadSignature"));
    assert!(verdict(&pki.root, "ca.crl").contains("still loading"));

    let (mut socket, _) = http.accept().unwrap();
    let lines = BufReader::new(&socket).lines().map(Result::unwrap);
    assert_eq!(lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>()[0], "GET /ca.crl HTTP/1.1");
    let list = revoking(&[CLIENT]).signed_by(&pki.root).unwrap();
    write!(socket, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", list.der().len()).unwrap();
    socket.write_all(list.der()).unwrap();
    eventually("is revoked", || verdict(&pki.root, "ca.crl"));
}

#[test]
fn a_client_rejects_a_revoked_server() {
    let pki = Pki::new("client");
    for (serial, is_accepted) in [(7, true), (SERVER, false)] {
        let server = pki.context(params("server", SERVER, None), &pki.root);
        let file = pki.write("crl", pem(revoking(&[serial]), &pki.root)).display().to_string();
        let find = |key: &str| (key == "zookeeper.ssl.crl.location").then(|| file.clone());
        let files =
            PemFiles { issuers: Some(pki.dir.join("ca.pem")), certificate: Some(pki.dir.join("key.pem")), key: None };
        let context = client::context(&find, &files, Reload::Never).unwrap().unwrap();
        assert_eq!(handshake(context, server).is_ok(), is_accepted);
        assert!(client::wanted(&find, &files).is_err(), "options cannot carry the list");
    }
}

#[test]
fn the_notice_before_expiry_scales_with_the_lifetime() {
    let pki = Pki::new("expiry");
    let (end, day) = (date_time_ymd(2200, 1, 1), Duration::from_secs(86_400));
    let before = |days| UnixTime::since_unix_epoch(Duration::from_secs(end.unix_timestamp() as u64) - day * days);
    for (lifetime, notice) in [(365, 30), (8, 2)] {
        let mut params = params("server", SERVER, None);
        (params.not_before, params.not_after) = (end - day * lifetime, end);
        let context = pki.context(params, &pki.root);
        assert_eq!(context.expiry_warnings(before(notice + 1)), [""; 0]);
        let expected = "ssl.keyStore: certificate \"CN=server\" expires on Jan  1 00:00:00 2200 +00:00; renew it";
        assert_eq!(context.expiry_warnings(before(notice)), [expected]);
    }
    assert!(pki.server(Some(&pem(revoking(&[]), &pki.root))).expiry_warnings(before(1))[0].starts_with("a CRL in "));
}
