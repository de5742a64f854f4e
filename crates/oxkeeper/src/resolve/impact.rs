//! What a decision would cost, given the state of the voters.

use super::survey::{State, Survey, Voter};
use oxkeeper_server::storage::recovery::resolve::Decision;
use oxkeeper_types::Zxid;

fn safer_step(zoo_cfg: &str) -> String {
    format!(
        "Start this server, and their leader repairs it. If it stays out, run `oxkeeper resolve \
         --discard {zoo_cfg}`. To roll the ensemble back instead, stop the other servers first"
    )
}

pub(crate) enum Impact {
    Harmless,
    PossibleLoss(String),
    /// Another voter is known to have more.
    Loss(String),
    Refused {
        cause: String,
        advice: String,
    },
}

pub(crate) fn assess(decision: Decision, survey: &Survey, zoo_cfg: &str) -> Impact {
    match decision {
        Decision::Keep(last) => of_keeping(last, survey, zoo_cfg),
        _ => of_discarding(survey),
    }
}

fn of_discarding(survey: &Survey) -> Impact {
    let is_serving = |voter: &Voter| voter.state == State::Serving;

    if survey.voters.get(&survey.me).is_some_and(is_serving) {
        Impact::Harmless
    } else if survey.voters.values().any(is_serving) {
        // A quorum that lost its disks serves too, with an empty tree.
        Impact::PossibleLoss(
            "the data of the serving members replaces this server's. If they have lost data that \
             this server still has, keep this server instead"
                .into(),
        )
    } else {
        Impact::PossibleLoss(
            "no quorum is known to be serving. Clients will no longer see any write that only \
             this server has"
                .into(),
        )
    }
}

fn of_keeping(
    last: Zxid,
    Survey {
        me,
        quorums,
        voters,
    }: &Survey,
    zoo_cfg: &str,
) -> Impact {
    let is_in = |id, state| voters.get(&id).is_some_and(|voter| voter.state == state);
    let others = || voters.iter().filter(|(id, _)| *id != me);
    let loss =
        format!("every write that is not in this server's history, which ends at zxid {last}");

    if is_in(*me, State::Serving) {
        let cause = "this server is serving with a quorum, so its history has already won".into();
        return Impact::Refused {
            cause,
            advice: "Use --discard on members that differ".into(),
        };
    }

    if others().any(|(_, voter)| voter.state == State::Serving) {
        let cause = format!("the other servers are serving, and would lose {loss}");
        return Impact::Refused {
            cause,
            advice: safer_step(zoo_cfg),
        };
    }

    if quorums.contains_where(|id| id != *me && is_in(id, State::Unknown)) {
        let cause = format!("the other servers may be serving, and would lose {loss}");
        return Impact::Refused {
            cause,
            advice: safer_step(zoo_cfg),
        };
    }

    match others()
        .filter_map(|(id, voter)| Some((voter.last?, id.0)))
        .max()
    {
        Some((theirs, id)) if theirs > last => Impact::Loss(format!(
            "server {id} has transactions up to zxid {theirs}, and would lose {loss}. If its data \
             is right, keep that server instead"
        )),
        _ => Impact::PossibleLoss(format!("the other servers would lose {loss}")),
    }
}
