//! Formats the metrics catalogue in Prometheus's text format, with the names and quantiles of
//! ZooKeeper 3.9.

use super::ServerInfo;
use super::catalogue::{Format, Metric, Scrape, Value};
use super::report::Reporter;
use crate::observability::metrics::SummaryView;
use crate::observability::metrics::histogram::{BOUNDS, HistogramView};
use crate::observability::metrics::window::QuantileWindows;
use oxkeeper_types::Millis;
use prometheus::TextEncoder;
use prometheus::proto::{self, MetricType};

pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Clients choose znode names, so a metric keeps only this many label values: those with the
/// highest count or value.
const LABEL_VALUES_MAX: usize = 500;

/// Renders the metrics in `names`, or all if it is empty. Blocks on the core, and returns `None`
/// during shutdown.
pub(crate) fn render(reporter: &Reporter, info: &ServerInfo, names: &[String]) -> Option<String> {
    let scrape = Scrape::gather(reporter, info, Format::Prometheus)?;
    let windows = &reporter.metrics.windows;
    let now = reporter.serving.clock.monotonic();

    let mut out = String::new();
    for metric in scrape
        .reported()
        .filter(|metric| is_selected(metric, names))
    {
        let mut values = Vec::new();
        metric.read(&scrape, |key, value| {
            values.push((key.map(str::to_owned), value))
        });
        if values.len() > LABEL_VALUES_MAX {
            values.sort_by_key(|(_, value)| std::cmp::Reverse(weight(value)));
            values.truncate(LABEL_VALUES_MAX);
        }

        let mut family = proto::MetricFamily::default();
        family.set_name(metric.name.into());
        family.set_help(metric.help.into());
        family.set_field_type(metric.source.prometheus_type());
        family.set_metric(
            values
                .into_iter()
                .map(|(key, value)| series(metric, key, value, windows, now))
                .collect(),
        );

        if !family.get_metric().is_empty() {
            TextEncoder
                .encode_utf8(&[family], &mut out)
                .expect("the family has a name and a series");
        }
    }

    windows.prune(now);
    Some(out)
}

/// The name of one of a summary's or histogram's samples selects all of them.
fn is_selected(metric: &Metric, names: &[String]) -> bool {
    let suffixes: &[&str] = match metric.source.prometheus_type() {
        MetricType::SUMMARY | MetricType::HISTOGRAM => &["", "_count", "_sum", "_bucket"],
        _ => &[""],
    };
    names.is_empty()
        || names
            .iter()
            .filter_map(|name| name.strip_prefix(metric.name))
            .any(|s| suffixes.contains(&s))
}

fn weight(value: &Value) -> i64 {
    match value {
        Value::Integer(number) => *number,
        Value::Summary(summary) | Value::Quantiles(summary) => summary.count as i64,
        Value::Text(_) | Value::Float(_) | Value::Histogram(_) => 0,
    }
}

fn series(
    metric: &Metric,
    key: Option<String>,
    value: Value,
    windows: &QuantileWindows,
    now: Millis,
) -> proto::Metric {
    let recent = |total: &SummaryView| {
        windows.recent(metric.name, key.as_deref().unwrap_or_default(), total, now)
    };

    let mut series = proto::Metric::default();
    match value {
        Value::Integer(number) => set_number(&mut series, metric, number as f64),
        Value::Float(number) => set_number(&mut series, metric, number),
        Value::Summary(total) => series.set_summary(summary(&total, &[0.5], recent)),
        Value::Quantiles(total) => series.set_summary(summary(&total, &[0.5, 0.9, 0.99], recent)),
        Value::Histogram(view) => series.set_histogram(histogram(&view)),
        Value::Text(_) => unreachable!("text metrics are reported by mntr only"),
    }

    if let Some(key) = key {
        let mut label = proto::LabelPair::default();
        label.set_name(metric.label.into());
        label.set_value(key);
        series.set_label(vec![label]);
    }
    series
}

fn set_number(series: &mut proto::Metric, metric: &Metric, number: f64) {
    if metric.source.prometheus_type() == MetricType::COUNTER {
        let mut counter = proto::Counter::default();
        counter.set_value(number);
        series.set_counter(counter);
    } else {
        let mut gauge = proto::Gauge::default();
        gauge.set_value(number);
        series.set_gauge(gauge);
    }
}

fn summary(
    total: &SummaryView,
    ranks: &[f64],
    recent: impl Fn(&SummaryView) -> SummaryView,
) -> proto::Summary {
    let recent = (total.count > 0).then(|| recent(total));
    let quantile = |&rank: &f64| {
        let mut quantile = proto::Quantile::default();
        quantile.set_quantile(rank);
        quantile.set_value(match &recent {
            Some(recent) if recent.count > 0 => recent.quantile(rank) as f64,
            _ => f64::NAN,
        });
        quantile
    };

    let mut summary = proto::Summary::default();
    summary.set_sample_count(total.count);
    summary.set_sample_sum(total.sum as f64);
    summary.set_quantile(ranks.iter().map(quantile).collect());
    summary
}

fn histogram(view: &HistogramView) -> proto::Histogram {
    let mut cumulative = 0;
    let buckets = BOUNDS.iter().zip(view.buckets).map(|(micros, count)| {
        cumulative += count;
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(*micros as f64 / 1e6);
        bucket.set_cumulative_count(cumulative);
        bucket
    });

    let mut histogram = proto::Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(view.count());
    histogram.set_sample_sum(view.sum_micros as f64 / 1e6);
    histogram
}
