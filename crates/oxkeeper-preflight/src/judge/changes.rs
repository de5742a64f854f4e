//! Names the release in use, and what clients would notice if Oxkeeper replaced it. See "What
//! changes when you migrate" in docs/reference/compatibility.md.

use super::Case;
use crate::facts::members::Program;
use crate::facts::{Fact, Role, Step};
use crate::release::Release;
use crate::report::{Gap, Report, Section};
use oxkeeper_backup::internal::Usage;
use oxkeeper_config::Configuration;

/// The oldest release from which a migration is supported.
const OLDEST_SUPPORTED: Release = Release(3, 5, 10);

pub(super) fn check_release(case: &Case, report: &mut Report) {
    let mut out = report.section("release");
    match case.release {
        Some(release) if release.is_unknown() => out.warn(format!(
            "ZooKeeper {release} is newer than the releases that this Oxkeeper knows ({}, {} and \
             {}), so the verdict may miss its changes; read its release notes, or upgrade Oxkeeper",
            Release::NEWEST_3_8,
            Release::NEWEST_3_9,
            Release::NEWEST
        )),
        _ if case.is_rollback => name_target(case, &mut out),
        _ => name_origin(case, &mut out),
    }

    if !case.is_rollback && !case.facts.runs_only_oxkeeper() {
        name_differences(case.config, &mut report.section("differences"));
    }
}

fn name_target(case: &Case, out: &mut Section) {
    const ADVICE: &str = "name the release that you return to with --to";
    let facts = case.facts;
    let current = Release::current();
    let is_hidden = |id: &&_| match facts.program(**id) {
        Some(program) => program == Program::ZooKeeper(None),
        None => facts.members.role(**id) != Role::Stopped,
    };

    match (facts.release(), facts.members.all.keys().find(is_hidden)) {
        (Fact::Declared(release), _) => out.ok(format!("the verdict is for ZooKeeper {release}")),
        (_, Some(id)) => out.unknown(
            Gap::Release,
            format!("server.{} may run any release of ZooKeeper; {ADVICE}", id.0),
        ),
        (Fact::Observed(release), None) => out.ok(format!(
            "the verdict is for ZooKeeper {release}, which runs in this ensemble; name another \
             release with --to"
        )),
        (Fact::Unknown(_), None) => out.not_examined(
            &format!("releases other than {current}"),
            format!("the verdict is for ZooKeeper {current}; {ADVICE}"),
        ),
    }
}

fn name_origin(case: &Case, out: &mut Section) {
    let facts = case.facts;
    let is_replaced = facts.step == Step::Start && case.is_migration && case.predecessor.may_run();

    match facts.release() {
        Fact::Unknown(why) if is_replaced => out.unknown(
            Gap::Release,
            format!(
                "this server does not report its release ({why}); run the check while it serves \
                 and where its client port can be reached, with --tls-cert if that needs a client \
                 certificate"
            ),
        ),
        Fact::Unknown(_) if facts.program(facts.members.me) == Some(Program::Oxkeeper) => {
            out.ok("Oxkeeper is running")
        }
        Fact::Unknown(_) if facts.runs_only_oxkeeper() => out.ok("Oxkeeper is running"),
        Fact::Unknown(_) => out.not_examined(
            Gap::Release.subject(),
            "no server reports its release at the configured client addresses; if you are \
             migrating, repeat this while ZooKeeper serves",
        ),
        Fact::Observed(release) | Fact::Declared(release) if release < OLDEST_SUPPORTED => out
            .warn(format!(
                "ZooKeeper {release} is running; upgrade it to {OLDEST_SUPPORTED} or later first. \
                 Oxkeeper accepts newer requests, such as create2, after which {release} may fail \
                 as a member and may not start again"
            )),
        Fact::Observed(release) | Fact::Declared(release) => out.ok(format!(
            "ZooKeeper {release} is running, and Oxkeeper behaves like {}",
            release.max(Release::current())
        )),
    }
}

/// The enabled features that docs/reference/differences.md lists.
fn name_differences(config: &Configuration, out: &mut Section) {
    let has_tls = config.client.secure_client_address.is_some()
        || config
            .ensemble
            .as_ref()
            .is_some_and(|ensemble| ensemble.tls);
    let differences = [
        (
            config.reconfig_enabled,
            "reconfigEnabled: a server that cannot store a new membership exits",
        ),
        (
            config.sessions.local_sessions,
            "localSessionsEnabled: local sessions can write under a leader that has them off",
        ),
        (
            config.client.read_only_mode,
            "readonlymode.enabled: sessions opened in read-only mode end when the quorum returns",
        ),
        (
            config.audit.file.is_some(),
            "audit.enable: the audit log drops entries instead of blocking requests",
        ),
        (
            has_tls,
            "TLS: clients and peers cannot use weak versions, cipher suites or keys",
        ),
        (
            config.security.jaas_file.is_some(),
            "SASL: a principal that matches no auth_to_local rule keeps its full name",
        ),
    ];

    for (_, message) in differences.iter().filter(|(is_enabled, _)| *is_enabled) {
        out.warn(message);
    }
}

/// These are warnings, because the data shows the ACLs but not which requests clients send.
pub(super) fn check_access(case: &Case, usage: &Usage, out: &mut Section) {
    let config = case.config;
    if config.tree.skip_acl {
        return;
    }

    let release = case.release;
    let checks_exists = match release {
        Some(release) => release.has_change(Release(3, 8, 4), Release(3, 9, 2)),
        None => case.facts.runs_only_oxkeeper(),
    };

    if let Some(path) = usage.unreadable_node.as_ref().filter(|_| !checks_exists) {
        let before = release.map_or("before 3.8.4 or 3.9.2".into(), |known| known.to_string());
        out.warn(format!(
            "on protected nodes such as {path}, exists fails with NoAuth and watches stay silent \
             without READ, unlike in ZooKeeper {before}; give READ to the clients that test for \
             or watch them"
        ));
    }

    let is_exposed = usage.is_root_open && config.incident_commands;
    if let Some(path) = usage.protected_node.as_ref().filter(|_| is_exposed) {
        let security = &config.security;
        let admits_all = !security.session_requires_sasl && security.enforced_schemes.is_none();
        let callers = if admits_all { "anonymous" } else { "all" };
        out.warn(format!(
            "nodes such as {path} are protected, but / is open, so {callers} clients can use \
             Oxkeeper's incident commands to list, end and block the sessions of others; restrict \
             the ACL of /, or set incidentCommands=false"
        ));
    }
}
