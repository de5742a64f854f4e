//! Flattens the metrics catalogue into the names and values of `mntr` and of the AdminServer's
//! `monitor`.

use super::ServerInfo;
use super::catalogue::{Format, Scrape, Value};
use super::report::Reporter;
use super::text::round_average;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use std::fmt;

/// What ZooKeeper reports without its metrics provider (`dumpMonitorValues`).
const WITH_NULL_PROVIDER: [&str; 4] = [
    "version",
    "server_state",
    "peer_state",
    "observer_master_id",
];

const QUANTILES: [(&str, f64); 4] = [
    ("p50_", 0.5),
    ("p95_", 0.95),
    ("p99_", 0.99),
    ("p999_", 0.999),
];

pub(crate) enum Scalar {
    Text(String),
    Integer(i64),
    Float(f64),
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Text(text) => f.write_str(text),
            Scalar::Integer(number) => write!(f, "{number}"),
            // Debug formatting keeps the ".0" of a whole number, as Java does.
            Scalar::Float(number) => write!(f, "{number:?}"),
        }
    }
}

/// Names have no `zk_` prefix. Blocks on the core, and returns `None` during shutdown.
pub(crate) fn values(reporter: &Reporter, info: &ServerInfo) -> Option<Vec<(String, Scalar)>> {
    let scrape = Scrape::gather(reporter, info, Format::Mntr)?;
    let mut values = Vec::new();
    let is_null = reporter.metrics.admin.has_null_provider.load(Relaxed);

    for metric in scrape
        .reported()
        .filter(|metric| !is_null || WITH_NULL_PROVIDER.contains(&metric.name))
    {
        metric.read(&scrape, |key, value| {
            let key = key.map(|key| format!("{key}_")).unwrap_or_default();
            flatten(value, |prefix, scalar| {
                values.push(([prefix, &key, metric.name].concat(), scalar))
            });
        });
    }

    Some(values)
}

fn flatten(value: Value, mut emit: impl FnMut(&str, Scalar)) {
    let (summary, quantiles) = match value {
        Value::Text(text) => return emit("", Scalar::Text(text)),
        Value::Integer(number) => return emit("", Scalar::Integer(number)),
        Value::Float(number) => return emit("", Scalar::Float(number)),
        Value::Summary(summary) => (summary, &[][..]),
        Value::Quantiles(summary) => (summary, &QUANTILES[..]),
        Value::Histogram(_) => unreachable!("histograms are reported to Prometheus only"),
    };

    emit("avg_", Scalar::Float(round_average(summary.average())));
    let parts = [
        ("min_", summary.min),
        ("max_", summary.max),
        ("cnt_", summary.count),
        ("sum_", summary.sum),
    ];
    let quantiles = quantiles
        .iter()
        .map(|&(prefix, rank)| (prefix, summary.quantile(rank)));
    parts
        .into_iter()
        .chain(quantiles)
        .for_each(|(prefix, number)| emit(prefix, Scalar::Integer(number as i64)));
}
