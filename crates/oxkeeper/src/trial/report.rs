//! The verdict of a trial, as a table or as JSON.

use indicatif::{FormattedDuration, HumanBytes};
use oxkeeper_backup::internal::{Latencies, Measurements, printable};
use serde_json::{Value, json};

const NOT_TESTED: [&str; 3] = ["reads", "watches", "leading"];

/// The highest status of any finding decides the verdict.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Ok,
    Warn,
    Unknown,
    Fail,
}

impl Status {
    fn label(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Warn => "warn",
            Status::Unknown => "unknown",
            Status::Fail => "FAIL",
        }
    }
}

pub(super) struct Finding {
    check: &'static str,
    pub status: Status,
    pub message: String,
}

impl Finding {
    pub(super) fn new(check: &'static str, status: Status, message: impl ToString) -> Finding {
        Finding {
            check,
            status,
            message: message.to_string(),
        }
    }
}

pub(super) struct Report {
    pub findings: Vec<Finding>,
    pub measured: Measurements,
    pub memory_limit_mib: u64,
}

impl Report {
    /// Its name and exit status.
    fn verdict(&self) -> (&'static str, u8) {
        match self.findings.iter().map(|finding| finding.status).max() {
            Some(Status::Ok | Status::Warn) => ("GO", 0),
            Some(Status::Fail) => ("NO-GO", 1),
            Some(Status::Unknown) | None => ("NOT VERIFIED", 3),
        }
    }

    pub(super) fn exit_status(&self) -> u8 {
        self.verdict().1
    }

    pub(super) fn json(&self) -> String {
        let measured = &self.measured;
        let (verdict, exit_status) = self.verdict();
        let findings = self.findings.iter().map(|Finding { check, status, message }| {
            json!({ "check": check, "status": status.label().to_lowercase(), "message": message })
        });

        let report = json!({
            "go": exit_status == 0,
            "verdict": verdict.to_lowercase(),
            "findings": findings.collect::<Value>(),
            "not_tested": NOT_TESTED,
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
            "nodes": measured.contents.nodes,
            "sessions_max": measured.sessions_max,
            "tree_bytes_max": measured.tree_bytes_max,
            "memory_limit_mib": self.memory_limit_mib,
            "largest_nodes": ranking_json(&measured.contents.largest_nodes, "bytes"),
            "busiest_paths": ranking_json(&measured.busiest_paths(), "writes"),
        });
        format!("{report:#}")
    }

    pub(super) fn table(&self) -> String {
        let findings = self.findings.iter().map(|finding| {
            let message = printable(&finding.message);
            format!(
                "{:<9}{:<13}{message}\n",
                finding.status.label(),
                finding.check
            )
        });

        let (verdict, _) = self.verdict();
        let mut paragraphs = vec![
            self.summary(),
            ranking_text(
                "Largest nodes (bytes)",
                &self.measured.contents.largest_nodes,
            ),
            ranking_text("Busiest paths (writes)", &self.measured.busiest_paths()),
            findings.collect(),
            format!("Not tested: {}.\n{verdict}", NOT_TESTED.join(", ")),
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
            measured.contents.nodes,
            HumanBytes(measured.tree_bytes_max)
        );

        let rows = [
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
