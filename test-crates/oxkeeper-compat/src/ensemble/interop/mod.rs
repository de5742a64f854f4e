//! Tests Oxkeeper's recipes against Curator's and kazoo's on the same paths, using the programs in
//! `tests/clients`.
//!
//! [`stepwise`] checks each recipe step by step, and [`contention`] makes all clients contend under
//! faults. [`client_process`] drives a client process, and [`ours`] is Oxkeeper's client as such a
//! process.

mod client_process;
pub(super) mod contention;
pub mod ours;
mod stepwise;

use super::client_suite::{
    CaseResult, PAUSE, eventually, expect, expect_eq, with_state, with_timeout,
};
use super::{Ensemble, EnsembleError, Layout, TIMEOUT};
use crate::Failure;
use crate::servers::ServerKind;
use client_process::{ClientProcess, StartError};
use oxkeeper_client::Client;
use std::time::Duration;

/// The summary or failure of one part; `None` if the other client is unavailable.
pub type PartResult = Option<Result<String, Failure>>;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Interop {
    pub server: ServerKind,
    /// `curator`, `kazoo`.
    pub clients: Vec<String>,
    /// The duration of the faults, per client.
    pub time: Duration,
    pub seed: u64,
}

impl Interop {
    /// Calls `report` with the name and result of each part.
    pub fn run(&self, report: &mut dyn FnMut(&str, PartResult)) -> Result<(), EnsembleError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build();
        let runtime = runtime.expect("the system can start two threads");
        let mut ensemble = Ensemble::start(&Layout::of(vec![(self.server.clone(), false); 3]))?;

        runtime.block_on(async {
            let mut all = Vec::new();
            for name in &self.clients {
                match ClientProcess::start(name, &ensemble.hosts()).await {
                    Ok(process) => all.push(process),
                    Err(StartError::Unavailable(reason)) => report(&reason, None),
                    Err(StartError::Failed(reason)) => report(name, Some(Err(Failure(reason)))),
                }
            }

            for process in &mut all {
                stepwise::all(process, &ensemble.hosts(), report).await;
            }
            stepwise::incompatible_locks(&mut all, &ensemble.hosts(), report).await;

            let names: Vec<String> = all
                .into_iter()
                .map(|process| process.name().to_string())
                .collect();
            for name in names {
                let verdict = contention::run(&mut ensemble, &name, self.time, self.seed).await;
                let verdict = verdict.map_err(|failure| with_state(failure, &ensemble));
                report(&format!("{name}: contention under faults"), Some(verdict));
            }
        });

        Ok(())
    }
}

pub(super) async fn connect(hosts: &str) -> Result<Client, Failure> {
    Ok(Client::builder()
        .connect_timeout(TIMEOUT)
        .request_timeout(TIMEOUT)
        .connect(hosts)
        .await?)
}
