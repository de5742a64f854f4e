//! Searches for the simulator seeds that find mutants.

use super::Mutant;
use std::path::Path;
use std::process::Command;

/// Runs up to `seeds` seeds with all `mutants` at once, and reports each as soon as a seed finds it alone. The rare ones thus
/// share one pass. A seed that also fails without a mutant does not count.
pub fn search(
    program: &Path,
    mut mutants: Vec<&'static Mutant>,
    seeds: u64,
    report: &(dyn Fn(&Mutant, Option<String>) + Sync),
) -> Result<(), String> {
    let mut start = 1;
    while !mutants.is_empty() && start <= seeds {
        let names: Vec<&str> = mutants.iter().map(|mutant| mutant.name).collect();
        let Some((seed, _)) = first_failure(program, &names.join(","), start, seeds + 1 - start)? else { break };
        start = seed + 1;
        if first_failure(program, "", seed, 1)?.is_some() {
            continue;
        }
        for mutant in std::mem::take(&mut mutants) {
            match first_failure(program, mutant.name, seed, 1)? {
                Some((_, rule)) => report(mutant, Some(format!("seed {seed}, {rule}"))),
                None => mutants.push(mutant),
            }
        }
    }
    mutants.iter().for_each(|mutant| report(mutant, None));
    Ok(())
}

/// The first seed that fails with these mutants, and the violated rule.
fn first_failure(program: &Path, mutants: &str, start: u64, seeds: u64) -> Result<Option<(u64, String)>, String> {
    let mut command = Command::new(program);
    command.args(["--worker", "--first", "--jobs", "1", "--start", &start.to_string(), "--seeds", &seeds.to_string()]);
    command.env("OXKEEPER_MUTANT", mutants).env("RUST_BACKTRACE", "0");
    let output = command.output().map_err(|error| format!("{}: {error}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let passed = text.lines().filter(|line| line.starts_with("seed ") && !line.contains("BROKEN ")).count() as u64;
    let rule = text.split_once("BROKEN ").and_then(|(_, rest)| rest.split_whitespace().next());
    // An assertion may abort the process before it prints the seed's line.
    let rule = rule.or((!output.status.success()).then_some("an assertion"));
    Ok(rule.map(|rule| (start + passed, rule.to_owned())))
}
