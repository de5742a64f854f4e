//! Sets up the server's log.
//!
//! `-Dzookeeper.log.level=warn` sets the level. Without it OXKEEPER_LOG does, which also takes
//! per-module levels: `info,oxkeeper_server::peer=debug`. The log goes to the console, and also to
//! `zookeeper.log.file` if that is set. A separate thread writes both ([`sink`]). The
//! AdminServer's `log_level` changes the level while the server runs.

mod line;
mod sink;

use crate::Error;
use line::LineFormat;
use oxkeeper_config::{LogLevel, ServerLog};
use oxkeeper_server::internal::set_log_level_handler;
use sink::Sink;
use std::io::IsTerminal;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

const VARIABLE: &str = "OXKEEPER_LOG";

/// The target of lines that an operator has requested. No level or threshold suppresses them.
pub(crate) const ALWAYS: &str = "oxkeeper::operator";

/// Flushes the log when it is dropped.
#[must_use]
pub(crate) struct Log(Sink);

impl Drop for Log {
    fn drop(&mut self) {
        self.0.flush();
    }
}

/// Call it once. Every line includes `my_id`.
pub(crate) fn start(log: &ServerLog, my_id: Option<i64>) -> Log {
    let requested = std::env::var(VARIABLE).ok().filter(|text| !text.is_empty());
    let parsed = requested.as_ref().map(|text| parse_filter(text));
    let filter = match (log.level, &parsed) {
        (None, Some(Ok(targets))) => targets.clone(),
        (level, _) => Targets::new().with_default(level.map_or(LevelFilter::INFO, filter_of)),
    };

    let sink = Sink::start(log);
    let has_color = log.file.is_none() && std::io::stderr().is_terminal();
    let format = LineFormat::new(my_id, log.json, has_color && !log.json);
    let lines = tracing_subscriber::fmt::layer()
        .event_format(format)
        .with_writer(sink.clone());
    let (filter, levels) = reload::Layer::new(with_always(filter));
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .init();

    set_log_level_handler(Box::new(move |text, caller| {
        levels.reload(with_always(parse_filter(text)?))?;
        tracing::info!(target: ALWAYS, "the log level is {text}, at the request of {caller}");
        Ok(())
    }));

    if let (Some(text), Some(Err(error))) = (requested, parsed) {
        tracing::warn!(
            "{VARIABLE}={text}: {error}; expected a level, or per-module levels such as \
             info,oxkeeper_server::peer=debug"
        );
    }

    Log(sink)
}

fn with_always(targets: Targets) -> Targets {
    targets.with_target(ALWAYS, LevelFilter::INFO)
}

/// `Targets` takes an unknown level such as `warning` for a module name, which would silence the
/// whole log.
fn parse_filter(text: &str) -> Result<Targets, Error> {
    let text: String = text.to_lowercase().split_whitespace().collect();
    let is_valid = |part: &str| {
        part.contains('=') || part.starts_with("oxkeeper") || part.parse::<LevelFilter>().is_ok()
    };
    match text.split(',').find(|part| !is_valid(part)) {
        Some(part) => Err(format!("unknown level {part}").into()),
        None => Ok(with_moved_modules(text.parse()?)),
    }
}

/// Keeps filters working that name a server module by its path in an earlier release.
fn with_moved_modules(targets: Targets) -> Targets {
    let moved = targets.iter().filter_map(|(target, level)| {
        let module = match target.strip_prefix("oxkeeper_server::")? {
            "run" => "startup",
            "core_loop" => "core::event_loop",
            "audit_log" => "observability::audit_log",
            "stall_watch" => "observability::pause_monitor",
            "recovery" => "persistence::recovery",
            "disk_thread" => "persistence::disk_thread",
            "scrub_thread" => "persistence::scrub_thread",
            "snapshot_thread" => "persistence::snapshot_thread",
            _ => return None,
        };
        Some((format!("oxkeeper_server::{module}"), level))
    });

    targets.clone().with_targets(moved)
}

fn filter_of(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}
