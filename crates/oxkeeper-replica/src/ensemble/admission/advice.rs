//! Tells the operator why a server has no leader, and which command would change that.

use super::lineage::{Relation, faces_standalone, may_join, rank, relation};
use super::verdict::{Evidence, Servers, Verdict};
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::internal::describe;
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::Participation::Abstainer;

fn list(servers: &Servers) -> String {
    let ids: Vec<_> = servers.iter().map(|id| id.0.to_string()).collect();
    format!(
        "{} {}",
        if ids.len() == 1 { "server" } else { "servers" },
        ids.join(", ")
    )
}

/// For a server that is not serving. `None` if it needs no decision.
pub(super) fn advise(
    me: ServerId,
    own: &MemberStatus,
    evidence: &Evidence,
    verdict: &Verdict,
    config: &str,
) -> Option<Advice> {
    let statuses = &evidence.statuses;
    let those = |test: &dyn Fn(&MemberStatus) -> bool| -> Servers {
        statuses
            .iter()
            .filter(|(id, status)| **id != me && test(status))
            .map(|(id, _)| *id)
            .collect()
    };
    let both = |id: &ServerId| {
        format!(
            "server {} has {}, and this server has {}",
            id.0,
            describe(statuses[id]),
            describe(own)
        )
    };
    let keep = |last: Zxid| format!("`oxkeeper resolve --keep {last} {config}`");
    let unchanged = "No data was changed. Check the data volumes and the server lines";
    let discard = format!(
        "To give up this server's data, run `oxkeeper resolve --discard {config}`, which keeps a \
         copy"
    );

    let working = those(&|status| status.is_serving && !may_join(own, status));
    let is_idle = verdict.part(me) == Abstainer;
    let forked = those(&|status| is_idle && relation(own, status) == Relation::Forked);
    if let Some(other) = working
        .first()
        .filter(|_| (evidence.is_quorum)(&working) || !forked.is_empty())
    {
        let keep = keep(own.last_logged);
        return Some(Advice::OtherHistory(format!(
            "{}. A quorum serves the other history, so this server stays out. {unchanged}. \
             {discard}. To serve it instead and lose the quorum's writes, stop the other servers, \
             run {keep} and start them again",
            both(other)
        )));
    }
    if !those(&|status| status.is_serving).is_empty() {
        return None;
    }
    let readable = statuses
        .iter()
        .filter(|(_, status)| status.last_logged != Zxid::NONE);
    let absent = readable
        .clone()
        .map(|(id, _)| id)
        .chain(evidence.opaque.keys())
        .copied()
        .collect();
    let absent = evidence.voters - &absent;
    // They give no advice themselves.
    let opaque: Servers = evidence
        .opaque
        .keys()
        .copied()
        .filter(|id| verdict.doubtful.contains(id))
        .collect();
    if !opaque.is_empty() && !absent.is_empty() {
        return Some(Advice::Waiting(format!(
            "{} went back to ZooKeeper and reached an epoch that this server does not know, so \
             the data there may be another ensemble's. Start {}. If that is not possible and the \
             data is right, run `oxkeeper resolve --discard {config}` here, which keeps a copy",
            list(&opaque),
            list(&absent)
        )));
    }
    let present = evidence.present();
    let voting = present
        .iter()
        .copied()
        .filter(|id| verdict.part(*id) != Abstainer)
        .collect();
    if !is_idle && ((evidence.is_quorum)(&voting) || !(evidence.is_quorum)(&present)) {
        return None;
    }
    // It has not restarted by itself.
    if let Some(best) = verdict.resumes {
        return Some(Advice::Waiting(format!(
            "server {} has the most data, but less than it had synced. Check its volumes. If the \
             rest is lost for good, run {} there",
            best.0,
            keep(statuses[&best].last_logged)
        )));
    }
    if let Some(other) = forked.iter().find(|other| statuses[other].is_chosen) {
        let both = both(other);
        return Some(Advice::Waiting(format!(
            "{both}. That server was kept, but so was another, or too few are running. Only one \
             history can win. {discard}"
        )));
    }
    if let Some(other) = forked.first() {
        return Some(Advice::OtherHistory(format!(
            "{}. The two have forked. {unchanged}, and start every voter. {discard}. To serve it \
             instead and lose the other history's writes, run {}",
            both(other),
            keep(own.last_logged)
        )));
    }
    if verdict.is_fork {
        let text = "the other servers hold histories that have forked. Their logs name the \
                    commands to choose one";
        return Some(Advice::Waiting(text.to_owned()));
    }
    let (best, status) = readable.max_by_key(|(_, status)| (!status.is_empty, rank(status)))?;
    let cause = match verdict.doubtful.len() {
        0 => "a server has run standalone".to_owned(),
        _ => format!(
            "the data of {} was lost or replaced",
            list(&verdict.doubtful)
        ),
    };
    let any_standalone = statuses
        .values()
        .any(|a| statuses.values().any(|b| faces_standalone(a, b)));
    ((!verdict.doubtful.is_empty() || any_standalone) && !absent.is_empty()).then(|| {
        Advice::Waiting(format!(
            "{cause}, and {} may hold more than the others. Start or repair what is missing. If \
             it is lost for good, run {} on server {}",
            list(&absent),
            keep(status.last_logged),
            best.0
        ))
    })
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Advice {
    OtherHistory(String),
    Waiting(String),
}
