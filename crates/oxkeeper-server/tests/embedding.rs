//! `Server` and `TestEnsemble`, as an application's tests use them.

use crate::watched_disk::WatchedDisk;
use oxkeeper_launcher::{TIMEOUT, eventually, wire::dial};
use oxkeeper_server::oxkeeper_client::blocking::{Client, Options};
use oxkeeper_server::oxkeeper_client::{Acl, ClientError, CreateMode, Id, Perms};
use oxkeeper_server::{Error, FailureKind, Role, Server, TestEnsemble};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

fn create(client: &Client, path: &str) -> Result<String, ClientError> {
    client.create(path, "", CreateMode::Persistent)
}

fn exists(client: &Client, path: &str) -> bool {
    client.sync("/").unwrap();
    client.exists(path, false).unwrap().is_some()
}

fn is_closed(server: &Server) -> bool {
    TcpStream::connect(server.connect_string()).is_err()
}

#[test]
fn restart_keeps_port_data_and_sessions() {
    let mut server = Server::builder().start().unwrap();
    let address = server.connect_string();
    let client = server.connect().unwrap();
    client.create("/owned", "", CreateMode::Ephemeral).unwrap();
    server.kill();
    assert!(is_closed(&server) && server.role().is_none());
    assert!(matches!(server.connect(), Err(Error::Stopped)));
    server.restart().unwrap();
    assert_eq!(
        (server.connect_string(), server.role()),
        (address, Some(Role::Standalone))
    );
    eventually("the session resumes", || {
        matches!(client.exists("/owned", false), Ok(Some(_)))
    });
}

#[test]
fn data_dir_is_locked_and_outlives_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        Server::builder()
            .data_dir(dir.path().join("with \\ and space"))
            .start()
    };
    let server = start().unwrap();
    create(&server.connect().unwrap(), "/kept").unwrap();
    assert!(matches!(start(), Err(Error::Start(_))));
    drop(server);
    assert!(dir.path().join("with \\ and space/version-2").is_dir());
    assert!(exists(&start().unwrap().connect().unwrap(), "/kept"));
}

#[test]
fn options_override_the_config_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let data = dir.path().join("data");
    std::fs::write(
        &file,
        format!(
            "dataDir={}\ntickTime=2000\nadmin.enableServer=false",
            data.display()
        ),
    )
    .unwrap();

    let builder = Server::builder()
        .config_file(file)
        .in_memory()
        .client_address(([127, 0, 0, 1], 0).into());
    let server = builder
        .tick_time(Duration::from_millis(1000))
        .start()
        .unwrap();

    assert_eq!(
        server.connect().unwrap().session_timeout(),
        Duration::from_secs(20)
    );
    assert!(!data.exists());
}

#[test]
fn bad_options_are_reported() {
    let text = |error: Error| error.to_string();
    assert!(
        text(
            Server::builder()
                .set("tickTime", "soon")
                .start()
                .unwrap_err()
        )
        .contains("tickTime")
    );
    assert!(
        text(
            Server::builder()
                .config_file("no-such.cfg")
                .start()
                .unwrap_err()
        )
        .contains("no-such.cfg")
    );

    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("zoo.cfg"), "admin.enableServer=false").unwrap();
    // Permissions would not stop root, but a link to itself does.
    let unreadable = dir.path().join("loop");
    std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();
    std::fs::create_dir(dir.path().join("myid")).unwrap();
    for (builder, expected) in [
        (
            Server::builder().data_dir(&unreadable),
            format!("dataDir {unreadable:?} cannot be read").as_str(),
        ),
        (
            Server::builder().data_dir(dir.path()),
            "myid: cannot be read",
        ),
        (
            Server::builder().server_id(1),
            "server_id is 1, but there is no membership",
        ),
        (Server::builder().set("tickTime=100", 1), "is not a key"),
        (Server::builder().data_dir("padded "), "whitespace"),
        (Server::builder().set("dataLogDir", "logs"), "call data_dir"),
        (
            Server::builder().tick_time(Duration::from_micros(500)),
            "at least 1 ms",
        ),
        (
            Server::builder()
                .config_file(dir.path().join("zoo.cfg"))
                .in_memory(),
            "no client port",
        ),
    ] {
        let error = text(builder.start().unwrap_err());
        assert!(error.contains(expected), "{error}");
    }

    assert!(text(TestEnsemble::start(0).unwrap_err()).contains("at least one voter"));
    let reconfig =
        TestEnsemble::builder().configure(|_, member| member.set("reconfigEnabled", true));
    assert!(text(reconfig.start().unwrap_err()).contains("use config_file"));

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let error = Server::builder()
        .client_address(taken.local_addr().unwrap())
        .start()
        .unwrap_err();
    assert!(text(error).contains("is another server running there?"));
}

#[test]
fn disk_failure_stops_only_the_server_and_acknowledges_nothing() {
    for nth in 1..=4 {
        let disk = Arc::new(WatchedDisk::new(|_| {}));
        let (sender, failures) = mpsc::channel();
        let builder = Server::builder().disk(disk.clone());
        let mut server = builder
            .on_failure(move |failure| sender.send(failure.clone()).unwrap())
            .start()
            .unwrap();
        let client = server.connect().unwrap();
        disk.fail_log_call(nth);
        let mut acknowledged = 0;
        while create(&client, &format!("/n{acknowledged}")).is_ok() {
            assert!(!disk.has_failed(), "acknowledged after call {nth} failed");
            acknowledged += 1;
        }
        let failure = failures.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(
            (failure.kind(), failure.exit_code()),
            (FailureKind::Disk, 1)
        );
        eventually("the port closes", || is_closed(&server));
        assert_eq!(server.stop(), Err(failure));

        server.restart().unwrap();
        let client = server.connect().unwrap();
        assert!(
            server.failure().is_none()
                && (0..acknowledged).all(|n| exists(&client, &format!("/n{n}")))
        );
    }
}

#[test]
fn panic_stops_only_the_server() {
    let is_armed = Arc::new(AtomicBool::new(false));
    let trigger = is_armed.clone();
    let disk = WatchedDisk::new(move |_| {
        // Other threads use the disk too, but no response waits for them.
        if std::thread::current().name() == Some("disk") {
            assert!(!trigger.swap(false, Relaxed), "injected panic");
        }
    });
    let mut server = Server::builder().disk(Arc::new(disk)).start().unwrap();
    let client = server.connect().unwrap();
    is_armed.store(true, Relaxed);
    assert!(create(&client, "/lost").is_err());
    eventually("the port closes", || is_closed(&server));
    let failure = server.stop().unwrap_err();
    assert_eq!(failure.kind(), FailureKind::Panic);
    assert!(
        failure
            .to_string()
            .starts_with("thread disk panicked: injected panic"),
        "{failure}"
    );
}

const RESTORE: &str = "admin.enableServer=true\nadmin.restore.enabled=true";

/// Creates `/replaced` and restricts `/`, as a restore requires. Returns the snapshot of an empty
/// tree.
fn prepare_restore(client: &Client) -> Vec<u8> {
    create(client, "/replaced").unwrap();
    client.auth("digest", b"root:secret").unwrap();
    client
        .set_acl("/", &[Acl::new(Perms::ALL, Id::new("auth", ""))], -1)
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    drop(Server::builder().data_dir(dir.path()).start().unwrap());
    std::fs::read(dir.path().join("version-2/snapshot.0")).unwrap()
}

fn upload(server: &Server, snapshot: &[u8]) {
    let mut socket = dial(server.admin_port().unwrap());
    let head =
        "POST /commands/restore HTTP/1.1\r\nHost: localhost\r\nAuthorization: digest root:secret";
    write!(
        socket,
        "{head}\r\nContent-Length: {}\r\n\r\n",
        snapshot.len()
    )
    .unwrap();
    socket.write_all(snapshot).unwrap();

    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    drop(socket);

    eventually("a failure", || server.failure().is_some());
    assert_eq!(
        server.failure().unwrap().kind(),
        FailureKind::RestartRequired
    );
}

#[test]
fn restore_halts_the_server_even_if_the_handler_panics() {
    let mut server = Server::builder()
        .config_text(RESTORE)
        .on_failure(|_| panic!("injected"))
        .start()
        .unwrap();
    let admin = ("127.0.0.1", server.admin_port().unwrap());
    upload(&server, &prepare_restore(&server.connect().unwrap()));
    eventually("the AdminServer stops", || {
        TcpStream::connect(admin).is_err()
    });
    server.restart().unwrap();
    assert!(!exists(&server.connect().unwrap(), "/replaced"));
}

#[test]
fn one_restart_completes_an_ensembles_restore() {
    let mut ensemble = TestEnsemble::builder()
        .configure(|_, member| member.config_text(RESTORE))
        .start()
        .unwrap();
    let snapshot = prepare_restore(&ensemble.connect().unwrap());
    // Every member must have the new ACL.
    ensemble
        .ids()
        .for_each(|id| drop(ensemble.member(id).unwrap().connect().unwrap()));
    ensemble
        .ids()
        .for_each(|id| upload(ensemble.member(id).unwrap(), &snapshot));
    ensemble.restart(1).unwrap();
    assert!(!exists(&ensemble.connect().unwrap(), "/replaced"));
}

#[test]
fn member_restarts_after_its_membership_moved_to_a_dynamic_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = |id: i64| dir.path().join(format!("{id}.cfg"));
    let builder = TestEnsemble::builder().configure(|id, member| {
        let text = "tickTime=2000\n\
                    initLimit=10\n\
                    syncLimit=5\n\
                    admin.enableServer=false\n\
                    reconfigEnabled=true";
        std::fs::write(file(id), text).unwrap();
        member
            .config_file(file(id))
            .in_memory()
            .set("preAllocSize", 64)
    });
    let mut ensemble = builder.start().unwrap();

    eventually("zoo.cfg is rewritten", || {
        std::fs::read_to_string(file(1))
            .unwrap()
            .contains("dynamicConfigFile")
    });

    ensemble.restart(1).unwrap();
    create(&ensemble.member(1).unwrap().connect().unwrap(), "/after").unwrap();
}

#[test]
fn trailing_backslash_does_not_swallow_the_next_option() {
    let server = Server::builder()
        .config_text("misspelt=a\\")
        .tick_time(Duration::from_secs(1))
        .start()
        .unwrap();
    assert_eq!(
        server.connect().unwrap().session_timeout(),
        Duration::from_secs(20)
    );
    assert!(
        server
            .warnings()
            .iter()
            .any(|warning| warning.contains("misspelt")),
        "{:?}",
        server.warnings()
    );
}

#[test]
fn ensemble_continues_after_the_leaders_disk_fails() {
    let disks = [(); 3].map(|()| Arc::new(WatchedDisk::new(|_| {})));
    let builder =
        TestEnsemble::builder().configure(|id, member| member.disk(disks[id as usize - 1].clone()));
    let mut ensemble = builder.start().unwrap();
    let leader = ensemble.leader().unwrap();
    let client = ensemble.connect().unwrap();

    disks[leader as usize - 1].fail_log_call(1);
    // The followers alone may commit it.
    let _ = create(&client, "/either");
    eventually("the port closes", || {
        is_closed(ensemble.member(leader).unwrap())
    });

    assert_ne!(ensemble.leader().unwrap(), leader);
    create(&ensemble.connect().unwrap(), "/after").unwrap();

    ensemble.restart(leader).unwrap();
    assert!(exists(
        &ensemble.member(leader).unwrap().connect().unwrap(),
        "/after"
    ));
}

#[test]
fn membership_write_failure_halts_the_member() {
    let dir = tempfile::tempdir().unwrap();
    let builder = TestEnsemble::builder().configure(|id, member| {
        let file = dir.path().join(format!("{id}.cfg"));
        let text = "dataDir=/data\n\
                    tickTime=2000\n\
                    initLimit=10\n\
                    syncLimit=5\n\
                    admin.enableServer=false\n\
                    reconfigEnabled=true";
        std::fs::write(&file, text).unwrap();
        if id == 1 {
            // A directory blocks the temporary file of the first membership.
            std::fs::create_dir(dir.path().join("1.cfg.dynamic.next.tmp")).unwrap();
        }
        member.config_file(file).in_memory().set("preAllocSize", 64)
    });

    match builder.start() {
        Err(Error::Failed(failure)) => assert_eq!(failure.kind(), FailureKind::Membership),
        other => panic!("{other:?}"),
    }
}

#[test]
fn members_stop_and_rejoin_with_their_ports() {
    let mut ensemble = TestEnsemble::builder().observers(1).start().unwrap();
    let addresses = ensemble.connect_string();
    assert_eq!(ensemble.member(4).unwrap().role(), Some(Role::Observer));
    create(&ensemble.connect().unwrap(), "/kept").unwrap();

    let first = ensemble.leader().unwrap();
    ensemble.stop(first).unwrap();
    let second = ensemble.leader().unwrap();
    ensemble.kill(second).unwrap();
    assert!(matches!(
        ensemble.leader(),
        Err(Error::NoQuorum {
            running: 1,
            voters: 3,
            ..
        })
    ));
    assert!(matches!(ensemble.restart(5), Err(Error::NoSuchMember(5))));

    ensemble.restart(first).unwrap();
    ensemble.restart(second).unwrap();
    ensemble.leader().unwrap();
    assert!(
        ensemble
            .ids()
            .all(|id| exists(&ensemble.member(id).unwrap().connect().unwrap(), "/kept"))
    );
    assert_eq!(ensemble.connect_string(), addresses);
}

#[test]
fn expired_session_loses_its_ephemerals() {
    for voters in [1, 3] {
        let ensemble = TestEnsemble::start(voters).unwrap();
        let client = Client::connect(&ensemble.connect_string(), Options::default()).unwrap();
        client.create("/owned", "", CreateMode::Ephemeral).unwrap();
        ensemble.expire_session(client.session()).unwrap();
        assert!(!exists(&ensemble.connect().unwrap(), "/owned"));
        eventually("the client learns", || {
            matches!(client.ping(), Err(ClientError::SessionExpired { .. }))
        });
    }
}
