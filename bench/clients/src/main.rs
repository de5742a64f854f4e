//! Compares oxkeeper-client with the zookeeper-client crate: they take turns sending the same
//! requests to the same server.
//!
//! ```text
//! cargo build --release -p oxkeeper && cargo run --release --manifest-path bench/clients/Cargo.toml -- [WORKLOAD...]
//! ```
//!
//! Only this process is measured. The server, and the writer whose changes are watched, are
//! separate processes.

mod server;
mod subject;
mod workload;
mod writer;

use clap::Parser;
use server::Server;
use std::time::Duration;
use subject::{Other, Ours, Subject};
use workload::{Figure, Workload};

#[derive(Parser)]
struct Options {
    /// get-N and set-N with N requests in flight, watch-once, watch-stream; all by default.
    workloads: Vec<Workload>,
    /// A running server, as host:port. By default target/release/oxkeeper is started.
    #[arg(long)]
    servers: Option<String>,
    /// Turns per client.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of a get or set turn.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Worker threads of the client's runtime.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Act as the writer process, driven by standard input.
    #[arg(long, hide = true, requires = "servers")]
    writer: bool,
}

fn main() {
    let mut options = Options::parse();
    let started = options.servers.is_none().then(Server::start);
    let started_at = started.iter().map(|server| server.address.clone()).next();
    let servers = options
        .servers
        .take()
        .or(started_at)
        .expect("a server that is there, or one that was started");

    if options.writer {
        return writer::run(&servers);
    }

    if options.workloads.is_empty() {
        options.workloads = Workload::all();
    }
    writer::prepare(&servers);

    println!(
        "{} rounds, {} threads; medians. us is CPU of the client's process for one operation or \
         event.",
        options.rounds, options.threads
    );
    println!(
        "{:<14}{:>21}{:>9}{:>23}{:>9}{:>8}{:>8}",
        "",
        Ours::NAME,
        "us",
        Other::NAME,
        "us",
        "rate",
        "CPU"
    );

    for workload in &options.workloads {
        let mut ours = Vec::new();
        let mut others = Vec::new();
        for _ in 0..options.rounds {
            ours.push(turn::<Ours>(&options, *workload, &servers));
            others.push(turn::<Other>(&options, *workload, &servers));
        }

        let ours = Figure::median(ours);
        let other = Figure::median(others);
        println!(
            "{:<14}{:>19.0}/s{:>9.2}{:>21.0}/s{:>9.2}{:>7.2}x{:>7.2}x",
            workload.to_string(),
            ours.rate,
            ours.cpu_us,
            other.rate,
            other.cpu_us,
            ours.rate / other.rate,
            ours.cpu_us / other.cpu_us
        );
    }
}

/// Uses a new runtime, so that no task of the other client remains.
fn turn<S: Subject>(options: &Options, workload: Workload, servers: &str) -> Figure {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(options.threads)
        .enable_all()
        .build();
    let runtime = runtime.expect("a runtime");
    let running = workload.run::<S>(servers.to_string(), Duration::from_secs(options.seconds));
    let figure =
        runtime.block_on(async { tokio::spawn(running).await.expect("the workload ends") });
    runtime.shutdown_timeout(Duration::from_secs(10));
    figure
}
