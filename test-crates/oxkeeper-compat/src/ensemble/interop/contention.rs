//! Two Oxkeeper clients and two others contend for the same locks and leaderships and increment one
//! counter. Meanwhile servers are killed and paused, connections are cut, and contenders are paused
//! beyond their session timeout.
//!
//! An owner logs an entry on acquiring and on releasing, each conditional on its node still
//! existing. So no entry may follow one with a larger fence, which would mean two owners. After
//! each fault every contender must get a turn in every recipe.

use super::client_process::ClientProcess;
use super::ours::SESSION;
use super::{CaseResult, Ensemble, Failure, PAUSE, connect, expect, with_timeout};
use crate::ensemble::faults::{self, Fault};
use oxkeeper_client::{Client, CreateMode, ErrorCode, ReadAnswer, retry};
use oxkeeper_launcher::{Flow, Proxy};
use oxkeeper_recipes::{AtomicLong, SharedCount};
use oxkeeper_types::internal::Rng;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Log entries read or removed per request.
const ENTRIES_AT_ONCE: usize = 200;

/// The exclusive recipes that each client shares with ours.
const CURATORS: [&str; 3] = ["lock", "write", "latch"];
const KAZOOS: [&str; 3] = ["lock", "write", "selector"];

const LONGER_THAN_SESSIONS: Duration = SESSION.saturating_add(Duration::from_secs(1));

/// A contender, and how it reaches the servers.
struct Contender {
    process: ClientProcess,
    proxies: Vec<Proxy>,
}

/// What the owners of one kind have written so far.
#[derive(Default)]
struct Log {
    /// The largest fence, and its owner.
    last: (i64, String),
    entry: String,
    /// Completed turns, by contender.
    turns: BTreeMap<String, usize>,
    owners: usize,
}

impl Log {
    fn take(&mut self, kind: &str, entry: &str) -> Result<(), Failure> {
        // A client that retries after a lost response may write an entry twice.
        if std::mem::replace(&mut self.entry, entry.to_string()) == entry {
            return Ok(());
        }

        let words: Vec<&str> = entry.split(' ').collect();
        let [fence, name, step] = words[..] else {
            return Err(Failure(format!("'{entry}' is not a log entry")));
        };
        let fence = fence
            .parse()
            .map_err(|_| Failure(format!("'{entry}' has no fence")))?;

        let (last, owner) = &self.last;
        expect(
            fence > *last || (fence == *last && name == owner),
            format_args!(
                "{kind}: {name} wrote with fence {fence} after {owner} with {last}: two owners \
                 at once"
            ),
        )?;

        self.owners += usize::from(fence > *last);
        self.last = (fence, name.to_string());
        if step == "out" {
            *self.turns.entry(name.to_string()).or_default() += 1;
        }
        Ok(())
    }
}

/// Checks and removes the new log entries.
async fn read(client: &Client, path: &str, kind: &str, log: &mut Log) -> Result<(), Failure> {
    let (mut names, _) = retry(|| client.children(path)).await?;
    names.sort();
    let paths: Vec<String> = names.iter().map(|name| format!("{path}/{name}")).collect();

    for some in paths.chunks(ENTRIES_AT_ONCE) {
        for response in retry(|| {
            some.iter()
                .fold(client.multi_read(), |reads, path| reads.get(path))
                .fetch()
        })
        .await?
        {
            let ReadAnswer::Data(entry, _) = response else {
                return Err(Failure(format!("{response:?} in {path}")));
            };
            log.take(kind, &String::from_utf8_lossy(&entry))?;
        }

        let remove = || {
            some.iter()
                .fold(client.transaction(), |all, path| all.delete(path, -1))
                .commit()
        };
        match retry(remove).await {
            // A retry after a lost response: the first multi removed them all.
            Err(error) if error.is(ErrorCode::NoNode) => {}
            result => drop(result?),
        }
    }

    Ok(())
}

/// Forwards until either side closes. Requests are held for up to `pace`, which slows a contender
/// down while it holds a lock too, so the locks stay contended under a light load.
fn forward(mut flow: Flow, pace: Duration) -> std::io::Result<()> {
    while flow.is_from_client && flow.from.peek(&mut [0])? > 0 {
        std::thread::sleep(pace);
        flow.forward_once()?;
    }
    flow.forward()
}

impl Contender {
    async fn start(ensemble: &Ensemble, name: &str, pace: Duration) -> Result<Contender, Failure> {
        let proxy = |server| Proxy::with(server, move |flow| forward(flow, pace));
        let proxies: Vec<Proxy> = ensemble.addresses().into_iter().map(proxy).collect();
        let hosts: Vec<String> = proxies.iter().map(Proxy::address).collect();

        Ok(Contender {
            process: ClientProcess::start(name, &hosts.join(",")).await?,
            proxies,
        })
    }
}

pub(crate) struct Contention {
    client: Client,
    contenders: Vec<Contender>,
    logs: BTreeMap<&'static str, Log>,
    top: String,
    /// The shared counter. kazoo's has four bytes.
    number: &'static str,
    pace: Duration,
}

impl Contention {
    /// Starts `pairs` contenders of ours, and as many of the client `name`.
    pub(crate) async fn start(
        ensemble: &Ensemble,
        name: &str,
        pairs: usize,
        pace: Duration,
    ) -> Result<Contention, Failure> {
        let client = connect(&ensemble.hosts()).await?;
        let top = format!("/contest-{name}");
        client.create(&top, "", CreateMode::Persistent).await?;

        let (kinds, number) = if name == "kazoo" {
            (KAZOOS, "count")
        } else {
            (CURATORS, "number")
        };
        for kind in kinds {
            client
                .create(&format!("{top}/{kind}-log"), "", CreateMode::Persistent)
                .await?;
        }

        let mut contenders = Vec::new();
        for (n, name) in ["ours", name].repeat(pairs).into_iter().enumerate() {
            let mut contender = Contender::start(ensemble, name, pace).await?;
            for kind in kinds {
                contender
                    .process
                    .request(format_args!("turns {kind} {top}/{kind} {name}-{n}"))
                    .await?;
            }
            contender
                .process
                .request(format_args!("adds number {top}/{number}"))
                .await?;
            contenders.push(contender);
        }

        Ok(Contention {
            client,
            contenders,
            logs: kinds.map(|kind| (kind, Log::default())).into(),
            top,
            number,
            pace,
        })
    }

    async fn read_logs(&mut self) -> Result<(), Failure> {
        for (kind, log) in &mut self.logs {
            read(&self.client, &format!("{}/{kind}-log", self.top), kind, log).await?;
        }
        Ok(())
    }

    /// Waits until every contender has had a turn in every recipe.
    pub(crate) async fn wait_for_all_turns(&mut self) -> Result<(), Failure> {
        // Turns from before or during a fault do not count.
        self.read_logs().await?;
        let before: Vec<BTreeMap<String, usize>> =
            self.logs.values().map(|log| log.turns.clone()).collect();
        let since = Instant::now();

        loop {
            self.read_logs().await?;

            let mut waiting = Vec::new();
            for ((kind, log), before) in self.logs.iter().zip(&before) {
                let progressed = log
                    .turns
                    .iter()
                    .filter(|(name, turns)| before.get(*name) != Some(turns))
                    .count();
                if progressed < self.contenders.len() {
                    waiting.push(format!("{kind}: {:?}, before {before:?}", log.turns));
                }
            }

            if waiting.is_empty() {
                return Ok(());
            }
            expect(
                since.elapsed() < super::TIMEOUT,
                format_args!("a contender is starved: {waiting:?}"),
            )?;
            sleep(PAUSE + self.pace).await;
        }
    }

    pub(crate) async fn pause_contender(&self, time: Duration, rng: &mut Rng) {
        let process = &rng.pick(&self.contenders).process;
        process.pause();
        sleep(time).await;
        process.resume();
    }

    pub(crate) async fn cut_contender(&self, time: Duration, rng: &mut Rng) {
        let proxies = &rng.pick(&self.contenders).proxies;
        proxies.iter().for_each(Proxy::cut);
        sleep(time).await;
        proxies.iter().for_each(Proxy::restore);
    }

    /// How often a lock or leadership has been acquired.
    pub(crate) fn owners(&self) -> usize {
        self.logs.values().map(|log| log.owners).sum()
    }

    /// Injects and ends fault `number`. Faults rotate among server failures, short cuts and session
    /// expiries.
    async fn inject_fault(
        &self,
        ensemble: &mut Ensemble,
        number: usize,
        rng: &mut Rng,
    ) -> Result<&'static str, Failure> {
        Ok(match number % 6 {
            1 => {
                self.cut_contender(Duration::from_millis(300), rng).await;
                "connections cut"
            }
            2 => {
                self.pause_contender(LONGER_THAN_SESSIONS, rng).await;
                "contenders paused"
            }
            4 => {
                self.cut_contender(LONGER_THAN_SESSIONS, rng).await;
                "connections cut"
            }
            _ => {
                let fault = *rng.pick(faults::ON_PROCESSES);
                let time = Duration::from_millis(*rng.pick(&[20, 600, 2500]));
                let leader = ensemble.leader().unwrap_or(1);
                faults::inject_fault(ensemble, fault, leader, time, rng)?;
                faults::restore(ensemble)?;
                ensemble.wait_serving()?;
                match fault {
                    Fault::PauseLeader | Fault::PauseFollower => "servers paused",
                    _ => "servers killed",
                }
            }
        })
    }

    /// Stops the contenders, and checks that the counter includes every acknowledged increment.
    pub(crate) async fn finish(mut self) -> Result<usize, Failure> {
        // All at once, because one that continues could win every race for the counter.
        for contender in &mut self.contenders {
            contender.process.send("halt")?;
        }

        let mut added = 0;
        for contender in &mut self.contenders {
            let response = contender.process.response().await?;
            added += response
                .parse::<usize>()
                .map_err(|error| Failure(format!("{response}: {error}")))?;
        }

        self.contenders.clear();
        self.read_logs().await?;

        let path = format!("{}/{}", self.top, self.number);
        let is = match self.number {
            "count" => SharedCount::new(&self.client, &path, 0).get().await?.0 as usize,
            _ => AtomicLong::new(&self.client, &path).get().await? as usize,
        };
        expect(
            is >= added,
            format_args!("{added} increments were acknowledged, but the counter is {is}"),
        )?;

        self.client.delete_all(&self.top).await?;
        Ok(added)
    }
}

pub(crate) async fn run(
    ensemble: &mut Ensemble,
    name: &str,
    time: Duration,
    seed: u64,
) -> CaseResult {
    let mut contention = Contention::start(ensemble, name, 2, Duration::ZERO).await?;
    contention.wait_for_all_turns().await?;

    let end = Instant::now() + time;
    let mut rng = Rng::fork(seed, 7);
    let mut faults = BTreeMap::<&str, usize>::new();
    while Instant::now() < end {
        let fault = contention
            .inject_fault(ensemble, faults.values().sum(), &mut rng)
            .await?;
        *faults.entry(fault).or_default() += 1;
        let checked = contention.wait_for_all_turns().await;
        checked.map_err(|Failure(reason)| {
            Failure(format!("after {faults:?}, the last: {fault}: {reason}"))
        })?;
    }

    let owners: Vec<String> = contention
        .logs
        .iter()
        .map(|(kind, log)| format!("{} of {kind}", log.owners))
        .collect();
    let cut_short: usize = contention
        .logs
        .values()
        .map(|log| log.owners - log.turns.values().sum::<usize>())
        .sum();
    let added = with_timeout("end of the contention", contention.finish()).await??;

    Ok(format!(
        "{faults:?}; successive owners, each with a larger fence: {}, {cut_short} of \
         them lost it before their second write; {added} additions, none lost",
        owners.join(", ")
    ))
}
