//! Source mutants: bugs in production code that the simulator must find. Run `cargo xtask mutants [NAME ...]`.
//!
//! All are compiled as switches into one scratch copy of the sources ([`scratch`]), and an environment variable selects one ([`hunt`]).
//! `RESULTS.md` records what found each. `cargo xtask tidy` checks that every pattern matches exactly once, so that no mutant is silently
//! lost. The built-in mutants (`oxkeeper-sim --all-mutants`) need no extra build.

mod clients;
mod failover;
mod hunt;
mod local_sessions;
mod members;
mod observers;
mod operator;
mod oracle;
mod replica;
mod scratch;
mod server;
mod storage;
mod table;
mod transfer;
mod zab;

use hunt::Found;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;
use table::Table;

/// The default search time, shared by the mutants that their recorded seeds do not find.
const MINUTES: u64 = 30;

pub struct Mutant {
    name: &'static str,
    what: &'static str,
    /// Similar real bugs: ZOOKEEPER ticket numbers, simulator seeds, issues of the named project, or rows of `tests/compat`.
    like: &'static str,
    /// The file below `crates/oxkeeper-`, the pattern and its replacement. With `«` and `»`, only the part between them is replaced and the
    /// rest is context. Both texts must be an expression or whole statements.
    edits: &'static [(&'static str, &'static str, &'static str)],
}

fn all() -> impl Iterator<Item = &'static Mutant> {
    [zab::MUTANTS, members::MUTANTS, replica::MUTANTS, storage::MUTANTS, server::MUTANTS, clients::MUTANTS]
        .into_iter()
        .flatten()
        .chain(observers::MUTANTS)
        .chain(transfer::MUTANTS)
        .chain(failover::MUTANTS)
        .chain(local_sessions::MUTANTS)
        .chain(operator::MUTANTS)
        .chain(oracle::MUTANTS)
}

/// Mutants that the simulator does not find, and why. They run only when named, or with `--afresh`.
const GAPS: &[(&str, &str)] = &[
    ("dead-leader-elected", "its followers cannot reach it, and look again"),
    ("elects-while-cutting", "disk requests complete in order, so accepting an epoch waits for the truncation"),
    ("waits-for-who-has-left", "it costs time and breaks no rule; `sim/tests/seeds.rs` looks at the time"),
    (
        "snapshot-named-for-commits",
        "it needs a learner far behind when more is committed than one apply batch holds; `replica/tests/ensemble.rs` covers that",
    ),
    (
        "image-of-the-old-tree",
        "a replacement waits for the image writer, which holds the files: it needs a thread that is held up in between",
    ),
    ("lost-role-owes", "the next transaction that is applied takes it away"),
    (
        "answered-behind-silence",
        "it needs a request forwarded by the client's previous server, right between a write and a sync; `replica::output` has a test",
    ),
    ("session-ids-again", "it needs two starts at the same millisecond of the clock"),
    (
        "half-replaced-files-count",
        "it needs a crash while a snapshot takes the place of files with a gap; `storage/tests/degraded.rs` covers that",
    ),
    ("old-dial-taken", "the server at that address leads, or closes the link"),
    (
        "old-connection-read-on",
        "it needs a client that comes back while what it has sent lies unread; `replica/tests/ensemble.rs` covers that",
    ),
    (
        "snapshot-before-the-cut",
        "it needs a crash between the name of a leader's snapshot and the removal of the log; `storage/tests/recovery.rs` covers that",
    ),
    (
        "torn-sector-is-damage",
        "it needs a crash that keeps the end of a long record and not its middle; `storage::log` has a test",
    ),
    (
        "core-left-lying",
        "the core's own thread looks again at its next deadline; `server/tests/combiner_model.rs` has threads that sleep for ever",
    ),
    ("last-vote-not-repeated", "a looking server soon repeats its vote; `server/tests/election_port.rs` covers that"),
    (
        "cut-not-synced",
        "it needs a loss of power between the epoch write after a truncation and the next transaction; `storage/tests/crash.rs` covers that",
    ),
    (
        "list-without-a-quorum",
        "it is committed when faults are over; `replica/tests/ensemble/reconfiguration.rs` covers that",
    ),
    (
        "leaders-list-ignored",
        "notifications and the leader's history also carry the membership; `zab::follower` has a test",
    ),
    ("follows-who-has-left", "such a leader leaves by itself; `zab::follower` has a test"),
    (
        "new-voter-not-counted",
        "it needs an epoch that begins between the proposal of a membership and its commit, and cannot without the new voter; `zab/tests/reconfiguration` covers that",
    ),
    ("votes-of-the-old-list", "votes are soon repeated; `zab::election` has a test"),
    (
        "list-of-the-tree-unread",
        "it needs files that have lost a membership that the tree still has; `replica::reconfigure` has a test",
    ),
    ("outdated-list-returns", "it needs a file-based membership change between reconfigs; `zab::election` has a test"),
    (
        "failover-without-barrier",
        "it needs a follower that returns to the same leader before its write commits; `replica/tests/ensemble/failover.rs` covers that",
    ),
    ("certain-from-the-answer", "responses take less than the third of the timeout that is held in reserve"),
];

/// Mutants that the simulator does not run or finds too rarely, and the `cargo test` arguments that must find each.
const UNIT_TESTED: &[(&str, &[&str])] = &[
    ("archive-adopts-any-ensemble", &["-p", "oxkeeper-backup", "--lib"]),
    ("failover-hides-membership", &["-p", "oxkeeper-replica", "--test", "ensemble"]),
    ("lost-list-counts", &["-p", "oxkeeper-zab", "--lib"]),
    ("foreign-log-read", &["-p", "oxkeeper-storage", "--test", "recovery"]),
];

fn gap(mutant: &Mutant) -> Option<&'static str> {
    GAPS.iter().find(|(name, _)| *name == mutant.name).map(|(_, why)| *why)
}

/// Reports patterns that do not match exactly once, and mutants missing from the table.
pub fn check(root: &Path) -> Vec<String> {
    let mut findings = scratch::mismatches(root);
    match Table::read(root) {
        Ok(table) => findings.extend(table.mismatches()),
        Err(text) => findings.push(text),
    }
    findings
}

struct Options {
    mutants: Vec<&'static Mutant>,
    time: Duration,
    jobs: usize,
    /// Ignore the recorded seeds.
    afresh: bool,
}

impl Options {
    fn parse(words: &[String]) -> Result<Options, String> {
        let (mut names, mut minutes, mut jobs, mut afresh) = (Vec::new(), MINUTES, 1, false);
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut number = || {
                let number = words.next().and_then(|number| number.parse().ok()).filter(|number| *number > 0);
                number.ok_or_else(|| format!("{word} needs a number"))
            };
            match word.as_str() {
                "--minutes" => minutes = number()?,
                "--jobs" => jobs = number()? as usize,
                "--afresh" => afresh = true,
                name if all().any(|mutant| mutant.name == name) => names.push(name),
                unknown => {
                    let known: Vec<&str> = all().map(|mutant| mutant.name).collect();
                    return Err(format!("there is no mutant '{unknown}'; there are: {}", known.join(", ")));
                }
            }
        }
        let is_due = |mutant: &&Mutant| match names.is_empty() {
            true => afresh || gap(mutant).is_none(),
            false => names.contains(&mutant.name),
        };
        let mutants = all().filter(is_due).collect();
        Ok(Options { mutants, time: Duration::from_secs(60 * minutes), jobs, afresh })
    }
}

pub fn run(root: &Path, words: &[String]) -> ExitCode {
    match Options::parse(words).and_then(|hunt| run_mutants(root, &hunt)) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(text) => {
            eprintln!("xtask: {text}");
            ExitCode::from(2)
        }
    }
}

/// Updates the table, and returns the number of mutants not found.
fn run_mutants(root: &Path, hunt: &Options) -> Result<usize, String> {
    let program = scratch::build(root)?;
    let missed = Mutex::new(Vec::new());
    let report = |mutant: &Mutant, found: &Found| {
        let mut missed = missed.lock().expect("no thread panics");
        // It may have been edited meanwhile.
        let mut table = Table::read(root)?;
        table.note(mutant, found);
        table.write(root)?;
        println!("{}", table.row(mutant));
        if found.rule.is_empty() && gap(mutant).is_none() {
            missed.push(mutant.name);
        }
        Ok(())
    };
    let mut groups = vec![Vec::new(); hunt.jobs];
    for (index, &mutant) in hunt.mutants.iter().enumerate() {
        let known = Table::read(root)?.seed_of(mutant).filter(|_| !hunt.afresh);
        let again = known.map(|seed| hunt::try_seed(&program, mutant.name, seed)).transpose()?.flatten();
        match (again, UNIT_TESTED.iter().find(|(name, _)| *name == mutant.name)) {
            (Some(Found { seed, rule, .. }), _) => println!("{}: found by seed {seed}, {rule}", mutant.name),
            (None, Some((name, tests))) => report(mutant, &scratch::run_unit_tests(root, tests, name)?)?,
            (None, None) => groups[index % hunt.jobs].push(mutant),
        }
    }
    std::thread::scope(|scope| {
        let search = |group| scope.spawn(|| hunt::search(&program, group, hunt.time, &report));
        let workers: Vec<_> = groups.into_iter().map(search).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no thread panics"))
    })?;
    let missed = missed.into_inner().expect("no thread panics");
    let known_gaps = hunt.mutants.iter().filter(|mutant| gap(mutant).is_some()).count();
    let expected = hunt.mutants.len() - known_gaps;
    println!("{} of {expected} mutants found, not counting {known_gaps} known survivors", expected - missed.len());
    if !missed.is_empty() {
        println!("not found: {}", missed.join(", "));
    }
    Ok(missed.len())
}
