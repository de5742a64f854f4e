//! Command line of the files check: each server opens what the other left when it was killed.

#![forbid(unsafe_code)]

use clap::Parser;
use oxkeeper_compat::Failure;
use oxkeeper_compat::file_scenarios::{self, WrittenBy};
use oxkeeper_compat::files::{Round, RoundError};
use oxkeeper_compat::servers::{DEFAULT_CANDIDATE, ServerKind, reference_script};
use std::process::{Command, ExitCode};
use std::time::Instant;

/// Kill one server while it writes and open its files with the other, in both directions
///
/// Prints a line for each round. The moment of the kill depends on the machine, so a seed alone
/// does not reproduce a failure; its files are kept. Exits with status 1 if something differs, and
/// 2 if a server cannot be run.
#[derive(Parser)]
#[command(name = "oxkeeper-files", args_override_self = true)]
struct Options {
    /// Rounds in each direction
    #[arg(long, default_value_t = 6)]
    rounds: u64,
    /// Selects the writes and the moment of the kill
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of the first round, to repeat one
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Rounds to run at a time
    #[arg(long = "jobs", value_name = "JOBS", value_parser = ["1"])]
    _jobs: Option<String>,
    /// Run only this direction
    #[arg(long, value_parser = ["to-reference", "to-candidate"])]
    only: Option<String>,
    /// Instead, open directories that particular releases leave, with ZooKeeper and with the
    /// candidate
    #[arg(long, alias = "stories")]
    scenarios: bool,
    /// Run only this scenario
    #[arg(long, alias = "story")]
    scenario: Option<String>,
    /// java:VERSION, or a command with {conf} for the path of its zoo.cfg
    #[arg(long, default_value = "java:3.9.6")]
    reference: ServerKind,
    /// The server under test, in the same form
    #[arg(long, default_value = DEFAULT_CANDIDATE)]
    candidate: ServerKind,
}

/// Prints a line for each scenario and writer. An unavailable release is reported as skipped.
fn run_scenarios(o: &Options) -> ExitCode {
    let selected = file_scenarios::ALL
        .iter()
        .filter(|scenario| o.scenario.as_ref().is_none_or(|name| name == scenario.name));
    let mut failed = false;

    for (scenario, writer) in selected.flat_map(|scenario| {
        scenario
            .writers
            .iter()
            .map(move |writer| (scenario, *writer))
    }) {
        let name = match writer {
            WrittenBy::Release(version) => format!("{} of {version}", scenario.name),
            WrittenBy::Candidate => format!("{} of ours", scenario.name),
        };
        if let WrittenBy::Release(version) = writer
            && let Err(reason) = has_release(version)
        {
            println!("skip {name}: {reason}");
            continue;
        }

        match file_scenarios::run(scenario, writer, &o.reference, &o.candidate) {
            Ok(what) => println!("ok {name}: {what}; {}", scenario.reason),
            Err(reason) => {
                failed = true;
                println!("{reason}\nFAIL {name}");
            }
        }
    }

    ExitCode::from(failed as u8)
}

fn has_release(version: &str) -> Result<(), Failure> {
    let script = reference_script();
    let output = Command::new(&script)
        .args([version, "--classpath"])
        .output()?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    let reason = stderr.lines().last().unwrap_or("no reason given");
    Err(Failure(reason.to_string()))
}

fn main() -> ExitCode {
    let o = Options::parse();
    if o.scenarios || o.scenario.is_some() {
        return run_scenarios(&o);
    }

    let directions = [
        ("to-reference", &o.candidate, &o.reference),
        ("to-candidate", &o.reference, &o.candidate),
    ];
    let mut good = 0;
    let mut failed = 0;
    let all = Instant::now();

    for n in o.from..o.from + o.rounds {
        let round = Round::new(o.seed, n);
        for (name, writer, other) in directions {
            if o.only.as_ref().is_some_and(|only| only != name) {
                continue;
            }

            let started = Instant::now();
            match round.run(writer, other) {
                Ok(summary) => {
                    good += 1;
                    let seconds = started.elapsed().as_secs_f32();
                    println!(
                        "ok {name} round {n}: {}: {} ({seconds:.1} s)",
                        round.show(),
                        summary.text
                    );
                }
                Err(e @ RoundError::Mismatch { .. }) => {
                    failed += 1;
                    println!(
                        "{e}\nFAIL {name} round {n}: seed {}, {}",
                        o.seed,
                        round.show()
                    );
                }
                Err(e @ RoundError::Broken(_)) => {
                    eprintln!("oxkeeper-files: {name} round {n}: {e}");
                    return ExitCode::from(2);
                }
            }
        }
    }

    println!(
        "{good} of {} rounds agree ({} s)",
        good + failed,
        all.elapsed().as_secs()
    );
    ExitCode::from((failed > 0) as u8)
}
