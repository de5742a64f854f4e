//! OCSP over loopback HTTP. `openssl ocsp` parses each request and signs each response. The tests
//! own the socket, because its built-in server listens on every interface and cannot replay or
//! withhold a response.

use super::*;
use der::TagNumber;
use der::asn1::ObjectIdentifier;
use rcgen::{CustomExtension, ExtendedKeyUsagePurpose};
use std::io::Read;
use std::process::Command;

/// Lines of OpenSSL's index for the serial number `CLIENT`.
const GOOD: &str = "V\t21000101000000Z\t\t80\tunknown\t/CN=client\n";
const REVOKED: &str = "R\t21000101000000Z\t200101000000Z\t80\tunknown\t/CN=client\n";

struct Responder {
    pki: Pki,
    listener: TcpListener,
}

impl Responder {
    fn new(name: &str) -> Option<Responder> {
        if Command::new("openssl").arg("version").output().is_err() {
            std::io::Write::write_all(
                &mut std::io::stderr(),
                b"\nskip rust: OCSP: openssl is not installed\n",
            )
            .unwrap();
            return None;
        }
        let pki = Pki::new(&format!("ocsp-{name}"));
        pki.write("root", pki.root.key().serialize_pem() + &pki.root.pem());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Some(Responder { pki, listener })
    }

    /// Parameters of a certificate that names this responder.
    fn params(&self, path: &str) -> CertificateParams {
        let url = format!("http://{}/{path}", self.listener.local_addr().unwrap());
        let uri = AnyRef::new(
            Tag::ContextSpecific {
                constructed: false,
                number: TagNumber(6),
            },
            url.as_bytes(),
        );
        let method = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1");
        let access = [[AnyRef::from(&method), uri.unwrap()]].to_der().unwrap();

        let mut params = params("client", CLIENT, None);
        params
            .custom_extensions
            .push(CustomExtension::from_oid_content(
                &[1, 3, 6, 1, 5, 5, 7, 1, 1],
                access,
            ));
        params
    }

    fn server(&self, revoked_by_crl: Option<&[u64]>) -> Arc<Context> {
        let file = revoked_by_crl.map(|serials| {
            self.pki
                .write("crl", pem(revoking(serials), &self.pki.root))
        });
        self.pki
            .context(params("server", SERVER, None), &self.pki.root)
            .with_ocsp(file.as_deref())
            .unwrap()
            .into()
    }

    fn verdict(&self, server: &Arc<Context>) -> String {
        verdict(&self.pki, self.params("ocsp"), server)
    }

    /// Serves one HTTP request, whose body `respond` finds in the file `request`.
    fn serve(&self, respond: impl FnOnce() -> Vec<u8>) {
        let mut socket = accept(&self.listener);
        let mut reader = BufReader::new(&socket);
        let head: Vec<_> = reader
            .by_ref()
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        assert_eq!(head[0], "POST /ocsp HTTP/1.1");

        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("Content-Length: "))
            .unwrap();
        let mut request = vec![0; length.parse().unwrap()];
        reader.read_exact(&mut request).unwrap();
        self.pki.write("request", request);

        let body = respond();
        write!(
            socket,
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
            body.len()
        )
        .unwrap();
        socket.write_all(&body).unwrap();
    }

    fn openssl(&self, index: &str, options: &str) -> Vec<u8> {
        self.pki.write("index", index);
        let request = if options.contains("-serial") {
            ""
        } else {
            "-reqin request"
        };
        let signer = if options.contains("-rsigner") {
            ""
        } else {
            "-rsigner root"
        };
        let line = format!(
            "ocsp -index index -CA root -respout response -noverify {request} {signer} {options}"
        );

        let output = Command::new("openssl")
            .args(line.split_whitespace())
            .current_dir(&self.pki.dir)
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        std::fs::read(self.pki.dir.path().join("response")).unwrap()
    }

    /// A good response with all dates moved to a leap year, signed again. OpenSSL always uses the
    /// current time.
    fn dated(&self, year: &[u8; 4], options: &str) -> Vec<u8> {
        let fields = |der| Vec::<AnyRef>::from_der(der).unwrap();
        let response = self.openssl(GOOD, options);
        let outer = fields(&response);
        let body = fields(outer[1].value());
        let basic = fields(body[1].value());

        let mut data = basic[0].to_der().unwrap();
        for at in 0..data.len() - 6 {
            if data[at..].starts_with(b"\x18\x0f20") {
                data[at + 2..at + 6].copy_from_slice(year);
            }
        }

        let signature = [vec![0], self.pki.root.key().sign(&data).unwrap()].concat();
        let signature = AnyRef::new(Tag::BitString, &signature).unwrap();
        let basic = [AnyRef::from_der(&data).unwrap(), basic[1], signature]
            .to_der()
            .unwrap();
        let body = [body[0], AnyRef::new(Tag::OctetString, &basic).unwrap()]
            .to_der()
            .unwrap();
        [
            outer[0],
            AnyRef::new(der::Tagged::tag(&outer[1]), &body).unwrap(),
        ]
        .to_der()
        .unwrap()
    }

    /// A good response from a delegated responder.
    fn delegated(&self, issuer: &Ca, usage: ExtendedKeyUsagePurpose, last_year: i32) -> Vec<u8> {
        let mut params = params("responder", 9, None);
        let key = key();
        params.extended_key_usages = vec![usage];
        params.not_after = date_time_ymd(last_year, 1, 1);
        self.pki.write(
            "signer",
            key.serialize_pem() + &params.signed_by(&key, issuer).unwrap().pem(),
        );
        self.openssl(GOOD, "-rsigner signer")
    }
}

fn verdict(pki: &Pki, client: CertificateParams, server: &Arc<Context>) -> String {
    handshake(pki.context(client, &pki.root), server.clone())
        .map_or_else(|error| error.to_string(), |_| "ok".into())
}

fn expect(
    name: &str,
    expected: &str,
    revoked_by_crl: Option<&[u64]>,
    respond: impl Fn(&Responder) -> Vec<u8>,
) {
    let Some(responder) = Responder::new(name) else {
        return;
    };
    let server = responder.server(revoked_by_crl);

    assert!(
        responder.verdict(&server).contains("still loading"),
        "a handshake neither waits nor passes"
    );
    responder.serve(|| respond(&responder));

    // The query ends with its own timeout at the latest.
    let verdict = std::iter::repeat_with(|| responder.verdict(&server))
        .find(|text| !text.contains("still loading"))
        .unwrap();
    assert!(
        is_verdict(&verdict, expected),
        "expected {expected}, got {verdict}"
    );
}

#[test]
#[ignore = "needs openssl"]
fn only_a_good_and_current_response_for_the_certificate_clears_it() {
    let expect =
        |expected, respond: fn(&Responder) -> Vec<u8>| expect("status", expected, None, respond);

    expect("ok", |r| r.openssl(GOOD, ""));
    expect("ok", |r| {
        r.openssl(GOOD, "-ndays 1 -resp_key_id -resp_no_certs")
    });
    expect("is revoked according to http://", |r| {
        r.openssl(REVOKED, "")
    });
    expect("does not know it", |r| r.openssl("", ""));
    expect("response expired on", |r| r.dated(b"2020", "-ndays 1"));
    expect("response expired on", |r| r.dated(b"2020", ""));
    expect("not valid before", |r| r.dated(b"2196", ""));
    expect("for another certificate", |r| {
        r.openssl(&GOOD.replace("80", "81"), "-issuer root -serial 0x81")
    });
    expect("for another certificate", |r| {
        r.pki.write("namesake", ca("root", None).pem());
        r.openssl(GOOD, "-issuer namesake -serial 0x80")
    });
    expect("tryLater", |_| vec![0x30, 3, 0x0a, 1, 3]);
    expect("malformed OCSP response", |r| {
        r.openssl(GOOD, "")[..100].to_vec()
    });
    expect("larger than the limit", |_| vec![0; (1 << 20) + 1]);
}

#[test]
#[ignore = "needs openssl"]
fn only_the_ca_or_its_delegate_may_sign() {
    use ExtendedKeyUsagePurpose::{Any, OcspSigning};
    let expect =
        |expected, respond: fn(&Responder) -> Vec<u8>| expect("signer", expected, None, respond);

    expect("ok", |r| r.delegated(&r.pki.root, OcspSigning, 2200));
    expect("lacks extendedKeyUsage OCSPSigning", |r| {
        r.delegated(&r.pki.root, Any, 2200)
    });
    expect("signer: a certificate in the chain expired", |r| {
        r.delegated(&r.pki.root, OcspSigning, 2020)
    });
    expect("BadSignature", |r| {
        r.delegated(&ca("root", None), OcspSigning, 2200)
    });
    expect("from another CA", |r| {
        r.delegated(&ca("sibling", Some(&r.pki.root)), OcspSigning, 2200)
    });
    expect("signed neither", |r| r.openssl(GOOD, "-badsig"));
    expect("SHA-1", |r| r.openssl(GOOD, "-rmd sha1"));
}

#[test]
#[ignore = "needs openssl"]
fn crls_are_the_fallback_and_any_revocation_wins() {
    expect("crl", "ok", Some(&[]), |r| r.openssl("", ""));
    expect("crl", "is revoked according to http://", Some(&[]), |r| {
        r.openssl(REVOKED, "")
    });
    expect("crl", "is revoked according to /", Some(&[CLIENT]), |r| {
        r.openssl(GOOD, "")
    });
}

#[test]
#[ignore = "needs openssl"]
fn a_responder_that_is_down_means_rejection_unless_a_crl_clears() {
    let Some(responder) = Responder::new("down") else {
        return;
    };
    let without = responder.server(None);
    let with = responder.server(Some(&[]));
    let client = responder.params("ocsp");
    drop(responder.listener);
    eventually("cannot query the OCSP responder", || {
        verdict(&responder.pki, client.clone(), &without)
    });
    eventually("ok", || verdict(&responder.pki, client.clone(), &with));
}

#[test]
#[ignore = "needs openssl"]
fn the_end_of_an_outage_is_noticed_without_a_handshake() {
    let Some(r) = Responder::new("outage") else {
        return;
    };
    let server = r.server(Some(&[]));
    let numbered = |serial: u64| {
        let mut params = r.params("ocsp");
        params.serial_number = Some(serial.into());
        params
    };
    // Each connection is closed without a response.
    verdict(&r.pki, numbered(7), &server);
    drop(accept(&r.listener));
    verdict(&r.pki, numbered(CLIENT), &server);
    drop(accept(&r.listener));

    let revoked = format!("{REVOKED}{}", REVOKED.replace("80", "07"));
    (0..2).for_each(|_| r.serve(|| r.openssl(&revoked, "")));
    for serial in [7, CLIENT] {
        eventually("is revoked", || verdict(&r.pki, numbered(serial), &server));
    }
    assert!(
        verdict(&r.pki, numbered(9), &server).contains("still loading"),
        "the CRL no longer clears a new one"
    );
}

#[test]
#[ignore = "needs openssl"]
fn a_refresh_finds_a_revocation_and_a_replay_does_not_undo_it() {
    let Some(r) = Responder::new("refresh") else {
        return;
    };

    let server = r.server(None);
    let untrusted = r
        .pki
        .context(r.params("never-requested"), &ca("root", None));
    assert!(handshake(untrusted, server.clone()).is_err());

    let good = r.openssl(GOOD, "-issuer root -serial 0x80");
    let revoked = r.openssl(REVOKED, "-issuer root -serial 0x80");
    let handshakes = std::sync::Mutex::new(());
    let verdict = || {
        handshakes
            .lock()
            .map(|_one_at_a_time| r.verdict(&server))
            .unwrap()
    };

    // A new request proves that the previous response has been processed.
    let steps = [
        ("still loading", good.clone()),
        ("ok", vec![]),
        ("ok", revoked),
        ("is revoked", good),
        ("is revoked", vec![]),
    ];
    for (expected, response) in steps {
        std::thread::scope(|scope| {
            let serving = scope.spawn(|| {
                r.serve(|| {
                    assert!(
                        is_verdict(&verdict(), expected),
                        "expected {expected}, got {}",
                        verdict()
                    );
                    response
                });
            });
            while !serving.is_finished() {
                verdict();
                std::thread::sleep(Duration::from_millis(100));
            }
        });
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_tool_waits_for_the_response_and_a_server_preloads_its_own() {
    for (index, is_accepted) in [(GOOD, true), (REVOKED, false)] {
        let Some(r) = Responder::new("waiting") else {
            return;
        };

        let [own, server] = [(); 2].map(|()| r.pki.context(r.params("ocsp"), &r.pki.root));
        let dir = &r.pki.dir;
        let files = PemFiles {
            issuers: Some(dir.path().join("ca.pem")),
            certificate: Some(dir.path().join("key.pem")),
            key: None,
        };
        let find = |key: &str| (key == "zookeeper.ssl.ocsp").then(|| "true".into());

        std::thread::scope(|scope| {
            scope.spawn(|| (0..2).for_each(|_| r.serve(|| r.openssl(index, ""))));
            let tool = client::context(&find, &files, Reload::Never)
                .unwrap()
                .unwrap();
            assert_eq!(handshake(tool, server).is_ok(), is_accepted);
            assert_eq!(
                own.with_ocsp(None)
                    .unwrap()
                    .own_certificate()
                    .unwrap()
                    .rejection
                    .is_none(),
                is_accepted
            );
        });
    }
}
