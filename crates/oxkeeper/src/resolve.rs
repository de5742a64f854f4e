//! `oxkeeper resolve`: applies an operator's decision to a stopped server, or hands it to a running one.

use clap::{ArgGroup, Args};
use oxkeeper_server::storage::recovery::resolve::{Decision, Outcome, Request, ZOO_CFG, quoted_path};
use oxkeeper_server::storage::{DirLock, RealDisk};
use oxkeeper_server::util::clock::Clock;
use oxkeeper_tools::place::Place;
use oxkeeper_types::Zxid;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For the server to notice the request and restart.
const TIMEOUT: Duration = Duration::from_secs(15);
/// For the outcome, which may need several recoveries of a large tree.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Args)]
#[command(
    group = ArgGroup::new("decision").required(true),
    after_help = "A running server restarts itself to apply the decision. Files are moved aside, never deleted.\n\n\
                  Example:\n  oxkeeper resolve --keep 0x100000003 /etc/oxkeeper/zoo.cfg"
)]
pub struct ResolveArguments {
    /// Make this server's history, which ends at ZXID, the ensemble's
    #[arg(long, value_name = "ZXID", group = "decision", value_parser = zxid)]
    keep: Option<Zxid>,
    /// Move this server's data aside and copy the leader's
    #[arg(long, group = "decision")]
    discard: bool,
    /// The server's configuration file
    zoo_cfg: PathBuf,
}

fn zxid(text: &str) -> Result<Zxid, String> {
    oxkeeper_tools::verify::zxid(text).map_err(|stopped| stopped.text)
}

pub fn run(arguments: &ResolveArguments) -> ExitCode {
    let decision = arguments.keep.map_or(Decision::Discard, Decision::Keep);
    let outcome = crate::server::place_in(&arguments.zoo_cfg)
        .and_then(|place| if place.is_served() { request(decision, &place) } else { apply(decision, &place) });
    match outcome {
        Ok(done) => {
            println!("{done}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{}", why.replace(ZOO_CFG, &quoted_path(&arguments.zoo_cfg)));
            ExitCode::FAILURE
        }
    }
}

fn apply(decision: Decision, Place { dirs, recover }: &Place) -> Outcome {
    let _lock = DirLock::for_dirs(dirs, false).map_err(|error| error.to_string())?;
    // An earlier request must not override this decision at the next start.
    Request::take(&RealDisk, dirs).map_err(|error| error.to_string())?;
    Ok(decision.apply(Arc::new(RealDisk), dirs, recover)? + "\nstart the server to continue")
}

fn request(decision: Decision, place: &Place) -> Outcome {
    let Place { dirs, recover } = place;
    decision.check(Arc::new(RealDisk), dirs, recover).map_err(|why| match decision {
        // Under load the zxid never matches, so the server's own refusal would never be seen.
        Decision::Keep(_) => format!("{why}. A server that is serving with a quorum refuses --keep with any zxid"),
        _ => why,
    })?;
    // The server may run as another user, and must be able to read the request.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let request = Request::new(decision, Clock::wall(), true);
    request.submit(&RealDisk, dirs)?;
    if let Some(outcome) = wait(&request, place, |waited| waited < TIMEOUT) {
        return outcome;
    }
    if Request::take(&RealDisk, dirs).map_err(|error| error.to_string())? {
        return Err(format!(
            "the server did not take the request within {} s: it may be an older release, or still starting. Nothing was \
             changed. Stop the server, run this command again, and start it",
            TIMEOUT.as_secs()
        ));
    }
    wait(&request, place, |waited| waited < OUTCOME_TIMEOUT && place.is_served())
        .unwrap_or_else(|| Err("the server took the request but has not reported the outcome; see its log".into()))
}

fn wait(request: &Request, place: &Place, is_worthwhile: impl Fn(Duration) -> bool) -> Option<Outcome> {
    let start = Instant::now();
    loop {
        let is_last = !is_worthwhile(start.elapsed());
        let outcome = request.take_outcome(&RealDisk, &place.dirs).unwrap_or_else(|error| Some(Err(error.to_string())));
        if outcome.is_some() || is_last {
            return outcome;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
