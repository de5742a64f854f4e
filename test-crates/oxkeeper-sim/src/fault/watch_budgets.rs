//! Servers with little memory for watches, to which the clients of a failed member move.
//!
//! Such a server may close a connection in the middle of restoring its watches. The rule `Watch`
//! requires that the client still gets every event once it stays connected.

use super::kinds::{BudgetStep, Fault, Target, Undo, WatchBudget, target};
use crate::swarm::RunOptions;
use crate::variants::Overload;
use crate::workload::Client;
use crate::world::{Crash, Event, World};
use oxkeeper_client::core::session::SessionState;
use oxkeeper_types::internal::Rng;

const RUNS_PERCENT: u64 = 15;

/// From one watch to those of a few clients.
const BYTES_MIN: u64 = 200;
const BYTES_MAX: u64 = 2500;

/// Time for the clients to set their watches, or for a server to adopt a limit.
const STEP_US: u64 = 200_000;

/// Nodes that change only while their watchers move. The workload's own nodes change so often that
/// a later event would hide a missed one.
const CACHED_NODES: usize = 6;

fn cached_nodes() -> impl Iterator<Item = String> {
    (0..CACHED_NODES).map(|n| format!("/cached{n}"))
}

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "watch budgets");
    let is_drawn = match options.overload {
        Some(overload) => overload == Overload::Watches,
        None => options.mutant.is_none() && options.faults > 0 && r.chance(RUNS_PERCENT),
    };
    if !is_drawn {
        return Vec::new();
    }

    let span = options.duration_ms * 1000;
    let fault = |r: &mut Rng| WatchBudget {
        servers: if r.chance(50) { u64::MAX } else { r.draw() },
        bytes: r.between(BYTES_MIN, BYTES_MAX),
        us: r.between(500_000, 3_000_000),
        deserted: target(r, options),
        is_killed: options.crashes && r.chance(50),
        step: BudgetStep::Watch,
    };
    (0..r.between(1, 3))
        .map(|_| {
            (
                r.between(span / 4, span * 3 / 4),
                Fault::WatchBudget(fault(r)),
            )
        })
        .collect()
}

impl World {
    pub(super) fn advance_watch_budget(&mut self, budget: WatchBudget) {
        let deserted = self.find(budget.deserted) % self.hosts.len();
        let step = match budget.step {
            BudgetStep::Watch => {
                self.watch_cached_nodes(deserted);
                BudgetStep::Limit
            }
            BudgetStep::Limit => {
                self.limit_watches(&budget);
                BudgetStep::Move
            }
            BudgetStep::Move => return self.desert_server(deserted, &budget),
        };

        let next = WatchBudget { step, ..budget };
        self.after(STEP_US, Event::Undo(Undo::WatchBudgetStep(next)));
    }

    /// The clients that can write, on the servers that `is_wanted` selects.
    fn clients_on(&self, is_wanted: impl Fn(usize) -> bool) -> Vec<usize> {
        let is_there = |client: &Client| {
            client.session.state() == SessionState::Connected
                && client.conn.is_some_and(|(_, server)| is_wanted(server))
        };
        (0..self.clients.len())
            .filter(|c| is_there(&self.clients[*c]))
            .collect()
    }

    fn watch_cached_nodes(&mut self, h: usize) {
        for c in self.clients_on(|server| server == h) {
            for path in cached_nodes() {
                self.submit_create(c, &path, Vec::new());
                self.submit_get(c, &path, true);
            }
        }
    }

    fn limit_watches(&mut self, budget: &WatchBudget) {
        for h in (0..self.hosts.len()).filter(|h| (budget.servers >> h) & 1 == 1) {
            self.set_watch_memory(h, budget.bytes);
            self.check
                .on_short_of_watches(h, self.now + budget.us + STEP_US);
            self.after(budget.us, Event::Undo(Undo::WatchBudget(h)));
        }
    }

    /// The last nodes change, because their watches are restored last.
    fn desert_server(&mut self, h: usize, budget: &WatchBudget) {
        if budget.is_killed {
            self.stop(Target::Server(h), Crash::Killed, budget.us / 2);
        } else {
            for c in self.clients_on(|server| server == h) {
                self.client_disconnects(c, true);
            }
        }

        if let Some(writer) = self.clients_on(|server| server != h).first() {
            for path in cached_nodes().skip(CACHED_NODES / 2) {
                self.submit_set(*writer, &path, self.now.to_string().into_bytes());
            }
        }
    }

    /// 0 removes the limit, and so does a restart.
    pub(super) fn set_watch_memory(&mut self, h: usize, bytes: u64) {
        let running = self.hosts[h].running.as_ref();
        if let Some(server) = running.and_then(|running| running.server.as_ref()) {
            server.limit_watch_memory(bytes);
        }
    }
}
