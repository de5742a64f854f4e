//! Project tasks. `cargo xtask tidy` checks the rules of the code base, and runs in the tests. `cargo xtask mutants`
//! injects bugs into a copy of the product, which the tests must find.

#![forbid(unsafe_code)]

mod compat;
mod evidence;
mod layers;
mod legacy;
mod links;
mod mutants;
mod test_targets;
mod tidy;

use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    let task = std::env::args().nth(1).unwrap_or_default();
    match task.as_str() {
        "tidy" => {
            let root = root();
            let mut findings = tidy::check(&root);
            findings.extend(compat::check(&root));
            findings.extend(layers::check(&root));
            findings.extend(legacy::check(&root));
            findings.extend(mutants::check(&root));
            findings.extend(links::check(&root));
            findings.extend(test_targets::check(&root));
            for finding in &findings {
                println!("tidy: {finding}");
            }
            println!("tidy: {} findings", findings.len());
            if findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        "mutants" => mutants::run(&root(), &std::env::args().skip(2).collect::<Vec<_>>()),
        other => {
            eprintln!("xtask: unknown task '{other}'; tasks: tidy, mutants");
            ExitCode::from(2)
        }
    }
}

/// The root of the repository, from where this crate was built.
fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lives in the repository").to_path_buf()
}
