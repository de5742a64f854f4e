//! `status`, and `top` without arguments: all servers of the connect string in one table.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::{Failure, Outcome};
use crate::incident::Query;
use crate::incident::cell::text;
use crate::output::{Fields, Output};
use crate::server_id;
use crate::servers::{Report, ServerStats, query_all};
use crate::shell::Shell;
use crate::terminal::{Colour, Colours, escaped};
use oxkeeper_export::internal::{QueryResult, StatusRow};
use std::collections::BTreeSet;

pub(crate) const STATUS: Command = Command {
    needs: Needs::Nothing,
    about: "Print the state of each server in the connect string\n\
            Exits with status 1 if any of them is not serving, and warns of other\n\
            members that are not. Works without a quorum.",
    examples: &[(
        "status",
        "print ID, mode, zxid, lag, latency, connections, nodes and version",
    )],
    ..Command::extension("status", |shell, arguments, _| {
        Box::pin(status(shell, arguments))
    })
};

const HEAD: [&str; 11] = [
    "server",
    "id",
    "mode",
    "zxid",
    "lag",
    "latency ms",
    "requests/s",
    "connections",
    "znodes",
    "watches",
    "version",
];

/// For terminals that are too narrow for [`HEAD`].
const COMPACT_HEAD: [&str; 11] = [
    "server", "id", "mode", "zxid", "lag", "avg ms", "req/s", "conns", "znodes", "watches",
    "version",
];

const MODE: usize = 2;
const LATENCY: usize = 5;
const RATE: usize = 6;
const WATCHES: usize = 9;
const VERSION: usize = 10;

/// Queries all servers. Finding an ID takes a session, so those in `before` are reused.
async fn query(shell: &Shell, before: &[Report]) -> Result<Vec<Report>, Failure> {
    let mut reports = query_all(&shell.server, shell.transport()).await?;
    for (at, report) in reports.iter_mut().enumerate() {
        if let Ok(stats) = &mut report.stats
            && matches!(stats.mode.as_str(), "leader" | "follower" | "observer")
        {
            (stats.id, stats.members) = match before.get(at).map(|report| &report.stats) {
                Some(Ok(earlier)) if earlier.mode == stats.mode => {
                    (earlier.id, earlier.members.clone())
                }
                _ => server_id::query(shell, &report.server)
                    .await
                    .unwrap_or_default(),
            };
        }
    }
    Ok(reports)
}

async fn status(shell: &mut Shell, _: Arguments) -> Outcome {
    let reports = query(shell, &[]).await?;
    show(shell, &reports, None);
    shell.printer.end_result();

    for report in &reports {
        if let Ok(ServerStats {
            warning: Some(warning),
            ..
        }) = &report.stats
        {
            warn(shell, &format!("{}: {warning}", report.server));
        }
    }
    warn_of_members(shell, &reports).await;

    let not_serving = reports
        .iter()
        .filter(|report| report.stats.is_err())
        .count();
    match not_serving {
        0 => Ok(()),
        _ => Err(Failure::new(format!(
            "{not_serving} of {} servers are not serving",
            reports.len()
        ))),
    }
}

/// Covers the members that the table does not show as serving.
async fn warn_of_members(shell: &Shell, reports: &[Report]) {
    let serving = Vec::from_iter(
        reports
            .iter()
            .filter_map(|report| report.stats.as_ref().ok()),
    );
    let not_serving = reports.len() - serving.len();
    let members = BTreeSet::from_iter(
        serving
            .iter()
            .flat_map(|server| server.members.iter().copied()),
    );
    let shown_ids = Vec::from_iter(serving.iter().map(|server| server.id));
    let unseen = Vec::from_iter(members.iter().filter(|id| !shown_ids.contains(&Some(**id))));

    let has_standalone = serving.iter().any(|server| server.mode == "standalone");
    let has_member = serving.iter().any(|server| server.mode != "standalone");
    let shows_all_members = unseen.is_empty() && !members.is_empty();
    if (shows_all_members || has_standalone) && not_serving == 0 {
        return;
    }

    match Query::new("status").send_without_session(shell).await {
        Ok(status) => warn_of_problems(shell, status, &shown_ids),
        Err(failure) if unseen.len() > not_serving => warn(
            shell,
            &format!(
                "the state of servers {unseen:?} is unknown, so add them to the connect string. \
                 Querying them failed: {failure}"
            ),
        ),
        Err(failure) if members.is_empty() && has_member => warn(
            shell,
            &format!("the state of any other members is unknown. Querying them failed: {failure}"),
        ),
        Err(_) => {}
    }
}

fn warn_of_problems(shell: &Shell, status: QueryResult<StatusRow>, shown_ids: &[Option<i64>]) {
    for row in status.rows.iter().filter(|row| !row.problem.is_null()) {
        let server = text(&row.server);
        let problem = text(&row.problem);
        let zxid = row
            .zxid
            .get()
            .map_or(String::new(), |zxid| format!("; its last zxid is {zxid}"));
        warn(shell, &format!("server {server} {problem}{zxid}"));
    }

    // The warnings of the servers in the table have been printed already.
    for row in &status.rows {
        if let Some(warning) = row.warning.get()
            && !shown_ids.contains(&row.server.get().copied())
        {
            warn(shell, &format!("server {}: {warning}", text(&row.server)));
        }
    }
}

fn warn(shell: &Shell, warning: &str) {
    shell.printer.err(&escaped(&format!("warning: {warning}")));
}

/// What `top` showed last, for the request rates.
#[derive(Default)]
pub(super) struct Monitor(Vec<Report>);

impl Monitor {
    /// Returns the table if `is_screen`, and otherwise prints it.
    pub(crate) async fn refresh(
        &mut self,
        shell: &Shell,
        is_screen: bool,
    ) -> Result<String, Failure> {
        let reports = query(shell, &self.0).await?;
        let before = std::mem::replace(&mut self.0, reports);
        if is_screen {
            return Ok(table(shell, &self.0, Some(&before)));
        }
        show(shell, &self.0, Some(&before));
        Ok(String::new())
    }
}

fn show(shell: &Shell, reports: &[Report], before: Option<&[Report]>) {
    if shell.printer.output() == Output::Simple {
        return shell.printer.out(&table(shell, reports, before));
    }
    for (at, report) in reports.iter().enumerate() {
        let fields = Fields::new().with("server", report.server.as_str());
        let fields = match &report.stats {
            Err(failure) => fields.with("error", failure.message.as_str()),
            Ok(stats) => fields
                .with("id", stats.id)
                .with("mode", stats.mode.as_str())
                .with("zxid", format!("0x{:x}", stats.zxid))
                .with("lag", lag(stats, reports))
                .with("latency_ms", stats.latency.as_str())
                .with(
                    "requests_per_second",
                    requests_per_second(report, at, before),
                )
                .with("connections", stats.connections)
                .with("znodes", stats.znodes)
                .with("watches", stats.watches)
                .with("version", stats.version.as_str())
                .with("product", stats.product.as_str()),
        };
        shell.printer.row("", || fields);
    }
}

fn table(shell: &Shell, reports: &[Report], before: Option<&[Report]>) -> String {
    let mut rows = vec![HEAD.map(str::to_owned).to_vec()];
    for (at, report) in reports.iter().enumerate() {
        let server = report.server.clone();
        rows.push(match &report.stats {
            Err(failure) => vec![server, escaped(&failure.message)],
            Ok(stats) => vec![
                server,
                stats.id.map_or_else(|| "-".to_owned(), |id| id.to_string()),
                stats.mode.clone(),
                format!("0x{:x}", stats.zxid),
                lag(stats, reports).to_string(),
                stats.latency.clone(),
                requests_per_second(report, at, before)
                    .map_or_else(|| "-".to_owned(), |rate| format!("{rate:.0}")),
                stats.connections.to_string(),
                stats.znodes.to_string(),
                stats
                    .watches
                    .map_or_else(|| "-".to_owned(), |count| count.to_string()),
                escaped(&stats.product),
            ],
        });
    }

    let least_useful = if before.is_some() { VERSION } else { RATE };
    fit(
        shell.printer.colours,
        rows,
        least_useful,
        crate::terminal::columns().unwrap_or(usize::MAX),
    )
}

/// The full table if it fits. Otherwise a compact one: short headings, only the mean latency, and
/// no `optional` column. The watches are dropped too if that makes it fit.
fn fit(colours: Colours, mut rows: Vec<Vec<String>>, optional: usize, width_max: usize) -> String {
    let full = columns(colours, &rows, "  ", width_max);
    if full.lines().count() == rows.len() {
        return full;
    }

    rows[0] = COMPACT_HEAD.map(str::to_owned).to_vec();
    for row in rows.iter_mut().filter(|row| row.len() == HEAD.len()) {
        if let Some(mean) = row[LATENCY]
            .split('/')
            .nth(1)
            .and_then(|mean| mean.parse::<f64>().ok())
        {
            row[LATENCY] = format!("{mean:.1}");
        }
    }

    let without = |dropped: &[usize]| {
        let kept = |row: &Vec<String>| {
            (0..row.len())
                .filter(|at| !dropped.contains(at))
                .map(|at| row[at].clone())
                .collect()
        };
        columns(
            colours,
            &rows.iter().map(kept).collect::<Vec<_>>(),
            " ",
            width_max,
        )
    };
    let compact = without(&[optional]);
    let minimal = without(&[optional, WATCHES]);
    if minimal.lines().count() == rows.len() && compact.lines().count() > rows.len() {
        minimal
    } else {
        compact
    }
}

fn requests_per_second(report: &Report, at: usize, before: Option<&[Report]>) -> Option<f64> {
    before?.get(at)?.requests_per_second(report)
}

/// How many transactions a server lags. In an older epoch, it lacks at least those of the newest
/// epoch.
fn lag(stats: &ServerStats, reports: &[Report]) -> i64 {
    let zxids = reports
        .iter()
        .filter_map(|report| report.stats.as_ref().ok())
        .map(|stats| stats.zxid);
    let zxid = stats.zxid;
    let newest = zxids.max().unwrap_or(stats.zxid);
    if zxid >> 32 == newest >> 32 {
        newest - zxid
    } else {
        newest & 0xffff_ffff
    }
}

/// Aligns the cells; a shorter row ends in free text. Columns beyond `width_max` continue in
/// further tables, each of which repeats the first column.
fn columns(colours: Colours, rows: &[Vec<String>], gap: &str, width_max: usize) -> String {
    let is_full = |row: &&Vec<String>| row.len() == rows[0].len();
    let width = |at: usize| {
        rows.iter()
            .filter(is_full)
            .map(|row| row[at].chars().count())
            .max()
            .unwrap_or(0)
    };
    let first = rows
        .iter()
        .map(|row| row[0].chars().count())
        .max()
        .unwrap_or(0);

    let mut lines = Vec::new();
    let mut from = 1;
    while from < rows[0].len() {
        let mut to = from;
        let mut used = first;
        while to < rows[0].len() && (to == from || used + gap.len() + width(to) <= width_max) {
            used += gap.len() + width(to);
            to += 1;
        }

        for (at, row) in rows.iter().enumerate() {
            let mut line = format!("{:first$}", row[0]);
            if is_full(&row) {
                (from..to)
                    .for_each(|at| line += &format!("{gap}{:width$}", row[at], width = width(at)));
            } else if from == 1 {
                line += &format!("{gap}{}", row[1]);
            } else {
                continue;
            }

            let colour = match row.get(MODE).map(String::as_str) {
                _ if at == 0 => Some(Colour::Cyan),
                _ if !is_full(&row) => Some(Colour::Red),
                Some("leader") => Some(Colour::Green),
                _ => None,
            };
            let line = line.trim_end();
            lines
                .push(colour.map_or_else(|| line.to_owned(), |colour| colours.paint(colour, line)));
        }
        from = to;
    }

    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_server_fits_in_80_columns() {
        let row = "192.168.10.11:2181 1 follower 0x1200a0b0c0 12 0/1.2345/1500 120000 2000 \
                   1500000 300000 3.9.5";
        let rows = vec![
            HEAD.map(str::to_owned).to_vec(),
            row.split(' ').map(str::to_owned).collect(),
        ];
        let table = fit(Colours::default(), rows, VERSION, 80);
        assert!(
            table.lines().count() == 2 && table.lines().all(|line| line.len() <= 80),
            "{table}"
        );
    }

    #[test]
    fn columns_without_room_follow_below() {
        let row = |first: &str| {
            std::iter::once(first)
                .chain(["22"; HEAD.len() - 1])
                .map(str::to_owned)
                .collect()
        };
        let rows: [Vec<String>; 3] = [row("s"), row("one"), vec!["two".into(), "silent".into()]];
        let colours = Colours::default();
        assert_eq!(
            columns(colours, &rows, "  ", 80),
            format!("s  {0}\none{0}\ntwo  silent", "  22".repeat(HEAD.len() - 1))
        );
        let part = |count: usize| format!("s  {0}\none{0}", "  22".repeat(count));
        assert_eq!(
            columns(colours, &rows, "  ", 22),
            format!("{}\ntwo  silent\n{}\n{}", part(4), part(4), part(2))
        );
    }
}
