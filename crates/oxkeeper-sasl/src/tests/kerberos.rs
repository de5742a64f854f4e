//! GSSAPI against a real KDC (`tests/server/sasl/kdc`). Skipped where MIT Kerberos is not
//! installed.

use super::*;
use std::path::Path;
use std::process::{Command, Stdio};

const SERVER: &str = "zookeeper/localhost";

fn kdc(arguments: &[&str]) -> bool {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/server/sasl/kdc");
    Command::new(script)
        .args(arguments)
        .status()
        .is_ok_and(|status| status.success())
}

/// The library reads `KRB5_CONFIG`, so the scenario runs in a child process that has it set.
#[test]
#[ignore = "needs a KDC"]
fn with_a_real_kdc() {
    if let Ok(dir) = std::env::var("OXKEEPER_TEST_KDC") {
        return scenario(&dir);
    }
    if !kdc(&["available"]) || kerberos_available().is_err() {
        return std::io::Write::write_all(
            &mut std::io::stderr(),
            b"\nskip rust: Kerberos: install krb5-kdc and krb5-admin-server\n",
        )
        .unwrap();
    }

    let dir = format!(
        "{}/oxkeeper-kdc-{}",
        std::env::temp_dir().display(),
        std::process::id()
    );
    let passed = kdc(&[
        "start",
        &dir,
        "server=zookeeper/localhost,HTTP/localhost",
        "alice=alice",
        "brief=brief",
        "capitals=zookeeper/ZK1",
    ]) && Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--nocapture", "with_a_real_kdc"])
        // Keeps `./test` from counting the child's result as another one. A panic goes to stderr.
        .stdout(Stdio::null())
        .env("OXKEEPER_TEST_KDC", &dir)
        .env_remove("KRB5_KTNAME")
        .env("KRB5_CONFIG", format!("{dir}/krb5.conf"))
        .status()
        .is_ok_and(|status| status.success());

    kdc(&["stop", &dir]);
    std::fs::remove_dir_all(&dir).unwrap();
    assert!(passed);
}

fn scenario(dir: &str) {
    let keytab = |name: &str| format!("{dir}/{name}.keytab");
    let admin = |arguments: &[&str]| assert!(kdc(&[&["admin", dir], arguments].concat()));
    let client = |name: &str| Initiator::keytab(name, Path::new(&keytab(name))).unwrap();
    let acceptor = |principal: &str, file: &str| {
        let module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true";
        let body = format!(
            "{module} principal=\"{principal}\" keyTab=\"{}\"",
            keytab(file)
        );
        Acceptor::from_section(&section(&body), Service::Quorum)
    };
    assert_fails(acceptor(SERVER, "missing"), "cannot read the keytab");
    assert_fails(
        acceptor(SERVER, "alice"),
        "cannot use zookeeper/localhost from the keytab",
    );
    let server = acceptor(SERVER, "server").unwrap();
    let alice = client("alice");
    assert_eq!(alice.login().unwrap(), "alice@EXAMPLE.COM");
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                (0..20).for_each(|_| {
                    assert_eq!(
                        run(alice.start(SERVER), &server).unwrap(),
                        "alice@EXAMPLE.COM"
                    )
                })
            });
        }
    });

    // Another service in the same keytab, an unknown one, the wrong mechanism, and bad tokens.
    assert_fails(
        run(alice.start("HTTP/localhost"), &server),
        "ticket was rejected",
    );
    assert!(
        !alice
            .start("zookeeper/elsewhere")
            .initial()
            .unwrap_err()
            .is_transient()
    );
    assert_fails(
        run(
            Initiator::digest("a", "b", Service::Quorum).start(""),
            &server,
        ),
        "configured for DIGEST-MD5",
    );
    let digest = Acceptor::from_section(&section(DIGEST), Service::Quorum).unwrap();
    assert_fails(
        run(alice.start(SERVER), &digest),
        "configured for DIGEST-MD5",
    );
    assert_fails(
        Initiator::ticket_cache(None, Some(&keytab("none")))
            .unwrap()
            .login(),
        "run kinit",
    );
    let ticket = alice.start(SERVER).initial().unwrap();
    assert!((0..ticket.len()).all(|length| server.start().step(&ticket[..length]).is_err()));
    let mut exchange = server.start();
    exchange.step(&ticket).unwrap();
    let ServerStep::Challenge(offer) = exchange.step(b"").unwrap() else {
        panic!()
    };
    assert!(
        exchange.step(&offer).is_err(),
        "the server accepted its own message"
    );
    assert_fails(server.start().step(&ticket), "replay");

    // A server finds its key whatever the case. A client's spelling is its identity, so it must
    // match.
    let capitals = acceptor("zookeeper/zk1", "capitals").unwrap();
    assert_eq!(
        run(alice.start("zookeeper/ZK1@EXAMPLE.COM"), &capitals).unwrap(),
        "alice@EXAMPLE.COM"
    );
    assert_fails(
        Initiator::keytab("zookeeper/zk1", keytab("capitals").as_ref()),
        "has zookeeper/ZK1, not zookeeper/zk1",
    );
    let login = |options: &str| {
        let body = format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true {options}"
        );
        Initiator::from_section(&section(&body), Service::Client)?.login()
    };
    assert_fails(
        login(&format!(
            "useTicketCache=true principal=bob keyTab=\"{}\"",
            keytab("alice")
        )),
        "no key for bob",
    );

    // krb5.conf names the default keytab, and must mean the same to the library as to Java.
    let path = format!("{dir}/krb5.conf");
    let original = std::fs::read_to_string(&path).unwrap();
    let edit = |from, to: &str| std::fs::write(&path, original.replacen(from, to, 1)).unwrap();
    edit(
        "rdns",
        &format!("default_keytab_name = FILE:{}\nrdns", keytab("alice")),
    );
    assert_eq!(login("principal=alice").unwrap(), "alice@EXAMPLE.COM");
    edit("[", " [");
    assert_fails(
        acceptor(SERVER, "server"),
        "krb5.conf line 1: MIT Kerberos skips",
    );
    edit("rdns = false", "rdns =");
    assert_fails(
        Initiator::ticket_cache(None, None),
        "krb5.conf line 8: MIT Kerberos rejects",
    );
    std::fs::write(&path, &original).unwrap();

    // After a rotation both old and new tickets work, even if the keytab has the wrong version
    // number.
    admin(&["ktadd", "-q", "-k", &keytab("server"), SERVER]);
    run(alice.start(SERVER), &server).unwrap();
    run(client("alice").start(SERVER), &server).unwrap();
    admin(&["modprinc", "-kvno", "9", SERVER]);
    run(client("alice").start(SERVER), &server).unwrap();

    // An expired ticket is replaced, using a keytab that was rotated meanwhile.
    admin(&["modprinc", "-maxlife", "2s", "brief"]);
    let brief = client("brief");
    assert!(brief.login().map_or_else(
        |error| error.is_transient(),
        |name| name == "brief@EXAMPLE.COM"
    ));
    admin(&["modprinc", "-maxlife", "1h", "brief"]);
    admin(&["ktadd", "-q", "-k", &keytab("brief"), "brief"]);
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(
        run(brief.start(SERVER), &server).unwrap(),
        "brief@EXAMPLE.COM"
    );

    // Cached tickets outlast the KDC.
    assert!(kdc(&["stop", dir]));
    run(alice.start(SERVER), &server).unwrap();
    assert!(
        client("alice")
            .start(SERVER)
            .initial()
            .unwrap_err()
            .is_transient()
    );
}
