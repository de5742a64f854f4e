//! Judges whether the ensemble keeps its quorum while this server restarts.

use super::{Case, peers};
use crate::facts::members::{Members, Ports};
use crate::facts::{Fact, Role};
use crate::report::{Gap, Section, Status};
use oxkeeper_proto::election::PeerState;
use oxkeeper_types::ServerId;
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeSet;

pub(super) fn check(case: &Case, out: &mut Section) {
    let ensemble = case.config.ensemble.as_ref();
    let Some(ensemble) = ensemble.filter(|it| it.members.members().len() > 1) else {
        return check_sole_server(case, out);
    };

    let members = &case.facts.members;
    let voters = Vec::from_iter(ensemble.members.voters().map(|member| member.id));
    voters.iter().for_each(|id| report_role(members, *id, out));
    peers::check_lines(case, ensemble, out);
    name_unconfirmed(members, &voters, out);

    if let Some(path) = case
        .config
        .oracle_path
        .as_ref()
        .filter(|_| voters.len() == 2)
    {
        let name = format!("oraclePath {}", path.display());
        match &members.oracle {
            Fact::Observed(true) => out.ok(format!("{name} authorises this server to serve alone")),
            Fact::Unknown(why) => {
                out.warn(format!("{name}: {why}; this server cannot serve alone"))
            }
            _ => out.ok(format!(
                "{name} does not authorise this server to serve alone"
            )),
        }

        let has = |role| voters.iter().any(|id| members.role(*id) == role);
        if has(Role::Leader) && has(Role::Follower) {
            return out.warn(
                "the other server continues without this one only if its oracle authorises it",
            );
        }
    }

    let quorums = Quorums::of(&ensemble.members);
    let leaders = leaders(members, &voters);
    let role = |id| match members.role(id) {
        Role::Unknown if id == members.me && leaders.contains(&id) => Role::Leader,
        role => role,
    };
    match verdict(&quorums, members.me, role, leaders.len() <= 1) {
        (Status::Unknown, message) => out.unknown(Gap::Quorum, message),
        (status, message) => out.add(status, message),
    }
}

/// A copy of the configuration, or a package's new one, may have lost the membership.
fn check_sole_server(case: &Case, out: &mut Section) {
    let members = &case.facts.members;
    let vote = members.own().and_then(|ports| ports.vote());
    let running = vote.and_then(|vote| vote.membership.as_ref());
    let was_member = case.facts.data.as_ref().is_some_and(|data| data.has_epoch);

    let has_peers = match members.role(members.me) {
        Role::Follower | Role::Observer => Some(true),
        _ if running.is_some() => running.map(|running| running.members().len() > 1),
        Role::Leader if case.config.ensemble.is_none() => Some(true),
        Role::Standalone | Role::Stopped => Some(false),
        _ => (!was_member).then_some(false),
    };

    match has_peers {
        Some(true) => out.fail(
            "the running server belongs to an ensemble, but this configuration names no other \
             server, so both sides could accept different writes; restore the server lines or \
             dynamicConfigFile. To scale down to this server, stop the others first",
        ),
        Some(false) => {
            out.warn("this is the only server, so clients have no service while it restarts")
        }
        None => out.unknown(
            Gap::Quorum,
            "this configuration names no other server, but the data has been a member's, and the \
             running server does not report whether it still is one; restore the server lines, or \
             run the check while it serves",
        ),
    }
}

fn report_role(members: &Members, id: ServerId, out: &mut Section) {
    let marker = if id == members.me {
        " (this server)"
    } else {
        ""
    };
    let name = format!("server.{}{marker}", id.0);

    match members.role(id) {
        Role::Leader => out.ok(format!("{name}: leader")),
        Role::Follower => out.ok(format!("{name}: follower")),
        Role::Observer => out.warn(format!("{name}: observer")),
        Role::Standalone => out.warn(format!("{name}: standalone")),
        Role::NotServing => out.warn(format!("{name}: not serving")),
        Role::NotVoting => out.warn(format!("{name}: running, but not in a quorum")),
        Role::Stopped => out.warn(format!("{name}: stopped; its ports refuse connections")),
        Role::Unknown => {
            let why = members
                .all
                .get(&id)
                .and_then(|it| it.election.why_unknown());
            let why = why.unwrap_or("no connection to its election port");
            out.warn(format!("{name}: state unknown: {why}"))
        }
    }
}

/// ZooKeeper reports that it follows as soon as it has chosen a leader, and only its client port shows
/// whether it has caught up. The firewall of deploy.md hides that, and must not prevent a GO.
fn name_unconfirmed(members: &Members, voters: &[ServerId], out: &mut Section) {
    let is_unconfirmed = |(id, ports): &(ServerId, &Ports)| {
        let is_zookeeper = ports.vote().is_some_and(|vote| vote.oxkeeper.is_none());
        let follows = voters.contains(id) && members.role(*id) == Role::Follower;
        is_zookeeper && follows && ports.status().is_none()
    };

    for (ServerId(id), _) in members.others().filter(is_unconfirmed) {
        out.not_examined(
            &format!("whether server.{id} has caught up"),
            format!(
                "server.{id} follows, but its client port cannot be queried from here; on its host, \
                 confirm that srvr reports a mode before you stop this server"
            ),
        );
    }
}

/// The voters that lead, and those that others follow.
fn leaders(members: &Members, voters: &[ServerId]) -> BTreeSet<ServerId> {
    let leading = voters
        .iter()
        .copied()
        .filter(|id| members.role(*id) == Role::Leader);
    let votes = voters.iter().filter_map(|id| members.all.get(id)?.vote());
    let settled = votes.filter(|it| matches!(it.state, PeerState::Following | PeerState::Leading));
    leading.chain(settled.map(|vote| vote.leader)).collect()
}

fn verdict(
    quorums: &Quorums,
    me: ServerId,
    role: impl Fn(ServerId) -> Role,
    has_one_leader: bool,
) -> (Status, &'static str) {
    let votes = |id| id != me && matches!(role(id), Role::Leader | Role::Follower);
    let may_vote = |id| id != me && matches!(role(id), Role::NotServing | Role::Unknown);
    let has_quorum = quorums.contains_where(votes);

    if has_quorum && !has_one_leader {
        (
            Status::Unknown,
            "the servers do not agree on one leader; check their addresses, and try again",
        )
    } else if has_quorum && role(me) == Role::Leader {
        (
            Status::Warn,
            "the other servers form a quorum, but stopping the leader forces an election; restart \
             it last",
        )
    } else if has_quorum {
        (
            Status::Ok,
            "the other servers form a quorum without this one",
        )
    } else if role(me) == Role::Stopped || !quorums.is_voter(me) {
        (
            Status::Warn,
            "the other servers show no quorum, but this one is not voting, so restarting it costs \
             no vote",
        )
    } else if quorums.contains_where(|id| votes(id) || may_vote(id)) {
        (
            Status::Unknown,
            "too few of the other servers are known to vote, so stopping this one may cause an \
             outage; wait until all of them serve, and run the check where it reaches their \
             election ports",
        )
    } else {
        (
            Status::Fail,
            "the other servers show no quorum without this one; stopping it now risks an outage. \
             Start the missing voters",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::ensemble::{Ensemble, MemberRules};

    #[test]
    fn server_1_can_be_spared_only_if_the_others_hold_a_quorum() {
        use Role::{Follower, Leader, NotServing, NotVoting, Stopped, Unknown};
        let weighted = "group.1=1:2:3\nweight.1=5\nweight.2=1\nweight.3=1";

        for (groups, roles, expected) in [
            ("", [Follower, Leader, Follower], Status::Ok),
            ("", [Leader, Follower, Follower], Status::Warn),
            ("", [Follower, Leader, Stopped], Status::Fail),
            ("", [Follower, Leader, NotVoting], Status::Fail),
            ("", [Follower, Leader, NotServing], Status::Unknown),
            ("", [Leader, Leader, Leader], Status::Unknown),
            ("", [Unknown, Leader, Stopped], Status::Fail),
            ("", [Follower, Unknown, Unknown], Status::Unknown),
            ("", [Follower, Unknown, Stopped], Status::Fail),
            ("", [Stopped, Unknown, Unknown], Status::Warn),
            (weighted, [Follower, Leader, Follower], Status::Fail),
        ] {
            let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{groups}");
            let rules = MemberRules {
                multi_address: false,
            };
            let quorums = Quorums::of(&Ensemble::from_text(&text, rules).unwrap());
            let has_one_leader = roles.iter().filter(|role| **role == Leader).count() <= 1;

            let role = |id: ServerId| roles[id.0 as usize - 1];
            let (status, _) = verdict(&quorums, ServerId(1), role, has_one_leader);
            assert_eq!(status, expected, "{groups} {roles:?}");
        }
    }
}
