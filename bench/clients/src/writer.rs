//! The writer that changes the watched nodes. It is a separate process, so that its CPU time is not
//! counted.

use oxkeeper_client::{Client, CreateMode, ErrorCode};
use std::collections::VecDeque;
use std::future::Future;
use std::io::{BufRead, Write, stdin};
use std::process::{Child, ChildStdin, Command, Stdio};

/// The parent of all nodes.
pub const DIR: &str = "/client-bench";

/// Nodes below [`DIR`].
pub const NODES: usize = 20_000;

/// Writes per multi, so that the watcher is the bottleneck.
const WRITES_AT_ONCE: usize = 500;

/// Multis in flight.
const DEPTH: usize = 8;

pub fn node(n: usize) -> String {
    format!("{DIR}/node-{n:06}")
}

/// Creates any missing nodes.
pub fn prepare(servers: &str) {
    alone(async {
        let client = Client::connect(servers).await.expect("a session");
        match client.create(DIR, "", CreateMode::Persistent).await {
            Err(error) if error.is(ErrorCode::NodeExists) => return,
            result => result.expect("a directory for the nodes"),
        };
        let sent: Vec<_> = (0..NODES)
            .map(|n| client.create(&node(n), [b'x'; 100], CreateMode::Persistent))
            .collect();
        for create in sent {
            create.await.expect("a node");
        }
        client.close().await.expect("the end");
    });
}

/// The writer's process: for each line of its input, sets every node that many times.
pub fn run(servers: &str) {
    alone(async {
        let client = Client::connect(servers)
            .await
            .expect("a session for the writer");

        for line in stdin().lock().lines() {
            let times: usize = line.expect("a line").parse().expect("a number of rounds");
            let mut under_way = VecDeque::new();
            for first in (0..times).flat_map(|_| (0..NODES).step_by(WRITES_AT_ONCE)) {
                let nodes = first..first + WRITES_AT_ONCE;
                let writes = nodes.fold(client.transaction(), |writes, n| {
                    writes.set(&node(n), "y", -1)
                });
                under_way.push_back(writes.commit());
                if under_way.len() == DEPTH {
                    under_way
                        .pop_front()
                        .expect("many")
                        .await
                        .expect("a transaction");
                }
            }

            for transaction in under_way {
                transaction.await.expect("a transaction");
            }
        }

        client.close().await.expect("the end");
    });
}

fn alone(work: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(work);
}

/// A handle to the writer process, which exits when this is dropped.
pub struct Writer {
    process: Child,
    /// Closing it stops the writer.
    orders: Option<ChildStdin>,
}

impl Writer {
    pub fn start(servers: &str) -> Writer {
        let own = std::env::current_exe().expect("this program's path");
        let mut process = Command::new(own)
            .args(["--writer", "--servers", servers])
            .stdin(Stdio::piped())
            .spawn()
            .expect("a second process of this program");
        let orders = process.stdin.take();
        Writer { process, orders }
    }

    /// Requests `times` writes of every node, and returns at once.
    pub fn change_all(&mut self, times: u32) {
        let orders = self.orders.as_mut().expect("open until the end");
        writeln!(orders, "{times}").expect("the writer listens");
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.orders.take());
        // The writer has printed its own error.
        let _ = self.process.wait();
    }
}
