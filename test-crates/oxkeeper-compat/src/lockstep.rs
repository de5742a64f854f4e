//! Runs a program on two servers, one step at a time, and stops at the first difference.

use crate::executor::{Executor, NO_SERVER};
use crate::servers::{Server, ServerConfig, ServerError, ServerKind};
use crate::step::{Program, Step};
use std::net::SocketAddr;

/// Where and how two servers differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mismatch {
    /// Index of the step.
    pub at: usize,
    pub left: Vec<String>,
    pub right: Vec<String>,
    /// The index and output of each earlier step, for the report.
    pub before: Vec<(usize, Vec<String>)>,
}

/// A running server and the clients connected to it.
struct Side {
    kind: ServerKind,
    server: Server,
    executor: Executor,
    /// Whether ZooKeeper has ever written to these files.
    java_wrote: bool,
    /// The same, before the last start.
    java_wrote_before: bool,
}

/// Two servers that run the same program.
pub struct Pair {
    left: Side,
    right: Side,
}

/// Starts two fresh servers and runs the program on them.
pub fn run(
    program: &Program,
    left: &ServerKind,
    right: &ServerKind,
) -> Result<Option<Mismatch>, ServerError> {
    Pair::start(program, left, right)?.compare(program, |_, _| {})
}

impl Pair {
    pub fn start(
        program: &Program,
        left: &ServerKind,
        right: &ServerKind,
    ) -> Result<Pair, ServerError> {
        let start = |kind: &ServerKind| {
            let server = Server::start(kind, &program.config)?;
            let executor = Executor::new(server.address, kind.is_java());
            Ok::<Side, ServerError>(Side {
                kind: kind.clone(),
                server,
                executor,
                java_wrote: kind.is_java(),
                java_wrote_before: false,
            })
        };

        let (left, right) = both(|| start(left), || start(right))?;
        Ok(Pair { left, right })
    }

    /// Runs the program on both in lockstep, and calls `show` for each step on which they agree.
    pub fn compare(
        &mut self,
        program: &Program,
        show: impl Fn(&Step, &[String]),
    ) -> Result<Option<Mismatch>, ServerError> {
        let mut before = Vec::new();
        for (at, step) in program.steps.iter().enumerate() {
            if let Step::Restart { swap } = step {
                self.restart(&program.config, *swap)?;
            }

            let l = self.left.execute(step);
            let r = self.right.execute(step);
            // A program that crashes both servers proves nothing. It has hit a ZooKeeper defect
            // that programs must avoid.
            if l != r || l.iter().any(|line| line.contains(NO_SERVER)) {
                return Ok(Some(Mismatch {
                    at,
                    left: l,
                    right: r,
                    before,
                }));
            }

            show(step, &l);
            before.push((at, l));
        }

        Ok(None)
    }

    /// Kills both servers and restarts them; with `swap`, each on the other's files.
    fn restart(&mut self, config: &ServerConfig, swap: bool) -> Result<(), ServerError> {
        for side in [&mut self.left, &mut self.right] {
            side.server.stop();
            side.executor.drop_connections();
        }

        if swap {
            self.left.server.swap_files(&mut self.right.server);
            self.left.executor.swap_sessions(&mut self.right.executor);
            std::mem::swap(&mut self.left.java_wrote, &mut self.right.java_wrote);
        }

        let restart = |side: &mut Side| {
            side.server.restart(&side.kind, config)?;
            side.executor.address = side.server.address;
            side.java_wrote_before = side.java_wrote;
            side.java_wrote |= side.kind.is_java();
            Ok(())
        };
        both(|| restart(&mut self.left), || restart(&mut self.right)).map(|_| ())
    }

    pub fn addresses(&self) -> (SocketAddr, SocketAddr) {
        (self.left.server.address, self.right.server.address)
    }

    /// What the two servers wrote to their standard output.
    pub fn outputs(&self) -> [String; 2] {
        [self.left.server.output(), self.right.server.output()]
    }
}

impl Side {
    fn execute(&mut self, step: &Step) -> Vec<String> {
        let mut lines = self.executor.execute(step);
        // ZooKeeper verifies each transaction's digest while it replays a log. Its own logs prove
        // nothing, because it writes wrong digests for some creates (CW122).
        if matches!(step, Step::Restart { .. }) && self.kind.is_java() && !self.java_wrote_before {
            let output = self.server.output();
            lines.extend(
                output
                    .lines()
                    .filter(|line| line.contains("igest mismatch"))
                    .map(|line| line.to_string()),
            );
        }

        lines
    }
}

/// Runs two slow operations in parallel.
fn both<T: Send, E: Send>(
    left: impl FnOnce() -> Result<T, E> + Send,
    right: impl FnOnce() -> Result<T, E> + Send,
) -> Result<(T, T), E> {
    std::thread::scope(|scope| {
        let left = scope.spawn(left);
        let right = right();
        Ok((
            left.join().expect("starting a server does not panic")?,
            right?,
        ))
    })
}
