//! The metrics catalogue: each metric is declared once, with its name, kind, help text and source.
//!
//! Output formats iterate over [`Scrape::reported`] and know no metric by name.

mod counters;
mod gauges;
mod native;
mod not_applicable;
#[cfg(test)]
mod page_tests;
mod summaries;

use super::ServerInfo;
use super::report::{MetricsSnapshot, Reporter};
use crate::observability::metrics::groups::LearnerView;
use crate::observability::metrics::histogram::HistogramView;
use crate::observability::metrics::{Metrics, SummaryView};
use crate::observability::process::ProcessUsage;
use crate::util::lock::lock;
use oxkeeper_machine::descriptors;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::report::WriteStats;
use prometheus::proto::MetricType;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Format {
    /// Also the AdminServer's `monitor`.
    Mntr,
    Prometheus,
}

/// Everything that sources read, gathered once per scrape.
pub(crate) struct Scrape<'a> {
    format: Format,
    reporter: &'a Reporter,
    info: &'a ServerInfo,
    metrics: &'a Metrics,
    snapshot: MetricsSnapshot,
    writes: Arc<WriteStats>,
    /// With their server IDs.
    learners: Vec<(String, LearnerView)>,
    open_files: i64,
    process: Option<ProcessUsage>,
}

impl<'a> Scrape<'a> {
    /// `None` during shutdown.
    pub(crate) fn gather(
        reporter: &'a Reporter,
        info: &'a ServerInfo,
        format: Format,
    ) -> Option<Scrape<'a>> {
        let metrics = &*reporter.metrics;
        let snapshot = reporter.figures()?;
        let learners = lock(&metrics.quorum.learners)
            .iter()
            .map(|(id, view)| (id.to_string(), view.clone()))
            .collect();
        let open_files = descriptors::count_open().unwrap_or(0) as i64;
        let process = (format == Format::Prometheus)
            .then(ProcessUsage::read)
            .flatten();
        let writes = lock(&metrics.pipeline.writes).clone();

        Some(Scrape {
            format,
            reporter,
            info,
            metrics,
            snapshot,
            writes,
            learners,
            open_files,
            process,
        })
    }

    /// The metrics that this server reports in this format.
    pub(crate) fn reported(&self) -> impl Iterator<Item = &'static Metric> {
        all().filter(|metric| metric.is_in(self.format) && self.covers(metric.scope))
    }

    fn covers(&self, scope: Scope) -> bool {
        match scope {
            Scope::All => true,
            Scope::Ensemble => self.snapshot.core.zab.is_some(),
            Scope::Leader => self.role() == Mode::Leader,
            Scope::LeaderOrFollower => matches!(self.role(), Mode::Leader | Mode::Follower),
            Scope::Observer => self.role() == Mode::Observer,
            Scope::Audited => self.info.audited,
            Scope::Linux => self.process.is_some(),
        }
    }

    fn role(&self) -> Mode {
        self.snapshot.status.mode
    }

    fn followers(&self) -> impl Iterator<Item = &(String, LearnerView)> {
        self.learners
            .iter()
            .filter(|(_, learner)| learner.is_follower)
    }
}

pub(crate) struct Metric {
    /// Without the `zk_` prefix of `mntr`.
    pub name: &'static str,
    pub help: &'static str,
    pub source: Source,
    /// The Prometheus label that holds the keys of a set.
    pub label: &'static str,
    scope: Scope,
    format: Option<Format>,
}

/// The kind of a metric and the function that reads it.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    Text(fn(&Scrape) -> String),
    Gauge(fn(&Scrape) -> i64),
    FloatGauge(fn(&Scrape) -> f64),
    Counter(fn(&Scrape) -> u64),
    FloatCounter(fn(&Scrape) -> f64),
    /// Average, minimum, maximum, count and sum.
    Summary(fn(&Scrape) -> SummaryView),
    /// A summary with quantiles.
    Quantiles(fn(&Scrape) -> SummaryView),
    Histogram(fn(&Scrape) -> HistogramView),
    GaugeSet(Keyed<i64>),
    FloatGaugeSet(Keyed<f64>),
    CounterSet(Keyed<u64>),
    SummarySet(Keyed<SummaryView>),
    QuantilesSet(Keyed<SummaryView>),
    HistogramSet(Keyed<HistogramView>),
    /// Describes a part of ZooKeeper that Oxkeeper does not have. It reads as zero, because
    /// dashboards expect the name.
    NotApplicable(Kind),
}

impl Source {
    pub(crate) fn prometheus_type(self) -> MetricType {
        use Source::*;
        match self {
            Text(_) => MetricType::UNTYPED,
            Gauge(_) | FloatGauge(_) | GaugeSet(_) | FloatGaugeSet(_) => MetricType::GAUGE,
            Counter(_) | FloatCounter(_) | CounterSet(_) | NotApplicable(Kind::Counter) => {
                MetricType::COUNTER
            }
            Summary(_) | Quantiles(_) | SummarySet(_) | QuantilesSet(_) => MetricType::SUMMARY,
            NotApplicable(Kind::Summary | Kind::Quantiles) => MetricType::SUMMARY,
            Histogram(_) | HistogramSet(_) => MetricType::HISTOGRAM,
        }
    }
}

/// Reads one value per key. Keys may be top-level znode names, which clients choose.
type Keyed<T> = fn(&Scrape, &mut dyn FnMut(&str, T));

/// The kind that an inapplicable metric has in ZooKeeper.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Counter,
    Summary,
    Quantiles,
}

pub(crate) enum Value {
    Text(String),
    Integer(i64),
    Float(f64),
    Histogram(Box<HistogramView>),
    Summary(SummaryView),
    Quantiles(SummaryView),
}

/// Which servers report a metric.
#[derive(Clone, Copy)]
enum Scope {
    All,
    Ensemble,
    Leader,
    LeaderOrFollower,
    Observer,
    Audited,
    Linux,
}

const fn metric(name: &'static str, help: &'static str, source: Source) -> Metric {
    Metric {
        name,
        help,
        source,
        label: "key",
        scope: Scope::All,
        format: None,
    }
}

impl Metric {
    const fn only(self, scope: Scope) -> Metric {
        Metric { scope, ..self }
    }

    const fn only_in(self, format: Format) -> Metric {
        Metric {
            format: Some(format),
            ..self
        }
    }

    const fn by(self, label: &'static str) -> Metric {
        Metric { label, ..self }
    }

    fn is_in(&self, format: Format) -> bool {
        match self.source {
            Source::Text(_) => format == Format::Mntr,
            Source::Histogram(_) | Source::HistogramSet(_) => format == Format::Prometheus,
            _ => self.format.is_none_or(|only| only == format),
        }
    }

    /// Calls `emit` with the metric's value, or with each key and value if it is a set.
    pub(crate) fn read(&self, scrape: &Scrape, mut emit: impl FnMut(Option<&str>, Value)) {
        match self.source {
            Source::Text(read) => emit(None, Value::Text(read(scrape))),
            Source::Gauge(read) => emit(None, Value::Integer(read(scrape))),
            Source::Counter(read) => emit(None, Value::Integer(read(scrape) as i64)),
            Source::FloatGauge(read) | Source::FloatCounter(read) => {
                emit(None, Value::Float(read(scrape)))
            }
            Source::Summary(read) => emit(None, Value::Summary(read(scrape))),
            Source::Quantiles(read) => emit(None, Value::Quantiles(read(scrape))),
            Source::Histogram(read) => emit(None, Value::Histogram(read(scrape).into())),
            Source::GaugeSet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Integer(value))
            }),
            Source::CounterSet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Integer(value as i64))
            }),
            Source::FloatGaugeSet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Float(value))
            }),
            Source::SummarySet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Summary(value))
            }),
            Source::QuantilesSet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Quantiles(value))
            }),
            Source::HistogramSet(read) => read(scrape, &mut |key, value| {
                emit(Some(key), Value::Histogram(value.into()))
            }),
            Source::NotApplicable(Kind::Counter) => emit(None, Value::Integer(0)),
            Source::NotApplicable(Kind::Summary) => {
                emit(None, Value::Summary(SummaryView::empty()))
            }
            Source::NotApplicable(Kind::Quantiles) => {
                emit(None, Value::Quantiles(SummaryView::empty()))
            }
        }
    }
}

fn all() -> impl Iterator<Item = &'static Metric> {
    [
        gauges::METRICS,
        counters::METRICS,
        summaries::METRICS,
        native::METRICS,
        not_applicable::METRICS,
    ]
    .into_iter()
    .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_has_a_unique_valid_name_and_a_help_text() {
        let mut seen = std::collections::BTreeSet::new();
        for Metric { name, help, .. } in all() {
            assert!(seen.insert(name), "{name} is declared twice");
            assert!(
                name.bytes()
                    .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_')),
                "{name}"
            );
            assert!(
                help.ends_with('.') && !help.contains('\n'),
                "the help of {name} must be a one-line sentence"
            );
        }
    }
}
