//! Tests of the transaction size limit.

use super::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::client::SetAclRequest;
use oxkeeper_types::Perms;

const MAX: usize = 2000;

fn server() -> Server {
    let mut s = Server::with(Options {
        record_bytes_max: MAX,
        ..Options::default()
    });
    s.auth = (0..100)
        .map(|n| Id::new("digest", format!("user{n}:hash")))
        .collect();
    s
}

/// Expands to all identities of the connection.
fn auth_acl() -> Option<Vec<Acl>> {
    Some(vec![Acl::new(Perms::ALL, Id::new("auth", ""))])
}

fn length(prepared: &Prepared) -> usize {
    let mut bytes = Vec::new();
    prepared.entry.write(&mut bytes);
    bytes.len()
}

#[test]
fn oversized_expanded_acl_is_rejected() {
    let mut s = server();
    let create = |acl| move |w: &mut Writer| records::create_with_acl("/a", acl, 0).write(w);

    let refused = s.run(OpCode::Create, create(auth_acl()));
    assert_eq!(refused.refused, Some(ErrorCode::MarshallingError));
    assert!(!s.tree.contains("/a"));
    assert_eq!(
        s.run(OpCode::Create, create(Some(open_acl()))).refused,
        None
    );

    let set = s.run(OpCode::SetAcl, |w| {
        SetAclRequest {
            path: "/a".into(),
            acl: auth_acl(),
            version: -1,
        }
        .write(w);
    });
    assert_eq!(set.refused, Some(ErrorCode::MarshallingError));
    assert_eq!(s.stat("/a").aversion, 0);

    s.auth.truncate(3);
    let set = s.run(OpCode::SetAcl, |w| {
        SetAclRequest {
            path: "/a".into(),
            acl: auth_acl(),
            version: -1,
        }
        .write(w);
    });
    assert_eq!(set.refused, None);
}

#[test]
fn oversized_multi_is_rejected_as_a_whole() {
    let names: Vec<String> = (0..30).map(|n| format!("/{n:030}")).collect();
    let ops = |count: usize| -> Vec<MultiOp<'_>> {
        let make = |name| MultiOp::Create {
            op: OpCode::Create,
            request: create_request(name, 0),
        };
        names[..count].iter().map(|name| make(name)).collect()
    };

    let mut last_fitting = 0;
    for count in 1..=30 {
        let mut s = server();
        let done = s.run(OpCode::Multi, |w| write_multi(&ops(count), w));
        if done.refused.is_some() {
            assert_eq!(done.refused, Some(ErrorCode::MarshallingError));
            assert_eq!(done.entry.txn, Txn::Error { code: -5 });
            assert!(!s.tree.contains(&names[0]), "the multi had no effect");
            s.given(&names[0]);
            continue;
        }

        assert!(length(&done) <= MAX, "{} bytes", length(&done));
        last_fitting = length(&done);
    }

    let step = 90;
    assert!(
        last_fitting + step > MAX,
        "the largest accepted multi had only {last_fitting} bytes"
    );
}

#[test]
fn a_session_with_too_many_ephemerals_is_closed_without_their_list() {
    let mut s = server();
    for n in 0..100 {
        s.given_ephemeral(&format!("/ephemeral-{n:020}"));
    }
    assert_eq!(s.tree.ephemerals_count(), 100);

    let closed = s.run(OpCode::CloseSession, |_| {});
    assert_eq!(closed.entry.txn, Txn::CloseSession { paths: None });
    assert_eq!(
        closed.entry.digest, None,
        "a reader would misparse a digest as the path list"
    );
    assert_eq!(s.tree.ephemerals_count(), 0);

    s.given_ephemeral("/one");
    let closed = s.run(OpCode::CloseSession, |_| {});
    assert_eq!(
        closed.entry.txn,
        Txn::CloseSession {
            paths: Some(vec!["/one".into()])
        }
    );
    assert!(closed.entry.digest.is_some());
}

fn create_with_auth_entries(path: &str, count: usize) -> CreateRequest<'_> {
    let acl = (0..count)
        .map(|n| Acl::new(Perms::ALL, Id::new("auth", n.to_string())))
        .collect();
    CreateRequest {
        acl: Some(acl),
        ..create_request(path, CreateMode::PersistentSequential.flag())
    }
}

#[test]
fn auth_entries_are_authorised_and_bounded_before_they_are_expanded() {
    let mut s = Server::new();
    s.given("/closed");
    s.given_acl("/closed", Perms::READ);
    // A ZooKeeper follower forwards identities of any size. Expanded, this ACL would take 2.5 GB.
    s.auth = vec![Id::new("digest", format!("{}:hash", "u".repeat(500_000)))];
    for (path, code) in [
        ("/closed/a", ErrorCode::NoAuth),
        ("/a", ErrorCode::MarshallingError),
    ] {
        assert_eq!(
            s.run(OpCode::Create, |w| create_with_auth_entries(path, 5000)
                .write(w))
                .refused,
            Some(code)
        );
    }
}

#[test]
fn the_operations_of_a_multi_share_one_expansion_budget() {
    for (name_bytes, count, refused) in [
        (30_000, 2, None),
        (30_000, 3, Some(ErrorCode::MarshallingError)),
        (200, 2000, None),
    ] {
        let mut s = Server::new();
        s.auth = vec![Id::new(
            "digest",
            format!("{}:hash", "u".repeat(name_bytes)),
        )];
        let ops = vec![
            MultiOp::Create {
                op: OpCode::Create,
                request: create_with_auth_entries("/a", 1)
            };
            count
        ];

        assert_eq!(
            s.run(OpCode::Multi, |w| write_multi(&ops, w)).refused,
            refused,
            "{count} creates"
        );
    }
}

#[test]
fn a_failed_multi_also_fits_in_the_log() {
    let mut s = server();
    s.auth.truncate(2);
    let mut ops = vec![
        MultiOp::Create {
            op: OpCode::Create,
            request: create_with_auth_entries("/a", 1)
        };
        30
    ];
    ops.push(MultiOp::Check(CheckVersionRequest {
        path: "/missing".into(),
        version: -1,
    }));
    let done = s.run(OpCode::Multi, |w| write_multi(&ops, w));
    assert_eq!(done.refused, Some(ErrorCode::MarshallingError));
    assert!(length(&done) <= MAX);
}
