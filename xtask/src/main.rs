//! Project tasks. `cargo xtask tidy` checks the rules of the code base, and runs in the tests.
//! `cargo xtask mutants` injects bugs into a copy of the product, which the tests must find.

#![forbid(unsafe_code)]

mod compat;
mod evidence;
mod layers;
mod legacy;
mod links;
mod mutants;
mod test_targets;
mod tidy;

use clap::Parser;
use std::path::PathBuf;
use std::process::ExitCode;

/// Project tasks
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Check the rules of the code base
    Tidy,
    /// Inject bugs into a copy of the product, and check that the tests find them
    Mutants(mutants::Options),
}

fn main() -> ExitCode {
    match Task::parse() {
        Task::Tidy => {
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

            if findings.is_empty() {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            }
        }
        Task::Mutants(options) => mutants::run(&root(), options),
    }
}

/// The root of the repository, from where this crate was built.
fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask lives in the repository")
        .to_path_buf()
}
