//! Queries the voters for their state and their data.
//!
//! Every server responds to `srvr`, but reports its data there only while it serves. The `status`
//! query adds the rest if the ACL of `/` allows it.

use oxkeeper_cli::internal::{StatusRow, member_rows};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_preflight::members::{ClientAddress, client_address, client_tls, is_voting, probe};
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_types::ensemble::Member;
use oxkeeper_types::internal::Srvr;
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeMap;
use std::{fmt, io};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Serving,
    NotServing,
    /// Only its election port responds.
    Unknown,
    Unreachable,
}

pub(crate) struct Voter {
    pub state: State,
    pub last: Option<Zxid>,
    /// What it holds, or why that is unknown.
    pub detail: String,
}

pub(crate) struct Survey {
    pub me: ServerId,
    pub quorums: Quorums,
    pub voters: BTreeMap<ServerId, Voter>,
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, voter) in &self.voters {
            let state = match voter.state {
                State::Serving => "serving",
                State::NotServing => "not serving",
                State::Unknown => "running",
                State::Unreachable if *id == self.me => continue,
                State::Unreachable => "unreachable",
            };
            let marker = if *id == self.me { " (this server)" } else { "" };

            // Another server must not control the terminal.
            let detail = voter.detail.replace(char::is_control, " ");
            writeln!(f, "server {}{marker} is {state}: {detail}", id.0)?;
        }
        Ok(())
    }
}

pub(crate) fn query(config: &Configuration, ensemble: &EnsembleConfig) -> Survey {
    let tls = ServerSettings::from_configuration(config, 0)
        .ok()
        .as_ref()
        .and_then(client_tls);
    let address = |member| client_address(config, ensemble, member, &tls);

    let mut voters: BTreeMap<_, _> = std::thread::scope(|scope| {
        let spawn = |member| scope.spawn(move || query_srvr(member, address(member)));
        let queries: Vec<_> = ensemble
            .members
            .voters()
            .map(|member| (member.id, spawn(member)))
            .collect();
        queries
            .into_iter()
            .map(|(id, query)| (id, query.join().expect("a query does not panic")))
            .collect()
    });

    let waiting = ensemble
        .members
        .voters()
        .filter(|member| voters[&member.id].state == State::NotServing);
    let rows = waiting
        .filter_map(|member| address(member).ok())
        .find_map(|address| query_status(&address));
    for (id, voter) in rows.iter().flatten().filter_map(from_row) {
        voters.entry(id).and_modify(|known| {
            if known.state != State::Serving {
                *known = voter;
            }
        });
    }

    Survey {
        me: ensemble.my_id,
        quorums: Quorums::of(&ensemble.members),
        voters,
    }
}

fn query_srvr(member: &Member, address: io::Result<ClientAddress>) -> Voter {
    address
        .and_then(|address| from_srvr(&address.srvr()?))
        .unwrap_or_else(|error| {
            let is_running = member
                .addresses
                .iter()
                .any(|address| probe(address).is_ok());
            let state = if is_running {
                State::Unknown
            } else {
                State::Unreachable
            };

            Voter {
                state,
                last: None,
                detail: error.to_string(),
            }
        })
}

fn from_srvr(response: &str) -> io::Result<Voter> {
    let srvr = Srvr(response);

    match [srvr.mode(), srvr.field("Zxid"), srvr.field("Node count")] {
        [Some(mode), Some(zxid), Some(nodes)] => {
            Ok(in_mode(mode, zxid, format!("{nodes} nodes, zxid {zxid}")))
        }
        _ if srvr.is_not_serving() => {
            let detail = "run `oxkeeper verify` there to see its data".to_owned();
            Ok(Voter {
                state: State::NotServing,
                last: None,
                detail,
            })
        }
        _ => Err(io::Error::other(
            "its client port does not respond to `srvr`",
        )),
    }
}

fn query_status(address: &ClientAddress) -> Option<Vec<StatusRow>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    runtime.block_on(member_rows(address.builder(), &address.connect_string()))
}

fn from_row(row: &StatusRow) -> Option<(ServerId, Voter)> {
    let id = ServerId(*row.server.get()?);
    let zxid = row.zxid.get()?;
    let detail = row
        .history
        .get()
        .map_or_else(|| format!("zxid {zxid}"), String::clone);

    Some((id, in_mode(row.mode.get()?, zxid, detail)))
}

fn in_mode(mode: &str, zxid: &str, detail: String) -> Voter {
    let state = if is_voting(mode) {
        State::Serving
    } else {
        State::NotServing
    };
    Voter {
        state,
        last: super::zxid(zxid).ok(),
        detail,
    }
}
