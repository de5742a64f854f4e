//! `oxkeeper completions` and `oxkeeper man`, generated from the same definitions as `--help`.

use clap_complete::Shell;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

pub(crate) fn completions(shell: Shell) -> ExitCode {
    // Buffered because the generator panics on a write error.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::command(), "oxkeeper", &mut script);
    finish(io::stdout().write_all(&script), "the completion script")
}

pub(crate) fn man_pages(dir: &Path) -> ExitCode {
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(crate::command(), dir));
    finish(written, &format!("man pages to {}", dir.display()))
}

fn finish(written: io::Result<()>, what: &str) -> ExitCode {
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("cannot write {what}: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}
