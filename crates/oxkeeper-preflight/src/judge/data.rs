//! Judges whether the data opens, and is that of the running server.

use super::{Case, rollback};
use crate::facts::Predecessor;
use crate::facts::data::{Contents, Data};
use crate::facts::running::LogDir;
use crate::release::Release;
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_types::ensemble::Role;
use std::path::Path;

/// Older releases write no snapshot at their first start.
const FIRST_WITH_INITIAL_SNAPSHOT: Release = Release(3, 5, 3);

/// The sample configurations of ZooKeeper, Kafka and Debian keep their data in the first.
const TEMPORARY_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];

/// Returns the contents if they could be read.
pub(super) fn check<'a>(case: &Case<'a>, report: &mut Report) -> Option<&'a Contents> {
    let data = case.facts.data.as_ref()?;
    let out = &mut report.section("data");

    if let Some(dir) = data.missing_dir.as_ref().filter(|_| is_unmounted(case)) {
        let error = data.contents.as_ref().err();
        let if_lost = error.filter(|_| !case.predecessor.may_run());
        let if_lost = if_lost.map(|error| format!(". If it is lost, a start reports: {error}"));
        out.unknown(
            Gap::Data,
            format!(
                "{} does not exist here, although the server has data; mount all of its volumes, \
                 or set dataDir and dataLogDir to the absolute paths that it uses{}",
                dir.display(),
                if_lost.unwrap_or_default()
            ),
        );
        return None;
    }

    let host = case.facts.host.as_ref();
    let may_be_forbidden =
        case.is_other_user() && host.is_some_and(|host| !host.unwritable_dirs.is_empty());
    let is_clean = |contents: &Contents| contents.damage.is_none() && contents.repairs.is_empty();
    let contents = match choose_contents(case, data, out) {
        Ok(contents) if is_clean(contents) || !may_be_forbidden => contents,
        Err(error) if !may_be_forbidden => {
            out.fail(format!("{error} (`oxkeeper verify` reports on each file)"));
            return None;
        }
        _ => {
            let dir = data.snapshots.display();
            let advice = "run the check as the server's user";
            out.unknown(Gap::Data, format!("this user cannot load {dir}; {advice}"));
            return None;
        }
    };

    for repair in &contents.repairs {
        out.warn(format!("a start would log: {repair}"));
    }
    if is_running_servers(case, data, contents, out) {
        let (status, message) = rate(case, data, contents);
        out.add(status, message);
    }
    check_location(case, data, out);
    check_decision(case, data, out);

    if case.is_rollback {
        rollback::check_data(case, contents, report);
    }
    Some(contents)
}

/// Whether a directory may only be missing from the check's container.
pub(super) fn is_unmounted(case: &Case) -> bool {
    let facts = case.facts;
    let is_missing = facts
        .data
        .as_ref()
        .is_some_and(|it| it.missing_dir.is_some());
    let process = facts.running.process.known();
    let is_located = process.is_some_and(|process| process.logs.is_some() || process.has_same_file);
    let is_elsewhere = matches!(reported_logs(case), Some(LogDir::Other(_)));

    is_missing && case.predecessor != Predecessor::None && !is_located && !is_elsewhere
}

fn reported_logs<'a>(case: &Case<'a>) -> Option<&'a LogDir> {
    case.facts.running.conf.known().map(|conf| &conf.logs)
}

/// The logs are the whole history if the release in use has not needed a snapshot.
fn choose_contents<'a>(
    case: &Case,
    data: &'a Data,
    out: &mut Section,
) -> &'a Result<Contents, String> {
    let is_expected = match case.release {
        Some(release) => release < FIRST_WITH_INITIAL_SNAPSHOT,
        None => case.is_migration && case.predecessor.may_run(),
    };
    let Some(contents) = data.from_logs_alone.as_ref().filter(|_| is_expected) else {
        return &data.contents;
    };

    if !case.is_rollback {
        let release = case.release.map_or("3.4".into(), |it| it.to_string());
        let effect = if data.is_repairable {
            "would copy the leader's data before it votes"
        } else {
            "would not start"
        };
        out.add(
            Status::fail_if(!data.is_repairable),
            format!(
                "{} has no snapshot yet, which is normal for ZooKeeper {release}, but Oxkeeper \
                 {effect}; set snapshot.trust.empty=true for its first start",
                data.snapshots.display()
            ),
        );
    }
    contents
}

/// Returns false, and reports why, if the running server keeps its data elsewhere.
fn is_running_servers(case: &Case, data: &Data, contents: &Contents, out: &mut Section) -> bool {
    let process = case.facts.running.process.known();
    let open_logs = process.and_then(|process| process.logs.as_ref());
    let here = data.absolute_logs.display();

    let mut ensemble = case.config.ensemble.iter();
    let keeps_log = ensemble.all(|it| it.role == Role::Participant || it.sync_enabled);
    let zxid = case.facts.running_zxid().filter(|_| keeps_log);
    let ahead = zxid.filter(|zxid| contents.damage.is_none() && contents.is_behind(*zxid));

    let logs_to = |dir: &Path| {
        format!(
            "the running server logs to {}, not to {here}",
            dir.display()
        )
    };
    let evidence = match (open_logs, reported_logs(case), ahead) {
        (Some(LogDir::Other(dir)), ..) => logs_to(dir),
        (None, Some(LogDir::Other(dir)), _) if ahead.is_some() || data.missing_dir.is_some() => {
            logs_to(dir)
        }
        (_, _, Some(zxid)) => {
            let last = contents.last.max(oxkeeper_types::Zxid::ZERO);
            format!("the running server is at zxid {zxid}, but {here} ends at {last}")
        }
        (None, Some(LogDir::Other(dir)), _) => {
            let advice = "use its path, unless both are mounts of one directory";
            out.unknown(Gap::Data, format!("{}; {advice}", logs_to(dir)));
            return true;
        }
        (None, None, None) if case.predecessor.may_run() && keeps_log && zxid.is_none() => {
            let file = process.and_then(|it| it.file.as_ref().filter(|_| it.has_same_file));
            if file.is_none_or(|file| file.is_edited) {
                let advice = "run the check where its client port or its process can be reached";
                let problem = format!("nothing shows that the running server uses {here}");
                out.unknown(Gap::Data, format!("{problem}; {advice}"));
            }
            return true;
        }
        _ => return true,
    };

    if open_logs == Some(&LogDir::Configured) {
        out.fail(format!(
            "{evidence}; its log lags, so check its disk and try again"
        ));
        return false;
    }

    let remedy = match process.and_then(|process| process.working_dir.as_ref()) {
        Some(dir) if data.logs.is_relative() => format!(
            "make dataDir and dataLogDir absolute; that server resolves them in {}",
            dir.display()
        ),
        _ => "set dataDir and dataLogDir to the absolute paths that it uses".into(),
    };
    out.fail(format!("{evidence}, so data would be missing; {remedy}"));
    false
}

fn rate(case: &Case, data: &Data, contents: &Contents) -> (Status, String) {
    let is_rollback = case.is_rollback;
    let votes_with_others = case.config.ensemble.as_ref().is_some_and(|ensemble| {
        ensemble.role == Role::Participant && ensemble.members.voters().count() > 1
    });
    let is_marked = data.is_marked_degraded;
    let Contents { last, nodes, .. } = contents;

    let (status, text) = if is_rollback && (contents.damage.is_some() || is_marked) {
        (
            Status::Fail,
            "has lost data, and ZooKeeper could vote with what is left. Run Oxkeeper until the \
             other servers have repaired it"
                .into(),
        )
    } else if let Some(damage) = &contents.damage {
        (
            Status::Fail,
            format!(
                "is damaged ({damage}): the server could not vote until the others repair it. \
                 Start it while they serve; `oxkeeper verify` reports on each file"
            ),
        )
    } else if let Some(zxid) = contents.digest_mismatch {
        (
            Status::Fail,
            format!(
                "does not match its digests from zxid {zxid} on, so writes may be missing. \
                 Compare the servers with `oxkeeper hash`, and see \"Digest mismatches\" in the \
                 restore guide"
            ),
        )
    } else if last.0 <= 0 && votes_with_others && is_rollback {
        (
            Status::Fail,
            "holds no transactions, and ZooKeeper could elect a leader that lacks writes. Run \
             Oxkeeper until this server has caught up; in a new ensemble, connect a client"
                .into(),
        )
    } else if last.0 <= 0 {
        (
            Status::Warn,
            "holds no transactions; check dataDir unless this server is new".into(),
        )
    } else {
        (
            Status::Ok,
            format!("opens with {nodes} nodes at zxid {last}"),
        )
    };
    (status, format!("{} {text}", data.snapshots.display()))
}

fn check_location(case: &Case, data: &Data, out: &mut Section) {
    let is_temporary = |dir: &&Path| TEMPORARY_DIRS.iter().any(|top| dir.starts_with(top));
    let mut dirs = [data.snapshots.as_path(), &data.logs].into_iter();

    if let Some(dir) = dirs.find(is_temporary).filter(|_| !case.is_rollback) {
        out.warn(format!(
            "{} is in a temporary directory, which Oxkeeper's systemd unit cannot see; move the \
             data first if you use that unit",
            dir.display()
        ));
    }
}

fn check_decision(case: &Case, data: &Data, out: &mut Section) {
    match &data.pending_decision {
        Ok(Some(pending)) if case.is_rollback => {
            out.fail(format!("{pending}. Only Oxkeeper can apply it"))
        }
        Ok(Some(pending)) => out.fail(format!("{pending}. To apply it, start the server anyway")),
        Ok(None) => {}
        Err(error) => out.fail(error),
    }
}
