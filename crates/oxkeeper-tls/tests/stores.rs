//! Stores made by Java and openssl (`tests/stores/make`), and certificate subjects as Java prints
//! them.

use oxkeeper_tls::{Context, Options, Reload, StoreFile, StoreKind, Stream, store, subject};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

fn file(name: &str) -> StoreFile {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/stores")
        .join(name);
    StoreFile {
        password: "secret".into(),
        ..StoreFile::new(path)
    }
}

#[test]
fn a_key_and_its_certificates_are_found_in_every_form() {
    let expected = store::identity(&file("member.pem")).unwrap();
    for name in [
        "encrypted.pem",
        "sec1.pem",
        "member.p12",
        "openssl.p12",
        "legacy.p12",
        "member.jks",
        "member.bcfks",
        "fips.bcfks",
    ] {
        let found = store::identity(&file(name)).unwrap();
        assert_eq!(found.chain, expected.chain, "{name}");

        // This also checks that the key matches the certificate.
        let mut options = Options::new("ssl.");
        options.key_store = Some(file(name));
        options.trust_store = Some(file("ca.pem"));
        Context::for_both(options, Reload::Never).unwrap();
    }

    let as_jks = StoreFile {
        kind: Some(StoreKind::Jks),
        ..file("member.p12")
    };
    assert_eq!(
        store::identity(&as_jks).unwrap().chain,
        expected.chain,
        "Java takes one for the other"
    );
}

/// TLS 1.2 and 1.3 prove possession of the key in different ways.
#[test]
fn certificates_of_version_1_are_taken_from_a_known_issuer() {
    const TIMEOUT: Duration = Duration::from_secs(60);

    for (version, issuer, is_taken) in [
        ("TLSv1.2", "ca.pem", true),
        ("TLSv1.3", "ca.pem", true),
        ("TLSv1.3", "subject-plain.pem", false),
    ] {
        let mut options = Options::new("ssl.");
        options.protocols = vec![version.into()];
        options.key_store = Some(file("version1.pem"));
        options.trust_store = Some(file("ca.pem"));
        let client = Arc::new(Context::for_client(options.clone(), Reload::Never).unwrap());
        options.trust_store = Some(file(issuer));
        let server = Arc::new(Context::for_server(options, Reload::Never).unwrap());

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let client = Stream::connect(socket, &client, "localhost", None).unwrap();
        let server = Stream::accept(listener.accept().unwrap().0, &server, false);

        let client = std::thread::spawn(move || client.finish_handshake(TIMEOUT));
        let taken = server.finish_handshake(TIMEOUT);
        assert_eq!(taken.is_ok(), is_taken, "{version}, {issuer}: {taken:?}");
        assert!(client.join().unwrap().is_ok() || !is_taken, "{version}");
    }
}

#[test]
fn trusted_certificates_are_found_in_every_form() {
    let expected = store::trusted(&file("ca.pem")).unwrap();
    assert_eq!(expected.len(), 1);
    for name in ["trust.p12", "trust-legacy.p12", "trust.jks", "trust.bcfks"] {
        assert_eq!(store::trusted(&file(name)).unwrap(), expected, "{name}");
    }
    let without = StoreFile {
        password: "".into(),
        ..file("trust.jks")
    };
    assert_eq!(
        store::trusted(&without).unwrap(),
        expected,
        "certificates are no secret"
    );
}

#[test]
fn a_store_that_cannot_be_used_reports_the_reason() {
    let wrong = |name: &str| StoreFile {
        password: "wrong".into(),
        ..file(name)
    };
    for (found, reason) in [
        (
            store::identity(&wrong("member.p12")).err(),
            "member.p12: the password is wrong",
        ),
        (
            store::identity(&wrong("member.jks")).err(),
            "member.jks: the password is wrong",
        ),
        (
            store::identity(&wrong("member.bcfks")).err(),
            "member.bcfks: the password is wrong",
        ),
        (
            store::identity(&wrong("encrypted.pem")).err(),
            "the password is wrong",
        ),
        (
            store::identity(&StoreFile {
                password: "".into(),
                ..file("encrypted.pem")
            })
            .err(),
            "no password is set",
        ),
        (store::identity(&file("trust.jks")).err(), "no private key"),
        (store::identity(&file("ca.pem")).err(), "no private key"),
        (
            store::trusted(&file("member.p12")).err(),
            "no trusted certificate",
        ),
        (
            store::trusted(&file("make")).err(),
            "unknown file extension",
        ),
    ] {
        let error = found.expect(reason).to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn a_file_with_the_password_wins_and_its_last_end_of_line_does_not_count() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("password");
    std::fs::write(&path, "secret\n").unwrap();
    let found = store::identity(&StoreFile {
        password: "wrong".into(),
        password_path: Some(path.clone()),
        ..file("member.p12")
    });
    assert!(found.is_ok(), "{found:?}");
}

/// A truncated or altered store is either rejected or read, without a panic.
#[test]
fn damaged_stores_are_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("damaged");

    for name in ["member.jks", "trust.jks"] {
        let whole = std::fs::read(file(name).path).unwrap();
        for at in (0..whole.len()).step_by(7) {
            for bytes in [
                whole[..at].to_vec(),
                [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat(),
            ] {
                std::fs::write(&path, bytes).unwrap();
                // Without a password there is no checksum either.
                for password in ["secret", ""] {
                    let store = StoreFile {
                        password: password.into(),
                        kind: Some(StoreKind::Jks),
                        ..StoreFile::new(&path)
                    };
                    let found = store::identity(&store);
                    assert!(found.is_err(), "{name}, byte {at}");
                    let trusted = store::trusted(&store);
                    assert!(trusted.is_err() || password.is_empty(), "{name}, byte {at}");
                }
            }
        }
    }
}

/// By `X509Certificate.getSubjectX500Principal().getName()` of Java 17.
#[test]
fn subjects_are_printed_as_java_does() {
    for (name, expected) in [
        (
            "plain",
            r"CN=client one,OU=Ops,O=Example\, Inc.,L=Munich,ST=Bavaria,C=DE",
        ),
        (
            "signs",
            r#"CN=a\+b\=c\<d\>\;e\"f\\g\#h,UID=u1,DC=example,DC=org"#,
        ),
        (
            "numbers",
            "STREET=Main \
             1,2.5.4.4=#0c02446f,2.5.4.42=#0c024a6f,2.5.4.12=#0c024472,2.5.4.5=#13023432,1.2.840.113549.1.9.1=#16056140622e63,O=\\ \
             space both\\ ,CN=\\#lead",
        ),
        ("letters", "O=日本,CN=Jürgen Ünal"),
        ("several", "O=x,CN=one+OU=three+UID=two"),
        ("spaces", r"O=\ \ a  b\ \ ,CN=\ "),
    ] {
        let found = store::trusted(&file(&format!("subject-{name}.pem"))).unwrap();
        assert_eq!(
            subject::subject(&found[0]).as_deref(),
            Some(expected),
            "{name}"
        );
    }
}

#[test]
fn reads_kubernetes_secrets_and_separate_key_files() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().to_owned();
    let both = std::fs::read_to_string(file("member.pem").path).unwrap();
    let (key, certificates) = both.split_at(both.find("-----BEGIN CERTIFICATE").unwrap());
    std::fs::write(dir.join("tls.key"), key).unwrap();
    // As a file without an end of line.
    std::fs::write(dir.join("tls.crt"), certificates.trim_end()).unwrap();
    std::fs::copy(file("ca.pem").path, dir.join("ca.crt")).unwrap();
    let expected = store::identity(&file("member.pem")).unwrap().chain;
    let apart = StoreFile {
        key_path: Some(dir.join("tls.key")),
        ..StoreFile::new(dir.join("tls.crt"))
    };
    let found = [StoreFile::new(&dir), apart].map(|file| store::identity(&file).unwrap().chain);
    let trusted = store::trusted(&StoreFile::new(&dir)).unwrap();
    assert_eq!(found, [expected.clone(), expected]);
    assert_eq!(trusted, store::trusted(&file("ca.pem")).unwrap());
}

#[test]
fn bcfks_variants_are_read() {
    let sha3 = StoreFile {
        password: "".into(),
        ..file("sha3-kwp.bcfks")
    };
    assert_eq!(
        store::identity(&sha3).unwrap().key,
        store::identity(&file("member.bcfks")).unwrap().key
    );

    let scrypt = StoreFile {
        password: "sécret".into(),
        ..file("scrypt-locked.bcfks")
    };
    assert_eq!(
        store::trusted(&scrypt).unwrap(),
        store::trusted(&file("ca.pem")).unwrap()
    );
    assert!(
        store::identity(&scrypt)
            .unwrap_err()
            .to_string()
            .contains("cannot decrypt the key \"member\"")
    );
}

#[test]
fn a_corrupt_bcfks_store_is_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("corrupt.bcfks");
    let whole = std::fs::read(file("sha3-kwp.bcfks").path).unwrap();
    // The integrity check at the end is parsed before anything is authenticated.
    for at in (0..whole.len()).filter(|at| at % 97 == 0 || at + 200 > whole.len() && at % 3 == 0) {
        for bytes in [
            whole[..at].to_vec(),
            [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat(),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let error = store::trusted(&StoreFile::new(&path))
                .unwrap_err()
                .to_string();
            assert!(error.contains("the file is corrupt"), "byte {at}: {error}");
        }
    }
}
