//! Tests Oxkeeper's recipes against Curator's and kazoo's on the same paths, using the programs in
//! `tests/clients`.
//!
//! [`meetings`] checks each recipe step by step, and [`contest`] makes all clients contend under
//! faults. [`companion`] drives a client process, and [`ours`] is Oxkeeper's client as such a
//! process.

mod companion;
mod contest;
mod meetings;
pub mod ours;

use super::client_suite::{Failure, PAUSE, Verdict, eventually, expect, expect_eq, soon};
use super::{Ensemble, EnsembleError, Layout, PATIENCE};
use crate::servers::ServerKind;
use companion::Companion;
use oxkeeper_client::Client;
use std::time::Duration;

/// The summary or failure of one part; `None` if the other client is unavailable.
pub type Seen = Option<Result<String, String>>;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Beside {
    pub server: ServerKind,
    /// `curator`, `kazoo`.
    pub companions: Vec<String>,
    /// The duration of the faults, per client.
    pub time: Duration,
    pub seed: u64,
}

impl Beside {
    /// Calls `report` with the name and result of each part.
    pub fn run(&self, report: &mut dyn FnMut(&str, Seen)) -> Result<(), EnsembleError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build();
        let runtime = runtime.expect("the system can start two threads");
        let mut ensemble = Ensemble::start(&Layout::of(vec![(self.server.clone(), false); 3]))?;

        runtime.block_on(async {
            let mut all = Vec::new();
            for name in &self.companions {
                match Companion::start(name, &ensemble.hosts()).await {
                    Ok(companion) => all.push(companion),
                    Err(Failure(why)) => match why.strip_prefix("skip ") {
                        Some(why) => report(why, None),
                        None => report(name, Some(Err(why))),
                    },
                }
            }

            for companion in &mut all {
                meetings::all(companion, &ensemble.hosts(), report).await;
            }
            meetings::of_others(&mut all, &ensemble.hosts(), report).await;

            let names: Vec<String> = all
                .into_iter()
                .map(|companion| companion.name().to_string())
                .collect();
            for name in names {
                let verdict = contest::run(&mut ensemble, &name, self.time, self.seed).await;
                let verdict =
                    verdict.map_err(|Failure(why)| format!("{why}\n{}", ensemble.state()));
                report(&format!("{name}: a contest under faults"), Some(verdict));
            }
        });

        Ok(())
    }
}

async fn connect(hosts: &str) -> Result<Client, Failure> {
    Ok(Client::builder()
        .connect_timeout(PATIENCE)
        .request_timeout(PATIENCE)
        .connect(hosts)
        .await?)
}
