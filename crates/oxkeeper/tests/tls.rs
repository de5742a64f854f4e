//! Both clients, the shell, the scripts and the probes, against a server that has only a TLS client
//! port.

use crate::processes::*;
use oxkeeper_client::tls::{Options, Reload, StoreFile, Tls, TlsError, rustls};
use oxkeeper_client::{Client, ClientError, CreateMode, blocking};
use oxkeeper_launcher::{store, store_lines, wire};
use oxkeeper_tls::Context;
use std::io::{BufRead, Write};
use std::process::{Command, Stdio};
use std::sync::Arc;
use tokio::time::timeout;

const BINARY: &str = env!("CARGO_BIN_EXE_oxkeeper");

fn own() -> Option<StoreFile> {
    Some(StoreFile::new(store("member.pem")))
}

fn trusted() -> StoreFile {
    StoreFile::pem(store("ca.pem"))
}

struct Secured {
    scratch: Scratch,
    server: Single,
}

impl Secured {
    fn start(name: &str, lines: &str) -> Secured {
        let scratch = Scratch::new(name);
        let text = format!(
            "secureClientPort={}\n\
             secureClientPortAddress=127.0.0.1\n\
             preAllocSize=64\n\
             dataDir={}\n\
             admin.enableServer=false\n\
             {}{lines}\n",
            free_ports(1)[0],
            scratch.0.join("data").display(),
            store_lines("ssl.")
        );
        std::fs::write(scratch.0.join("zoo.cfg"), text).unwrap();

        let server = Single::start(&scratch.0.join("zoo.cfg"));
        Secured { scratch, server }
    }

    fn host(&self) -> String {
        format!("localhost:{}", self.server.port)
    }

    fn config(&self) -> String {
        self.scratch.0.join("zoo.cfg").display().to_string()
    }
}

/// Runs the binary with these arguments and client flags. Returns the exit code, standard output
/// and standard error.
fn run(words: &[&str], flags: &str) -> (i32, String, String) {
    let mut command = Command::new(BINARY);
    command
        .args(words)
        .env_remove("JVMFLAGS")
        .env_remove("SERVER_JVMFLAGS")
        .env("CLIENT_JVMFLAGS", flags);
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (
        output.status.code().unwrap(),
        text(output.stdout),
        text(output.stderr),
    )
}

#[tokio::test]
async fn the_async_client_gets_its_certificates_identity_and_transfers_large_data() {
    let secured = Secured::start("tls-client", "");
    let tls = Tls::new(trusted(), own()).unwrap();
    let client = Client::builder()
        .connect_timeout(TIMEOUT)
        .transport(tls)
        .connect(&secured.host())
        .await
        .unwrap();

    let ids = client.who_am_i().await.unwrap();
    assert!(
        ids.iter()
            .any(|id| id.scheme == "x509" && id.id.starts_with("CN=member")),
        "{ids:?}"
    );

    let data = vec![b'x'; 900_000];
    // More than a socket buffer holds.
    let created: Vec<_> = (0..20)
        .map(|n| client.create(&format!("/{n}"), &data, CreateMode::Persistent))
        .collect();
    for created in created {
        timeout(TIMEOUT, created).await.unwrap().unwrap();
    }

    let read: Vec<_> = (0..20).map(|n| client.get(&format!("/{n}"))).collect();
    for read in read {
        assert!(timeout(TIMEOUT, read).await.unwrap().unwrap().0 == data);
    }

    client.close().await.unwrap();
}

#[tokio::test]
async fn an_untrusted_or_misnamed_server_is_refused() {
    let secured = Secured::start("tls-refused", "");
    let port = secured.server.port;
    let refusal = async |tls: Result<Tls, TlsError>, host: String| {
        let client = Client::builder()
            .impatient()
            .transport(tls.unwrap())
            .start(&host.parse().unwrap())
            .unwrap();
        match timeout(TIMEOUT, client.exists("/")).await.unwrap() {
            Err(ClientError::Unreachable { last, .. }) => last,
            other => panic!("{host}: {other:?}"),
        }
    };

    let others = StoreFile::pem(store("subject-plain.pem"));
    let said = refusal(Tls::new(others, own()), secured.host()).await;
    assert!(said.contains("UnknownIssuer"), "{said}");

    let said = refusal(Tls::new(trusted(), own()), format!("0.0.0.0:{port}")).await;
    assert!(said.contains("not for 0.0.0.0"), "{said}");

    let said = refusal(Tls::new(trusted(), None), secured.host()).await;
    assert!(said.contains("CertificateRequired"), "{said}");
}

#[test]
fn a_failed_handshake_is_a_warning_but_a_port_probe_is_not() {
    let secured = Secured::start("tls-levels", "");
    let empty_hello = &[22, 3, 3, 0, 4, 1, 0, 0, 0][..];

    for (sent, level) in [(empty_hello, "WARN"), (&[], "INFO")] {
        let mut socket = std::net::TcpStream::connect(secured.host()).unwrap();
        let address = format!("/{}:", socket.local_addr().unwrap());
        socket.write_all(sent).unwrap();
        if sent.is_empty() {
            drop(socket);
        }

        eventually(level, || {
            let lines = secured.server.said();
            lines
                .iter()
                .any(|line| line.contains(&address) && line.contains(level))
        });
    }
}

#[test]
fn the_blocking_client_supports_tls_and_prepared_settings() {
    let secured = Secured::start("tls-blocking", "ssl.clientAuth=want");
    let connect = |tls: Tls| {
        let options = blocking::Options {
            connector: Arc::new(tls),
            connect_timeout: TIMEOUT,
            ..Default::default()
        };
        blocking::Client::connect(&secured.host(), options).unwrap()
    };
    let client = connect(Tls::new(trusted(), own()).unwrap());
    client
        .create("/a", vec![b'x'; 900_000], CreateMode::Persistent)
        .unwrap();
    assert_eq!(client.get("/a", false).unwrap().0.unwrap().len(), 900_000);
    client.drop_connection();
    eventually("it is back", || client.exists("/a", false).is_ok());
    assert!(
        client
            .who_am_i()
            .unwrap()
            .iter()
            .any(|id| id.scheme == "x509")
    );
    client.close().unwrap();

    let options = Options {
        trust_store: Some(trusted()),
        ..Options::new("")
    };
    let config = Context::for_client(options, Reload::Never)
        .unwrap()
        .client(None);
    let client = connect(Tls::with_config(config));
    assert!(
        client
            .who_am_i()
            .unwrap()
            .iter()
            .all(|id| id.scheme != "x509")
    );
}

#[test]
fn the_shell_accepts_zookeepers_tls_properties_and_short_options() {
    let secured = Secured::start("tls-shell", "4lw.commands.whitelist=srvr");
    let host = secured.host();
    let ca = store("ca.pem").display().to_string();
    let member = store("member.pem").display().to_string();
    let short = [
        "cli",
        "--quiet",
        "-server",
        &host,
        "--tls-ca",
        &ca,
        "--tls-cert",
        &member,
    ];
    let (code, out, said) = run(&[&short[..], &["whoami"]].concat(), "");
    assert!(
        code == 0 && out.contains("x509: CN=member,O=Example\\, Inc.\n"),
        "{out}{said}"
    );
    let (code, out, said) = run(&[&short[..], &["status"]].concat(), "");
    assert!(code == 0 && out.contains("standalone"), "{out}{said}");

    let flags = format!(
        "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty \
         -Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location={} \
         -Dzookeeper.ssl.keyStore.password=secret -Dzookeeper.ssl.trustStore.location={} \
         -Dzookeeper.ssl.trustStore.password=secret",
        store("member.jks").display(),
        store("trust.p12").display()
    );
    let ls = ["cli", "--quiet", "-server", &host, "ls", "/"];
    assert_eq!(run(&ls, &flags), (0, "[zookeeper]\n".into(), String::new()));
    let file = secured.scratch.0.join("client.cfg");
    std::fs::write(&file, flags.replace("-D", "\n")).unwrap();
    let file = [
        "cli",
        "--quiet",
        "-client-configuration",
        file.to_str().unwrap(),
        "-server",
        &host,
        "ls",
        "/",
    ];
    assert_eq!(run(&file, ""), (0, "[zookeeper]\n".into(), String::new()));

    let (code, _, said) = run(&ls, &flags.replace("password=secret", "password=wrong"));
    assert!(
        code == 2
            && said.starts_with("zookeeper.ssl.trustStore: ")
            && said.contains("password is wrong"),
        "{said}"
    );
    let (code, _, said) = run(&ls, &format!("{flags} -Dzookeeper.ssl.ocsp=true"));
    assert!(
        code != 0 && said.contains("no http OCSP responder"),
        "{said}"
    );
}

#[test]
fn scripts_and_probes_query_a_tls_only_server() {
    let secured = Secured::start("tls-scripts", "");
    let port = secured.server.port.to_string();
    let config = secured.config();
    let link = secured.scratch.0.join("zkServer.sh");
    std::os::unix::fs::symlink(BINARY, &link).unwrap();
    let status = |flags: &str| {
        let output = Command::new(&link)
            .args(["status", &config])
            .env("CLIENT_JVMFLAGS", flags)
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    let found =
        format!("Client port found: {port}. Client address: 127.0.0.1. Client SSL: true.\n");
    let with_stores = |trusted: &str| {
        let own = store("member.pem");
        let trusted = store(trusted);
        let own = own.display();
        let trusted = trusted.display();
        format!(
            "-Dzookeeper.ssl.keyStore.location={own} -Dzookeeper.ssl.trustStore.location={trusted} \
             -Dzookeeper.ssl.hostnameVerification=false"
        )
    };
    for flags in ["", &with_stores("ca.pem")] {
        let (code, out) = status(flags);
        assert!(
            code == Some(0) && out.ends_with(&format!("{found}Mode: standalone\n")),
            "{flags}: {out}"
        );
    }
    let (code, out) = status(&with_stores("subject-plain.pem"));
    assert!(
        code == Some(1) && out.ends_with("Error contacting service. It is probably not running.\n"),
        "{out}"
    );

    let (code, out, said) = run(
        &["4lw", "localhost", &port, "srvr", "true"],
        &with_stores("ca.pem"),
    );
    assert!(code == 0 && out.contains("Mode: standalone"), "{out}{said}");
    let ca = store("ca.pem").display().to_string();
    let member = store("member.pem").display().to_string();
    let (code, out, said) = run(
        &[
            "4lw",
            "localhost",
            &port,
            "srvr",
            "--tls-ca",
            &ca,
            "--tls-cert",
            &member,
        ],
        "",
    );
    assert!(code == 0 && out.contains("Mode: standalone"), "{out}{said}");

    let probe = |what: &str| run(&["healthcheck", what, "--config", &config], "");
    assert_eq!(probe("--live"), (0, "live\n".into(), String::new()));
    assert_eq!(
        probe("--ready"),
        (0, "ready: standalone\n".into(), String::new())
    );
}

/// kazoo polls the socket between frames, so it would miss a second frame in the same record.
#[test]
fn each_response_has_its_own_tls_record() {
    let secured = Secured::start("tls-records", "");
    let options = Options {
        trust_store: Some(trusted()),
        key_store: own(),
        ..Options::new("")
    };
    let config = Context::for_client(options, Reload::Never)
        .unwrap()
        .client(None);
    let socket = wire::dial(secured.server.port);
    let connection =
        rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let mut stream = rustls::StreamOwned::new(connection, socket);

    let connect = wire::connect_request(40_000, 0, &[0; 16]);
    let ping = wire::request(-2, wire::PING, &[]);
    for (request, count) in [(connect, 1), (ping, 200)] {
        stream.write_all(&request.repeat(count)).unwrap();
        for _ in 0..count {
            // rustls returns one record at a time.
            let record = stream.fill_buf().unwrap();
            let length = 4 + u32::from_be_bytes(*record.first_chunk().unwrap()) as usize;
            assert_eq!(record.len(), length);
            stream.consume(length);
        }
    }
}

/// The server trusts another CA for clients than the one that signed its own certificate.
#[test]
fn a_server_that_refuses_the_probes_certificate_is_alive() {
    let others = format!(
        "ssl.trustStore.location={}",
        store("subject-plain.pem").display()
    );
    let secured = Secured::start("tls-probe", &others);
    let probe = |what: &str| run(&["healthcheck", what, "--config", &secured.config()], "");
    let (code, out, said) = probe("--live");
    assert!(code == 0 && out.starts_with("live: "), "{out}{said}");
    let (code, _, said) = probe("--ready");
    assert!(code == 1 && said.contains("alert"), "{said}");
}

/// Uses the lines that the Helm chart writes for a secret mounted as a directory.
#[tokio::test]
async fn an_ensemble_runs_from_a_kubernetes_secret() {
    let secret = Scratch::new("tls-secret");
    let member = std::fs::read_to_string(store("member.pem")).unwrap();
    let (key, certificates) = member.split_at(member.find("-----BEGIN CERTIFICATE").unwrap());
    std::fs::write(secret.0.join("tls.key"), key).unwrap();
    std::fs::write(secret.0.join("tls.crt"), certificates).unwrap();
    std::fs::copy(store("ca.pem"), secret.0.join("ca.crt")).unwrap();

    let changes = include_str!("../../../tests/images/chart-tls.diff");
    let lines = changes
        .lines()
        .filter_map(|line| line.strip_prefix("+    "))
        .filter(|line| line.contains('='));
    let lines = lines
        .collect::<Vec<_>>()
        .join("\n")
        .replace("=/tls", &format!("={}", secret.0.display()));
    assert!(
        lines.contains("sslQuorum=true") && lines.contains("secureClientPort=2281"),
        "{lines}"
    );
    let ports = free_ports(3);
    let mut trio = Trio::start_edited("tls-chart", |id, text, _| {
        format!(
            "{text}{}\n",
            lines.replace("=2281", &format!("={}", ports[id - 1]))
        )
    });
    trio.wait_for_leader(3);
    let tls = Tls::new(StoreFile::new(&secret.0), Some(StoreFile::new(&secret.0))).unwrap();
    let servers = ports
        .iter()
        .map(|port| format!("localhost:{port}"))
        .collect::<Vec<_>>()
        .join(",");
    let client = Client::builder()
        .connect_timeout(TIMEOUT)
        .transport(tls)
        .connect(&servers)
        .await
        .unwrap();
    client
        .create("/a", "", CreateMode::Persistent)
        .await
        .unwrap();
    client.close().await.unwrap();
    trio.stop();
}

#[test]
fn the_shell_waits_for_a_revocation_download() {
    let scratch = Scratch::new("tls-download-pki");
    let http = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca =
        rcgen::CertifiedIssuer::self_signed(params.clone(), rcgen::KeyPair::generate().unwrap())
            .unwrap();
    let uris = vec![format!("http://{}/ca.crl", http.local_addr().unwrap())];
    params
        .crl_distribution_points
        .push(rcgen::CrlDistributionPoint { uris });
    let key = rcgen::KeyPair::generate().unwrap();
    let [own, trusted] =
        ["own.pem", "ca.pem"].map(|name| scratch.0.join(name).display().to_string());
    std::fs::write(
        &own,
        key.serialize_pem() + &params.signed_by(&key, &ca).unwrap().pem(),
    )
    .unwrap();
    std::fs::write(&trusted, ca.pem()).unwrap();
    let secured = Secured::start("tls-download", &format!("ssl.keyStore.location={own}"));

    let listener = http.try_clone().unwrap();
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        std::io::BufReader::new(&socket)
            .lines()
            .map(Result::unwrap)
            .find(String::is_empty)
            .unwrap();
        std::thread::sleep(std::time::Duration::from_millis(300));
        socket
            .write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
            .unwrap();
    });
    let ls = [
        "cli",
        "--quiet",
        "-server",
        &secured.host(),
        "--tls-ca",
        &trusted,
        "ls",
        "/",
    ];
    let (code, _, errors) = run(&ls, "-Dzookeeper.ssl.crl=true");
    assert!(code != 0 && errors.contains("HTTP status 404"), "{errors}");
}
