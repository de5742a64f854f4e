//! Signals that a JVM survives, the thread dump, and changes of the log level.

use crate::processes::*;
use libc::{SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM, SIGUSR2, SIGXFSZ};
use std::os::unix::process::CommandExt;
use std::path::Path;

/// Starts a server whose parent has blocked SIGQUIT and SIGTERM, and has given SIGINT and SIGHUP
/// this disposition. The test runner itself may ignore them.
pub(crate) fn start_with(config: &Path, disposition: libc::sighandler_t) -> Single {
    let mut command = server(&[config.to_str().unwrap()]);
    // SAFETY: these calls are safe in a signal handler, and `sigemptyset` initialises the set.
    unsafe {
        command.pre_exec(move || {
            libc::signal(SIGINT, disposition);
            libc::signal(SIGHUP, disposition);

            let mut blocked = std::mem::zeroed();
            libc::sigemptyset(&mut blocked);
            libc::sigaddset(&mut blocked, SIGQUIT);
            libc::sigaddset(&mut blocked, SIGTERM);
            libc::sigprocmask(libc::SIG_BLOCK, &blocked, std::ptr::null_mut());
            Ok(())
        });
    }
    Single::of(command)
}

#[test]
fn a_server_survives_the_signals_that_a_jvm_survives() {
    let scratch = Scratch::new("survives");
    let server = start_with(&scratch.config(""), libc::SIG_IGN);
    #[cfg(target_os = "linux")]
    {
        // SAFETY: the call takes only integers. `signal` sends only named signals.
        let result = unsafe { libc::kill(server.child.id() as i32, libc::SIGRTMAX() - 2) };
        assert_eq!(result, 0);
    }
    for number in [SIGHUP, SIGINT, SIGPIPE, SIGUSR2, SIGXFSZ, SIGQUIT] {
        signal(&server.child, number);
    }

    server.wait_for_log("End of the thread dump");
    let client = server.client();
    create(&client, "/a", "");
    let log = server.stop().join("\n");
    assert!(log.contains("signal 15: stopping"), "{log}");
}

#[test]
fn further_sigterms_do_not_cut_a_shutdown_short() {
    let (_scratch, mut server) = single("sigterms", "");
    server.wait_for_log("ZooKeeper audit is");
    eventually("the exit", || {
        signal(&server.child, SIGTERM);
        signal(&server.child, SIGTERM);
        !server.is_running()
    });
    assert_eq!(server.end().0.code(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn sigquit_logs_threads_queues_and_memory_at_any_level() {
    let scratch = Scratch::new("dump");
    let port = free_ports(1)[0];
    let lines = format!("clientPort={port}\nlog.level=error\nconsole.threshold=error");
    let mut command = server(&[scratch.config(&lines).to_str().unwrap()]);
    let mut child =
        oxkeeper_launcher::Process::spawn(&mut command, &scratch.0.join("log")).unwrap();
    child
        .wait_until_serving(([127, 0, 0, 1], port).into())
        .unwrap();

    // The port opens just before the metrics become available to a dump.
    eventually("a dump with metrics", || {
        signal(&child, SIGQUIT);
        child.log().contains("the metrics reference explains")
    });

    let log = child.log();
    for text in [
        "Full thread dump",
        "\"core\" tid=",
        "\"disk\" tid=",
        "outstanding_requests 0",
        "oxkeeper_memory_used_bytes{",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
    assert!(ask(port, "srvr").contains("Mode: standalone"));
}

#[test]
fn an_administrator_changes_the_log_level() {
    let port = free_ports(1)[0];
    let lines = format!(
        "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n\
         snapCount=2"
    );
    let (_scratch, server) = single("log-level", &lines);
    server.wait_for_log("Started AdminServer");
    let post = |query: &str, header: &str| {
        let request = format!(
            "POST /commands/log_level?{query} HTTP/1.1\r\nHost: localhost\r\n{header}\
             Connection: close\r\nContent-Length: 0\r\n\r\n"
        );
        ask(port, &request)[9..12].to_owned()
    };
    let admin = "Authorization: digest ops:secret\r\n";

    assert_eq!(post("level=error", ""), "401");
    for query in ["", "level=", "level=loud", "level=warn&level=info"] {
        assert_eq!(post(query, admin), "400", "{query}");
    }

    assert_eq!(post("level=debug", admin), "200");
    server.client().set("/", "a-value", -1).unwrap();
    server.wait_for_log("request: op=setData path=\"/\" session=0x");
    assert!(!server.child.log().contains("a-value"));

    let only_snapshots = "error,oxkeeper_server::persistence=info";
    assert_eq!(post(&format!("level={only_snapshots}"), admin), "200");
    server.wait_for_log(&format!("the log level is {only_snapshots}"));
    let client = server.client();
    eventually("a snapshot in the log", || {
        client.set("/", "", -1).unwrap();
        let log = server.child.log();
        log.split_once(only_snapshots)
            .is_some_and(|(_, later)| later.contains("wrote "))
    });

    let log = server.stop().join("\n");
    assert!(!log.contains("signal 15"), "{log}");
}
