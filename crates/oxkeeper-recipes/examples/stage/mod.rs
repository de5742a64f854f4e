//! Scaffolding for the examples: parses the arguments, creates and removes a parent node for the
//! run, and sets the exit status. None of it is needed to use the client.

use oxkeeper_client::{Client, ClientError, CreateMode};
use std::fmt::Display;
use std::process::ExitCode;
use std::time::Duration;

/// The servers of `cargo run -- quickstart`.
const QUICK_START: &str = "127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183";

/// The environment of an example.
#[derive(Clone)]
pub(crate) struct Stage {
    /// A connect string: the first argument.
    pub servers: String,
    /// The parent node of this run, so that several runs can share an ensemble.
    pub dir: String,
    pause: Duration,
}

impl Stage {
    /// Pauses for the seconds in the second argument, which leaves time to inspect nodes or stop a
    /// server.
    pub(crate) async fn pause(&self) {
        tokio::time::sleep(self.pause).await;
    }
}

/// Runs the example `name`. The exit status is 1 after an error.
pub(crate) async fn run<E: Display + From<ClientError>>(
    name: &str,
    example: impl AsyncFnOnce(Stage) -> Result<(), E>,
) -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let servers = arguments.next().unwrap_or_else(|| QUICK_START.to_string());
    let seconds = arguments.next().unwrap_or_else(|| "1".to_string());
    let Some(pause) = seconds
        .parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
    else {
        eprintln!("{name}: the pause must be a number of seconds, got '{seconds}'");
        return ExitCode::FAILURE;
    };

    end(name, run_under_parent(name, servers, pause, example).await)
}

async fn run_under_parent<E: From<ClientError>>(
    name: &str,
    servers: String,
    pause: Duration,
    example: impl AsyncFnOnce(Stage) -> Result<(), E>,
) -> Result<(), E> {
    eprintln!("{name}: connecting to {servers}");
    let client = Client::connect(&servers).await?;
    let (dir, _) = client
        .create(&format!("/{name}-"), "", CreateMode::PersistentSequential)
        .await?;
    eprintln!("{name}: working under {dir}");

    let result = example(Stage {
        servers,
        dir: dir.clone(),
        pause,
    })
    .await;

    let cleanup = client.delete_all(&dir).await;
    client.close().await?;
    result.and(Ok(cleanup?))
}

/// Prints any error to stderr, and returns the exit status.
pub(crate) fn end<E: Display>(name: &str, result: Result<(), E>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
    }
}
