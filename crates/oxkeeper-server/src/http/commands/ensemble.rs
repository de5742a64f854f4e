//! Commands about the ensemble: the leader, the voters, observers and the Zab phase.

use super::Fields;
use crate::http::response::Failure;
use crate::http::{App, Backend};
use crate::peer::address::PeerAddress;
use crate::peer::quorum::link::PeerLink;
use crate::util::lock::lock;
use axum::http::Uri;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::ServerId;
use oxkeeper_types::address::socket_text;
use oxkeeper_types::ensemble::{Ensemble, Member, MemberAddress, MemberRules};
use oxkeeper_zab::{Phase, Standing, ZabReport};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// `None` on a standalone server.
fn zab(app: &App) -> Result<Option<ZabReport>, Failure> {
    Ok(app
        .backend
        .reporter
        .core()
        .ok_or_else(Failure::not_serving)?
        .zab)
}

pub(crate) fn membership(app: &App) -> Option<Ensemble> {
    app.backend.info.ensemble.as_ref()?;
    let text = app.backend.reporter.members_text();
    Ensemble::from_text(
        &String::from_utf8_lossy(&text),
        MemberRules {
            multi_address: true,
        },
    )
    .ok()
}

pub(crate) fn leader(app: &App, _: &Uri) -> Fields {
    let Some((zab, ensemble)) = zab(app)?.zip(app.backend.info.ensemble.as_ref()) else {
        return Err(Failure::in_body("server is not initialized"));
    };

    let leader = zab.leader.ok_or_else(Failure::not_serving)?;
    let hosts: Vec<String> = ensemble
        .directory
        .get()
        .quorum_places(leader)
        .into_iter()
        .map(|endpoint| endpoint.host)
        .collect();
    Ok(json!({
        "is_leader": leader == zab.me,
        "leader_id": leader.0,
        "leader_ip": hosts.join("|"),
    }))
}

pub(crate) fn voting_view(app: &App, _: &Uri) -> Fields {
    let view = |member: &Member| {
        let addresses = |port: fn(&MemberAddress) -> u16| -> Value {
            member
                .addresses
                .iter()
                .map(|at| {
                    PeerAddress {
                        host: at.host.clone(),
                        port: port(at),
                    }
                    .to_string()
                })
                .collect()
        };
        let view = json!({
            "server_addresses": addresses(|at| at.quorum_port),
            "election_addresses": addresses(|at| at.election_port),
            "client_address": client_address(app, member).unwrap_or_default(),
            "learner_type": member.role.to_string(),
        });
        (member.id.0.to_string(), view)
    };

    let voters: Value = membership(app)
        .iter()
        .flat_map(Ensemble::voters)
        .map(view)
        .collect();
    Ok(json!({ "current_config": voters }))
}

/// For this server, falls back to `clientPort` if its member line has no client address.
fn client_address(app: &App, member: &Member) -> Option<String> {
    let is_me = app
        .backend
        .info
        .ensemble
        .as_ref()
        .is_some_and(|ensemble| ensemble.my_id == member.id);
    member
        .client
        .as_ref()
        .or(app.options.client_address.as_ref().filter(|_| is_me))
        .map(ToString::to_string)
}

pub(crate) fn zab_state(app: &App, _: &Uri) -> Fields {
    let Backend { reporter, info, .. } = &app.backend;
    let Some((zab, ensemble)) = zab(app)?.zip(info.ensemble.as_ref()) else {
        return Ok(json!({ "voting": false, "zabstate": "" }));
    };

    let phase = match zab.standing {
        Standing::Looking => "election",
        Standing::Leading(phase) | Standing::Following(phase) | Standing::Observing(phase) => {
            match phase {
                Phase::Discovery => "discovery",
                Phase::Synchronisation => "synchronization",
                Phase::Broadcast => "broadcast",
            }
        }
    };

    let directory = ensemble.directory.get();
    let zxid = reporter.status().zxid;
    Ok(json!({
        "myid": zab.me.0,
        "is_leader": matches!(zab.standing, Standing::Leading(_)),
        "quorum_address": addresses(&directory.own_places(false)),
        "election_address": addresses(&directory.own_places(true)),
        "client_address": membership(app)
            .and_then(|members| client_address(app, members.member(zab.me)?)),
        "voting": zab.voters.contains(&zab.me) && !zab.is_wounded,
        "last_zxid": zxid.to_string(),
        "zab_epoch": zxid.epoch().0,
        "zab_counter": zxid.counter(),
        "zabstate": phase,
    }))
}

/// The getters of ZooKeeper's `MultipleAddresses`. A server's own addresses all count as reachable.
fn addresses(endpoints: &[PeerAddress]) -> Value {
    let all: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
    let hosts: BTreeSet<_> = endpoints.iter().map(|endpoint| &endpoint.host).collect();
    let ports: BTreeSet<u16> = endpoints.iter().map(|endpoint| endpoint.port).collect();
    json!({
        "empty": all.is_empty(),
        "one": all.first(),
        "reachable_address": all.first(),
        "reachable_or_one": all.first(),
        "all_addresses": all,
        "all_reachable_addresses": all,
        "all_reachable_addresses_or_all": all,
        "all_host_strings": hosts,
        "all_ports": ports,
        "wildcard_addresses": ports.iter().map(|port| format!("0.0.0.0:{port}")).collect::<Value>(),
    })
}

fn observer_links(app: &App) -> Result<Vec<(ServerId, Arc<PeerLink>)>, Failure> {
    let Some((zab, peers)) = zab(app)?.zip(app.backend.peers.as_ref()) else {
        return Ok(Vec::new());
    };

    let links = lock(&peers.links);
    let observers = zab
        .learners
        .iter()
        .filter(|learner| learner.observer && learner.synced);
    Ok(observers
        .filter_map(|observer| Some((observer.server, links.get(&observer.link)?.clone())))
        .collect())
}

pub(crate) fn observers(app: &App, _: &Uri) -> Fields {
    let describe = |(server, link): &(ServerId, Arc<PeerLink>)| {
        let stats = &link.stats;
        let (batches, bytes) = link.queued();
        json!({
            "remote_socket_address": format!("/{}", socket_text(link.address)),
            "sid": server.0,
            "established": stats.established.0,
            "queued_packets": batches,
            "queued_packets_size": bytes,
            "packets_received": stats.received.load(Relaxed),
            "packets_sent": stats.sent.load(Relaxed),
            "requests": stats.requests.load(Relaxed),
            "last_zxid": stats.last_informed.load(Relaxed),
        })
    };

    let links = observer_links(app)?;
    Ok(json!({
        "synced_observers": links.len(),
        "observers": links.iter().map(describe).collect::<Value>(),
    }))
}

pub(crate) fn reset_observers(app: &App, _: &Uri) -> Fields {
    observer_links(app)?
        .iter()
        .for_each(|(_, link)| link.stats.reset());
    Ok(json!({}))
}
