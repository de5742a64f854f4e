//! Checks whether the ensemble keeps its quorum while this server restarts.

use super::peer_ports;
use crate::assessment::Step;
use crate::assessment::report::{Section, Status};
use crate::assessment::survey::{self, Survey};
use crate::members::{client_address, client_tls, is_voting, probe};
use oxkeeper_config::Configuration;
use oxkeeper_scripts::four_letter::Tls;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::Member;
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

/// Each voter's mode, as `srvr` reports it, or [`RUNNING`].
type Modes = BTreeMap<ServerId, io::Result<String>>;

/// The mode of a member whose client port is not where this configuration suggests.
const RUNNING: &str = "running";

pub(crate) fn check(config: &Configuration, settings: Option<&ServerSettings>, out: &mut Section) {
    let tls = settings.and_then(client_tls);
    let mut survey = Survey::take(config, &tls, Step::Start);
    let Some(ensemble) = config
        .ensemble
        .as_ref()
        .filter(|ensemble| ensemble.members.members().len() > 1)
    else {
        return check_sole_server(config, &survey, &tls, out);
    };

    let address = |member| client_address(config, ensemble, member, &tls);
    let mut modes = Modes::new();
    for member in ensemble.members.voters() {
        let status = survey.servers.remove(&member.id);
        let mode = status
            .expect("every member is surveyed")
            .map(|status| status.mode);
        let is_me = member.id == ensemble.my_id;
        modes.insert(member.id, report_mode(member, is_me, mode, out));
    }

    let serving = ensemble
        .members
        .voters()
        .filter(|member| modes[&member.id].as_deref().is_ok_and(is_voting));
    let serving: Vec<_> = serving
        .filter_map(|member| Some((member, address(member).ok()?)))
        .collect();
    peer_ports::check(&ensemble.members, &serving, out);

    let (status, message) = verdict(&Quorums::of(&ensemble.members), ensemble.my_id, &modes);
    if let Some(path) = config.oracle_path.clone().filter(|_| modes.len() == 2) {
        let name = format!("oraclePath {}", path.display());
        match oxkeeper_server::peer::oracle::read_oracle(&path) {
            Ok(true) => out.ok(format!("{name} authorises this server to serve alone")),
            Ok(false) => out.ok(format!(
                "{name} does not authorise this server to serve alone"
            )),
            Err(error) => out.warn(format!("{name}: {error}; this server cannot serve alone")),
        }

        let has = |wanted| {
            modes
                .values()
                .any(|mode| mode.as_deref().is_ok_and(|mode| mode == wanted))
        };
        if has("leader") && has("follower") {
            return out.warn(
                "the other server continues without this one only if its oracle authorises it",
            );
        }
    }

    out.add(status, message);
}

/// A copy of the configuration, or a package's new one, may have lost the membership.
fn check_sole_server(config: &Configuration, survey: &Survey, tls: &Tls, out: &mut Section) {
    let has_peers = match survey.own().map(|status| status.mode.as_str()) {
        Some("follower" | "observer") => true,
        Some("leader") => survey::address(config, survey.me, tls)
            .ok()
            .and_then(|address| peer_ports::membership(&address))
            .map_or(config.ensemble.is_none(), |running| {
                running.members().len() > 1
            }),
        _ => false,
    };

    if has_peers {
        out.fail(
            "the running server belongs to an ensemble, but this configuration names no other \
             server, so both sides could accept different writes; restore the server lines or \
             dynamicConfigFile. To scale down to this server, stop the others first",
        );
    } else {
        out.warn("this is the only server, so clients have no service while it restarts");
    }
}

fn report_mode(
    member: &Member,
    is_me: bool,
    mode: io::Result<String>,
    out: &mut Section,
) -> io::Result<String> {
    let marker = if is_me { " (this server)" } else { "" };
    let name = format!("server.{}{marker}", member.id.0);

    // The kernel accepts connections for a frozen server too.
    let is_running = |error: &io::Error| {
        error.kind() != ErrorKind::TimedOut
            && member
                .addresses
                .iter()
                .any(|address| probe(address).is_ok())
    };

    match &mode {
        Ok(mode) if is_voting(mode) => out.ok(format!("{name}: {mode}")),
        Ok(mode) => out.warn(format!("{name}: {mode}")),
        Err(error) if !is_me && is_running(error) => {
            out.not_examined(
                &format!("whether {name} votes"),
                format!(
                    "{name} is running, but cannot be queried ({error}); run `oxkeeper 4lw \
                     HOST:PORT srvr` against its client port"
                ),
            );
            return Ok(RUNNING.into());
        }
        Err(error) => out.warn(format!("{name}: {error}")),
    }
    mode
}

fn verdict(quorums: &Quorums, me: ServerId, modes: &Modes) -> (Status, &'static str) {
    let mode = |id| {
        modes
            .get(&id)
            .and_then(|mode| mode.as_deref().ok())
            .unwrap_or_default()
    };
    let leaders = modes.keys().filter(|id| mode(**id) == "leader").count();
    let has_quorum = quorums.contains_where(|id| id != me && is_voting(mode(id)));
    let is_stopped =
        matches!(modes.get(&me), Some(Err(error)) if error.kind() == ErrorKind::ConnectionRefused);

    let has_unqueried = modes.keys().any(|id| mode(*id) == RUNNING);
    let may_have_quorum =
        quorums.contains_where(|id| id != me && (is_voting(mode(id)) || mode(id) == RUNNING));
    let has_leader = leaders == 1 || (leaders == 0 && has_unqueried);

    if has_quorum && !has_leader {
        (
            Status::Fail,
            "the servers do not report exactly one leader; check their client addresses and try \
             again",
        )
    } else if has_quorum && mode(me) == "leader" {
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
    } else if may_have_quorum && has_leader && is_voting(mode(me)) {
        (
            Status::Warn,
            "enough other servers are running for a quorum; confirm that they vote before you stop \
             this one",
        )
    } else if is_stopped || !quorums.is_voter(me) {
        (
            Status::Warn,
            "the other servers show no quorum, but this one is not voting, so restarting it costs \
             no vote",
        )
    } else {
        (
            Status::Fail,
            "the other servers show no quorum without this one; stopping it now risks an outage. \
             Start the missing voters, or append `;PORT` to the lines of those with another \
             client port",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::ensemble::{Ensemble, MemberRules};

    #[test]
    fn server_1_can_be_spared_only_if_the_others_hold_a_quorum() {
        let weighted = "group.1=1:2:3\nweight.1=5\nweight.2=1\nweight.3=1";
        for (groups, states, expected) in [
            ("", "follower leader follower", Status::Ok),
            ("", "leader follower follower", Status::Warn),
            ("", "follower leader stopped", Status::Fail),
            ("", "follower leader read-only", Status::Fail),
            ("", "follower follower follower", Status::Fail),
            ("", "leader leader leader", Status::Fail),
            ("", "silent leader stopped", Status::Fail),
            ("", "follower running running", Status::Warn),
            ("", "follower running stopped", Status::Fail),
            ("", "read-only running running", Status::Fail),
            ("", "stopped stopped stopped", Status::Warn),
            (weighted, "follower leader follower", Status::Fail),
        ] {
            let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{groups}");
            let quorums = Quorums::of(
                &Ensemble::from_text(
                    &text,
                    MemberRules {
                        multi_address: false,
                    },
                )
                .unwrap(),
            );
            let modes = states.split(' ').map(|state| match state {
                "stopped" => Err(ErrorKind::ConnectionRefused.into()),
                "silent" => Err(ErrorKind::TimedOut.into()),
                mode => Ok(mode.to_owned()),
            });
            let modes = (1..).map(ServerId).zip(modes).collect();

            assert_eq!(
                verdict(&quorums, ServerId(1), &modes).0,
                expected,
                "{groups} {states}"
            );
        }
    }
}
