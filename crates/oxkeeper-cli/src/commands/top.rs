//! `top`: refreshes a table of the servers, the busiest clients or the busiest subtrees.

use super::common::number;
use super::status::Monitor;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::{Command, Needs};
use crate::failure::{Failure, Outcome};
use crate::incident::cell::{self, text};
use crate::incident::columns::{self, Column};
use crate::incident::{self, Query};
use crate::output::Output;
use crate::screen::Screen;
use crate::shell::Shell;
use crate::signals::Signals;
use crate::terminal::{self, Colour};
use oxkeeper_export::internal::{ClientRow, PathRow, QueryResult, TrafficSummary};
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const COMMAND: Command = Command {
    usage: "[-s seconds] [-n count] [clients | paths [path]]",
    takes: Takes::Options(&[
        CommandOption::value("s", "seconds between updates (default 2)"),
        CommandOption::value("n", "exit after this many updates"),
        CommandOption::value(
            "-sort",
            "requests (default), bytes, time, or growth of paths",
        ),
        CommandOption::value(
            "-by",
            "group clients by session (default), address or identity",
        ),
        CommandOption::value("-depth", "levels below the path (default 3)"),
        CommandOption::value("-limit", "rows to show (default 20)"),
    ]),
    words: (0, 2),
    lists_options: true,
    needs: Needs::Nothing,
    about: "Monitor servers, clients or subtrees until q or Ctrl-C\n\
            Clients and paths need all permissions on /, and print once unless on a\n\
            terminal or given -s or -n. A ~ marks an estimate.",
    examples: &[
        ("top -s 1", "the servers, every second"),
        ("top clients --by address", "the busiest hosts"),
        ("top paths /app --sort growth", "what grew in the last hour"),
    ],
    ..Command::extension("top", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

const CLIENTS: &[Column<ClientRow>] = &[
    Column::left("session", |row| text(&row.session)),
    Column::left("address", |row| text(&row.address)),
    Column::left("identity", |row| text(&row.identity)),
    Column::left("server", |row| text(&row.servers)),
    Column::right("reads/s", |row| {
        cell::rate(&row.rates.reads_per_second, &row.rates)
    }),
    Column::right("writes/s", |row| {
        cell::rate(&row.rates.writes_per_second, &row.rates)
    }),
    Column::right("bytes/s", |row| {
        cell::byte_rate(&row.rates.bytes_per_second, &row.rates)
    }),
    Column::right("ms/s", |row| {
        cell::rate(&row.rates.server_ms_per_second, &row.rates)
    }),
    Column::left("busiest path", |row| text(&row.top_path)),
];

const PATHS: &[Column<PathRow>] = &[
    Column::left("path", |row| text(&row.path)),
    Column::right("reads/s", |row| {
        cell::rate(&row.rates.reads_per_second, &row.rates)
    }),
    Column::right("writes/s", |row| {
        cell::rate(&row.rates.writes_per_second, &row.rates)
    }),
    Column::right("bytes/s", |row| {
        cell::byte_rate(&row.rates.bytes_per_second, &row.rates)
    }),
    Column::right("ms/s", |row| {
        cell::rate(&row.rates.server_ms_per_second, &row.rates)
    }),
    Column::right("nodes", |row| text(&row.nodes)),
    Column::right("growth", |row| cell::growth(&row.nodes_growth, &row.rates)),
    Column::right("data", |row| cell::bytes(&row.data_bytes)),
    Column::right("data growth", |row| {
        cell::byte_growth(&row.bytes_growth, &row.rates)
    }),
    Column::left("busiest client", |row| text(&row.top_client)),
];

/// The columns that a narrow terminal may lose, least important first, each with the `--sort` or
/// `--by` value that needs it.
const OPTIONAL: [(&str, &str); 11] = [
    ("server", ""),
    ("ms/s", "time"),
    ("data", ""),
    ("bytes/s", "bytes"),
    ("identity", "identity"),
    ("nodes", ""),
    ("busiest client", ""),
    ("data growth", "growth"),
    ("session", "session"),
    ("writes/s", "requests"),
    ("address", "address"),
];

enum View {
    Servers(Monitor),
    /// With the headings of the optional columns.
    Clients(Query, Vec<&'static str>),
    Paths(Query, Vec<&'static str>),
}

impl View {
    fn of(shell: &Shell, arguments: &Arguments) -> Result<View, Failure> {
        let options = ["sort", "by", "depth", "limit"];
        let query = |name| Query::new(name).with_options(arguments, &options);
        let misused = |reason: String| Err(COMMAND.misused(&reason));

        let allowed: &[&str] = match arguments.get(0) {
            None | Some("servers") => &[],
            Some("clients") => &["sort", "by", "limit"],
            Some("paths") => &["sort", "depth", "limit"],
            Some(word) => return misused(format!("unknown view '{word}'")),
        };
        if let Some(option) = options
            .iter()
            .find(|name| arguments.has(&format!("-{name}")) && !allowed.contains(name))
        {
            return misused(format!(
                "--{option} does not apply to {}",
                arguments.get(0).unwrap_or("servers")
            ));
        }

        let needed = [
            arguments.value("-sort").unwrap_or("requests"),
            arguments.value("-by").unwrap_or("session"),
        ];
        let optional = OPTIONAL
            .iter()
            .filter(|(_, value)| !needed.contains(value))
            .map(|(heading, _)| *heading)
            .collect();

        match (arguments.get(0), arguments.get(1)) {
            (Some("paths"), None) => Ok(View::Paths(query("top_paths"), optional)),
            (Some("paths"), Some(path)) => Ok(View::Paths(
                query("top_paths").with_path(shell, path)?,
                optional,
            )),
            (_, Some(word)) => misused(format!("unexpected argument '{word}'")),
            (Some("clients"), None) => Ok(View::Clients(query("top_clients"), optional)),
            (_, None) => Ok(View::Servers(Monitor::default())),
        }
    }

    /// Returns the text if `is_screen`, and otherwise prints it. The outcome is a failure if the
    /// result is partial.
    async fn refresh(
        &mut self,
        shell: &Shell,
        is_screen: bool,
    ) -> Result<(String, Outcome), Failure> {
        Ok(match self {
            View::Servers(monitor) => (monitor.refresh(shell, is_screen).await?, Ok(())),
            View::Clients(query, optional) => {
                let result = query.send(shell).await?;
                show_traffic(shell, result, CLIENTS, optional, is_screen)
            }
            View::Paths(query, optional) => {
                let result = query.send(shell).await?;
                show_traffic(shell, result, PATHS, optional, is_screen)
            }
        })
    }
}

fn show_traffic<R>(
    shell: &Shell,
    result: QueryResult<R, TrafficSummary>,
    all: &[Column<R>],
    optional: &[&str],
    is_screen: bool,
) -> (String, Outcome) {
    let width = terminal::columns().unwrap_or(usize::MAX);
    let columns = columns::fit(&result.rows, all, optional, width);
    let hidden = all.len() - columns.len();
    let mut footer = periods(&result.summary);
    if hidden > 0 {
        footer += &format!("; {hidden} column(s) do not fit");
    }

    if !is_screen {
        columns::print(&shell.printer, &result, &columns);
        shell.printer.err(&footer);
        return (
            String::new(),
            incident::finish(&shell.printer, &result.remarks),
        );
    }

    let mut lines = vec![
        columns::table(shell.printer.colours, &result.rows, &columns),
        footer,
    ];
    lines.extend(incident::notes(&result.remarks));
    (lines.join("\n"), incident::check_complete(&result.remarks))
}

fn periods(summary: &TrafficSummary) -> String {
    let rates = format!(
        "rates over the last {:.0} s",
        summary.window_seconds.get().copied().unwrap_or(0.0)
    );
    match summary.growth_seconds.get().copied() {
        Some(seconds @ ..120) => format!("{rates}, growth over the last {seconds} s"),
        Some(seconds) => format!("{rates}, growth over the last {} min", seconds / 60),
        None => rates,
    }
}

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let seconds: f64 = number("-s", arguments.value("s").unwrap_or("2"))?;
    if !(0.1..=3600.0).contains(&seconds) {
        return Err(Failure::new(format!(
            "-s {seconds}: expected seconds between 0.1 and 3600"
        )));
    }
    let count: Option<u64> = arguments
        .value("n")
        .map(|text| number("-n", text))
        .transpose()?;
    let view = View::of(shell, &arguments)?;

    let screen = if shell.printer.output() == Output::Simple {
        Screen::open(&shell.printer)
    } else {
        None
    };
    let Some(screen) = screen else {
        let is_single = !matches!(view, View::Servers(_)) && !arguments.has("s");
        return repeat(shell, view, seconds, count.or(is_single.then_some(1)), None).await;
    };

    // The terminal must be restored before the shell exits.
    let mut signals = Signals::catch()?;
    let mut last = String::new();
    let hint = shell
        .printer
        .colours
        .paint(Colour::Grey, &format!("every {seconds} s; q quits"));
    let mut show = |text| {
        last = text;
        screen.show(&format!("{last}\n\n{hint}"));
    };

    let outcome = tokio::select! {
        outcome = repeat(shell, view, seconds, count, Some(&mut show)) => outcome,
        () = screen.is_left() => Ok(()),
        signal = signals.next() => Err(Failure::signalled(signal, "")),
    };

    drop(screen);
    // The last table stays in the scrollback.
    if !last.is_empty() {
        shell.printer.out(&last);
    }
    outcome
}

async fn repeat(
    shell: &Shell,
    mut view: View,
    seconds: f64,
    count_max: Option<u64>,
    mut screen: Option<&mut dyn FnMut(String)>,
) -> Outcome {
    let mut count = 0;
    let mut outcome = Ok(());
    while count_max.is_none_or(|max| count < max) && !shell.printer.is_closed() {
        if count > 0 {
            sleep(Duration::from_secs_f64(seconds)).await;
        }

        let text;
        (text, outcome) = view.refresh(shell, screen.is_some()).await?;
        if let Some(show) = &mut screen {
            show(text);
        }
        shell.printer.end_result();
        shell.printer.flush();
        count += 1;
    }
    outcome
}
