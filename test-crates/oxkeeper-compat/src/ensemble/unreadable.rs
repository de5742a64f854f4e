//! Sends malformed writes among valid ones to an ensemble led by ZooKeeper 3.9.0 to 3.9.6. Such a
//! leader logs and proposes them under a zxid that it has already used, and then commits nothing
//! until it is restarted, whatever its followers run. Oxkeeper must skip and log them, lose no
//! acknowledged write, and keep its files recoverable.
//!
//! The leader is restarted before it disconnects followers for a missing ACK. A follower that
//! reconnects would truncate its log to the commit point and receive the failed writes in place of
//! valid ones. The leader's observers get them too while such writes are pipelined. Oxkeeper cannot
//! detect that, so its observer is stopped for that phase.

use super::load::agree;
use super::{Ensemble, EnsembleError, Layout, TIMEOUT, during};
use crate::dump;
use crate::servers::ServerKind;
use oxkeeper_client::blocking::{Client, Options, Pending};
use oxkeeper_client::{CreateMode, ErrorCode, call};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::internal::Rng;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Highest, so that it wins a tie.
const JAVA: u8 = 3;
const OURS: [u8; 2] = [1, 2];
const OBSERVER: u8 = 4;
const TOP: &str = "/unreadable";

/// Valid writes per session in each pipeline.
const WRITES: usize = 12;

/// What Oxkeeper's learners log for such a proposal.
const SKIPPED_MESSAGE: &str = "skipped a failed transaction that reuses zxid";

/// The timeout for responses that a ZooKeeper leader may never send.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// In ticks, a minute.
const SYNC_LIMIT: u32 = 120;

/// A voter of kind `java` that leads at first, two voters and an observer of kind `ours`.
pub fn run(
    java: &ServerKind,
    ours: &ServerKind,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let voter = |kind: &ServerKind| (kind.clone(), false);
    let members = vec![voter(ours), voter(ours), voter(java), (ours.clone(), true)];
    let ensemble = Ensemble::prepare(&Layout {
        sync_limit: SYNC_LIMIT,
        ..Layout::of(members)
    })?;
    let mut run = Run {
        ensemble,
        rng: Rng(seed),
        sent: 0,
        acknowledged: BTreeSet::new(),
        refused: 0,
    };

    let result = run.legs(step);
    run.ensemble.explained(result)
}

struct Run {
    ensemble: Ensemble,
    rng: Rng,
    /// Valid writes sent.
    sent: usize,
    /// Nodes whose creation was acknowledged.
    acknowledged: BTreeSet<String>,
    /// Malformed writes that failed with a marshalling error.
    refused: usize,
}

impl Run {
    fn legs(&mut self, step: &mut dyn FnMut(&str)) -> Result<String, EnsembleError> {
        self.ensemble.start_some(&[JAVA, OURS[1]])?;
        self.ensemble.expect_leader(JAVA)?;
        self.ensemble.start_all()?;
        let client = self.client(JAVA)?;
        client
            .create(TOP, b"", CreateMode::Persistent)
            .map_err(during("creating a node"))?;

        self.alone(&client)?;
        drop(client);
        let leader = self.restart_java()?;
        step(&format!(
            "{} got one malformed write and was restarted; all serve, {leader} leads",
            self.name(JAVA)
        ));

        self.java_leads()?;
        let missing_responses = self.pipelined(RESPONSE_TIMEOUT)?;
        let leader = self.restart_java()?;
        self.ensemble.start_all()?;
        let name = self.name(JAVA);
        let skipped = self.skip_counts();
        step(&format!(
            "{name} got pipelined malformed writes, owed {missing_responses} responses and was \
             restarted; ours skipped {skipped:?}, {leader} leads"
        ));

        for id in OURS.into_iter().chain([OBSERVER, JAVA]) {
            self.ensemble.member(id).kill();
            self.ensemble.wait_serving()?;
            self.ensemble.member(id).start()?;
            self.ensemble.wait_serving()?;
        }
        self.agree()?;
        step("each was killed and came back; all trees are identical");

        let leader = self.ensemble.some_leader()?;
        if leader == JAVA {
            return Err(EnsembleError::Wrong(format!(
                "no Oxkeeper member leads\n{}",
                self.ensemble.state()
            )));
        }

        let skipped = self.skip_counts();
        let missing_responses = self.pipelined(TIMEOUT)?;
        self.ensemble.expect_leader(leader)?;
        if missing_responses > 0 || skipped != self.skip_counts() {
            let name = self.name(leader);
            return Err(EnsembleError::Wrong(format!(
                "{missing_responses} requests lacked the expected response while {name} led"
            )));
        }

        self.agree()?;
        step(&format!(
            "{} stays leader under such pipelines, and every request gets a response",
            self.name(leader)
        ));
        Ok(format!(
            "{} of {} good writes acknowledged, {} refused",
            self.acknowledged.len(),
            self.sent,
            self.refused
        ))
    }

    fn name(&mut self, id: u8) -> String {
        self.ensemble.member(id).name()
    }

    /// How many such writes each Oxkeeper member has skipped.
    fn skip_counts(&self) -> Vec<usize> {
        let ours = self
            .ensemble
            .members
            .iter()
            .filter(|member| !member.kind.is_java());
        ours.map(|member| member.count_log_lines(SKIPPED_MESSAGE))
            .collect()
    }

    fn client(&self, id: u8) -> Result<Client, EnsembleError> {
        let member = &self.ensemble.members[usize::from(id) - 1];
        let options = Options {
            session_timeout: Duration::from_secs(120),
            connect_timeout: TIMEOUT,
            call_timeout: TIMEOUT,
            ..Options::default()
        };
        Client::connect(&member.address.to_string(), options)
            .map_err(during(format!("connecting to {}", member.name())))
    }

    /// Restarts the voters so that ZooKeeper leads.
    fn java_leads(&mut self) -> Result<(), EnsembleError> {
        self.agree()?;
        self.ensemble.stop_caught_up()?;
        self.ensemble.start_some(&[JAVA, OURS[1]])?;
        self.ensemble.expect_leader(JAVA)?;
        self.ensemble.start_some(&[OURS[0]])
    }

    /// Restarts the stuck leader. Returns the name of the next one.
    fn restart_java(&mut self) -> Result<String, EnsembleError> {
        self.ensemble.member(JAVA).kill();
        self.ensemble.wait_serving()?;
        self.wait_writable()?;

        self.ensemble.member(JAVA).start()?;
        self.ensemble.wait_serving()?;
        self.wait_writable()?;

        self.agree()?;
        let leader = self.ensemble.some_leader()?;
        Ok(self.name(leader))
    }

    /// One acknowledged write, then a malformed one, which reuses a committed zxid.
    fn alone(&mut self, client: &Client) -> Result<(), EnsembleError> {
        let good = self.send_good(client)?;
        let missing_responses = self.await_responses(vec![good], Vec::new(), TIMEOUT);

        let bad = self.send_unreadable(client)?;
        let started = Instant::now();
        while missing_responses > 0
            || self
                .skip_counts()
                .iter()
                .take(OURS.len())
                .any(|skipped| *skipped == 0)
        {
            if missing_responses > 0 || started.elapsed() > TIMEOUT {
                let skipped = self.skip_counts();
                return Err(EnsembleError::Wrong(format!(
                    "{missing_responses} good writes had no response; skipped by our voters and \
                     observer: {skipped:?}"
                )));
            }
            std::thread::sleep(Duration::from_millis(20));
        }

        self.await_responses(Vec::new(), vec![bad], RESPONSE_TIMEOUT);
        Ok(())
    }

    /// Pipelines valid and malformed writes through each server. Returns how many lacked the
    /// expected response.
    fn pipelined(&mut self, timeout: Duration) -> Result<usize, EnsembleError> {
        let running = self
            .ensemble
            .members
            .iter()
            .filter(|member| member.is_running());
        let ids: Vec<u8> = running.map(|member| member.id).collect();
        let clients = ids
            .iter()
            .map(|id| self.client(*id))
            .collect::<Result<Vec<Client>, _>>()?;

        let mut good = Vec::new();
        let mut bad = Vec::new();
        for _ in 0..WRITES {
            for client in &clients {
                good.push(self.send_good(client)?);
                if self.rng.chance(30) {
                    bad.push(self.send_unreadable(client)?);
                }
            }
        }

        Ok(self.await_responses(good, bad, timeout))
    }

    fn send_good(&mut self, client: &Client) -> Result<(String, Pending<String>), EnsembleError> {
        self.sent += 1;
        let path = format!("{TOP}/n-{}", self.sent);
        let create = call::create(&path, Some(b"good"), &open_acl(), CreateMode::Persistent);
        Ok((
            path,
            client
                .send(create)
                .map_err(during("sending a good write"))?,
        ))
    }

    /// Sends a setData, createTTL, create or delete that lacks its last one to four bytes.
    fn send_unreadable(&mut self, client: &Client) -> Result<Pending<()>, EnsembleError> {
        let mut call = call::delete(TOP, -1);
        call.request = match self.rng.index(4) {
            0 => call::set_data(TOP, Some(b"bad"), 7).request,
            1 => call::create_ttl(TOP, None, &open_acl(), CreateMode::PersistentWithTtl, 7).request,
            2 => call::create(TOP, None, &open_acl(), CreateMode::Persistent).request,
            _ => call::delete(TOP, -1).request,
        };

        let cut = call.request.body.len() - 1 - self.rng.index(4);
        call.request.body.truncate(cut);
        client
            .send(call)
            .map_err(during("sending a malformed write"))
    }

    /// Waits for the responses. Returns how many were missing or unexpected.
    fn await_responses(
        &mut self,
        good: Vec<(String, Pending<String>)>,
        bad: Vec<Pending<()>>,
        timeout: Duration,
    ) -> usize {
        let deadline = Instant::now() + timeout;
        let left = || deadline.saturating_duration_since(Instant::now());

        let mut missing_responses = 0;
        for (path, pending) in good {
            match pending.wait_for(left()) {
                Ok(_) => drop(self.acknowledged.insert(path)),
                Err(_) => missing_responses += 1,
            }
        }
        for pending in bad {
            match pending.wait_for(left()) {
                Err(error) if error.is(ErrorCode::MarshallingError) => self.refused += 1,
                Ok(()) | Err(_) => missing_responses += 1,
            }
        }

        missing_responses
    }

    /// Waits until every running member accepts sessions and writes.
    fn wait_writable(&mut self) -> Result<(), EnsembleError> {
        let deadline = Instant::now() + TIMEOUT;
        let running = self
            .ensemble
            .members
            .iter()
            .filter(|member| member.is_running());
        for id in running.map(|member| member.id).collect::<Vec<u8>>() {
            while !self.takes_a_write(id) {
                if Instant::now() > deadline {
                    let what = format!("{} takes a write", self.name(id));
                    return Err(EnsembleError::Late {
                        what,
                        state: self.ensemble.state(),
                    });
                }
            }
        }

        self.ensemble.wait_serving()
    }

    fn takes_a_write(&mut self, id: u8) -> bool {
        let member = &self.ensemble.members[usize::from(id) - 1];
        let timeout = Duration::from_secs(2);
        let options = Options {
            connect_timeout: timeout,
            call_timeout: timeout,
            ..Options::default()
        };

        self.sent += 1;
        let path = format!("{TOP}/n-{}", self.sent);
        let Ok(client) = Client::connect(&member.address.to_string(), options) else {
            return false;
        };
        let taken = client
            .create(&path, b"good", CreateMode::Persistent)
            .is_ok();
        self.acknowledged.extend(taken.then_some(path));
        taken
    }

    /// Checks that all trees are equal and hold every acknowledged write.
    fn agree(&self) -> Result<(), EnsembleError> {
        let tree: dump::Tree = agree(&self.ensemble)?;
        match self
            .acknowledged
            .iter()
            .find(|path| !tree.contains_key(*path))
        {
            Some(path) => Err(EnsembleError::Wrong(format!(
                "{path} was acknowledged and is not there"
            ))),
            None => Ok(()),
        }
    }
}
