//! The status of every member, and this server's disks, certificates and counters. The browser
//! derives rates from them.

use super::members::Responses;
use super::{Console, Result, unavailable};
use crate::admin::four_letter::size;
use crate::admin::text::mode_name;
use crate::http::{App, Backend};
use crate::observability::metrics::histogram::{BOUNDS, HistogramView};
use crate::peer::address::PeerAddress;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use oxkeeper_incident::time::parse_hex;
use oxkeeper_types::internal::Srvr;
use oxkeeper_types::release::product;
use oxkeeper_types::{OpCode, ServerId, Zxid};
use oxkeeper_zab::{Phase, Standing, ZabReport};
use serde_json::{Value, json};
use std::path::Path;

pub(super) async fn status(console: &Console) -> Result {
    let queries = &console.members;
    // At the same time, so that the zxids are comparable.
    let (own, srvr, dirs, consoles) = tokio::join!(
        console.on_worker(own_status),
        queries.srvr.responses(console),
        queries.dirs.responses(console),
        queries.console.responses(console)
    );
    console
        .on_worker(move |app| report(app, own, [&srvr, &dirs, &consoles]))
        .await
}

fn report(app: &App, own: Value, [srvr, dirs, consoles]: [&Responses; 3]) -> Result {
    let Backend { reporter, info, .. } = &app.backend;
    let zab = reporter
        .core()
        .ok_or_else(|| unavailable("the server is shutting down or stalled"))?
        .zab;

    let mut members = vec![own];
    if let Some((zab, ensemble)) = zab.as_ref().zip(info.ensemble.as_ref()) {
        members[0]["voter"] = zab.voters.contains(&zab.me).into();
        for (id, addresses) in ensemble
            .directory
            .get()
            .members
            .iter()
            .filter(|(id, _)| **id != zab.me)
        {
            let text = |responses: &Responses| {
                responses
                    .get(id)
                    .and_then(|response| response.text.as_ref().ok().cloned())
            };
            let client_address = app
                .backend
                .incidents
                .client_address(*id)
                .map(|(endpoint, _)| endpoint.to_string());
            let mut member = other_status(*id, zab, srvr);
            member["address"] = client_address
                .unwrap_or_else(|| addresses[0].host.clone())
                .into();
            member["diskBytes"] = text(dirs).and_then(|dirs| disk_bytes(&dirs)).into();
            member["console"] = text(consoles).filter(|url| !url.is_empty()).into();
            members.push(member);
        }
        add_lag(app, zab, &mut members);
    }
    members.sort_by_key(|member| member["id"].as_i64());

    let (sessions, ephemerals, data_bytes, digest_mismatches) = {
        let tree = &reporter.serving.handover.read().tree;
        (
            tree.sessions().len(),
            tree.ephemerals_count(),
            tree.approximate_data_size(),
            tree.digest_mismatches(),
        )
    };
    let watches = reporter.watches().count();
    let metrics = &reporter.metrics;
    let ops = OpCode::ALL.iter().filter(|op| **op != OpCode::Ping);
    let requests = HistogramView::of(
        ops.flat_map(|op| metrics.io.iter().map(|io| io.requests.duration.of(*op))),
    );

    Ok(json!({
        "me": app.backend.incidents.own_id(),
        "time": Clock::wall().0,
        "uptime": (reporter.serving.clock.monotonic() - reporter.serving.started).0,
        "members": members,
        "sessions": sessions,
        "ephemerals": ephemerals,
        "dataBytes": data_bytes,
        "watches": watches,
        "degraded": zab.is_some_and(|zab| zab.is_wounded),
        "damagedFiles": metrics.damaged_files(),
        "digestMismatches": digest_mismatches,
        "disks": directories(app).filter_map(disk).collect::<Value>(),
        "certificates": certificates(app),
        "latency": {
            "bounds": BOUNDS,
            "requests": requests.buckets,
            "fsync": HistogramView::of([&metrics.disk.fsync]).buckets,
        },
    }))
}

fn own_status(app: &App) -> Value {
    let Backend { reporter, info, .. } = &app.backend;
    let status = reporter.status();
    let host = info
        .ensemble
        .as_ref()
        .map(|ensemble| ensemble.directory.get().own[0].host.clone());
    let host = host
        .or(app
            .options
            .client_address
            .as_ref()
            .map(|address| address.host().to_owned()))
        .unwrap_or_default();

    let address = match app.backend.incidents.own_port() {
        Some((port, _)) => PeerAddress { host, port }.to_string(),
        None => host,
    };

    json!({
        "id": app.backend.incidents.own_id(),
        "address": address,
        "voter": true,
        "role": mode_name(status.mode),
        "version": product(&info.version),
        "zxid": status.zxid.to_string(),
        "connections": status.connections,
        "received": status.packets_received,
        "nodes": status.nodes,
        "at": reporter.serving.clock.monotonic().0,
        "diskBytes": directories(app).map(size).sum::<u64>(),
    })
}

fn other_status(id: ServerId, zab: &ZabReport, srvr: &Responses) -> Value {
    let response = srvr.get(&id);
    let known = role_in_consensus(zab, id);
    let own_connections = response
        .is_some_and(|response| response.is_four_letter_word)
        .into();
    let mut member = match response.map(|response| &response.text) {
        // A leader with `leaderServes=no` responds like a server in an election.
        Some(Ok(text)) => parse_srvr(text, own_connections)
            .unwrap_or_else(|| json!({ "role": known.unwrap_or("looking") })),
        Some(Err(error)) => {
            json!({ "role": known.unwrap_or("unreachable"), "error": error.to_string() })
        }
        None => {
            let should_be_connected = zab.is_established_leader() && zab.voters.contains(&id);
            let fallback = if should_be_connected {
                "unreachable"
            } else {
                "unknown"
            };
            json!({ "role": known.unwrap_or(fallback) })
        }
    };

    member["id"] = id.0.into();
    member["voter"] = zab.voters.contains(&id).into();
    member["at"] = response.map(|response| response.at).into();
    member
}

/// What this server's own quorum connections show of another member.
fn role_in_consensus(zab: &ZabReport, id: ServerId) -> Option<&'static str> {
    let follows = matches!(
        zab.standing,
        Standing::Following(Phase::Broadcast) | Standing::Observing(Phase::Broadcast)
    );
    if follows && zab.leader == Some(id) {
        return Some("leader");
    }

    let learner = zab.learners.iter().find(|learner| learner.server == id)?;
    Some(match (learner.synced, learner.observer) {
        (false, _) => "syncing",
        (true, true) => "observer",
        (true, false) => "follower",
    })
}

/// `None` if the member is not serving.
fn parse_srvr(text: &str, own_connections: u64) -> Option<Value> {
    let srvr = Srvr(text);
    Some(json!({
        "role": srvr.mode()?,
        "version": srvr.version().map(product),
        "zxid": srvr.zxid().map(|zxid| zxid.to_string()),
        // Without the connection of this query.
        "connections": srvr.number::<u64>("Connections")
            .map(|count| count.saturating_sub(own_connections)),
        "received": srvr.number::<u64>("Received"),
        "nodes": srvr.number::<u64>("Node count"),
    }))
}

/// `dirs` reports a shared directory twice.
fn disk_bytes(dirs: &str) -> Option<u64> {
    let data: u64 = Srvr(dirs).number("datadir_size")?;
    let log: u64 = Srvr(dirs).number("logdir_size")?;
    Some(if data == log {
        data
    } else {
        data.saturating_add(log)
    })
}

/// The leader knows its followers' lag exactly. Elsewhere it is estimated from zxids sampled a
/// moment apart.
fn add_lag(app: &App, zab: &ZabReport, members: &mut [Value]) {
    let zxid = |member: &Value| member["zxid"].as_str().and_then(parse_hex).map(Zxid);
    let newest = members
        .iter()
        .filter(|member| member["role"] == "leader")
        .filter_map(zxid)
        .max();

    let learners = lock(&app.backend.reporter.metrics.quorum.learners);
    for member in members
        .iter_mut()
        .filter(|member| member["role"] == "follower" || member["role"] == "observer")
    {
        let learner = member["id"].as_i64().and_then(|id| learners.get(&id));
        let exact = learner.filter(|learner| learner.is_follower && zab.is_established_leader());
        let estimate = newest
            .zip(zxid(member))
            .map(|(leader, own)| lag(leader, own));
        member["lag"] = exact
            .map(|learner| learner.lag_transactions)
            .or(estimate)
            .into();
    }
}

/// A serving member has all transactions of earlier epochs.
fn lag(leader: Zxid, member: Zxid) -> u64 {
    (leader.0.saturating_sub(member.0).max(0) as u64).min(leader.counter().into())
}

fn directories(app: &App) -> impl Iterator<Item = &Path> {
    let data = app.backend.info.data_dir.as_path();
    let log = app.backend.info.data_log_dir.as_path();
    [data].into_iter().chain((log != data).then_some(log))
}

fn disk(directory: &Path) -> Option<Value> {
    let volume = rustix::fs::statvfs(directory).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
    let used = bytes(volume.f_blocks.saturating_sub(volume.f_bfree));
    Some(json!({
        "path": directory.parent()?.to_string_lossy(),
        "used": used,
        "free": bytes(volume.f_bavail),
    }))
}

fn certificates(app: &App) -> Value {
    let reporter = &app.backend.reporter;
    let ports = [
        ("Client", reporter.port.options.tls.as_ref()),
        ("Quorum", reporter.metrics.quorum.tls.get()),
        (
            "Admin",
            app.options
                .admin
                .as_ref()
                .and_then(|endpoint| endpoint.tls.as_ref()),
        ),
    ];
    let expiries = ports
        .into_iter()
        .filter_map(|(port, tls)| Some((port, tls?.certificate_expiry()?)));
    expiries
        .map(|(port, seconds)| json!({ "port": port, "expires": seconds * 1000 }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_zookeepers_srvr_output() {
        let text = "Zookeeper version: 3.8.4-9316c2a, built on 2024-02-12 22:16 UTC\n\
                    Received: 9\n\
                    Connections: 3\n\
                    Zxid: 0x200000001\n\
                    Mode: leader\n\
                    Node count: 5\n";
        let expected = json!({
            "role": "leader", "version": "ZooKeeper 3.8.4", "zxid": "0x200000001",
            "connections": 2, "received": 9, "nodes": 5,
        });
        assert_eq!(parse_srvr(text, 1), Some(expected));
        assert_eq!(
            parse_srvr(
                "This ZooKeeper instance is not currently serving requests\n",
                1
            ),
            None
        );
    }

    #[test]
    fn lag_does_not_jump_with_the_epoch() {
        assert_eq!(lag(Zxid(0x2_0000_0000), Zxid(0x1_0000_0009)), 0);
        assert_eq!(lag(Zxid(0x2_0000_0003), Zxid(0x1_0000_0009)), 3);
        assert_eq!(lag(Zxid(0x2_0000_0003), Zxid(0x2_0000_0001)), 2);
        assert_eq!(lag(Zxid(0x2_0000_0003), Zxid(0x2_0000_0004)), 0);
    }
}
