//! Runs a batch of seeds or one seed, or shrinks a failing seed.

#![forbid(unsafe_code)]

use clap::Parser;
use oxkeeper_sim::coverage::{Coverage, named};
use oxkeeper_sim::foreign::plan::Others;
use oxkeeper_sim::members::Members;
use oxkeeper_sim::mutants::Mutant;
use oxkeeper_sim::overload::Overload;
use oxkeeper_sim::shrink::simplify::{SETTINGS, simplify};
use oxkeeper_sim::shrink::{Reduction, shrink};
use oxkeeper_sim::{Outcome, RunOptions, run, trace_summary};
use oxkeeper_types::Zxid;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, ExitCode, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// The shrinker's limit on runs.
const TRIES_MAX: usize = 400;

/// Simulate a cluster deterministically, with injected faults.
#[derive(Parser, Debug)]
#[command(name = "oxkeeper-sim", version, args_override_self = true)]
struct Arguments {
    /// How many seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    start: u64,
    /// Run one seed and print its trace.
    #[arg(long)]
    seed: Option<u64>,
    /// With --seed: find the smallest run that breaks the same rule, and summarise it.
    #[arg(long)]
    shrink: bool,
    /// Numbers of faults to leave out, as a shrunk run prints them.
    #[arg(long, value_delimiter = ',')]
    without: Vec<usize>,
    /// Settings to reset to their defaults, `until=MILLISECONDS` and `clients=NUMBER`, as a shrunk
    /// run prints them.
    #[arg(long, value_delimiter = ',')]
    simplify: Vec<String>,
    /// Use default constants, without load spikes, deposed leaders or file corruption.
    #[arg(long)]
    plain: bool,
    /// Enable local sessions in every ensemble.
    #[arg(long)]
    local_sessions: bool,
    /// Simulate only Oxkeeper servers.
    #[arg(long)]
    no_foreign_peers: bool,
    /// Add ZooKeeper peers and protocol violations to every run that allows them.
    #[arg(long, conflicts_with = "no_foreign_peers")]
    foreign_peers: bool,
    /// Give every ensemble two observers that connect to followers.
    #[arg(long)]
    observer_masters: bool,
    /// Shorten each run and give it an operator, to test mistakes and routines.
    #[arg(long)]
    operator: bool,
    /// Shorten each run and give it this kind of overload.
    #[arg(long, conflicts_with_all = ["operator", "mutant"])]
    overload: Option<Overload>,
    /// Override the number of voters.
    #[arg(long)]
    voters: Option<usize>,
    /// Processes that share the seeds.
    #[arg(long, default_value_t = 2)]
    jobs: u64,
    /// Run every seed twice and compare the traces.
    #[arg(long)]
    twice: bool,
    /// Enable one built-in mutant by name.
    #[arg(long)]
    mutant: Option<String>,
    /// Run each built-in mutant until a seed finds it.
    #[arg(long)]
    all_mutants: bool,
    /// With `--worker`: stop after the first failing seed.
    #[arg(long, hide = true)]
    first: bool,
    /// Print one line per seed, for the parent process.
    #[arg(long, hide = true)]
    worker: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // Refuses a bad option once, instead of in every worker.
    options(arguments.start, &arguments);

    if arguments.worker {
        return run_worker(&arguments);
    }
    if arguments.all_mutants {
        return run_mutants(&arguments);
    }
    match arguments.seed {
        Some(seed) if arguments.shrink => shrink_seed(seed, &arguments),
        Some(seed) => run_seed(seed, &arguments),
        None => run_batch(&arguments),
    }
}

fn options(seed: u64, arguments: &Arguments) -> RunOptions {
    let plain = arguments.plain || arguments.mutant.is_some();
    let mut options = if plain {
        RunOptions::plain(seed)
    } else {
        RunOptions::of_seed(seed)
    };

    if let Some(overload) = arguments.overload {
        options = options.with_overload(overload);
    }

    options.faults_skipped = arguments.without.clone();
    if arguments.local_sessions {
        options.enable_local_sessions();
    }
    if arguments.no_foreign_peers {
        options.others = Others::NONE;
    }
    if arguments.foreign_peers {
        options.others = Others::ALL;
    }

    options.mutant = arguments.mutant.as_deref().map(|name| {
        Mutant::of_name(name).unwrap_or_else(|| {
            let names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
            eprintln!(
                "unknown mutant {name}; the mutants are: {}",
                names.join(", ")
            );
            std::process::exit(2)
        })
    });

    if let Some(voters) = arguments.voters {
        options.voters = voters;
        options.weighted &= voters >= 5;
        options.members = Members::Same;
        options.weights.clear();
        options.begins_at = Zxid::ZERO;
        if voters == 1 {
            options.observers = 0;
        }
    }

    if arguments.observer_masters && options.voters > 1 {
        options.observers = 2;
        options.observer_masters = true;
        options.others.members = false;
    }

    if arguments.operator {
        options.always_operates = true;
        options.members = Members::Same;
        options.others = Others::NONE;
        options.voters = options.voters.max(3);
        options.weighted = false;
        options.observer_masters = false;
        options.duration_ms = 1000;
        options.faults = 1;
        options.weights.clear();
    }

    simplify(options.settled(), &arguments.simplify).unwrap_or_else(|text| {
        let known: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
        eprintln!(
            "{text}; it knows until=MILLISECONDS, clients=NUMBER, {}",
            known.join(", ")
        );
        std::process::exit(2)
    })
}

fn run_seed(seed: u64, arguments: &Arguments) -> ExitCode {
    let options = options(seed, arguments);
    println!("{options}");
    let outcome = run(&options, true);
    println!("{}", line(&outcome));
    if outcome.violation.is_some() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// This program with its own arguments, overridden by `more`.
fn own_command(more: &[String]) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the executable has a path"));
    command
        .args(
            std::env::args()
                .skip(1)
                .filter(|argument| argument != "--shrink"),
        )
        .args(more);
    command.env("RUST_BACKTRACE", "0");
    command
}

/// The violation that a child process reported, or the assertion that aborted it.
fn broken(output: &Output) -> Option<String> {
    let text = String::from_utf8_lossy(&output.stdout);
    if let Some((_, broken)) = text.split_once("BROKEN ") {
        return broken.lines().next().map(str::to_string);
    }

    let errors = String::from_utf8_lossy(&output.stderr);
    (output.status.code() != Some(0))
        .then(|| format!("ShouldNotBeTriggered: {}", errors.trim().replace('\n', " ")))
}

/// Identifies a failure: the rule, or an assertion's text without numbers.
fn kind(broken: &str) -> String {
    if broken.starts_with("ShouldNotBeTriggered") {
        return broken
            .split(|c: char| !c.is_alphabetic())
            .filter(|word| word.len() > 3)
            .collect();
    }
    broken.split(' ').next().unwrap_or_default().to_string()
}

/// Shrinks a failing seed and prints a summary. Each run is a child process, because an assertion
/// may abort it.
fn shrink_seed(seed: u64, arguments: &Arguments) -> ExitCode {
    let run_reduced = |reduction: &Reduction, more: &[&str]| {
        let mut arguments = reduction.arguments();
        arguments.extend(more.iter().map(|argument| argument.to_string()));
        own_command(&arguments)
            .output()
            .expect("the program can start itself")
    };

    let whole = options(seed, arguments);
    let worker = ["--worker"];
    let first = Reduction {
        without: arguments.without.clone(),
        words: arguments.simplify.clone(),
    };
    let Some(rule) = broken(&run_reduced(&first, &worker)) else {
        println!("seed {seed} breaks no rule");
        return ExitCode::SUCCESS;
    };

    let mut breaks = |reduction: &Reduction| {
        broken(&run_reduced(reduction, &worker)).is_some_and(|other| kind(&other) == kind(&rule))
    };
    let smallest = shrink(&whole, first, TRIES_MAX, &mut breaks);
    let output = run_reduced(&smallest, &[]);
    let small = simplify(whole, &smallest.words).expect("only known words were tried");

    let unusual: Vec<String> = SETTINGS
        .iter()
        .filter_map(|setting| (setting.unusual)(&small))
        .collect();
    let unusual = if unusual.is_empty() {
        "nothing else".to_string()
    } else {
        unusual.join("; ")
    };
    println!(
        "Seed {seed}, clients: {}, required settings: {unusual}.",
        small.clients
    );

    let rule = broken(&output).unwrap_or(rule);
    print!(
        "{}",
        trace_summary::summarize(&String::from_utf8_lossy(&output.stdout), &rule)
    );
    println!(
        "Full trace: oxkeeper-sim --seed {seed} {}",
        smallest.arguments().join(" ")
    );

    ExitCode::FAILURE
}

/// A worker's output for one seed.
fn line(outcome: &Outcome) -> String {
    let verdict = outcome
        .violation
        .as_ref()
        .map_or("ok".to_string(), |v| format!("BROKEN {v}"));
    let Outcome {
        options,
        hash,
        simulated_us,
        events,
        ..
    } = outcome;
    let counts: String = named(&outcome.counts)
        .map(|(name, n)| format!("{name} {n} "))
        .collect();
    format!(
        "seed {} hash {hash:016x} us {simulated_us} events {events} {counts}{verdict}",
        options.seed
    )
}

/// Seeds `start`, `start + jobs`, ..., or the one that is named; one line each.
fn run_worker(arguments: &Arguments) -> ExitCode {
    let mut out = std::io::stdout();
    let mut seen: BTreeMap<String, u64> = BTreeMap::new();
    let seeds = arguments
        .seed
        .map_or(arguments.start..arguments.start + arguments.seeds, |seed| {
            seed..seed + 1
        });

    for seed in seeds.step_by(arguments.jobs as usize) {
        let options = options(seed, arguments);
        let outcome = run(&options, false);
        let mut text = line(&outcome);
        if arguments.twice && outcome.violation.is_none() {
            let second = run(&options, false);
            if second.hash != outcome.hash {
                text.push_str(" BROKEN Determinism: a second run did something else");
            }
        }

        outcome
            .seen
            .into_iter()
            .for_each(|(name, n)| *seen.entry(name).or_default() += n);
        if writeln!(out, "{text}").and_then(|()| out.flush()).is_err() {
            return ExitCode::FAILURE;
        }
        if arguments.first && outcome.violation.is_some() {
            break;
        }
    }

    for (name, n) in seen {
        println!("seen {n} {name}");
    }
    ExitCode::SUCCESS
}

/// Runs each built-in mutant until a seed finds it, and prints a table row. Each run is a child
/// process, because an assertion may abort it.
fn run_mutants(arguments: &Arguments) -> ExitCode {
    let mutants: Vec<Mutant> = Mutant::ALL
        .iter()
        .copied()
        .filter(|b| {
            arguments
                .mutant
                .as_deref()
                .is_none_or(|name| name == b.name())
        })
        .collect();

    let next = AtomicUsize::new(0);
    let missed = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.max(1) {
            scope.spawn(|| {
                while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let begin = Instant::now();
                    let found = find(*mutant, arguments);
                    let seconds = begin.elapsed().as_secs_f64();
                    let (seed, rule) = found
                        .clone()
                        .unwrap_or(("none".to_string(), "not found".to_string()));

                    let name = mutant.name();
                    let what = mutant.what();
                    let like = mutant.like();
                    println!("| `{name}` | {what} | {like} | {seed} | {rule} | {seconds:.1} s |");
                    missed.fetch_add(usize::from(found.is_none()), Ordering::Relaxed);
                }
            });
        }
    });

    let missed = missed.into_inner();
    println!(
        "{} of {} built-in mutants found",
        mutants.len() - missed,
        mutants.len()
    );
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// The first seed that finds a mutant, and the violated rule.
fn find(mutant: Mutant, arguments: &Arguments) -> Option<(String, String)> {
    let seeds = arguments.start..arguments.start + arguments.seeds;
    mutant.candidates(seeds).find_map(|seed| {
        let seed = seed.to_string();
        let rule = violated_rule(&seed, &["--mutant", mutant.name()])?;

        let control = violated_rule(&seed, &["--plain"]);
        assert_eq!(control, None, "seed {seed} also fails without a mutant");
        Some((seed, rule))
    })
}

/// Runs one seed in a process of its own, because a mutant may make it abort.
fn violated_rule(seed: &str, options: &[&str]) -> Option<String> {
    let program = std::env::current_exe().expect("the executable has a path");
    let output = Command::new(program)
        .args(["--worker", "--seeds", "1", "--jobs", "1", "--start", seed])
        .args(options)
        .env("RUST_BACKTRACE", "0")
        .output()
        .expect("the program can start itself");

    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            errors.contains("panicked"),
            "seed {seed} did not run ({}): {errors}",
            output.status
        );
        return Some("ShouldNotBeTriggered".to_string());
    }

    let text = String::from_utf8_lossy(&output.stdout);
    let (_, rule) = text.split_once("BROKEN ")?;
    rule.split(' ').next().map(String::from)
}

/// Sums over all seeds.
#[derive(Default)]
struct Total {
    simulated_us: u64,
    coverage: Coverage,
    broken: Vec<String>,
}

impl Total {
    fn take(&mut self, line: &str) -> Option<()> {
        if let Some(rest) = line.strip_prefix("seen ") {
            let (n, name) = rest.split_once(' ')?;
            self.coverage.add(name, n.parse().ok()?);
            return None;
        }

        let words: Vec<&str> = line.split(' ').collect();
        let seed: u64 = words.get(1)?.parse().ok()?;
        self.coverage.seeds += 1;
        for pair in words.chunks(2).skip(2).take_while(|pair| pair.len() == 2) {
            let Ok(n) = pair[1].parse::<u64>() else { break };
            match pair[0] {
                "us" => self.simulated_us += n,
                name => self.coverage.add(name, n),
            }
        }

        if let Some(at) = line.find("BROKEN") {
            self.broken.push(format!("seed {seed}: {}", &line[at..]));
            println!("seed {seed}: {}", &line[at..]);
        }
        Some(())
    }
}

fn run_batch(arguments: &Arguments) -> ExitCode {
    let begin = Instant::now();
    println!(
        "seeds {}..{}",
        arguments.start,
        arguments.start + arguments.seeds - 1
    );

    let (sender, lines) = std::sync::mpsc::channel();
    let end = arguments.start + arguments.seeds;
    let jobs = arguments.jobs.max(1);
    let workers: Vec<_> = (0..jobs)
        .map(|n| {
            let sender = sender.clone();
            let start = arguments.start + n;
            std::thread::spawn(move || supervise(start, end, jobs, &sender))
        })
        .collect();
    drop(sender);

    let mut total = Total::default();
    for line in lines {
        total.take(&line);
    }
    for worker in workers {
        worker.join().expect("a supervisor does not panic");
    }

    let hours = total.simulated_us as f64 / 3.6e9;
    let took = begin.elapsed().as_secs_f64();
    let seeds = total.coverage.seeds;
    println!(
        "{seeds} seeds, {hours:.2} simulated hours in {took:.1} s: {:.0} x real time",
        hours * 3600.0 / took
    );
    print!("{}", total.coverage.table());

    // Floors apply only to unmodified seeds.
    let is_usual = |seed: u64| options(seed, arguments) == RunOptions::of_seed(seed).settled();
    let usual = (arguments.start..end).take(100).all(is_usual);
    let too_low = if usual {
        total.coverage.too_low()
    } else {
        Vec::new()
    };

    println!("{} broken", total.broken.len());
    total.broken.iter().for_each(|text| println!("  {text}"));
    too_low
        .iter()
        .for_each(|sentence| println!("TOO LOW: {sentence}"));

    if total.broken.is_empty() && too_low.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Restarts a worker at the next seed after a panic, which aborts a release build.
fn supervise(start: u64, end: u64, jobs: u64, sender: &std::sync::mpsc::Sender<String>) {
    let mut next = start;
    while next < end {
        let numbers = [("--start", next), ("--seeds", end - next), ("--jobs", jobs)];
        let mut more: Vec<String> = numbers
            .iter()
            .flat_map(|(name, n)| [name.to_string(), n.to_string()])
            .collect();
        more.push("--worker".to_string());
        let mut command = own_command(&more);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program can start itself");

        let errors = child.stderr.take().expect("piped");
        let errors = std::thread::spawn(move || {
            BufReader::new(errors)
                .lines()
                .map_while(Result::ok)
                .take(40)
                .collect::<Vec<_>>()
                .join(" | ")
        });

        for line in BufReader::new(child.stdout.take().expect("piped"))
            .lines()
            .map_while(Result::ok)
        {
            if let Some(seed) = line
                .strip_prefix("seed ")
                .and_then(|l| l.split(' ').next())
                .and_then(|s| s.parse::<u64>().ok())
            {
                next = seed + jobs;
            }
            let _ = sender.send(line);
        }

        let status = child.wait().expect("the worker was started here");
        let text = errors.join().expect("reading does not panic");
        if status.success() {
            break;
        }

        let _ = sender.send(format!(
            "seed {next} hash 0 BROKEN ShouldNotBeTriggered: {text}"
        ));
        next += jobs;
    }
}
