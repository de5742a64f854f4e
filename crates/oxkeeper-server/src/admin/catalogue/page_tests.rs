//! Generates the tables of docs/reference/metrics.md from the catalogue, and checks that the page
//! is current.

use super::*;

const MARKER: &str = "<!-- Generated from here on: TEST_RECORD=1 cargo test -p oxkeeper-server \
                      --lib metrics_page -->\n";

fn row(metric: &Metric) -> String {
    use Source::*;
    let label = match metric.source {
        GaugeSet(_) | FloatGaugeSet(_) | CounterSet(_) | SummarySet(_) | QuantilesSet(_)
        | HistogramSet(_) => {
            format!("{{{}}}", metric.label)
        }
        _ => String::new(),
    };
    let kind = match metric.source {
        Text(_) => "text".into(),
        Quantiles(_) | QuantilesSet(_) => "summary+".into(),
        source => format!("{:?}", source.prometheus_type()).to_lowercase(),
    };
    let scope = match metric.scope {
        Scope::All => "",
        Scope::Ensemble => " Ensembles only.",
        Scope::Leader => " Leader only.",
        Scope::LeaderOrFollower => " Leader and followers only.",
        Scope::Observer => " Observers only.",
        Scope::Audited => " Only with `audit.enable`.",
        Scope::Linux => " Linux only.",
    };

    format!(
        "| `{}{label}` | {kind} | {}{scope} |\n",
        metric.name, metric.help
    )
}

fn tables() -> String {
    let mut measured: Vec<_> = all()
        .filter(|metric| !matches!(metric.source, Source::NotApplicable(_)))
        .collect();
    measured.sort_by_key(|metric| metric.name);

    let mut text = String::new();
    for (title, formats) in [
        ("Prometheus only", [true, false]),
        ("ZooKeeper's metrics", [true, true]),
        ("`mntr` and JSON only", [false, true]),
    ] {
        text += &format!("\n## {title}\n\n| Name | Type | Meaning |\n|---|---|---|\n");
        let belongs = |metric: &&Metric| {
            [Format::Prometheus, Format::Mntr].map(|format| metric.is_in(format)) == formats
        };
        text.extend(measured.iter().copied().filter(belongs).map(row));
    }

    text += "\n## Not applicable\n\n";
    for group in not_applicable::METRICS.chunk_by(|a, b| a.help == b.help) {
        let names: Vec<_> = group.iter().map(|metric| metric.name).collect();
        text += &format!("- `{}`. {}\n", names.join("`, `"), group[0].help);
    }
    text
}

#[test]
fn the_metrics_page_is_up_to_date() {
    oxkeeper_launcher::assert_generated("metrics.md", MARKER, &tables());
}
