//! `bench`: measures the server's throughput and latency from this machine.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::number;
use crate::failure::{Failure, Outcome, failed};
use crate::output::Fields;
use crate::shell::Shell;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, Request};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The limit on nodes at a time. Closing the session deletes them in one transaction that names
/// them all.
const NODES_MAX: usize = 10_000;

/// Latencies that are kept for each operation.
const REQUESTS_MAX: usize = 5_000_000;

pub(crate) const COMMAND: Command = Command {
    usage: "[-t seconds] [-c requests] [-b bytes]",
    takes: Takes::Options(&[
        CommandOption::value("t", "total duration in seconds (default 4)"),
        CommandOption::value("c", "requests in flight (default 64)"),
        CommandOption::value("b", "bytes per node (default 100)"),
    ]),
    lists_options: true,
    about: "Measure throughput and latency over one connection\n\
            It creates, sets, gets and deletes its own ephemeral nodes.",
    examples: &[
        ("bench", "64 requests in flight"),
        ("bench -c 1", "one request at a time"),
    ],
    ..Command::extension("bench", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

struct Load {
    client: Client,
    dir: String,
    data: Vec<u8>,
    window: usize,
    /// For each operation.
    time: Duration,
}

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let within = |name: &'static str, default: &str, max: u32| -> Result<u32, Failure> {
        let given: u32 = number(name, arguments.value(&name[1..]).unwrap_or(default))?;
        if (1..=max).contains(&given) {
            Ok(given)
        } else {
            Err(Failure::new(format!("{name} {given}: expected 1 to {max}")))
        }
    };
    let seconds = within("-t", "4", 600)?;
    let window = within("-c", "64", 10_000)?;
    let bytes = within("-b", "100", 1_000_000)?;

    // Its nodes are ephemeral, so they are deleted even if this program crashes.
    let client = shell.connect_additional(&shell.server, true).await?;
    let load = Load {
        dir: format!("/oxkeeper-bench-{}", uuid::Uuid::new_v4()),
        data: vec![b'x'; bytes as usize],
        window: window as usize,
        time: Duration::from_secs(seconds.into()) / 4,
        client: client.clone(),
    };

    let measured = measure(shell, &load).await;
    if let Err(error) = client.delete_all(&load.dir).await
        && measured.is_ok()
    {
        shell
            .printer
            .err(&format!("warning: cannot delete {}: {error}", load.dir));
    }
    let _ = client.close().await;
    measured.map_err(|error| failed(&client, error))
}

async fn measure(shell: &Shell, load: &Load) -> Result<(), ClientError> {
    let Load {
        client, dir, data, ..
    } = load;
    // An empty container is deleted automatically. Older servers have no containers.
    match client.create(dir, "", CreateMode::Container).await {
        Err(error) if error.is(ErrorCode::Unimplemented) => {
            client.create(dir, "", CreateMode::Persistent).await?
        }
        created => created?,
    };

    let path = |at: usize| format!("{dir}/{at}");
    let head = format!(
        "{:<8}{:>10}{:>12}{:>10}{:>10}{:>10}",
        "", "requests", "per second", "p50 ms", "p99 ms", "max ms"
    );
    if shell.printer.output() == crate::output::Output::Simple {
        shell.printer.out(&head);
    }

    let created = load
        .run(NODES_MAX, |at| {
            client.create(&path(at), data, CreateMode::Ephemeral)
        })
        .await?;
    let nodes = created.latencies.len();
    created.print(shell, "create");
    load.run(REQUESTS_MAX, |at| client.set(&path(at % nodes), data, -1))
        .await?
        .print(shell, "set");
    load.run(REQUESTS_MAX, |at| client.get(&path(at % nodes)))
        .await?
        .print(shell, "get");

    let unbound = Load {
        client: client.clone(),
        dir: dir.clone(),
        data: Vec::new(),
        time: Duration::MAX,
        ..*load
    };
    unbound
        .run(nodes, |at| client.delete(&path(at), -1))
        .await?
        .print(shell, "delete");
    Ok(())
}

struct Measured {
    took: Duration,
    latencies: Vec<u32>,
}

impl Load {
    /// Keeps the window full until the time or the request limit is reached. Sends at least one
    /// request.
    async fn run<T>(
        &self,
        count_max: usize,
        mut send: impl FnMut(usize) -> Request<T>,
    ) -> Result<Measured, ClientError> {
        let begin = Instant::now();
        let mut count = 0;
        let mut open = VecDeque::new();
        let mut latencies = Vec::new();

        loop {
            while open.len() < self.window
                && count < count_max
                && (count == 0 || begin.elapsed() < self.time)
            {
                open.push_back((Instant::now(), send(count)));
                count += 1;
            }
            // Responses arrive in request order.
            let Some((sent, request)) = open.pop_front() else {
                break;
            };
            request.await?;
            latencies.push(sent.elapsed().as_micros() as u32);
        }

        Ok(Measured {
            took: begin.elapsed(),
            latencies,
        })
    }
}

impl Measured {
    fn print(mut self, shell: &Shell, operation: &str) {
        self.latencies.sort_unstable();
        let count = self.latencies.len();
        let at =
            |part: f64| f64::from(self.latencies[((count - 1) as f64 * part) as usize]) / 1000.0;
        let rate = (count as f64 / self.took.as_secs_f64()).round();
        let p50 = at(0.5);
        let p99 = at(0.99);
        let max = at(1.0);

        shell.printer.row(
            &format!("{operation:<8}{count:>10}{rate:>12}{p50:>10.2}{p99:>10.2}{max:>10.2}"),
            || {
                Fields::new()
                    .with("operation", operation)
                    .with("requests", count)
                    .with("per_second", rate)
                    .with("p50_ms", p50)
                    .with("p99_ms", p99)
                    .with("max_ms", max)
            },
        );
        shell.printer.flush();
    }
}
