//! The observable effects of tuning and diagnostic settings.

use crate::processes::*;
use std::time::{Duration, Instant};

fn start(name: &str, lines: &str) -> Trio {
    Trio::start_edited(name, |_, text, _| text + lines)
}

#[test]
fn skip_acl_admits_every_client() {
    let scratch = Scratch::new("skip-acl");
    for (setting, is_admitted) in [("skipACL=no", false), ("skipACL=yes", true)] {
        let server = Single::start(&scratch.config(setting));
        let client = server.client();
        let read_only =
            oxkeeper_client::Acl::new(oxkeeper_client::Perms::READ, oxkeeper_client::Id::anyone());
        client.set_acl("/", &[read_only], -1).unwrap();
        assert_eq!(client.set("/", b"", -1).is_ok(), is_admitted, "{setting}");
    }
}

#[test]
fn path_statistics_log_the_most_requested_paths() {
    let scratch = Scratch::new("path-stats");
    let keys = [
        "enabled=true",
        "slotDuration=1",
        "initialDelay=0",
        "delay=0",
        "sampleRate=1",
        "maxDepth=2",
        "topPathMax=1",
    ];
    let server =
        Single::start(&scratch.config(&keys.map(|key| format!("pathStats.{key}\n")).concat()));

    let client = server.client();
    for path in ["/a/b/c", "/a/b/d", "/rare"] {
        client.exists(path, false).unwrap();
    }
    client.set("/", b"", -1).unwrap();

    let expected = ["top Read paths:", " /a/b : 2", "top Write paths:", " / : 1"];
    let is_report = |lines: &[String]| {
        lines
            .iter()
            .zip(expected)
            .all(|(line, end)| line.ends_with(end))
    };
    eventually("the report", || server.said().windows(4).any(is_report));
}

#[test]
fn the_message_tracker_logs_the_last_packets_of_a_lost_peer() {
    let mut trio = start(
        "message-tracker",
        "messageTracker.Enabled=true\nmessageTracker.BufferSize=2\n",
    );
    let (leader, followers) = trio.wait_for_leader(3);
    trio.kill(leader);
    for text in ["last 2 packets sent to", "last 2 packets received from"] {
        eventually(text, || trio.log(followers[0]).contains(text));
    }
}

#[test]
fn commit_log_count_decides_between_diff_and_snapshot() {
    let mut trio = start(
        "commit-log-count",
        "commitLogCount=600\nsnapshotSizeFactor=-1\n",
    );
    let (leader, followers) = trio.wait_for_leader(3);
    let client = trio.client(leader);
    let snapshots = |trio: &Trio| {
        trio.ask(leader, "mntr")
            .lines()
            .find(|line| line.starts_with("zk_snap_count"))
            .unwrap()
            .to_owned()
    };

    for (writes, needs_snapshot) in [(550, false), (650, true)] {
        // With the other follower down, an acknowledged write is in this one's log.
        trio.kill(followers[1]);
        client.set("/", b"", -1).unwrap();
        trio.start_again(followers[1]);
        trio.wait_for_leader(3);

        trio.kill(followers[0]);
        let before = snapshots(&trio);
        let pending: Vec<_> = (0..writes)
            .map(|_| client.send(oxkeeper_client::call::set_data("/", None, -1)))
            .collect();
        assert!(
            pending
                .into_iter()
                .all(|write| write.unwrap().wait().is_ok())
        );

        trio.start_again(followers[0]);
        trio.wait_for_leader(3);
        assert_eq!(snapshots(&trio) != before, needs_snapshot);
    }
}

#[test]
fn retries_of_the_leader_connection_wait_for_the_configured_delay() {
    let closed = free_ports(1)[0];
    let mut trio = Trio::new("retry-delay", |id, text, trio| match id {
        3 => text,
        _ => {
            text.replace(
                &format!(":{}:", trio.peer_port(3, false)),
                &format!(":{closed}:"),
            ) + "leaderConnectDelayDuringRetryMs=2000\n"
        }
    });
    let began = Instant::now();
    [1, 3].into_iter().for_each(|id| trio.start_again(id));
    trio.wait_for_log(1, "try 2 of 5");
    // Only a lower bound, which a slow machine cannot break.
    assert!(began.elapsed() >= Duration::from_secs(2));
}

#[test]
fn an_observer_waits_before_it_reconnects() {
    let mut trio = Trio::start_edited("observer-delay", |_, text, trio| {
        text.replace(&trio.member(3), &(trio.member(3) + ":observer"))
            + "observer.reconnectDelayMs=2000000000\n"
    });
    eventually("the observer serves", || trio.mode(3).is_some());
    let leader = 2;
    let elections = |trio: &Trio| trio.log(3).matches("MS, leader").count();
    eventually("the first election", || elections(&trio) > 0);
    trio.kill(leader);
    trio.start_again(leader);
    eventually("the observer finds the new leader", || elections(&trio) > 1);

    // These writes take many more round trips than an observer needs to join.
    let client = trio.client(trio.wait_for_leader(2).0);
    for _ in 0..200 {
        client.set("/", b"", -1).unwrap();
    }
    assert_eq!(trio.mode(3), None);
}

#[test]
fn earlier_dynamic_files_are_kept() {
    let trio = start("dynamic-files", "reconfigEnabled=true\nskipACL=yes\n");
    let (leader, _) = trio.wait_for_leader(3);
    let client = trio.client(leader);
    for version in [(); 2].map(|()| {
        client
            .reconfig(None, Some("99"), None, -1)
            .unwrap()
            .1
            .mzxid
            .0
    }) {
        assert!(
            trio.dir()
                .join(format!("zoo{leader}.cfg.dynamic.{version:x}"))
                .exists()
        );
    }
}

/// The servers run in this process, because only their own process can read socket options.
#[cfg(target_os = "linux")]
mod sockets {
    use super::*;
    use socket2::{SockAddr, Socket};
    use std::os::fd::{AsRawFd, FromRawFd};

    /// Listeners, accepted sockets and outgoing sockets of a port.
    fn of_port(port: u16) -> [Vec<Socket>; 3] {
        let mut found = [const { Vec::new() }; 3];
        let entries: Vec<_> = std::fs::read_dir("/proc/self/fd")
            .unwrap()
            .flatten()
            .collect();
        for entry in entries {
            let fd = entry.file_name().to_str().unwrap().parse().unwrap();
            // SAFETY: fcntl accepts any number, and the duplicate that it returns has no other
            // owner.
            let socket = unsafe {
                match libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, 0) {
                    -1 => continue,
                    duplicate => Socket::from_raw_fd(duplicate),
                }
            };

            // The launcher reserves each port with a UDP socket.
            if socket.r#type().ok() != Some(socket2::Type::STREAM) {
                continue;
            }
            let is_port = |address: std::io::Result<SockAddr>| {
                Some(address.ok()?.as_socket()?.port() == port)
            };
            match (is_port(socket.local_addr()), is_port(socket.peer_addr())) {
                // A connection that has ended has no peer either.
                (Some(true), None) if socket.is_listener().unwrap() => found[0].push(socket),
                (Some(true), Some(_)) => found[1].push(socket),
                (_, Some(true)) => found[2].push(socket),
                _ => {}
            }
        }

        found
    }

    /// For a listener, Linux reports the backlog as `tcpi_sacked`.
    fn backlog(listener: &Socket) -> u32 {
        let mut info = [0u32; 8];
        let mut length = 32;
        // SAFETY: the kernel writes at most `length` bytes, the size of `info`.
        unsafe {
            libc::getsockopt(
                listener.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                info.as_mut_ptr().cast(),
                &mut length,
            )
        };
        info[7]
    }

    #[test]
    fn socket_settings_reach_the_sockets() {
        for on in [true, false] {
            let lines = format!(
                "clientPortListenBacklog=17\n\
                 quorumListenOnAllIPs={on}\n\
                 tcpKeepAlive={on}\n\
                 leader.nodelay={on}\n\
                 follower.nodelay={}\n",
                !on
            );

            let trio = Trio::new(&format!("sockets-{on}"), |_, text, _| text + &lines);
            let _servers = [1, 2].map(|id| {
                oxkeeper_server::Server::builder()
                    .config_file(trio.config(id))
                    .start()
                    .unwrap()
            });
            trio.wait_for_mode(1, "follower");

            assert_eq!(backlog(&of_port(trio.port(1))[0][0]), 17);
            let election = of_port(trio.peer_port(1, true));
            let quorum = of_port(trio.peer_port(2, false));
            for listener in [&election[0][0], &quorum[0][0]] {
                assert_eq!(
                    listener
                        .local_addr()
                        .unwrap()
                        .as_socket()
                        .unwrap()
                        .ip()
                        .is_unspecified(),
                    on
                );
            }
            assert!(
                election[1..]
                    .iter()
                    .all(|sockets| sockets.iter().any(|socket| socket.keepalive().unwrap()))
            );
            let no_delay =
                |sockets: &[Socket]| sockets.iter().any(|socket| socket.tcp_nodelay().unwrap());
            assert_eq!((no_delay(&quorum[1]), no_delay(&quorum[2])), (on, !on));
        }
    }
}

#[test]
fn the_null_provider_leaves_only_the_version_and_state_in_mntr() {
    let null = "metricsProvider.className=org.apache.zookeeper.metrics.impl.NullMetricsProvider\n";
    let names = |port| {
        let text = ask(port, "mntr");
        let mut names = Vec::from_iter(text.lines().filter_map(|line| line.split('\t').next()));
        names.sort_unstable();
        names.join(" ")
    };

    let (_scratch, server) = crate::processes::single("null-metrics", null);
    assert_eq!(names(server.port), "zk_server_state zk_version");

    let mut trio = Trio::new("null-metrics", |_, text, _| text + null);
    (1..=2).for_each(|id| trio.start_again(id));
    trio.wait_for_leader(2);
    (1..=2).for_each(|id| {
        assert_eq!(
            names(trio.port(id)),
            "zk_peer_state zk_server_state zk_version"
        )
    });
}
