//! A backup needs a member's or an administrator's credentials wherever the ensemble has any.

use super::*;
use oxkeeper_client::{Acl, Id, Perms};

fn ensemble(lines: impl Fn(&Path) -> String) -> Trio {
    let trio = Trio::start_edited("backup-credentials", |_, text, trio| {
        text + &lines(trio.dir())
    });
    trio.wait_for_leader(3);
    trio
}

fn back_up(trio: &Trio, options: &str) -> Ran {
    let archive = trio.dir().join("archive");
    let _ = fs::remove_dir_all(&archive);
    let ran = run(&format!("backup {options}"), &[&trio.config(1), &archive]);
    assert_eq!(archive.exists(), ran.code == 0, "{}", ran.err);
    ran
}

fn back_up_as(trio: &Trio, credentials: &str) -> Ran {
    let file = trio.dir().join("credentials");
    fs::write(&file, credentials).unwrap();
    back_up(trio, &format!("--auth-file {}", file.display()))
}

fn edit(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replace(from, to)).unwrap();
}

#[test]
fn quorum_tls_requires_a_members_certificate() {
    let stores = oxkeeper_launcher::store_lines("ssl.quorum.");
    let trio = ensemble(|_| format!("sslQuorum=true\n{stores}"));
    back_up(&trio, "").ok();
    edit(&trio.config(1), "sslQuorum=true", "sslQuorum=false");
    assert_refused(
        back_up(&trio, "--timeout 1s"),
        "a member's TLS and SASL credentials",
    );
}

#[test]
fn a_restricted_root_requires_its_administrator() {
    let trio = ensemble(|_| String::new());
    let client = trio.client(1);
    client.auth("digest", b"root:secret").unwrap();
    let acl = [
        Acl::new(Perms::ALL, Id::new("auth", "")),
        Acl::new(Perms::READ, Id::anyone()),
    ];
    let before = client.set_acl("/", &acl, -1).unwrap();
    assert_refused(back_up(&trio, ""), "the ACL of / is restricted");
    assert_refused(back_up(&trio, "--follow"), "the ACL of / is restricted");
    assert_refused(back_up_as(&trio, "root:wrong"), "NoAuth");
    assert_refused(back_up_as(&trio, "secret"), "expected one line");
    back_up_as(&trio, "\u{feff}root:secret\r\n").ok();
    back_up_as(&trio, " \nroot:secret  \n\t\n").ok();
    client.sync("/").unwrap();
    assert_eq!(client.get_acl("/").unwrap().1, before);
}

#[test]
fn a_root_without_an_administrator_names_the_super_user() {
    let trio = ensemble(|_| String::new());
    let acl = [Acl::new(Perms::READ, Id::anyone())];
    trio.client(1).set_acl("/", &acl, -1).unwrap();
    assert_refused(
        back_up(&trio, ""),
        "set DigestAuthenticationProvider.superDigest",
    );
}

#[test]
fn an_ensemble_with_a_super_user_requires_that_user() {
    let trio = ensemble(|_| {
        "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n".into()
    });
    assert_refused(back_up_as(&trio, "joe:test"), "has a super user");
    back_up_as(&trio, "super:test").ok();
}

/// Writes a JAAS file in which every section has the user `root`, and returns the line that selects
/// it.
fn jaas(dir: &Path, password: &str) -> String {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let options = format!("user_root=\"secret\" username=\"root\" password=\"{password}\"");
    let sections = ["Server", "Client", "QuorumServer", "QuorumLearner"];
    let file = dir.join("jaas.conf");
    fs::write(
        &file,
        sections
            .map(|name| format!("{name} {{ {module} {options}; }};\n"))
            .concat(),
    )
    .unwrap();
    format!("java.security.auth.login.config={}\n", file.display())
}

#[test]
fn quorum_sasl_requires_a_members_password() {
    let keys = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"]
        .map(|key| format!("quorum.auth.{key}=true\n"));
    let trio = ensemble(|dir| jaas(dir, "secret") + &keys.concat());
    back_up(&trio, "").ok();
    jaas(trio.dir(), "wrong");
    assert_refused(
        back_up(&trio, "--timeout 1s"),
        "a member's TLS and SASL credentials",
    );
}

#[test]
fn an_administrator_can_log_in_with_sasl() {
    let lines = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                 superUser=root\n";
    let trio = ensemble(|dir| jaas(dir, "secret") + lines);
    assert_refused(back_up(&trio, ""), "has a super user");
    back_up(
        &trio,
        &format!("--login {}", trio.dir().join("jaas.conf").display()),
    )
    .ok();
}

#[test]
fn mandatory_client_authentication_requires_an_accepted_identity() {
    let trio = ensemble(|_| "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n".into());
    assert_refused(back_up(&trio, ""), "the ensemble requires authentication");
    back_up_as(&trio, "joe:test").ok();

    let lines = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                 sessionRequireClientSASLAuth=true\n";
    let trio = ensemble(|dir| jaas(dir, "secret") + lines);
    let login = format!("--login {}", trio.dir().join("jaas.conf").display());
    assert_refused(
        back_up_as(&trio, "joe:test"),
        "the ensemble requires authentication",
    );
    back_up(&trio, &login).ok();
    jaas(trio.dir(), "wrong");
    assert_refused(
        back_up(&trio, &login),
        "the ensemble requires authentication",
    );
}
