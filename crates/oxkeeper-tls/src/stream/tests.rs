//! Tests both ends of a connection, with generated certificates.

use super::*;
use crate::name_lookup::Reverse;
use crate::options::{ClientAuth, Options, StoreFile};
use crate::{Reload, TlsError};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::thread;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A CA, and a directory for the stores of its certificates.
struct Issuer {
    own: CertifiedIssuer<'static, KeyPair>,
    dir: tempfile::TempDir,
}

impl Issuer {
    fn new(name: &str) -> Issuer {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let dir = tempfile::TempDir::with_prefix(name).unwrap();
        std::fs::write(dir.path().join("ca.pem"), own.pem()).unwrap();
        Issuer { own, dir }
    }

    /// Options with a certificate for these hosts.
    fn member(&self, name: &str, hosts: &[&str]) -> Options {
        let mut params =
            CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>())
                .unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.own).unwrap();
        let path = self.dir.path().join(format!("{name}.pem"));
        std::fs::write(&path, certificate.pem() + &key.serialize_pem()).unwrap();
        let mut options = Options::new("ssl.");
        options.key_store = Some(StoreFile::new(path));
        options.trust_store = Some(StoreFile::new(self.dir.path().join("ca.pem")));
        options
    }
}

fn context(options: Options) -> Arc<Context> {
    Arc::new(Context::for_both(options, Reload::Never).unwrap())
}

fn sockets() -> (TcpStream, TcpStream) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, listener.accept().unwrap().0)
}

/// A connected client and server, whose operations time out after `TIMEOUT`.
fn streams(client: &Arc<Context>, server: &Arc<Context>) -> (Stream, Stream) {
    let (dialled, accepted) = sockets();
    let pair = (
        Stream::connect(
            dialled,
            client,
            "localhost",
            Some(IpAddr::from([127, 0, 0, 1])),
        )
        .unwrap(),
        Stream::accept(accepted, server, false),
    );
    for stream in [&pair.0, &pair.1] {
        stream.set_read_timeout(Some(TIMEOUT));
        stream.set_write_timeout(Some(TIMEOUT));
    }
    pair
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|at| (at * 7 + at / 251) as u8).collect()
}

#[test]
fn bytes_arrive_as_they_were_sent_in_both_directions_at_once() {
    let issuer = Issuer::new("both");
    let of = context(issuer.member("a", &["localhost"]));
    let (client, server) = streams(&of, &of);
    let sent = pattern(5 << 20);
    let talk = |stream: &Stream| {
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut stream = stream;
                stream.write_all(&sent).unwrap();
            });
            let mut received = vec![0; sent.len()];
            let mut reader = stream;
            reader.read_exact(&mut received).unwrap();
            assert!(received == sent, "the received bytes differ");
        });
    };

    thread::scope(|scope| {
        scope.spawn(|| talk(&client));
        talk(&server);
    });

    assert_eq!(
        (client.stage(), server.peer_subject().as_deref()),
        (Stage::Secured, Some("CN=a"))
    );
    drop(client);
    assert_eq!((&server).read(&mut [0; 8]).unwrap(), 0, "the end");
}

#[test]
#[cfg(target_os = "linux")]
fn a_reset_behind_data_is_reported_once() {
    type Query = fn(&Stream) -> Option<io::Error>;
    let by_reading: Query = |stream| stream.receive(&mut [0; 100], false).err();
    let by_asking: Query = |stream| stream.take_error().unwrap();

    let issuer = Issuer::new("reset");
    let of = context(issuer.member("a", &["localhost"]));
    for queries in [[by_reading, by_asking], [by_asking, by_reading]] {
        let (client, server) = streams(&of, &of);
        // The reset would discard data that is still held back.
        client.socket().set_nodelay(true).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| server.finish_handshake(TIMEOUT).unwrap());
            (&client).write_all(b"data").unwrap();
        });

        // As if it had been killed: without close_notify.
        client.session().connection = None;
        rustix::net::sockopt::set_socket_linger(client.socket(), Some(Duration::ZERO)).unwrap();
        drop(client);
        assert!(server.wait(PollFlags::HUP, None).unwrap());

        assert_eq!(server.receive(&mut [0; 100], false).unwrap(), 4);
        let errors = queries.map(|query| query(&server).map(|error| error.kind()));
        assert_eq!(errors, [Some(ErrorKind::ConnectionReset), None]);
    }
}

/// The holder of a pinned certificate has a key, and could sign a certificate for any name with it.
#[test]
fn a_pinned_leaf_cannot_vouch_for_another_certificate() {
    let issuer = Issuer::new("signs");
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "pinned");
    let pinned =
        CertifiedIssuer::self_signed(params.clone(), KeyPair::generate().unwrap()).unwrap();
    let file = |name: &str, text: String| {
        let path = issuer.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        StoreFile::new(path)
    };

    let trust = file("trust.pem", pinned.pem());
    let with = |key_store: StoreFile| {
        let mut options = Options::new("ssl.");
        options.key_store = Some(key_store);
        options.trust_store = Some(trust.clone());
        context(options)
    };
    let own = with(file(
        "own.pem",
        pinned.pem() + &pinned.key().serialize_pem(),
    ));

    params
        .distinguished_name
        .push(DnType::CommonName, "somebody else");
    let key = KeyPair::generate().unwrap();
    let signed = params.signed_by(&key, &pinned).unwrap();
    let other = with(file("other.pem", signed.pem() + &key.serialize_pem()));

    for (client, is_trusted) in [(&own, true), (&other, false)] {
        let (client, server) = streams(client, &own);
        let received = thread::scope(|scope| {
            scope.spawn(|| (&client).write_all(b"x"));
            (&server).read(&mut [0; 1])
        });
        assert_eq!(received.is_ok(), is_trusted, "{received:?}");
    }
}

/// As in the server's I/O threads: writes do not block, and unwritten bytes are offered again.
#[test]
fn partial_writes_are_retried_and_arrive_once() {
    let issuer = Issuer::new("again");
    let of = context(issuer.member("a", &["localhost"]));
    let (client, server) = streams(&of, &of);
    let sent = pattern(8 << 20);

    let reader = thread::spawn(move || {
        server.finish_handshake(TIMEOUT).unwrap();
        // By now the other side has filled all buffers, most likely.
        thread::sleep(Duration::from_millis(100));
        let mut received = Vec::new();
        let mut chunk = vec![0; 32 << 10];
        loop {
            match (&server).read(&mut chunk).unwrap() {
                0 => return received,
                n => received.extend_from_slice(&chunk[..n]),
            }
        }
    });

    let mut at = 0;
    let mut waits = 0;
    let end = Instant::now() + TIMEOUT;
    while at < sent.len() {
        match client.send_now(&sent[at..]) {
            Ok(n) => at += n,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                waits += 1;
                assert!(Instant::now() < end, "{at} bytes were taken");
                thread::sleep(Duration::from_millis(1));
            }
            Err(error) => panic!("{error}"),
        }
    }
    client.shutdown(Shutdown::Write).unwrap();

    assert!(reader.join().unwrap() == sent, "the received bytes differ");
    assert!(waits > 0);
}

#[test]
fn a_large_read_leaves_no_buffered_plaintext() {
    let issuer = Issuer::new("left");
    let of = context(issuer.member("a", &["localhost"]));
    let (client, server) = streams(&of, &of);
    let sent = pattern(1 << 20);

    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = &client;
            sent.chunks(9999)
                .for_each(|piece| client.write_all(piece).unwrap());
            client.shutdown(Shutdown::Write).unwrap();
        });

        let mut received = Vec::new();
        let mut chunk = vec![0; 2 * RECORD_BYTES_MAX];
        loop {
            // It must not sleep while something is decrypted here.
            server.wait_readable().unwrap();
            match server.receive(&mut chunk, false) {
                Ok(0) => break,
                Ok(n) => received.extend_from_slice(&chunk[..n]),
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            assert_eq!(server.left.load(Ordering::Relaxed), 0);
        }
        assert!(received == sent, "the received bytes differ");
    });
}

#[test]
fn small_reads_take_one_record_in_pieces() {
    let issuer = Issuer::new("small");
    let of = context(issuer.member("a", &["localhost"]));
    let (client, server) = streams(&of, &of);
    thread::scope(|scope| {
        scope.spawn(|| (&client).write_all(&pattern(1000)).unwrap());
        let mut received = Vec::new();
        while received.len() < 1000 {
            let mut piece = [0; 7];
            let n = (&server).read(&mut piece).unwrap();
            received.extend_from_slice(&piece[..n]);
            assert!(
                received.len() == 1000 || server.arrived() > 0 && server.wait_readable().is_ok()
            );
        }
        assert_eq!(received, pattern(1000));
    });
}

/// Performs a handshake, and returns each side's result.
fn handshake(client: Options, server: Options) -> [Result<(), String>; 2] {
    let (client, server) = streams(&context(client), &context(server));
    thread::scope(|scope| {
        let finish = |stream: Stream| {
            let done = stream.finish_handshake(TIMEOUT);
            // With TLS 1.3, a client learns of its rejection only after the handshake.
            let done = done.and_then(|()| stream.shutdown(Shutdown::Write));
            done.and_then(|()| (&stream).read(&mut [0]).map(|_| ()))
                .map_err(|error| error.to_string())
        };
        let client = scope.spawn(move || finish(client));
        let server = finish(server);
        [client.join().unwrap(), server]
    })
}

#[test]
fn the_reverse_dns_name_of_an_address_is_not_accepted() {
    let issuer = Issuer::new("reverse");
    let named = issuer.member("a", &["localhost"]);
    let [_, accepted] = handshake(
        named.clone(),
        Options {
            client_names: true,
            ..named
        },
    );
    assert!(
        accepted
            .unwrap_err()
            .contains("the certificate is for localhost, not for 127.0.0.1")
    );
}

#[test]
fn a_name_that_resolves_to_the_peer_is_confirmed_for_that_address_and_certificate_only() {
    let certificate = |host: &str| {
        rcgen::generate_simple_self_signed([host.to_owned()])
            .unwrap()
            .cert
            .der()
            .clone()
    };
    let lookup = crate::name_lookup::NameLookup::new(None);
    let confirms = |host, address: [u8; 4], peer| {
        lookup.confirms(&certificate(host), address.into(), peer, TIMEOUT)
    };

    assert!(confirms(
        "localhost",
        [127, 0, 0, 1],
        Candidates::OwnAndReverse
    ));
    assert!(!confirms(
        "localhost",
        [127, 0, 0, 1],
        Candidates::ReverseOnly
    ));
    assert!(!confirms(
        "localhost",
        [192, 0, 2, 1],
        Candidates::OwnAndReverse
    ));
    assert!(!confirms(
        "192.0.2.1",
        [127, 0, 0, 1],
        Candidates::OwnAndReverse
    ));
}

/// Each side's verdict on the other, when both have a certificate for `name` and one dials `host`.
fn verdicts(name: &str, host: &str, reverse: Option<Reverse>) -> [Result<(), String>; 2] {
    let issuer = Issuer::new("lookup");
    let options = Options {
        client_names: true,
        ..issuer.member("a", &[name])
    };
    let context = || {
        let context = Context::for_both(options.clone(), Reload::Never).unwrap();
        Arc::new(context.with_name_lookup(true, reverse))
    };

    let (dialled, accepted) = sockets();
    let address = dialled.peer_addr().unwrap().ip();
    let client = Stream::connect(dialled, &context(), host, Some(address)).unwrap();
    let server = Stream::accept(accepted, &context(), false);

    let finish = |stream: &Stream| stream.finish_handshake(TIMEOUT).map_err(|e| e.to_string());
    let verdicts = thread::scope(|scope| {
        let dialling = scope.spawn(|| finish(&client));
        let accepting = finish(&server);
        [dialling.join().unwrap(), accepting]
    });
    assert_eq!(client.send_now(b"x").is_ok(), verdicts[0].is_ok());
    verdicts
}

#[test]
fn a_reverse_dns_name_counts_on_both_sides_even_if_the_lookup_is_slow() {
    let slow: Reverse = |_| {
        thread::sleep(5 * SHORT_WAIT);
        Some("localhost".into())
    };

    for name in ["localhost", "local*"] {
        assert_eq!(verdicts(name, "127.0.0.1", Some(slow)), [Ok(()), Ok(())]);
    }
}

#[test]
fn a_dialled_server_needs_a_reverse_name_that_it_matches_and_that_resolves_back() {
    let localhost: Reverse = |_| Some("localhost".into());
    let elsewhere: Reverse = |_| Some("192.0.2.1".into());
    let unknown: Reverse = |_| None;

    for (name, host, reverse) in [
        ("localhost", "127.0.0.1", None),
        ("localhost", "127.0.0.1", Some(unknown)),
        ("other*", "127.0.0.1", Some(localhost)),
        ("192.0.2.1", "127.0.0.1", Some(elsewhere)),
        // As in ZooKeeper, a server that is dialled by name must have that name.
        ("localhost", "zk1", Some(localhost)),
    ] {
        let [dialling, _] = verdicts(name, host, reverse);
        let error = dialling.unwrap_err();
        assert!(error.contains(&format!("not for {host}")), "{error}");
    }
}

#[test]
fn untrusted_or_misnamed_peers_are_rejected() {
    let issuer = Issuer::new("one");
    let other = Issuer::new("other");
    let member = || issuer.member("a", &["localhost"]);
    let refused = |done: [Result<(), String>; 2], side: usize, reason: &str| {
        assert!(
            done[side]
                .as_ref()
                .is_err_and(|error| error.contains(reason)),
            "{reason}: {done:?}"
        );
    };
    assert_eq!(handshake(member(), member()), [Ok(()), Ok(())]);

    let mut stranger = other.member("b", &["localhost"]);
    stranger.trust_store = member().trust_store;
    refused(handshake(stranger.clone(), member()), 1, "UnknownIssuer");
    refused(handshake(member(), stranger), 0, "UnknownIssuer");

    let mut without = member();
    without.key_store = None;
    let dialling = |options| Arc::new(Context::for_client(options, Reload::Never).unwrap());
    let asked = |auth| {
        let mut options = member();
        options.client_auth = auth;
        let (client, server) = streams(&dialling(without.clone()), &context(options));
        let client = thread::spawn(move || client.finish_handshake(TIMEOUT).map(|()| client));
        let done = server.finish_handshake(TIMEOUT);
        drop(client.join().unwrap());
        (
            done.map_err(|error| error.to_string()),
            server.peer_subject(),
        )
    };
    assert!(
        asked(ClientAuth::Need)
            .0
            .unwrap_err()
            .contains("sent no certificates")
    );
    assert_eq!(
        [ClientAuth::Want, ClientAuth::None].map(asked),
        [(Ok(()), None), (Ok(()), None)]
    );

    let elsewhere = || issuer.member("c", &["zk9"]);
    refused(
        handshake(member(), elsewhere()),
        0,
        "the certificate is for zk9, not for localhost",
    );
    let mut lenient = member();
    lenient.server_names = false;
    assert_eq!(handshake(lenient, elsewhere())[0], Ok(()));
    // Dialled by name, and known by the address.
    assert_eq!(
        handshake(member(), issuer.member("d", &["127.0.0.1"]))[0],
        Ok(())
    );

    let mut strict = member();
    strict.client_names = true;
    refused(
        handshake(elsewhere(), strict.clone()),
        1,
        "the certificate is for zk9, not for 127.0.0.1",
    );
    let (client, server) = streams(&context(elsewhere()), &context(strict));
    let client = thread::spawn(move || client.finish_handshake(TIMEOUT));
    assert!(
        server
            .with_client_hosts(vec!["zk9".into()])
            .finish_handshake(TIMEOUT)
            .is_ok()
    );
    client.join().unwrap().unwrap();
}

#[test]
fn a_certificate_in_the_trust_store_needs_no_issuer() {
    let issuer = Issuer::new("pinned");
    let other = Issuer::new("unknown");
    let pinned = other.member("b", &["localhost"]);
    let mut server = issuer.member("a", &["localhost"]);
    server.trust_store = pinned.key_store.clone();
    let mut client = pinned;
    client.trust_store = issuer.member("a2", &[]).trust_store;
    assert_eq!(handshake(client, server), [Ok(()), Ok(())]);
}

#[test]
fn the_first_byte_distinguishes_tls_from_plaintext() {
    let issuer = Issuer::new("first");
    let of = context(issuer.member("a", &["localhost"]));
    let (mut plain, accepted) = sockets();
    let server = Stream::accept(accepted, &of, true);
    assert_eq!(
        server.receive(&mut [0; 4], false).unwrap_err().kind(),
        ErrorKind::WouldBlock
    );
    assert_eq!(server.stage(), Stage::Unknown);
    plain.write_all(b"r").unwrap();
    let mut received = [0; 4];
    server.set_read_timeout(Some(TIMEOUT));
    assert_eq!(
        (
            server.receive(&mut received, true).unwrap(),
            received[0],
            server.stage()
        ),
        (1, b'r', Stage::Plain)
    );
    (&server).write_all(b"imok").unwrap();
    plain.read_exact(&mut received).unwrap();
    assert_eq!(&received, b"imok");

    let (mut plain, accepted) = sockets();
    let server = Stream::accept(accepted, &of, false);
    server.set_read_timeout(Some(TIMEOUT));
    plain.write_all(b"ruok").unwrap();
    assert!(
        (&server)
            .read(&mut received)
            .unwrap_err()
            .to_string()
            .contains("plaintext connection to a TLS port")
    );
}

#[test]
fn non_tls_bytes_end_only_their_connection() {
    let issuer = Issuer::new("noise");
    let of = context(issuer.member("a", &["localhost"]));
    for noise in [
        &[22, 3, 1, 255, 255, 1, 2][..],
        &[22, 3, 3, 0, 4, 9, 9, 9, 9],
        &[23, 3, 3, 0, 1, 0],
        &[21, 3, 3, 0, 2, 2, 40],
    ] {
        let (mut peer, accepted) = sockets();
        let server = Stream::accept(accepted, &of, false);
        server.set_read_timeout(Some(TIMEOUT));
        peer.write_all(noise).unwrap();
        peer.shutdown(Shutdown::Write).unwrap();
        assert!((&server).read(&mut [0; 4]).is_err(), "{noise:?}");
        assert!((&server).read(&mut [0; 4]).is_err(), "once more: {noise:?}");
    }
}

#[test]
fn a_failed_handshake_ends_with_an_alert_and_no_reset() {
    const ALERT: u8 = 21;
    let issuer = Issuer::new("alert");
    let (mut peer, accepted) = sockets();
    let server = Stream::accept(
        accepted,
        &context(issuer.member("a", &["localhost"])),
        false,
    );
    server.set_read_timeout(Some(TIMEOUT));

    let empty_hello = [22, 3, 3, 0, 4, 1, 0, 0, 0];
    peer.write_all(&empty_hello.repeat(3)).unwrap();
    assert!((&server).read(&mut [0]).is_err());
    drop(server);

    let mut received = Vec::new();
    peer.read_to_end(&mut received).unwrap();
    assert_eq!(received[0], ALERT);
}

#[test]
fn changed_files_apply_to_the_next_handshake_unless_invalid() {
    let issuer = Issuer::new("reload");
    let options = issuer.member("a", &["localhost"]);
    let path = options.key_store.clone().unwrap().path;
    let of = Arc::new(Context::for_both(options, Reload::WhenChanged).unwrap());
    let subject = |of: &Arc<Context>| {
        let (client, server) = streams(of, of);
        let client = thread::spawn(move || {
            client
                .finish_handshake(TIMEOUT)
                .map(|()| client.peer_subject())
        });
        server.finish_handshake(TIMEOUT).unwrap();
        client.join().unwrap().unwrap().unwrap()
    };
    assert_eq!(subject(&of), "CN=a");

    let newer = issuer
        .member("newer", &["localhost"])
        .key_store
        .unwrap()
        .path;
    std::fs::rename(newer, &path).unwrap();
    let end = Instant::now() + TIMEOUT;
    while subject(&of) != "CN=newer" {
        assert!(Instant::now() < end, "it was not read again");
        thread::sleep(Duration::from_millis(50));
    }

    std::fs::write(&path, "half of a").unwrap();
    thread::sleep(crate::context::RELOAD_INTERVAL);
    assert_eq!(subject(&of), "CN=newer");
}

#[test]
fn unsupported_settings_are_named() {
    let issuer = Issuer::new("settings");
    let member = || issuer.member("a", &["localhost"]);
    let load = |change: fn(&mut Options)| {
        let mut options = member();
        change(&mut options);
        Context::for_both(options, Reload::Never)
            .map(|of| of.warnings)
            .map_err(|error: TlsError| error.to_string())
    };

    assert_eq!(load(|_| {}), Ok(vec![]));
    let warnings = load(|o| {
        o.protocols = vec!["TLSv1.1".into(), "TLSv1.2".into()];
        o.cipher_suites = vec![
            "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA".into(),
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256".into(),
        ];
    });
    let warnings = warnings.unwrap().join("\n");
    assert!(
        warnings.contains("TLSv1.1") && warnings.contains("_CBC_SHA;"),
        "{warnings}"
    );

    for (change, reason) in [
        (
            (|o| o.protocols = vec!["SSLv3".into()]) as fn(&mut Options),
            "ssl.enabledProtocols: none",
        ),
        (
            |o| o.cipher_suites = vec!["TLS_RSA_WITH_NULL_MD5".into()],
            "ssl.ciphersuites: none",
        ),
        (|o| o.key_store = None, "ssl.keyStore.location is not set"),
        (
            |o| o.trust_store = None,
            "ssl.trustStore.location is not set",
        ),
        (
            |o| o.trust_store = Some(StoreFile::new("/none.pem")),
            "ssl.trustStore: cannot read /none.pem",
        ),
        (
            |o| o.key_store = Some(StoreFile::new("/a.bcfks")),
            "cannot read /a.bcfks",
        ),
        (
            |o| o.key_store = Some(StoreFile::new("/a.key")),
            "unknown file extension",
        ),
    ] {
        let error = load(change).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn the_server_takes_the_clients_first_group_without_another_round_trip() {
    use rustls::{HandshakeKind, NamedGroup};

    let issuer = Issuer::new("groups");
    let server_context = context(issuer.member("a", &["localhost"]));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(issuer.own.der().clone()).unwrap();
    let identity = server_context
        .client(None)
        .client_auth_cert_resolver
        .clone();

    for first in [
        NamedGroup::X25519,
        NamedGroup::secp256r1,
        NamedGroup::secp384r1,
    ] {
        let mut provider = crate::default_provider();
        provider.kx_groups.sort_by_key(|it| it.name() != first);
        let mut config = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        config.client_auth_cert_resolver = identity.clone();

        let client_context = Arc::new(Context::of_client(config.into()));
        let (client, server) = streams(&client_context, &server_context);
        thread::scope(|scope| {
            scope.spawn(|| client.finish_handshake(TIMEOUT).unwrap());
            server.finish_handshake(TIMEOUT).unwrap();
        });

        let session = server.session();
        let connection = session.connection.as_ref().unwrap();
        let group = connection.negotiated_key_exchange_group().unwrap();
        assert_eq!(
            (group.name(), connection.handshake_kind()),
            (first, Some(HandshakeKind::Full))
        );
    }
}

#[test]
#[cfg(target_os = "linux")]
fn no_handshake_begins_for_a_client_that_has_left() {
    let issuer = Issuer::new("left");
    let of = context(issuer.member("a", &["localhost"]));
    let (client, server) = streams(&of, &of);

    assert!(!client.shake_hands().unwrap());
    drop(client);
    assert!(server.wait(PollFlags::RDHUP, None).unwrap());

    let error = server.shake_hands().unwrap_err();
    assert!(error.to_string().contains("gave up"), "{error}");
    assert!(server.session().connection.is_none());
}
