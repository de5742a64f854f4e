//! The verdict of a trial, as a table or as JSON.

use indicatif::{FormattedDuration, HumanBytes};
use oxkeeper_backup::internal::{Latencies, Measurements, printable};
use oxkeeper_preflight::Report;
use serde_json::{Value, json};

const NOT_TESTED: [&str; 3] = ["reads", "watches", "leading"];

pub(super) struct TrialReport {
    pub findings: Report,
    pub measured: Measurements,
    pub memory_limit_mib: u64,
}

impl TrialReport {
    pub(super) fn exit_status(&self) -> u8 {
        self.findings.verdict().exit_status()
    }

    pub(super) fn json(&self) -> String {
        let measured = &self.measured;
        let mut report = json!({
            "not_tested": NOT_TESTED,
            "leader": measured.leader,
            "duration_ms": measured.duration.as_millis() as u64,
            "initial_sync_ms": measured.initial_sync.as_millis() as u64,
            "transactions_verified": measured.verified,
            "transactions_without_digest": measured.unverified,
            "writes_verified": measured.verified_writes,
            "mismatches": measured.mismatches,
            "first_mismatch_zxid": measured.first_mismatch.map(|zxid| zxid.to_string()),
            "elections_survived": measured.elections,
            "reconnects": measured.reconnects,
            "lag_ms": latencies_json(&measured.lag),
            "sync_latency_ms": latencies_json(&measured.fsync),
            "nodes": measured.nodes,
            "sessions_max": measured.sessions_max,
            "tree_bytes_max": measured.tree_bytes_max,
            "memory_limit_mib": self.memory_limit_mib,
            "largest_nodes": ranking_json(&measured.usage.largest_nodes, "bytes"),
            "busiest_paths": ranking_json(&measured.busiest_paths(), "writes"),
        });
        for (key, value) in self.findings.json().as_object().into_iter().flatten() {
            report[key] = value.clone();
        }
        format!("{report:#}")
    }

    pub(super) fn table(&self) -> String {
        let mut verdict = format!(
            "Not tested: {}.\n{}",
            NOT_TESTED.join(", "),
            self.findings.verdict().name()
        );
        let not_examined = &self.findings.not_examined;
        if !not_examined.is_empty() {
            verdict = format!("Not examined: {}.\n{verdict}", not_examined.join(", "));
        }

        let mut paragraphs = vec![
            self.summary(),
            ranking_text("Largest nodes (bytes)", &self.measured.usage.largest_nodes),
            ranking_text("Busiest paths (writes)", &self.measured.busiest_paths()),
            self.findings.table(9),
            verdict,
        ];
        paragraphs.retain(|paragraph| !paragraph.is_empty());
        paragraphs.join("\n")
    }

    fn summary(&self) -> String {
        let measured = &self.measured;
        let Measurements {
            verified,
            verified_writes,
            unverified,
            sessions_max,
            ..
        } = measured;
        let transactions = format!(
            "{verified} verified ({verified_writes} writes), {unverified} without a digest"
        );
        let tree = format!(
            "{} nodes; at most {} and {sessions_max} sessions",
            measured.nodes,
            HumanBytes(measured.tree_bytes_max)
        );

        let rows = [
            ("Leader", printable(&measured.leader)),
            ("Caught up in", format!("{:.1?}", measured.initial_sync)),
            (
                "Followed for",
                FormattedDuration(measured.duration).to_string(),
            ),
            ("Transactions", transactions),
            ("Mismatches", measured.mismatches.to_string()),
            ("Elections survived", measured.elections.to_string()),
            ("Reconnects", measured.reconnects.to_string()),
            ("Lag", latencies_text(&measured.lag)),
            ("Sync latency", latencies_text(&measured.fsync)),
            ("Tree", tree),
            (
                "Memory limit to set",
                format!("memoryLimitInMb={}", self.memory_limit_mib),
            ),
        ];
        rows.map(|(name, value)| format!("{name:<22}{value}\n"))
            .concat()
    }
}

fn percentiles(latencies: &Latencies) -> [Option<f64>; 3] {
    [50, 99, 100].map(|percent| latencies.percentile_ms(percent))
}

fn latencies_json(latencies: &Latencies) -> Value {
    let [p50, p99, max] = percentiles(latencies);
    json!({ "p50": p50, "p99": p99, "max": max })
}

fn latencies_text(latencies: &Latencies) -> String {
    match percentiles(latencies) {
        [Some(p50), Some(p99), Some(max)] => format!("p50 {p50} ms, p99 {p99} ms, max {max} ms"),
        _ => "not measured".into(),
    }
}

fn ranking_json(ranking: &[(String, u64)], unit: &str) -> Value {
    ranking
        .iter()
        .map(|(path, value)| json!({ "path": path, unit: value }))
        .collect()
}

fn ranking_text(title: &str, ranking: &[(String, u64)]) -> String {
    if ranking.is_empty() {
        return String::new();
    }

    let rows = ranking
        .iter()
        .map(|(path, value)| format!("{value:>12}  {}\n", printable(path)));
    format!("{title}\n{}", rows.collect::<String>())
}
