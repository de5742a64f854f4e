//! Source mutants: bugs in production code that the tests must find. Run
//! `cargo xtask mutants [NAME ...]`.
//!
//! All are compiled as switches into one scratch copy of the sources ([`scratch`]), and an
//! environment variable selects one ([`hunt`]). `cargo xtask tidy` checks that every pattern
//! matches exactly once, so that no mutant is silently lost.

mod admission;
mod clients;
mod failover;
mod hunt;
mod local_sessions;
mod members;
mod observers;
mod operator;
mod oracle;
mod overload;
mod pattern;
mod pipelining;
mod replica;
mod scratch;
mod server;
mod storage;
mod transfer;
mod zab;

use clap::builder::PossibleValuesParser;
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The default limit of the search. The rarest mutants need about 3,000 seeds.
const SEEDS: u64 = 10_000;

pub(crate) struct Mutant {
    name: &'static str,
    what: &'static str,
    /// Similar real bugs: ZOOKEEPER ticket numbers, simulator seeds, issues of the named project,
    /// or rows of `tests/compat`.
    like: &'static str,
    /// The file below `crates/oxkeeper-`, the pattern and its replacement. With `«` and `»`, only
    /// the part between them is replaced and the rest is context. Both texts must be an expression
    /// or whole statements.
    edits: &'static [(&'static str, &'static str, &'static str)],
}

fn all() -> impl Iterator<Item = &'static Mutant> {
    [
        zab::MUTANTS,
        members::MUTANTS,
        replica::MUTANTS,
        storage::MUTANTS,
        server::MUTANTS,
        clients::MUTANTS,
    ]
    .into_iter()
    .flatten()
    .chain(observers::MUTANTS)
    .chain(transfer::MUTANTS)
    .chain(failover::MUTANTS)
    .chain(local_sessions::MUTANTS)
    .chain(operator::MUTANTS)
    .chain(admission::MUTANTS)
    .chain(oracle::MUTANTS)
    .chain(pipelining::MUTANTS)
    .chain(overload::MUTANTS)
}

/// Mutants that the simulator does not run or finds too rarely, by the arguments of `cargo test`
/// that must find each.
const UNIT_TESTED: &[(&str, &[&str])] = &[
    (
        "-p oxkeeper-zab --lib",
        &[
            "backlog-wins-election",
            "cut-at-an-epoch",
            "dead-leader-elected",
            "elects-while-cutting",
            "follows-who-has-left",
            "leaders-list-ignored",
            "lost-list-counts",
            "new-voter-not-counted",
            "outdated-list-returns",
            "overdue-learner-counts",
            "silent-leader-followed",
            "slow-diff-repeats",
            "snapshot-preference-stays",
            "votes-of-the-old-list",
            "waiting-follower-leaves",
            "waits-for-who-has-left",
        ],
    ),
    (
        "-p oxkeeper-replica --lib --test integration -- --skip admission::model",
        &[
            "answered-behind-silence",
            "client-ahead-welcome",
            "deferred-read-survives-truncation",
            "deferred-read-without-watch",
            "deferred-sync-ahead-of-read",
            "failover-hides-membership",
            "failover-without-barrier",
            "fence-lifts-with-another",
            "held-request-not-touched",
            "image-of-the-old-tree",
            "lag-unnoticed",
            "list-of-the-tree-unread",
            "list-without-a-quorum",
            "lost-role-owes",
            "old-connection-read-on",
            "relayed-sessions-unreported",
            "resumed-without-barrier",
            "session-ids-again",
            "snapshot-named-for-commits",
            "sync-overtakes-read",
            "transfer-holds-strangers",
            "unread-ping-unanswered",
            "write-overtakes-unserved-read",
        ],
    ),
    (
        "-p oxkeeper-replica --lib admission::model",
        &[
            "branches-never-fork",
            "corrupt-voter-present",
            "failed-election-ratifies",
            "failed-failover-proves",
            "forked-member-joins",
            "longer-fork-wins",
            "loss-not-reported",
            "lost-history-claimed",
            "lost-history-leads",
            "missing-voter-ignored",
            "other-history-gets-diff",
            "other-voters-ratify",
            "replaced-volume-trusted",
            "serving-leader-refused",
            "tail-on-quorum-uncommitted",
        ],
    ),
    (
        "-p oxkeeper-storage --lib --test integration",
        &[
            "cut-not-synced",
            "foreign-log-read",
            "half-replaced-files-count",
            "pieces-not-synced",
            "snapshot-before-the-cut",
            "starts-without-its-logs",
            "torn-sector-is-damage",
        ],
    ),
    (
        "-p oxkeeper-server --test integration -- combiner_model:: election_port::",
        &[
            "core-left-lying",
            "last-vote-not-repeated",
            "old-dial-taken",
        ],
    ),
    (
        "-p oxkeeper-client --lib",
        &["certain-from-the-answer", "client-goes-back-in-time"],
    ),
    ("-p oxkeeper-backup --lib", &["archive-adopts-any-ensemble"]),
];

/// Reports patterns that do not match exactly once, and unit-tested mutants that do not exist.
pub(crate) fn check(root: &Path) -> Vec<String> {
    let listed = UNIT_TESTED.iter().flat_map(|(_, names)| names.iter());
    let unknown = listed.filter(|name| !all().any(|mutant| mutant.name == **name));
    let unknown =
        unknown.map(|name| format!("xtask/src/mutants/mod.rs: there is no mutant '{name}'"));
    scratch::mismatches(root)
        .into_iter()
        .chain(unknown)
        .collect()
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The mutants to try; all by default
    #[arg(
        value_parser = PossibleValuesParser::new(all().map(|mutant| mutant.name)),
        hide_possible_values = true
    )]
    names: Vec<String>,
    /// The most simulator seeds to search
    #[arg(long, default_value_t = SEEDS, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Searches to run at a time
    #[arg(long, default_value = "2")]
    jobs: NonZeroUsize,
}

pub(crate) fn run(root: &Path, options: Options) -> ExitCode {
    match run_mutants(root, options) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(text) => {
            eprintln!("xtask: {text}");
            ExitCode::from(2)
        }
    }
}

/// Prints a line for each mutant, and returns the number of survivors.
fn run_mutants(root: &Path, Options { names, seeds, jobs }: Options) -> Result<usize, String> {
    let is_selected =
        |mutant: &&Mutant| names.is_empty() || names.iter().any(|name| name == mutant.name);
    let mut mutants: Vec<_> = all().filter(is_selected).collect();
    let jobs = jobs.get();

    let survivors = AtomicUsize::new(0);
    let report = |Mutant {
                      name, what, like, ..
                  }: &Mutant,
                  found: Option<String>| match found {
        Some(by) => println!("ok {name}: found by {by}"),
        None => {
            survivors.fetch_add(1, Relaxed);
            println!("FAIL {name}: no test notices that {what} (similar bugs: {like})");
        }
    };

    scratch::copy_sources(root)?;
    for (tests, names) in UNIT_TESTED {
        let tested: Vec<_> = mutants
            .extract_if(.., |mutant| names.contains(&mutant.name))
            .collect();
        if !tested.is_empty() && scratch::first_failure(root, tests, "")?.is_some() {
            return Err(format!("'cargo test {tests}' fails without a mutant"));
        }

        for mutant in tested {
            report(mutant, scratch::first_failure(root, tests, mutant.name)?);
        }
    }

    if !mutants.is_empty() {
        let program = scratch::build_simulator(root)?;
        std::thread::scope(|scope| {
            let share = |job| mutants.iter().copied().skip(job).step_by(jobs).collect();
            let search = |share| scope.spawn(|| hunt::search(&program, share, seeds, &report));
            let workers: Vec<_> = (0..jobs).map(share).map(search).collect();
            workers
                .into_iter()
                .try_for_each(|worker| worker.join().expect("no thread panics"))
        })?;
    }

    Ok(survivors.into_inner())
}
