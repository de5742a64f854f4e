//! The effects of an ensemble's configuration keys.

use crate::processes::*;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{Acl, ClientError, CreateMode, ErrorCode, Id, Perms};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn connect(port: u16, options: Options) -> Result<Client, ClientError> {
    Client::connect(&format!("127.0.0.1:{port}"), options)
}

fn config_node(client: &Client) -> String {
    String::from_utf8(client.get("/zookeeper/config", false).unwrap().0.unwrap()).unwrap()
}

#[test]
fn an_unresolvable_member_name_counts_as_a_server_that_is_down() {
    let mut trio = Trio::new("names", |_, text, _| {
        let text = text.replace("=127.0.0.1:", "=localhost:");
        text.replace("server.3=localhost", "server.3=no-such-host.invalid")
    });
    trio.start_again(1);
    trio.start_again(2);
    let (leader, _) = trio.wait_for_leader(2);

    let client = trio.client(leader);
    create(&client, "/a", b"");
    let text = config_node(&client);

    let member = |id: usize, host: &str| {
        format!(
            "server.{id}={}:participant\n",
            trio.member(id).replace("127.0.0.1", host)
        )
    };
    let lines = [
        member(1, "localhost"),
        member(2, "localhost"),
        member(3, "no-such-host.invalid"),
    ];
    assert_eq!(text, format!("{}version=0", lines.concat()));
    trio.wait_for_log(
        leader,
        "Cannot open channel to 3 at election address no-such-host.invalid:",
    );
    trio.stop();
}

/// Puts the membership, with client addresses, in a dynamic configuration file.
fn with_dynamic_file(id: usize, text: &str, trio: &Trio) -> String {
    let file = trio.dir().join(format!("zoo{id}.cfg.dynamic"));
    let lines =
        (1..=3).map(|n| format!("server.{n}={};127.0.0.1:{}\n", trio.member(n), trio.port(n)));
    std::fs::write(&file, lines.collect::<String>()).unwrap();
    let moved = |line: &&str| !line.starts_with("server.") && !line.starts_with("clientPort");
    let rest: Vec<&str> = text.lines().filter(moved).collect();
    format!(
        "# ours\n{}\ndynamicConfigFile={}\n",
        rest.join("\n"),
        file.display()
    )
}

fn listed(trio: &Trio) -> String {
    let line = |id| {
        format!(
            "server.{id}={}:participant;127.0.0.1:{}\n",
            trio.member(id),
            trio.port(id)
        )
    };
    (1..=3).map(line).collect()
}

#[test]
fn a_dynamic_configuration_file_is_read_and_not_rewritten() {
    let mut trio = Trio::new("dynamic", |id, text, trio| {
        with_dynamic_file(id, &text, trio)
    });
    let before: Vec<String> = (1..=3)
        .map(|id| std::fs::read_to_string(trio.config(id)).unwrap())
        .collect();

    trio.start_all();
    let (leader, _) = trio.wait_for_leader(3);
    assert_eq!(
        config_node(&trio.client(leader)),
        format!("{}version=0", listed(&trio))
    );
    trio.stop();

    // As in ZooKeeper, nothing is rewritten without reconfigEnabled.
    let after: Vec<String> = (1..=3)
        .map(|id| std::fs::read_to_string(trio.config(id)).unwrap())
        .collect();
    assert_eq!(after, before);
}

#[test]
fn with_reconfig_enabled_the_membership_is_versioned_and_stored() {
    let mut trio = Trio::new("versions", |id, text, trio| {
        with_dynamic_file(id, &text, trio) + "reconfigEnabled=true\n"
    });
    let before: Vec<String> = (1..=3)
        .map(|id| std::fs::read_to_string(trio.config(id)).unwrap())
        .collect();

    trio.start_all();
    let (leader, _) = trio.wait_for_leader(3);
    let named = config_node(&trio.client(leader));
    let version = named
        .lines()
        .last()
        .unwrap()
        .strip_prefix("version=")
        .unwrap()
        .to_owned();
    assert!(
        version.ends_with("00000000") && version != "00000000",
        "an epoch's first zxid, got {version}"
    );

    for id in 1..=3 {
        let file = format!("{}.dynamic.{version}", trio.config(id).display());
        let pointer = format!("dynamicConfigFile={file}\n");
        let text = || std::fs::read_to_string(trio.config(id)).unwrap();
        eventually("zoo.cfg names the dynamic configuration file", || {
            text().ends_with(&pointer)
        });
        let (kept, _) = before[id - 1].split_once("dynamicConfigFile=").unwrap();
        assert_eq!(text(), format!("{kept}reconfigEnabled=true\n{pointer}"));
        assert_eq!(
            std::fs::read_to_string(&file).unwrap(),
            listed(&trio).trim_end()
        );
    }

    trio.stop();
    trio.start_all();
    let (leader, _) = trio.wait_for_leader(3);
    assert!(config_node(&trio.client(leader)).ends_with(&format!("version={version}")));
    trio.stop();
}

#[test]
fn a_member_with_several_addresses_is_reached_at_the_live_one() {
    let mut trio = Trio::start_edited("addresses", |id, text, _| {
        // The other members get 127.0.0.9, where nothing listens.
        let own = format!("server.{id}=");
        let lines = text
            .lines()
            .map(|line| match line.split_once("=127.0.0.1:") {
                Some((key, ports)) if key.starts_with("server.") && !line.starts_with(&own) => {
                    format!("{key}=127.0.0.9:{ports}|127.0.0.1:{ports}\n")
                }
                _ => format!("{line}\n"),
            });
        format!("{}multiAddress.enabled=true\n", lines.collect::<String>())
    });
    let (leader, followers) = trio.wait_for_leader(3);
    create(&trio.client(followers[0]), "/a", b"");

    let other = followers[1];
    let line = format!(
        "server.{other}={}|{}:participant",
        trio.member(other),
        trio.member(other).replace("0.0.1", "0.0.9")
    );
    assert!(config_node(&trio.client(leader)).contains(&line));
    trio.stop();
}

/// Replaces the address in each server line with `addresses` of its two ports.
fn with_addresses(text: &str, addresses: impl Fn(&str) -> String) -> String {
    let lines = text
        .lines()
        .map(|line| match line.split_once("=127.0.0.1:") {
            Some((key, ports)) if key.starts_with("server.") => {
                format!("{key}={}\n", addresses(ports))
            }
            _ => format!("{line}\n"),
        });
    format!("{}multiAddress.enabled=true\n", lines.collect::<String>())
}

#[test]
fn a_member_joins_although_one_of_its_addresses_cannot_be_bound() {
    let v6 = std::fs::read_to_string("/proc/net/if_inet6")
        .is_ok_and(|text| text.contains("00000001 01"));
    for host in ["127.0.0.1", "[::1]"]
        .into_iter()
        .filter(|host| v6 || *host != "[::1]")
    {
        let name = if host == "[::1]" {
            "unreachable-6"
        } else {
            "unreachable-4"
        };
        let mut trio = Trio::start_edited(name, |_, text, _| {
            with_addresses(&text, |ports| {
                format!("{host}:{ports}|unreachable.invalid:{ports}")
            })
        });
        let (leader, followers) = trio.wait_for_leader(3);
        create(&trio.client(followers[0]), "/a", b"");
        trio.wait_for_log(leader, "continuing with the other addresses");
        trio.stop();
    }
}

#[test]
fn a_server_listens_at_all_its_addresses_and_is_found_at_each() {
    // Each of the others knows a different address of server 3.
    let mut trio = Trio::start_edited("own-addresses", |id, text, trio| {
        let text = with_addresses(&text, |ports| {
            format!("127.0.0.1:{ports}|127.0.0.2:{ports}")
        });
        let first = trio.member(3);
        let second = trio.member(3).replace("0.0.1", "0.0.2");
        let known = if id == 1 {
            first.clone()
        } else {
            second.clone()
        };
        if id == 3 {
            text
        } else {
            text.replace(&format!("{first}|{second}"), &known)
        }
    });
    trio.wait_for_leader(3);

    for address in ["127.0.0.1", "127.0.0.2"] {
        let line = format!(
            "Election port: listening at {address}:{}",
            trio.peer_port(3, true)
        );
        trio.wait_for_log(3, &line);
    }
    trio.stop();
}

#[test]
fn a_hanging_address_does_not_delay_the_connection_to_the_leader() {
    let mut trio = Trio::new("swallowed", |id, text, _| {
        let own = format!("server.{id}=127.0.0.1:");
        let text = text.replace(&own, &format!("server.{id}=127.0.0.9:"));
        // The others get both addresses, the hanging one first.
        with_addresses(&text, |ports| {
            format!("127.0.0.1:{ports}|127.0.0.9:{ports}")
        })
    });
    let _swallowing: Vec<_> = (1..=3)
        .map(|id| oxkeeper_launcher::full_port(trio.peer_port(id, false)))
        .collect();
    trio.start_all();
    let (_, followers) = trio.wait_for_leader(3);
    create(&trio.client(followers[0]), "/a", b"");
    trio.stop();
}

#[test]
#[ignore = "needs IPv6"]
fn clients_are_served_at_an_ipv6_address_with_a_scope() {
    if !std::fs::read_to_string("/proc/net/if_inet6").is_ok_and(|text| text.contains("00000001 01"))
    {
        return oxkeeper_launcher::skip("IPv6: this machine has none");
    }
    let mut trio = Trio::start_edited("scope", |_, text, _| {
        text.replace("clientPortAddress=127.0.0.1\n", "") + "clientPortAddress=::1%lo\n"
    });
    eventually("all listen", || {
        (1..=3).all(|id| std::net::TcpStream::connect(("::1", trio.port(id))).is_ok())
    });
    trio.stop();
}

#[test]
fn an_occupied_client_port_fails_the_start_before_the_election() {
    let mut trio = Trio::new("taken-client-port", |_, text, _| text);
    let taken = TcpListener::bind(("127.0.0.1", trio.port(1))).unwrap();
    trio.start_again(1);
    assert_eq!(trio.wait(1).code(), Some(1));
    let said = trio.log(1);
    assert!(
        said.contains(&taken.local_addr().unwrap().port().to_string()) && !said.contains("LOOKING"),
        "{said}"
    );
}

#[test]
fn a_member_started_with_trust_empty_writes_a_snapshot() {
    let mut trio = Trio::start("trust-empty");
    let snapshots = |trio: &Trio, id: usize| {
        let files = std::fs::read_dir(trio.data(id).join("version-2")).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names
            .filter(|name| name.starts_with("snapshot."))
            .collect::<Vec<_>>()
    };

    trio.wait_for_leader(3);
    create(&trio.client(1), "/kept", b"");

    for id in 1..=3 {
        trio.kill(id);
        snapshots(&trio, id).iter().for_each(|name| {
            std::fs::remove_file(trio.data(id).join("version-2").join(name)).unwrap();
        });
    }

    let config = |trio: &Trio, id: usize| std::fs::read_to_string(trio.config(id)).unwrap();
    let before: Vec<String> = (1..=3).map(|id| config(&trio, id)).collect();
    for id in 1..=3 {
        std::fs::write(
            trio.config(id),
            config(&trio, id) + "snapshot.trust.empty=true\n",
        )
        .unwrap();
        trio.start_again(id);
    }
    trio.wait_for_leader(3);

    for id in 1..=3 {
        eventually("a snapshot of what the log holds", || {
            !snapshots(&trio, id).is_empty()
        });
    }

    // Removes the setting again, as its documentation requires.
    for id in 1..=3 {
        trio.kill(id);
        std::fs::write(trio.config(id), &before[id - 1]).unwrap();
        trio.start_again(id);
    }
    trio.wait_for_leader(3);
    assert!(trio.client(2).exists("/kept", false).unwrap().is_some());
    trio.stop();
}

#[test]
fn read_only_mode_serves_readers_without_a_quorum() {
    let mut trio = Trio::start_edited("read-only", |_, text, _| {
        text.replace("tickTime=2000", "tickTime=500") + "readonlymode.enabled=true\n"
    });
    let (leader, followers) = trio.wait_for_leader(3);

    create(&trio.client(leader), "/a", b"kept");
    let alone = followers[0];
    let reader = trio.client(alone);
    reader.sync("/").unwrap();
    drop(reader);

    trio.kill(leader);
    trio.kill(followers[1]);
    eventually("it serves read-only clients", || {
        trio.ask(alone, "isro") == "ro"
    });
    assert_eq!(trio.mode(alone).as_deref(), Some("read-only"));

    let reader = connect(
        trio.port(alone),
        Options {
            read_only: true,
            ..Options::default()
        },
    )
    .unwrap();
    assert_eq!(
        reader.get("/a", false).unwrap().0.as_deref(),
        Some(&b"kept"[..])
    );
    let refused = reader
        .create("/b", b"", CreateMode::Persistent)
        .unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::NotReadOnly));

    let shell = |words: &[&str]| {
        let mut shell = std::process::Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        let host = format!("127.0.0.1:{}", trio.port(alone));
        let output = shell
            .args(["cli", "-r", "-server", &host])
            .args(words)
            .output()
            .unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let printed = shell(&["get", "/a"]);
    assert!(
        printed.ends_with("state:ConnectedReadOnly type:None path:null zxid: -1\nkept\n"),
        "{printed}"
    );
    assert!(shell(&["create", "/b"]).ends_with("\nNot a read-only call: /b\n"));

    let timeout = Duration::from_millis(500);
    assert!(
        connect(
            trio.port(alone),
            Options {
                connect_timeout: timeout,
                ..Options::default()
            }
        )
        .is_err()
    );

    // With a quorum, all clients are served again.
    trio.start_again(leader);
    trio.wait_for_leader(2);
    create(&trio.client(alone), "/b", b"");
    trio.stop();
}

#[test]
fn a_read_only_server_rejoins_and_catches_up() {
    let mut trio = Trio::start_edited("read-only-return", |_, text, _| {
        text.replace("tickTime=2000", "tickTime=500") + "readonlymode.enabled=true\n"
    });
    let (leader, followers) = trio.wait_for_leader(3);
    let alone = followers[0];
    let other = followers[1];

    let client = trio.client(alone);
    create(&client, "/a", b"old");
    client.close().unwrap();
    let zxid = |id: usize| {
        trio.ask(id, "srvr")
            .lines()
            .find(|line| line.starts_with("Zxid: "))
            .map(str::to_owned)
    };
    eventually("all have everything", || {
        zxid(alone).is_some() && (1..=3).all(|id| zxid(id) == zxid(alone))
    });
    let before = zxid(alone);

    trio.kill(leader);
    trio.kill(other);
    eventually("it serves read-only clients", || {
        trio.ask(alone, "isro") == "ro"
    });

    let read_only = || Options {
        read_only: true,
        ..Options::default()
    };
    let mut reader = connect(trio.port(alone), read_only()).unwrap();
    assert_eq!(
        reader.get("/a", false).unwrap().0.as_deref(),
        Some(&b"old"[..])
    );
    let zxid = |id: usize| {
        trio.ask(id, "srvr")
            .lines()
            .find(|line| line.starts_with("Zxid: "))
            .map(str::to_owned)
    };
    assert_eq!(
        zxid(alone),
        before,
        "sessions that only read are no transactions"
    );

    // The others write while it is frozen.
    trio.signal(alone, 19);
    trio.start_again(leader);
    trio.start_again(other);
    let writer = connect(
        trio.port(leader),
        Options {
            connect_timeout: TIMEOUT,
            ..Options::default()
        },
    )
    .unwrap();
    writer.set("/a", b"new", -1).unwrap();
    create(&writer, "/b", b"");

    trio.signal(alone, 18);
    eventually("its reader sees what is new", || {
        match reader.get("/a", false) {
            Ok((data, _)) => data.as_deref() == Some(b"new"),
            Err(_) => {
                // A read-only session ends when its server rejoins the quorum.
                reader = connect(trio.port(alone), read_only()).unwrap();
                false
            }
        }
    });

    trio.wait_for_leader(3);
    let back = trio.client(alone);
    back.sync("/").unwrap();
    assert_eq!(
        tree(&back),
        tree(&writer),
        "nothing was lost on either side"
    );
    trio.stop();
}

#[test]
fn successive_leaders_reap_empty_containers_and_ttl_nodes() {
    let mut trio = Trio::start_edited("reaper", |_, text, _| {
        text + "znode.container.checkIntervalMs=200\nextendedTypesEnabled=true\n"
    });
    let (leader, followers) = trio.wait_for_leader(3);

    let check = |trio: &Trio, at: usize, then: usize| {
        let client = trio.client(at);
        client.create("/kept", b"", CreateMode::Container).unwrap();
        create(&client, "/kept/child", b"");
        client.create("/used", b"", CreateMode::Container).unwrap();
        create(&client, "/used/child", b"");
        client.delete("/used/child", -1).unwrap();
        let open = oxkeeper_types::acl::open_acl();
        let mode = CreateMode::PersistentWithTtl;
        client
            .create_ttl("/short", Some(b""), &open, mode, 300)
            .unwrap();
        client
            .create_ttl("/long", Some(b""), &open, mode, 3_600_000)
            .unwrap();

        let reader = trio.client(then);
        eventually("what is due is gone", || {
            reader.sync("/").unwrap();
            ["/used", "/short"]
                .iter()
                .all(|path| reader.exists(path, false).unwrap().is_none())
        });
        let left = tree(&reader);
        assert!(
            ["/kept", "/kept/child", "/long"]
                .iter()
                .all(|path| left.contains_key(*path)),
            "{left:?}"
        );

        ["/kept/child", "/kept", "/long"].iter().for_each(|path| {
            // The empty container may already have been reaped.
            let _ = client.delete(path, -1);
        });
    };

    check(&trio, followers[0], followers[1]);
    trio.kill(leader);
    let (second, others) = trio.wait_for_leader(2);
    check(&trio, others[0], second);
    trio.stop();
}

#[test]
fn a_dedicated_leader_serves_no_clients() {
    let mut trio = Trio::start_edited("leader-serves", |_, text, _| text + "leaderServes=no\n");
    eventually("two follow", || {
        (1..=3)
            .filter(|id| trio.mode(*id).as_deref() == Some("follower"))
            .count()
            == 2
    });

    let leader = (1..=3)
        .find(|id| trio.mode(*id).as_deref() != Some("follower"))
        .unwrap();
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    let client = trio.client(follower);
    create(&client, "/a", b"");

    let timeout = Duration::from_millis(500);
    assert!(
        connect(
            trio.port(leader),
            Options {
                connect_timeout: timeout,
                ..Options::default()
            }
        )
        .is_err()
    );
    trio.stop();
}

#[test]
fn a_permanently_occupied_peer_port_exits_with_status_14() {
    let mut trio = Trio::new("taken", |_, text, _| text + "electionPortBindRetry=1\n");
    let taken = TcpListener::bind(("127.0.0.1", trio.peer_port(1, true))).unwrap();
    trio.start_again(1);
    assert_eq!(trio.wait(1).code(), Some(14));
    let said = trio.log(1);
    assert!(
        said.contains(&format!(
            "cannot listen on the election port {}",
            taken.local_addr().unwrap()
        )),
        "{said}"
    );
}

#[test]
fn an_occupied_peer_port_is_retried() {
    let mut trio = Trio::new("taken-for-a-while", |_, text, _| {
        text + "electionPortBindRetry=0\n"
    });
    let taken = TcpListener::bind(("127.0.0.1", trio.peer_port(1, true))).unwrap();
    trio.start_all();
    trio.wait_for_leader(2);
    trio.wait_for_log(1, "trying again");
    assert!(
        TcpStream::connect(("127.0.0.1", trio.port(1))).is_err(),
        "clients are refused, not kept waiting"
    );
    drop(taken);
    trio.wait_for_leader(3);
    trio.stop();
}

#[test]
fn with_eager_acl_checks_a_refused_write_takes_no_zxid_on_any_member() {
    for (line, taken) in [("enableEagerACLCheck=true\n", 0), ("", 4)] {
        let mut trio = Trio::start_edited(&format!("eager{taken}"), |_, text, _| text + line);
        let (leader, _) = trio.wait_for_leader(3);

        let owner = trio.client(leader);
        owner.auth("digest", b"u:p").unwrap();
        let strangers: Vec<Client> = (1..=3).map(|id| trio.client(id)).collect();
        create(&owner, "/mine", b"");
        create(&owner, "/mine/child", b"");
        owner
            .set_acl("/mine", &[Acl::new(Perms::ALL, Id::new("auth", ""))], -1)
            .unwrap();

        let czxid = |path: &str| {
            create(&owner, path, b"");
            owner.exists(path, false).unwrap().unwrap().czxid.0
        };

        for (at, stranger) in strangers.iter().enumerate() {
            // Catches up with the owner's writes.
            stranger.sync("/").unwrap();
            let before = czxid(&format!("/before{at}"));
            let no_auth = |result: Result<(), ClientError>| {
                assert_eq!(
                    result.unwrap_err().code(),
                    Some(ErrorCode::NoAuth),
                    "{line}server {}",
                    at + 1
                );
            };

            no_auth(stranger.set("/mine", b"x", -1).map(drop));
            no_auth(
                stranger
                    .create("/mine/x", b"", CreateMode::Persistent)
                    .map(drop),
            );
            no_auth(stranger.delete("/mine/child", -1));
            no_auth(
                stranger
                    .set_acl("/mine", &oxkeeper_types::acl::open_acl(), -1)
                    .map(drop),
            );

            assert_eq!(
                czxid(&format!("/after{at}")) - before,
                1 + taken,
                "{line}server {}",
                at + 1
            );
        }

        trio.stop();
    }
}

#[test]
fn a_server_that_cannot_store_a_membership_stops_and_catches_up_after_a_restart() {
    let mut trio = Trio::start_edited("unstored", |_, text, _| {
        text + "reconfigEnabled=true\nskipACL=yes\n"
    });
    let (leader, followers) = trio.wait_for_leader(3);
    let victim = followers[0];

    // Unlike permissions, a directory in the way also stops root.
    let obstacle = format!("{}.dynamic.next", trio.config(victim).display());
    std::fs::create_dir(&obstacle).unwrap();

    let (_, stat) = trio
        .client(leader)
        .reconfig(None, Some("99"), None, -1)
        .unwrap();
    assert_eq!(trio.wait(victim).code(), Some(1));
    assert!(
        trio.log(victim)
            .contains(&format!("cannot store the new membership: {obstacle}"))
    );

    std::fs::remove_dir(&obstacle).unwrap();
    trio.start_again(victim);
    trio.wait_for_leader(3);
    let text = std::fs::read_to_string(trio.config(victim)).unwrap();
    assert!(
        text.ends_with(&format!(".dynamic.{:x}\n", stat.mzxid.0)),
        "{text}"
    );
    trio.stop();
}

#[test]
fn an_edited_latin1_configuration_replaces_the_membership_and_gets_an_absolute_pointer() {
    let lines = "reconfigEnabled=true\nskipACL=yes\nstandaloneEnabled=false\n";
    let mut trio = Trio::new("edited", |_, text, _| text + lines);
    let original = std::fs::read_to_string(trio.config(1)).unwrap();
    trio.start_all();
    trio.wait_for_leader(3);
    trio.client(1).reconfig(None, Some("99"), None, -1).unwrap();
    create(&trio.client(1), "/kept", b"");
    trio.stop();

    let comment = b"# J\xfcrgen\n";
    let alone = original.replace("server.2", "#").replace("server.3", "#");
    std::fs::write(trio.config(1), [comment, alone.as_bytes()].concat()).unwrap();
    let mut command = server(&["zoo1.cfg"]);
    command.current_dir(trio.dir());
    let single = Single::of(command);
    trio.wait_for_leader(1);
    let log = single.stop().join("\n");
    assert!(
        log.contains("lists servers [1], but the data directory recorded [1, 2, 3]"),
        "{log}"
    );
    assert!(std::fs::read(trio.config(1)).unwrap().starts_with(comment));

    // This start is from another directory.
    trio.start_again(1);
    trio.wait_for_leader(1);
    trio.client(1).get("/kept", false).unwrap();
    trio.stop();
}

#[test]
fn a_majority_elects_a_leader_although_the_best_candidate_cannot_be_followed() {
    let closed = free_ports(1)[0];
    let mut trio = Trio::new("unfollowable", |id, text, trio| match id {
        3 => text,
        _ => text.replace(
            &format!(":{}:", trio.peer_port(3, false)),
            &format!(":{closed}:"),
        ),
    });
    trio.start_again(1);
    trio.start_again(3);
    trio.wait_for_log(1, "MS, leader 3");
    trio.start_again(2);
    let (leader, _) = trio.wait_for_leader(3);
    create(&trio.client(leader), "/a", b"");
    trio.stop();
}
