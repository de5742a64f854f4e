//! Searches for the simulator seeds that find mutants.

use super::Mutant;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// A seed takes about a second. One that a mutant has sent into a livelock would run until the
/// memory is full.
const SEED_TIME_MAX: Duration = Duration::from_secs(60);

/// A seed finds few of the mutants, so one run can rule out this many.
const GROUP_SIZE: usize = 6;

/// Runs up to `seeds` seeds with all `mutants` at once, and reports each as soon as a seed finds it
/// alone. The rare ones thus share one pass. A seed that also fails without a mutant does not
/// count.
pub(crate) fn search(
    program: &Path,
    mut mutants: Vec<&'static Mutant>,
    seeds: u64,
    report: &(dyn Fn(&Mutant, Option<String>) + Sync),
) -> Result<(), String> {
    let mut start = 1;
    while !mutants.is_empty() && start <= seeds {
        let Some((seed, _)) = first_failure(program, &mutants, start, seeds + 1 - start)? else {
            break;
        };
        start = seed + 1;

        if first_failure(program, &[], seed, 1)?.is_some() {
            continue;
        }

        for group in std::mem::take(&mut mutants).chunks(GROUP_SIZE) {
            if first_failure(program, group, seed, 1)?.is_none() {
                mutants.extend(group);
                continue;
            }

            for &mutant in group {
                match first_failure(program, &[mutant], seed, 1)? {
                    Some((_, rule)) => report(mutant, Some(format!("seed {seed}, {rule}"))),
                    None => mutants.push(mutant),
                }
            }
        }
    }

    mutants.iter().for_each(|mutant| report(mutant, None));
    Ok(())
}

/// The first seed that fails with these mutants, and the violated rule.
fn first_failure(
    program: &Path,
    mutants: &[&Mutant],
    start: u64,
    seeds: u64,
) -> Result<Option<(u64, String)>, String> {
    let names: Vec<&str> = mutants.iter().map(|mutant| mutant.name).collect();
    let mut command = Command::new(program);
    command.args([
        "--worker",
        "--first",
        "--jobs",
        "1",
        "--start",
        &start.to_string(),
        "--seeds",
        &seeds.to_string(),
    ]);
    command
        .env("OXKEEPER_MUTANT", names.join(","))
        .env("RUST_BACKTRACE", "0");

    let failure =
        watch(command, SEED_TIME_MAX).map_err(|error| format!("{}: {error}", program.display()))?;
    Ok(failure.map(|(passed, rule)| (start + passed, rule)))
}

/// If the worker fails: how many seeds it had passed, and the reason.
fn watch(mut worker: Command, seed_time_max: Duration) -> std::io::Result<Option<(u64, String)>> {
    let mut child = worker
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;

    let stdout = child.stdout.take().expect("it is piped");
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        BufReader::new(stdout)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|l| sender.send(l))
    });

    let mut passed = 0;
    let rule = loop {
        match lines.recv_timeout(seed_time_max) {
            Ok(line) => match line.split_once("BROKEN ") {
                Some((_, rest)) => break rest.split_whitespace().next().map(str::to_owned),
                None => passed += u64::from(line.starts_with("seed ")),
            },
            Err(RecvTimeoutError::Timeout) => break Some("a livelock".into()),
            // An assertion may abort the process before it prints the seed's line.
            Err(RecvTimeoutError::Disconnected) => {
                break (!child.wait()?.success()).then(|| "an assertion".into());
            }
        }
    };

    child.kill().and_then(|()| child.wait())?;
    Ok(rule.map(|rule| (passed, rule)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(script: &str, seed_time_max: Duration) -> Option<(u64, String)> {
        let mut worker = Command::new("sh");
        worker.args(["-c", script]);
        watch(worker, seed_time_max).unwrap()
    }

    #[test]
    fn violations_aborts_and_livelocks_are_failures() {
        assert_eq!(
            outcome("echo seed 1 ok; echo seen 1 crash", SEED_TIME_MAX),
            None
        );
        assert_eq!(
            outcome("echo seed 1 ok; echo seed 2 BROKEN Order x", SEED_TIME_MAX),
            Some((1, "Order".into()))
        );
        assert_eq!(
            outcome("echo seed 1 ok; exit 134", SEED_TIME_MAX),
            Some((1, "an assertion".into()))
        );
        assert_eq!(
            outcome("exec sleep 600", Duration::from_millis(10)),
            Some((0, "a livelock".into()))
        );
    }
}
