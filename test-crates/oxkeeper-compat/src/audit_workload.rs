//! A workload with every audited operation, both successful and failed, and the normalisation of
//! the audit log.
//!
//! The binary's tests include this file to compare against recorded ZooKeeper output without Java,
//! so it may use only the client library.

use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{Acl, ClientError, CreateMode, Id, MultiOp, OpCode, Perms, call};
use oxkeeper_proto::client::{
    CheckVersionRequest, CreateRequest, CreateTtlRequest, DeleteRequest, SetDataRequest,
};
use oxkeeper_types::acl::open_acl;

/// Apache ZooKeeper 3.9.6's audit log for [`run`], normalised by [`normalise`].
pub const RECORDED: &str = include_str!("../golden/audit-3.9.6.txt");

/// Runs the workload on a fresh server with `extendedTypesEnabled`. Returns the session IDs in
/// creation order.
pub fn run(server: &str) -> Vec<String> {
    let first = Client::connect(server, Options::default()).unwrap_or_else(|e| panic!("{e}"));
    let mut sessions = vec![first.session().to_string()];
    creates(&first);
    changes(&first);
    multis(&first);
    refused(first.reconfig(None, Some("1"), None, -1));
    // Reads are not audited.
    first.get("/", false).expect("the root is there");
    first.sync("/").expect("the server responds");
    first.close().expect("the server responds");

    let named = Client::connect(server, Options::default()).unwrap_or_else(|e| panic!("{e}"));
    sessions.push(named.session().to_string());
    named.auth("digest", b"alice:secret").expect("digest is on");
    named
        .create("/named", b"", CreateMode::Persistent)
        .expect("the create succeeds");
    named
        .create("/named/mine", b"", CreateMode::Ephemeral)
        .expect("the create succeeds");
    named.auth("digest", b"bob:secret").expect("digest is on");
    named.set("/named", b"1", -1).expect("the node exists");
    named.close().expect("the server responds");

    sessions
}

fn refused<T>(result: Result<T, ClientError>) {
    assert!(
        result.is_err_and(|e| e.code().is_some()),
        "the server must refuse this"
    );
}

fn creates(client: &Client) {
    use CreateMode::*;
    for mode in [
        Persistent,
        PersistentSequential,
        Ephemeral,
        EphemeralSequential,
        Container,
    ] {
        client
            .create(&format!("/{mode:?}"), b"", mode)
            .expect("the create succeeds");
    }
    for mode in [PersistentWithTtl, PersistentSequentialWithTtl] {
        client
            .create_ttl(&format!("/{mode:?}"), None, &open_acl(), mode, 3_600_000)
            .expect("the create succeeds");
    }
    client
        .call(call::create("/old", None, &open_acl(), Persistent))
        .expect("the create succeeds");

    refused(client.create("/Persistent", b"", Persistent));
    refused(client.create("/nowhere/x", b"", EphemeralSequential));
    refused(client.create_ttl(
        "/nowhere/x",
        None,
        &open_acl(),
        PersistentWithTtl,
        3_600_000,
    ));
}

fn changes(client: &Client) {
    client.set("/old", b"1", -1).expect("the node exists");
    refused(client.set("/old", b"2", 7));

    let some = Perms(Perms::READ.0 | Perms::ADMIN.0 | Perms::DELETE.0);
    let acl = [
        Acl::new(Perms::ALL, Id::new("ip", "127.0.0.1")),
        Acl::new(some, Id::new("world", "anyone")),
    ];
    client.set_acl("/old", &acl, -1).expect("the node exists");
    client
        .set_acl("/old", &acl[..1], -1)
        .expect("the node exists");
    refused(client.set_acl("/none", &acl, -1));

    client.delete("/old", -1).expect("the node exists");
    refused(client.delete("/old", -1));
}

fn multis(client: &Client) {
    let create = |path: &'static str, mode: CreateMode| MultiOp::Create {
        op: OpCode::Create,
        request: CreateRequest {
            path: path.into(),
            data: None,
            acl: Some(open_acl()),
            flags: mode.flag(),
        },
    };
    let ttl = MultiOp::CreateTtl(CreateTtlRequest {
        path: "/m/ttl".into(),
        data: None,
        acl: Some(open_acl()),
        flags: CreateMode::PersistentWithTtl.flag(),
        ttl_ms: 3_600_000,
    });
    let delete = |path: &'static str| {
        MultiOp::Delete(DeleteRequest {
            path: path.into(),
            version: -1,
        })
    };
    let set = MultiOp::SetData(SetDataRequest {
        path: "/m".into(),
        data: Some(b"x"),
        version: -1,
    });
    let check = MultiOp::Check(CheckVersionRequest {
        path: "/m".into(),
        version: 1,
    });

    let good = [
        create("/m", CreateMode::Persistent),
        create("/m/e", CreateMode::Ephemeral),
        create("/m/s", CreateMode::PersistentSequential),
        ttl,
        set,
        check,
        delete("/m/ttl"),
    ];
    let results = client.multi(&good).expect("the server responds");
    assert_eq!(call::multi_failure(&results), None);

    let results = client
        .multi(&[create("/x", CreateMode::Persistent), delete("/none")])
        .expect("the server responds");
    assert!(call::multi_failure(&results).is_some(), "{results:?}");
}

/// Removes timestamps, numbers the sessions and replaces the system user with `OS`. It also sorts a
/// client's identities and the deletions of a closed session, whose order is unspecified.
pub fn normalise(log: &str, sessions: &[String], os_user: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in log.lines() {
        let (time, rest) = line.split_at(line.len().min("2026-12-31 23:59:59,999 ".len()));
        let digits: String = time
            .chars()
            .map(|c| if c.is_ascii_digit() { '0' } else { c })
            .collect();
        assert_eq!(digits, "0000-00-00 00:00:00,000 ", "{line}");

        let mut line = rest.replace(&format!("user={os_user}\t"), "user=OS\t");
        for (at, session) in sessions.iter().enumerate() {
            line = line.replace(
                &format!("session={session}\t"),
                &format!("session={}\t", at + 1),
            );
        }
        lines.push(with_sorted_users(&line));
    }

    let ends = |line: &String| line.contains("ephemeralZNodeDeletionOnSessionCloseOrExpire");
    lines
        .chunk_by_mut(|a, b| ends(a) && ends(b))
        .for_each(<[String]>::sort);
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn with_sorted_users(line: &str) -> String {
    let fields = line
        .split('\t')
        .map(|field| match field.strip_prefix("user=") {
            None => field.to_string(),
            Some(users) => {
                let mut users: Vec<&str> = users.split(',').collect();
                users.sort_unstable();
                format!("user={}", users.join(","))
            }
        });
    fields.collect::<Vec<_>>().join("\t")
}
