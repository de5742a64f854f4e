//! `top clients` and `top paths`: the members' traffic samples, grouped and ranked.

use super::growth::{Growth, Size, depth_below};
use super::members::Query;
use super::parameters::Parameters;
use super::{Notes, Result, Service};
use crate::shared::incidents::{Caller, address_text};
use crate::util::clock::Clock;
use oxkeeper_export::internal::{
    ClientRow, Field, PathRow, RequestRates, TrafficSummary, encode_result,
};
use oxkeeper_incident::changes::is_within;
use oxkeeper_tree::Tree;
use oxkeeper_types::{Perms, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

const DEPTH_MAX: usize = 16;
const NEGLIGIBLE_SHARE: f64 = 0.02;

#[derive(Serialize, Deserialize)]
pub(super) struct Traffic {
    seconds: f64,
    cells: Vec<Cell>,
    growth: Option<Growth>,
}

/// The requests of one connection for one path.
#[derive(Serialize, Deserialize)]
struct Cell {
    session: i64,
    address: SocketAddr,
    identity: Option<String>,
    /// Empty for requests without a valid path.
    path: String,
    rates: Rates,
}

/// Per second.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Rates {
    reads: f64,
    writes: f64,
    bytes: f64,
    millis: f64,
    is_estimate: bool,
}

impl Rates {
    fn add(&mut self, other: Rates) {
        self.reads += other.reads;
        self.writes += other.writes;
        self.bytes += other.bytes;
        self.millis += other.millis;
        self.is_estimate |= other.is_estimate;
    }

    fn sum<'a>(cells: impl IntoIterator<Item = &'a Cell>) -> Rates {
        let mut sum = Rates::default();
        cells.into_iter().for_each(|cell| sum.add(cell.rates));
        sum
    }

    fn by(&self, sort: &str) -> f64 {
        match sort {
            "bytes" => self.bytes,
            "time" => self.millis,
            _ => self.reads + self.writes,
        }
    }

    fn rounded(self) -> RequestRates {
        let round = |value: f64, scale: f64| (value * scale).round() / scale;
        RequestRates {
            reads_per_second: round(self.reads, 10.0).into(),
            writes_per_second: round(self.writes, 10.0).into(),
            bytes_per_second: (self.bytes.round() as u64).into(),
            server_ms_per_second: round(self.millis, 100.0).into(),
            estimated: self.is_estimate.into(),
        }
    }
}

/// The ancestors of `path` below `top`, then the path itself, to a depth. `top` counts only for its
/// own requests.
fn subtrees<'a>(path: &'a str, top: &str, depth: usize) -> impl Iterator<Item = &'a str> {
    let start = top.len();
    let ends = path
        .match_indices('/')
        .map(|(at, _)| at)
        .filter(move |at| *at > start)
        .chain([path.len()]);
    let is_included = !path.is_empty() && is_within(path, top);

    ends.take(if is_included { depth } else { 0 })
        .map(|end| &path[..end])
}

fn heaviest<K: Ord>(weights: impl Iterator<Item = (K, f64)>) -> Vec<(K, f64)> {
    let mut totals = BTreeMap::new();
    weights.for_each(|(key, weight)| *totals.entry(key).or_insert(0.0) += weight);
    let mut totals = Vec::from_iter(totals);
    totals.sort_by(|a, b| b.1.total_cmp(&a.1));
    totals
}

/// The deepest subtree that has most of the weight, or else the heaviest.
fn top_path<'a>(cells: &[&'a Cell], sort: &str) -> Option<&'a str> {
    let weights = cells.iter().flat_map(|cell| {
        subtrees(&cell.path, "/", DEPTH_MAX).map(|path| (path, cell.rates.by(sort)))
    });
    let totals = heaviest(weights);
    let all = Rates::sum(cells.iter().copied()).by(sort);
    let deepest = totals
        .iter()
        .filter(|(_, weight)| *weight > 0.6 * all)
        .max_by_key(|(path, _)| path.len());
    deepest.or(totals.first()).map(|(path, _)| *path)
}

impl Service {
    pub(super) fn local_traffic(&self, growth: Option<&(String, usize)>) -> Traffic {
        let (samples, seconds) = self
            .reporter
            .metrics
            .traffic
            .recent(self.server().clock.micros());

        let mut cells = BTreeMap::<_, Rates>::new();
        for sample in &samples {
            let client = &sample.client;
            let rate = sample.weight / seconds;
            let (reads, writes) = if sample.is_write {
                (0.0, rate)
            } else {
                (rate, 0.0)
            };
            let bytes = rate * sample.bytes as f64;
            let millis = rate * sample.micros / 1000.0;

            let path = str::from_utf8(&sample.path)
                .ok()
                .filter(|path| oxkeeper_types::path::validate(path, true).is_ok());
            // A sequential name may be empty.
            let path = path.map_or("", |path| {
                path.strip_suffix('/')
                    .filter(|parent| !parent.is_empty())
                    .unwrap_or(path)
            });

            let rates = Rates {
                reads,
                writes,
                bytes,
                millis,
                is_estimate: sample.weight > 1.001,
            };
            cells
                .entry((client.session.0, client.address, &client.identity, path))
                .or_default()
                .add(rates);
        }

        let cells = cells
            .into_iter()
            .map(|((session, address, identity, path), rates)| Cell {
                session,
                address,
                identity: identity.clone(),
                path: path.to_owned(),
                rates,
            });
        let growth = growth.and_then(|(top, depth)| self.growth(top, *depth));
        Traffic {
            seconds,
            cells: cells.collect(),
            growth,
        }
    }

    /// Each member's traffic, with the paths cut to what the caller may list.
    fn traffic(
        &self,
        caller: &Caller,
        growth: Option<(String, usize)>,
        notes: &mut Notes,
    ) -> BTreeMap<i64, Traffic> {
        let mut members: BTreeMap<i64, Traffic> =
            self.query_all(&Query::Traffic { growth }, (notes, "requests"), |_| None);

        let since_ms = millis_ago(window_seconds(&members) as u64);
        let cells = members.values_mut().flat_map(|traffic| &mut traffic.cells);
        self.for_each(cells, |tree, cell| {
            cell.path
                .truncate(self.visible_length(caller, tree, &cell.path, since_ms))
        });
        members
    }

    pub(super) fn top_clients(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let by = parameters.choice("by", &["session", "address", "identity"])?;
        let sort = parameters.choice("sort", &["requests", "bytes", "time"])?;
        let limit = parameters.number("limit", 20, 1..=10_000)?;
        parameters.finish()?;

        let members = self.traffic(caller, None, notes);
        let clients = rank_clients(&members, by, sort);
        let rows = clients
            .iter()
            .take(limit)
            .map(|(key, client)| self.client_row(*key, client, sort));
        let summary = TrafficSummary {
            window_seconds: window_seconds(&members).into(),
            growth_seconds: Field::Absent,
        };
        Ok(encode_result(rows, summary))
    }

    fn client_row(
        &self,
        (session, host, identity): ClientKey,
        client: &Client,
        sort: &str,
    ) -> ClientRow {
        // A session may have used several connections, of which the busiest represents it.
        let busiest = client
            .cells
            .iter()
            .max_by(|a, b| a.rates.by(sort).total_cmp(&b.rates.by(sort)))
            .filter(|_| session.is_some());
        let address = busiest
            .map(|cell| address_text(cell.address))
            .or(host.map(|host| host.to_string()));
        let identity = busiest
            .and_then(|cell| cell.identity.as_deref())
            .or(identity);
        let path = top_path(&client.cells, sort);
        let node = path.map(|path| nearest_node(&self.state().tree, path));

        ClientRow {
            session: session.map(|id| SessionId(id).to_string()).into(),
            address: address.into(),
            identity: identity.into(),
            servers: Vec::from_iter(client.servers.iter().copied()).into(),
            top_path: path.into(),
            node: node.into(),
            rates: client.rates.rounded(),
        }
    }

    pub(super) fn top_paths(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let top = parameters.path(Some("/"))?;
        let depth = parameters.number("depth", 3, 1..=DEPTH_MAX)?;
        let sort = parameters.choice("sort", &["requests", "bytes", "time", "growth"])?;
        let limit = parameters.number("limit", 20, 1..=10_000)?;
        parameters.finish()?;

        let members = self.traffic(caller, Some((top.clone(), depth)), notes);
        // All members have the same tree, but one that has restarted remembers less.
        let growth = members
            .values()
            .filter_map(|traffic| traffic.growth.as_ref())
            .max_by_key(|growth| growth.seconds);

        let mut groups = BTreeMap::<&str, Subtree>::new();
        for cell in members.values().flat_map(|traffic| &traffic.cells) {
            for path in subtrees(&cell.path, &top, depth) {
                let group = groups.entry(path).or_default();
                group.rates.add(cell.rates);
                group.cells.push(cell);
            }
        }

        let grown = growth
            .iter()
            .flat_map(|growth| &growth.subtrees)
            .filter(|(path, _)| *path != "/" && is_within(path, &top));
        let since_ms = millis_ago(growth.map_or(0, |growth| growth.seconds));
        self.for_each(grown, |tree, (path, (change, is_estimate))| {
            if *change != Size::default()
                && self.visible_length(caller, tree, path, since_ms) == path.len()
            {
                let group = groups.entry(path).or_default();
                group.growth = *change;
                group.is_estimate = *is_estimate;
            }
        });

        let mut rows = Vec::new();
        self.for_each(
            rank_subtrees(groups, &top, sort).into_iter().take(limit),
            |tree, (path, group)| {
                let size = tree
                    .node(path)
                    .filter(|node| self.may(caller, Perms::READ, *node))
                    .map(Size::of);
                let hosts = heaviest(
                    group
                        .cells
                        .iter()
                        .map(|cell| (cell.address.ip(), cell.rates.by(sort))),
                );
                let rates = Rates {
                    is_estimate: group.rates.is_estimate || group.is_estimate,
                    ..group.rates
                };
                let grown = growth
                    .filter(|growth| path != "/" && growth.subtrees.contains_key(path))
                    .map(|_| group.growth);

                rows.push(PathRow {
                    path: path.into(),
                    top_client: hosts.first().map(|(host, _)| host.to_string()).into(),
                    node: nearest_node(tree, path).into(),
                    nodes: size.map(|size| size.nodes).into(),
                    data_bytes: size.map(|size| size.bytes).into(),
                    nodes_growth: grown.map(|size| size.nodes).into(),
                    bytes_growth: grown.map(|size| size.bytes).into(),
                    rates: rates.rounded(),
                });
            },
        );

        if rows.is_empty() && !self.state().tree.contains(&top) {
            notes.add(format!("{top} does not exist"));
        }

        let summary = TrafficSummary {
            window_seconds: window_seconds(&members).into(),
            growth_seconds: growth.map(|growth| growth.seconds).into(),
        };
        Ok(encode_result(rows, summary))
    }
}

/// The session, the host or the identity by which requests are grouped.
type ClientKey<'a> = (Option<i64>, Option<IpAddr>, Option<&'a str>);

#[derive(Default)]
struct Client<'a> {
    rates: Rates,
    cells: Vec<&'a Cell>,
    servers: BTreeSet<i64>,
}

/// Groups the requests of all members, busiest client first.
fn rank_clients<'a>(
    members: &'a BTreeMap<i64, Traffic>,
    by: &str,
    sort: &str,
) -> Vec<(ClientKey<'a>, Client<'a>)> {
    let mut clients = BTreeMap::<ClientKey, Client>::new();
    for (server, traffic) in members {
        for cell in &traffic.cells {
            // Handshakes have no session yet, and count by host.
            let key = match by {
                "session" if cell.session != 0 => (Some(cell.session), None, None),
                "identity" => (None, None, cell.identity.as_deref()),
                _ => (None, Some(cell.address.ip()), None),
            };

            let client = clients.entry(key).or_default();
            client.rates.add(cell.rates);
            client.cells.push(cell);
            client.servers.insert(*server);
        }
    }

    let mut ranked = Vec::from_iter(clients);
    ranked.sort_by(|(_, a), (_, b)| b.rates.by(sort).total_cmp(&a.rates.by(sort)));
    ranked
}

#[derive(Default)]
struct Subtree<'a> {
    rates: Rates,
    cells: Vec<&'a Cell>,
    growth: Size,
    is_estimate: bool,
}

impl Subtree<'_> {
    fn measures(&self) -> [f64; 5] {
        let Subtree { rates, growth, .. } = self;
        [
            rates.reads + rates.writes,
            rates.bytes,
            rates.millis,
            growth.nodes.abs() as f64,
            growth.bytes.abs() as f64,
        ]
    }
}

/// Leaves out a node if one of its children accounts for all of it, or if it is a negligible part
/// of its parent.
fn rank_subtrees<'a>(
    groups: BTreeMap<&'a str, Subtree<'a>>,
    top: &str,
    sort: &str,
) -> Vec<(&'a str, Subtree<'a>)> {
    let mut omitted = BTreeSet::new();
    for (path, child) in groups.iter().filter(|(path, _)| depth_below(top, path) > 1) {
        let Some((above, parent)) =
            oxkeeper_types::path::parent(path).and_then(|above| groups.get_key_value(above))
        else {
            continue;
        };

        let mut measures = child.measures().into_iter().zip(parent.measures());
        let is_negligible = measures.all(|(part, all)| part <= all * NEGLIGIBLE_SHARE);
        if (parent.rates, parent.growth) == (child.rates, child.growth) {
            omitted.insert(*above);
        } else if is_negligible {
            omitted.insert(*path);
        }
    }

    let mut ranked = Vec::from_iter(
        groups
            .into_iter()
            .filter(|(path, _)| !omitted.contains(path)),
    );
    ranked.sort_by(|(_, a), (_, b)| {
        let rate = b.rates.by(sort).total_cmp(&a.rates.by(sort));
        let growth = b.growth.rank().cmp(&a.growth.rank());
        if sort == "growth" {
            growth.then(rate)
        } else {
            rate.then(growth)
        }
    });
    ranked
}

/// Errs on the early side, because periods are rounded to seconds.
fn millis_ago(seconds: u64) -> i64 {
    Clock::wall().0 - (seconds as i64 + 1) * 1000
}

/// The node itself, or for a sequential prefix or a deleted node, its nearest ancestor that exists.
fn nearest_node<'a>(tree: &Tree, path: &'a str) -> &'a str {
    let mut candidates =
        std::iter::successors(Some(path), |path| oxkeeper_types::path::parent(path));
    candidates
        .find(|path| !path.is_empty() && tree.contains(path))
        .unwrap_or("/")
}

fn window_seconds(members: &BTreeMap<i64, Traffic>) -> f64 {
    members
        .values()
        .map(|traffic| traffic.seconds)
        .fold(0.0, f64::max)
        .round()
}
