//! Measures the time from `start` to a first acknowledged write:
//! `cargo run -p oxkeeper-server --example startup_time`.

use oxkeeper_server::oxkeeper_client::CreateMode;
use oxkeeper_server::oxkeeper_client::blocking::Client;
use oxkeeper_server::{Error, Server, TestEnsemble};
use std::time::Instant;

const ROUNDS: usize = 21;

fn main() -> Result<(), Error> {
    measure("server", 50, || Server::builder().start(), Server::connect)?;
    measure(
        "ensemble of 3",
        500,
        || TestEnsemble::start(3),
        TestEnsemble::connect,
    )
}

fn measure<T>(
    name: &str,
    goal_ms: u32,
    start: fn() -> Result<T, Error>,
    connect: fn(&T) -> Result<Client, Error>,
) -> Result<(), Error> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        let servers = start()?;
        let client = connect(&servers)?;
        client.create("/ready", "", CreateMode::Persistent)?;
        times.push(began.elapsed());
    }
    times.sort();
    println!(
        "{name}: median {:.1?}, maximum {:.1?} (goal: {goal_ms} ms)",
        times[ROUNDS / 2],
        times[ROUNDS - 1]
    );
    Ok(())
}
