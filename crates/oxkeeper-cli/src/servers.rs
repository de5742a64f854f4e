//! Queries servers with the four-letter words `mntr` and `srvr`.

use crate::failure::Failure;
use oxkeeper_client::{ConnectString, Servers, Transport, four_letter};
use oxkeeper_types::internal::Srvr;
use oxkeeper_types::release::product;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A server that does not respond in this time counts as unreachable.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// One server's state at one time.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// `host:port`.
    pub server: String,
    pub at: Instant,
    /// An error if the server is unreachable or not serving.
    pub stats: Result<ServerStats, Failure>,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ServerStats {
    pub mode: String,
    /// The ZooKeeper release that the server behaves as.
    pub version: String,
    /// Such as `Oxkeeper 0.1.0`.
    pub product: String,
    /// `srvr` does not report it; see `server_id`.
    pub id: Option<i64>,
    /// The IDs of all members, if the client may read them.
    pub members: Vec<i64>,
    pub zxid: i64,
    /// Minimum, mean and maximum.
    pub latency: String,
    pub received: i64,
    pub connections: i64,
    pub znodes: i64,
    /// Known if the server allows `mntr`.
    pub watches: Option<i64>,
    pub warning: Option<String>,
}

impl Report {
    /// Between this report and a later one.
    pub(crate) fn requests_per_second(&self, later: &Report) -> Option<f64> {
        let before = self.stats.as_ref().ok()?;
        let after = later.stats.as_ref().ok()?;
        let seconds = later.at.duration_since(self.at).as_secs_f64();
        // A lower count means that it has restarted.
        (after.received >= before.received && seconds > 0.0)
            .then(|| ((after.received - before.received) as f64 / seconds * 10.0).round() / 10.0)
    }
}

/// Queries all servers of a connect string concurrently.
pub(crate) async fn query_all(
    servers: &str,
    transport: Arc<dyn Transport>,
) -> Result<Vec<Report>, Failure> {
    let parsed: ConnectString = servers
        .parse()
        .map_err(|error: oxkeeper_client::ClientError| Failure::new(error.to_string()))?;
    let Servers::Hosts(hosts) = parsed.servers else {
        return Err(Failure::new(format!(
            "{servers} is a DNS SRV name; connect to HOST:PORT,HOST:PORT to query the servers"
        )));
    };

    let tasks: Vec<_> = hosts
        .into_iter()
        .map(|(host, port)| {
            let server = if host.contains(':') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            };
            let transport = transport.clone();
            (
                server,
                tokio::spawn(async move { query_server(&*transport, &host, port).await }),
            )
        })
        .collect();

    let mut reports = Vec::new();
    for (server, task) in tasks {
        let stats = task
            .await
            .unwrap_or_else(|error| Err(Failure::new(error.to_string())));
        reports.push(Report {
            server,
            at: Instant::now(),
            stats,
        });
    }
    Ok(reports)
}

async fn query_server(
    transport: &dyn Transport,
    host: &str,
    port: u16,
) -> Result<ServerStats, Failure> {
    let query = |word| four_letter::query(transport, host, port, word, QUERY_TIMEOUT);
    let response = query("srvr")
        .await
        .map_err(|error| Failure::new(error.to_string()))?;
    let mut stats = srvr(&response).ok_or_else(|| not_serving(&response))?;

    // Many servers disallow this word, and it adds little.
    stats.watches = query("mntr").await.ok().and_then(|text| {
        let values: BTreeMap<&str, &str> = text
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .collect();
        values.get("zk_watch_count")?.parse().ok()
    });
    Ok(stats)
}

/// The first line of a `srvr` response that has no statistics, and any advice in it.
fn not_serving(response: &str) -> Failure {
    let Some(reason) = response.lines().next() else {
        return Failure::new("closed without a response; the port may require TLS");
    };

    let advice = Srvr(response).advice();
    advice.fold(Failure::new(reason), Failure::followed_by)
}

/// `None` for any other text: the word is not allowed, or the server is not serving.
fn srvr(text: &str) -> Option<ServerStats> {
    let srvr = Srvr(text);
    let number = |name| srvr.number(name).unwrap_or(0);
    let release = srvr
        .version()
        .and_then(|text| text.split([',', '-']).next());

    Some(ServerStats {
        mode: srvr.mode()?.into(),
        version: release.unwrap_or_default().into(),
        product: srvr.version().map(product).unwrap_or_default(),
        zxid: srvr.zxid().map_or(0, |zxid| zxid.0),
        latency: srvr.field("Latency min/avg/max").unwrap_or_default().into(),
        received: number("Received"),
        connections: number("Connections"),
        znodes: number("Node count"),
        warning: srvr.field("Warning").map(str::to_owned),
        ..ServerStats::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_srvr_output_and_rejects_other_text() {
        let text = "Zookeeper version: 3.9.5-abc, built on 2026-01-01 00:00 UTC\n\
                    Latency min/avg/max: 0/0.5/12\n\
                    Received: 10\n\
                    Sent: 9\n\
                    Connections: 2\n\
                    Outstanding: 0\n\
                    Zxid: 0x10000000a\n\
                    Mode: follower\n\
                    Node count: 7\n";
        let expected = ServerStats {
            members: Vec::new(),
            mode: "follower".into(),
            version: "3.9.5".into(),
            product: "ZooKeeper 3.9.5".into(),
            id: None,
            zxid: 0x1_0000_000a,
            latency: "0/0.5/12".into(),
            received: 10,
            connections: 2,
            znodes: 7,
            watches: None,
            warning: None,
        };
        assert_eq!(srvr(text), Some(expected));
        assert_eq!(
            srvr("This ZooKeeper instance is not currently serving requests\n"),
            None
        );
        assert_eq!(
            srvr("srvr is not executed because it is not in the whitelist.\n"),
            None
        );
    }
}
