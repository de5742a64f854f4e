//! The differential test's command line: runs random programs on two servers and reports
//! differences.

#![forbid(unsafe_code)]

use clap::Parser;
use oxkeeper_compat::Failure;
use oxkeeper_compat::lockstep::{self, Pair};
use oxkeeper_compat::program;
use oxkeeper_compat::servers::{DEFAULT_CANDIDATE, Server, ServerConfig, ServerKind};
use oxkeeper_compat::step::{Program, Step};
use oxkeeper_compat::{departures, four_letter, report, shrink};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Send the same random requests to ZooKeeper and to a candidate, and compare the responses byte
/// for byte
///
/// java:VERSION needs the script that starts it: tests/reference/zookeeper, or the one that
/// OXKEEPER_REFERENCE names. Exits with status 1 if something differs, and 2 if a server cannot be
/// run.
#[derive(Parser)]
#[command(name = "oxkeeper-differential", args_override_self = true)]
struct Options {
    /// Programs to run
    #[arg(long, default_value_t = 20)]
    programs: u64,
    /// Steps in each program
    #[arg(long, default_value_t = 300)]
    requests: usize,
    /// Seed of the first program; the others count up from it
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Programs to run at a time
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// java:VERSION, or a command with {conf} for the path of its zoo.cfg
    #[arg(long, default_value = "java:3.9.6")]
    reference: ServerKind,
    /// The server under test, in the same form
    #[arg(long, default_value = DEFAULT_CANDIDATE)]
    candidate: ServerKind,
    /// How often a failing program may be run again to shrink it
    #[arg(long, default_value_t = 80)]
    shrink_tries: u32,
    /// Stop after this many failing programs
    #[arg(long, default_value_t = 1)]
    failures: u64,
    /// Run programs that wait for containers and TTL nodes to be deleted
    #[arg(long)]
    reaper: bool,
    /// Crash and restart both servers within each program, on their own files and on each other's
    #[arg(long)]
    restarts: bool,
    /// Check the list of intended differences instead, on both servers
    #[arg(long)]
    departures: bool,
    /// Also compare the shapes of the four-letter words' responses after each program
    #[arg(long)]
    four_letter: bool,
    /// Print every step with its response
    #[arg(long)]
    show: bool,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if options.departures {
        check_departures(&options)
    } else {
        run_programs(&options)
    }
}

fn check_departures(o: &Options) -> ExitCode {
    let mut failed = false;
    for kind in [&o.reference, &o.candidate] {
        for departure in departures::ALL {
            let result = match Server::start(kind, &ServerConfig::default()) {
                Ok(server) => departures::check(departure, server.address, kind.is_java()),
                Err(e) => {
                    eprintln!("oxkeeper-differential: {e}");
                    return ExitCode::from(2);
                }
            };

            failed |= result.is_err();
            println!(
                "{} {} {}",
                if result.is_ok() { "ok    " } else { "FAILED" },
                kind.name(),
                departure.name
            );
            if let Err(text) = result {
                println!("{text}");
            }
        }
    }

    ExitCode::from(failed as u8)
}

/// What the worker threads share.
#[derive(Default)]
struct Progress {
    next: AtomicU64,
    agreed: AtomicU64,
    steps: AtomicU64,
    failed: AtomicU64,
    broken: AtomicU64,
    /// Held while printing, so that reports stay in one piece.
    print: Mutex<()>,
}

fn run_programs(o: &Options) -> ExitCode {
    let started = Instant::now();
    let progress = Progress::default();
    std::thread::scope(|scope| {
        for _ in 0..o.jobs.max(1) {
            scope.spawn(|| work(o, &progress));
        }
    });

    let count = |n: &AtomicU64| n.load(Ordering::Relaxed);
    println!(
        "{} of {} programs agree ({} steps, {} s): {} against {}",
        count(&progress.agreed),
        count(&progress.agreed) + count(&progress.failed),
        count(&progress.steps),
        started.elapsed().as_secs(),
        o.candidate.name(),
        o.reference.name()
    );

    if count(&progress.broken) > 0 {
        return ExitCode::from(2);
    }
    ExitCode::from((count(&progress.failed) > 0) as u8)
}

fn work(o: &Options, progress: &Progress) {
    loop {
        let n = progress.next.fetch_add(1, Ordering::Relaxed);
        let enough = progress.failed.load(Ordering::Relaxed) >= o.failures
            || progress.broken.load(Ordering::Relaxed) > 0;
        if n >= o.programs || enough {
            return;
        }

        let seed = o.seed.wrapping_add(n);
        let program = match (o.reaper, o.restarts) {
            (true, _) => program::reaper_program(seed),
            (_, true) => program::generate_with_restarts(seed, o.requests),
            _ => program::generate(seed, o.requests),
        };

        match run_program(o, &program) {
            Ok(None) => {
                progress.agreed.fetch_add(1, Ordering::Relaxed);
                progress
                    .steps
                    .fetch_add(program.steps.len() as u64, Ordering::Relaxed);
            }
            Ok(Some(text)) => {
                progress.failed.fetch_add(1, Ordering::Relaxed);
                let _printing = progress.print.lock();
                println!("{text}");
            }
            Err(text) => {
                progress.broken.fetch_add(1, Ordering::Relaxed);
                let _printing = progress.print.lock();
                eprintln!("oxkeeper-differential: seed {seed}: {text}");
            }
        }
    }
}

/// Runs one program, and describes any difference.
fn run_program(o: &Options, program: &Program) -> Result<Option<String>, Failure> {
    let mut pair = Pair::start(program, &o.reference, &o.candidate)?;
    let show = |step: &Step, lines: &[String]| {
        if o.show {
            println!("{step:?}\n    {}", lines.join("\n    "));
        }
    };
    let Some(mismatch) = pair.compare(program, show)? else {
        if !o.four_letter {
            return Ok(None);
        }
        let (left, right) = pair.addresses();
        let differences = four_letter::compare(left, right)?;
        return Ok(four_letter_report(program, &differences));
    };

    let outputs = pair.outputs();
    drop(pair);

    let bounds = shrink::Bounds {
        tries_max: o.shrink_tries,
        time_max: Duration::from_secs(180),
    };
    let steps = program.steps.len();
    let (program, mismatch) = shrink::shrink(program, mismatch, bounds, |candidate| {
        lockstep::run(candidate, &o.reference, &o.candidate)
            .ok()
            .flatten()
    });

    let mut text = report::mismatch(
        &program,
        &mismatch,
        &o.reference.name(),
        &o.candidate.name(),
    );
    text.push_str(&format!(
        "  ({} steps of {steps} left)\n",
        program.steps.len()
    ));
    for output in outputs {
        let lines: Vec<&str> = output.lines().collect();
        // Prefer a panic message to the last lines.
        let panic = lines.iter().position(|line| line.contains("panicked at"));
        let from = panic.unwrap_or(lines.len().saturating_sub(6));
        for line in lines.iter().skip(from).take(6) {
            text.push_str(&format!("  | {line}\n"));
        }
    }

    Ok(Some(text))
}

fn four_letter_report(
    program: &Program,
    differences: &[four_letter::Difference],
) -> Option<String> {
    if differences.is_empty() {
        return None;
    }
    let mut text = format!("seed {}: four-letter words differ\n", program.seed);
    for difference in differences {
        text.push_str(&format!("  {}\n", difference.word));
        for line in &difference.missing {
            text.push_str(&format!("    - {line}\n"));
        }
        for line in &difference.extra {
            text.push_str(&format!("    + {line}\n"));
        }
    }

    Some(text)
}
