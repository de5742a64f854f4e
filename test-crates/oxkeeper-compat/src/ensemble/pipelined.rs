//! A stress test of a mixed ensemble. Sessions on every server pipeline writes, multis, syncs and
//! reads, and close, expire and move, while servers are killed and paused and links are cut. Every
//! request must get a response or a disconnect in time, every server must accept new sessions after
//! each fault, and the history is checked as in [`super::faults`].

use super::clients::{self, KEYS, Shared, TOP};
use super::faults::{Fault, ON_LINKS, ON_PROCESSES, check_history, inject_fault, restore};
use super::load::agree;
use super::network::Network;
use super::{Ensemble, EnsembleError, Layout, TIMEOUT, during, long_timeout_client};
use crate::history::{self, Call, Key, Moment, Operation, Response};
use crate::servers::ServerKind;
use oxkeeper_client::blocking::{Client, Options, Pending};
use oxkeeper_client::{ClientError, CreateMode, ErrorCode, MultiOp, MultiResult, Stat, call};
use oxkeeper_proto::client::{CheckVersionRequest, SetDataRequest};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::internal::Rng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Sessions per server that stay, and that move.
const SETTLED: usize = 2;
const MOVING: usize = 1;

/// Requests in flight per session.
const WINDOW: usize = 8;

/// Bounds the sequential nodes, which are all read at the end.
const ADDITIONS_MAX: usize = 4000;

/// A client disconnects after two thirds of this without input. It is long, so that reconnecting
/// does not hide a server that has stopped responding.
const LONG: Duration = Duration::from_secs(180);

/// The timeout of sessions that are left to expire.
const SHORT: Duration = Duration::from_secs(4);
const WRITES_BETWEEN: usize = 60;

/// The ticks of silence after which a leader or a learner disconnects.
const SYNC_LIMIT: u32 = 4;

/// The only voter of its kind. It has the highest voter ID, so that it wins a tie.
const SOLO: u8 = 3;

/// Two voters of kind `pair`, one of kind `solo`, and an observer of each.
#[derive(Clone, Debug)]
pub struct Pipelined {
    pub solo: ServerKind,
    pub pair: ServerKind,
    pub time: Duration,
    pub seed: u64,
}

/// The state that the sessions share, in addition to the history.
struct RunState {
    shared: Shared,
    additions: AtomicUsize,
    /// Completed requests, by kind.
    completed: Mutex<BTreeMap<&'static str, usize>>,
    /// Sessions whose close was acknowledged or followed by a disconnect; the client does not
    /// distinguish the two.
    closed: Mutex<BTreeSet<i64>>,
    stuck: Mutex<Vec<String>>,
}

fn locked<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipelined {
    pub fn name(&self) -> String {
        format!(
            "1 {} + 2 {}, both observe",
            self.solo.short(),
            self.pair.short()
        )
    }

    pub fn run(&self) -> Result<String, EnsembleError> {
        let namespaces = Network::missing().is_none();
        let kinds = [
            (&self.pair, false),
            (&self.pair, false),
            (&self.solo, false),
            (&self.pair, true),
            (&self.solo, true),
        ];
        let members = kinds
            .map(|(kind, observer)| (kind.clone(), observer))
            .to_vec();
        let layout = Layout {
            namespaces,
            sync_limit: SYNC_LIMIT,
            snap_count: 2000,
            ..Layout::of(members)
        };

        let mut ensemble = Ensemble::prepare(&layout)?;
        let result = self.run_faults(&mut ensemble, namespaces);
        ensemble.explained(result)
    }

    fn run_faults(&self, ensemble: &mut Ensemble, links: bool) -> Result<String, EnsembleError> {
        ensemble.start_some(&[SOLO, 2])?;
        ensemble.start_all()?;
        let addresses = ensemble.addresses();
        clients::set_up(&ensemble.hosts()).map_err(during("creating the nodes"))?;
        let state = RunState {
            // A ZooKeeper leader responds to a sync without confirming its quorum.
            shared: Shared::new(false),
            additions: AtomicUsize::new(0),
            completed: Mutex::default(),
            closed: Mutex::default(),
            stuck: Mutex::default(),
        };

        let injected = std::thread::scope(|scope| {
            for n in 0..addresses.len() * (SETTLED + MOVING) {
                let state = &state;
                let addresses = &addresses;
                let rng = Rng::fork(self.seed, 100 + n as u64);
                scope.spawn(move || run_sessions(addresses, n, rng, state));
            }
            let injected = self.inject(ensemble, links, &state);
            state.shared.over.store(true, Ordering::Relaxed);
            injected
        });

        let stuck = std::mem::take(&mut *locked(&state.stuck));
        let injected = match (injected, stuck.is_empty()) {
            (injected, true) => injected?,
            (injected, false) => {
                let reason = injected.err().map_or(String::new(), |e| format!("\n{e}"));
                return Err(EnsembleError::Wrong(format!(
                    "{}{reason}",
                    stuck.join("\n")
                )));
            }
        };
        self.verify(ensemble, &state, injected)
    }

    /// The final check: every server serves the same tree, and the history is valid.
    fn verify(
        &self,
        ensemble: &mut Ensemble,
        state: &RunState,
        injected: FaultSummary,
    ) -> Result<String, EnsembleError> {
        probe(ensemble)?;

        // Abandoned sessions may still expire, and delete their nodes while the trees are read.
        let deadline = Instant::now() + TIMEOUT;
        let tree = loop {
            match agree(ensemble) {
                Err(_) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(500))
                }
                result => break result?,
            }
        };

        let closed = locked(&state.closed);
        let last =
            clients::last_state(&ensemble.hosts()).map_err(during("reading the last state"))?;
        let operations = state.shared.take();
        check_history(ensemble, &operations, &last)?;

        let unknown = operations
            .iter()
            .filter(|op| op.response == history::Response::Unknown)
            .count();
        let completed: Vec<String> = locked(&state.completed)
            .iter()
            .map(|(what, n)| format!("{n} {what}"))
            .collect();
        let led: Vec<String> = injected
            .led
            .iter()
            .map(|(kind, n)| format!("{kind} {n} times"))
            .collect();

        Ok(format!(
            "{} faults{}, led by {}; {} completed, {unknown} writes without a response, {} \
             sessions, {} closed: linearizable; {} nodes identical on all five servers",
            injected.faults,
            if injected.links { ", on links too" } else { "" },
            led.join(" and "),
            completed.join(", "),
            state.shared.sessions(),
            closed.len(),
            tree.len()
        ))
    }

    /// Injects faults until the time is up and a server of each kind has led.
    fn inject(
        &self,
        ensemble: &mut Ensemble,
        links: bool,
        state: &RunState,
    ) -> Result<FaultSummary, EnsembleError> {
        let mut rng = Rng::fork(self.seed, 1);
        let start = Instant::now();
        let mut injected = FaultSummary {
            faults: 0,
            links,
            led: BTreeMap::new(),
        };
        state.shared.wait_for_writes(WRITES_BETWEEN, TIMEOUT)?;

        loop {
            let leader = ensemble.leader().unwrap_or(SOLO);
            *injected
                .led
                .entry(ensemble.member(leader).kind.short())
                .or_default() += 1;
            let one_sided = injected.led.len() < 2;
            if !locked(&state.stuck).is_empty() || (start.elapsed() > self.time && !one_sided) {
                return Ok(injected);
            }
            if start.elapsed() > self.time + 2 * TIMEOUT {
                return Err(EnsembleError::Wrong(format!("only {:?} led", injected.led)));
            }

            // Also run undisturbed for a while.
            std::thread::sleep(Duration::from_millis(200 + rng.below(1500)));
            let on_links = links && rng.index(2) == 0;
            let fault = match one_sided && start.elapsed() > self.time / 2 {
                true => Fault::KillLeader,
                false => *rng.pick(if on_links { ON_LINKS } else { ON_PROCESSES }),
            };
            let time = Duration::from_millis(*rng.pick(&[20, 150, 600, 1500, 3500]));

            let outcome = inject_fault(ensemble, fault, leader, time, &mut rng);
            let restored = restore(ensemble);
            let with_context = |e: EnsembleError| {
                EnsembleError::Wrong(format!("after {fault:?} of {leader} for {time:?}: {e}"))
            };
            outcome
                .and(restored)
                .and_then(|()| ensemble.wait_serving())
                .map_err(with_context)?;

            let writes = state.shared.wait_for_writes(WRITES_BETWEEN, TIMEOUT);
            writes
                .and_then(|()| probe(ensemble))
                .map_err(with_context)?;
            injected.faults += 1;
        }
    }
}

/// The injected faults, and how often each kind of server led.
struct FaultSummary {
    faults: usize,
    links: bool,
    led: BTreeMap<String, usize>,
}

/// Checks that every server accepts a new session, and serves a sync, a write and a read.
fn probe(ensemble: &Ensemble) -> Result<(), EnsembleError> {
    for member in ensemble.members.iter().filter(|member| member.is_running()) {
        let verify = || -> Result<(), ClientError> {
            let client = long_timeout_client(&member.address.to_string())?;
            client.sync(TOP)?;
            client.set(TOP, b"probe", -1)?;
            client.get(TOP, false)?;
            client.close()
        };
        verify().map_err(during(format!(
            "a new session at {}\n{}",
            member.name(),
            ensemble.state()
        )))?;
    }

    Ok(())
}

/// A request in flight.
struct InFlight {
    what: &'static str,
    start: Moment,
    pending_call: PendingCall,
}

enum PendingCall {
    Set(Call, Pending<Stat>),
    MultiSet(Call, Pending<Vec<MultiResult>>),
    Add(Call, Pending<(String, Stat)>),
    Read(Key, Pending<(Option<Vec<u8>>, Stat)>),
    Sync(Pending<String>),
    Create(Pending<(String, Stat)>),
    RefusedMulti(Pending<Vec<MultiResult>>),
}

/// Runs one session after another until the test ends.
fn run_sessions(addresses: &[SocketAddr], n: usize, mut rng: Rng, state: &RunState) {
    let mut order: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
    order.rotate_left(n % addresses.len());
    let moves = n / addresses.len() >= SETTLED;
    let servers = if moves {
        order.join(",")
    } else {
        order[0].clone()
    };

    while !state.shared.over.load(Ordering::Relaxed) {
        let short = rng.index(4) == 0;
        let session_timeout = if short { SHORT } else { LONG };
        let options = Options {
            session_timeout,
            call_timeout: TIMEOUT,
            connect_timeout: TIMEOUT,
            ..Options::default()
        };
        let client = match Client::connect(&servers, options) {
            Ok(client) => client,
            Err(error) => {
                state.stop(format!("cannot open a session: {error}"));
                return;
            }
        };

        let number = state.shared.new_session();
        let id = client.session().0;
        let mut session = Session {
            client,
            number,
            state,
            servers: &servers,
            versions: [-1; KEYS],
            in_flight: VecDeque::new(),
        };
        session.work(100 + rng.index(500), moves, &mut rng);

        if short && rng.index(2) == 0 {
            // Abandon the session so that it expires. Its writes still count in the history.
            session.settle(0);
            continue;
        }

        // The close is pipelined after the whole window.
        let closed = session.client.close();
        session.settle(0);
        match closed {
            Ok(()) => drop(locked(&state.closed).insert(id)),
            Err(error @ ClientError::Timeout { .. }) => {
                state.stop(format!("{servers}: closing {id:#x}: {error}"))
            }
            Err(_) => {}
        }
    }
}

impl RunState {
    /// Records a failure and ends the test.
    fn stop(&self, text: String) {
        locked(&self.stuck).push(text);
        self.shared.over.store(true, Ordering::Relaxed);
    }
}

struct Session<'a> {
    client: Client,
    number: u64,
    state: &'a RunState,
    servers: &'a str,
    /// The last version of each key that this session knows.
    versions: [i32; KEYS],
    in_flight: VecDeque<InFlight>,
}

impl Session<'_> {
    fn work(&mut self, requests: usize, moves: bool, rng: &mut Rng) {
        for n in 0..requests {
            if self.state.shared.over.load(Ordering::Relaxed) || self.client.state().is_final() {
                break;
            }

            while self.client.next_event(Duration::ZERO).is_some() {}
            // A request that was not sent is not recorded.
            if let Ok(in_flight) = self.send_random(rng) {
                self.in_flight.push_back(in_flight);
            }
            if moves && n % 60 == 59 {
                self.client.drop_connection();
            }

            self.settle(WINDOW);
            std::thread::sleep(Duration::from_micros(500 + rng.below(6000)));
        }
    }

    fn send_random(&self, rng: &mut Rng) -> Result<InFlight, ClientError> {
        let key = rng.index(KEYS);
        let start = self.state.shared.now();
        let path = clients::path(key);
        let additions = &self.state.additions;

        let (what, pending_call) = match rng.weighted(&[22, 10, 12, 24, 20, 2, 8, 4]) {
            n @ (0 | 1) => {
                let value = self.state.shared.fresh_value();
                let expected = if n == 0 { -1 } else { self.versions[key] };
                let write = Call::Write {
                    key,
                    value,
                    expected,
                };
                let data = clients::data(value);
                (
                    "sets",
                    PendingCall::Set(
                        write,
                        self.client
                            .send(call::set_data(&path, Some(&data), expected))?,
                    ),
                )
            }
            2 => {
                let value = self.state.shared.fresh_value();
                let expected = self.versions[key];
                let write = Call::Write {
                    key,
                    value,
                    expected,
                };
                let data = clients::data(value);
                let check = CheckVersionRequest {
                    path: path.as_str().into(),
                    version: expected,
                };
                let set = SetDataRequest {
                    path: path.as_str().into(),
                    data: Some(&data),
                    version: -1,
                };
                let multi = call::multi(&[MultiOp::Check(check), MultiOp::SetData(set)]);
                (
                    "multis",
                    PendingCall::MultiSet(write, self.client.send(multi)?),
                )
            }
            3 => (
                "syncs",
                PendingCall::Sync(self.client.send(call::sync(&path))?),
            ),
            5 if additions.fetch_add(1, Ordering::Relaxed) < ADDITIONS_MAX => {
                let value = self.state.shared.fresh_value();
                let parent = format!("{}/n-", clients::ADDITIONS);
                let data = clients::data(value);
                let create = call::create2(
                    &parent,
                    Some(&data),
                    &open_acl(),
                    CreateMode::PersistentSequential,
                );
                (
                    "additions",
                    PendingCall::Add(Call::Add { value }, self.client.send(create)?),
                )
            }
            6 => {
                let path = format!(
                    "{TOP}/ephemeral-{:x}-{}",
                    self.client.session().0,
                    rng.index(4)
                );
                let create = call::create2(&path, None, &open_acl(), CreateMode::Ephemeral);
                ("ephemerals", PendingCall::Create(self.client.send(create)?))
            }
            7 => {
                let set = SetDataRequest {
                    path: "/nobody/there".into(),
                    data: None,
                    version: -1,
                };
                let multi = call::multi(&[MultiOp::SetData(set)]);
                (
                    "multis",
                    PendingCall::RefusedMulti(self.client.send(multi)?),
                )
            }
            _ => (
                "reads",
                PendingCall::Read(key, self.client.send(call::get_data(&path, false))?),
            ),
        };

        Ok(InFlight {
            what,
            start,
            pending_call,
        })
    }

    /// Waits for the oldest responses until at most `left` requests are in flight.
    fn settle(&mut self, left: usize) {
        while self.in_flight.len() > left {
            let in_flight = self.in_flight.pop_front().expect("more than none");
            if let Err(error) = self.take(in_flight.pending_call, in_flight.start) {
                if let ClientError::Timeout { .. } = error {
                    let session = self.client.session();
                    self.state.stop(format!(
                        "{}, session {session}: {error}; its connection is still open",
                        self.servers
                    ));
                }
                continue;
            }

            *locked(&self.state.completed)
                .entry(in_flight.what)
                .or_default() += 1;
        }
    }

    /// Fails if no response came.
    fn take(&mut self, pending_call: PendingCall, start: Moment) -> Result<(), ClientError> {
        match pending_call {
            PendingCall::Set(call, pending) => {
                let response = pending
                    .wait_with_zxid(TIMEOUT)
                    .map(|(stat, zxid)| (Some(stat), zxid.0));
                self.note_write(call, response, start)
            }
            PendingCall::MultiSet(call, pending) => {
                let response =
                    pending
                        .wait_with_zxid(TIMEOUT)
                        .map(|(results, zxid)| match results[..] {
                            [_, MultiResult::SetData { stat }] => (Some(stat), zxid.0),
                            _ if call::multi_failure(&results)
                                == Some((0, ErrorCode::BadVersion)) =>
                            {
                                (None, zxid.0)
                            }
                            _ => (None, -1),
                        });
                self.note_write(call, response, start)
            }
            PendingCall::Add(call, pending) => match pending.wait_with_zxid(TIMEOUT) {
                Ok(((path, _), zxid)) => {
                    self.note(
                        call,
                        Response::Added {
                            zxid: zxid.0,
                            number: clients::number(&path),
                        },
                        start,
                    );
                    Ok(())
                }
                Err(error) => {
                    self.note(call, Response::Unknown, start);
                    without_code(error)
                }
            },
            PendingCall::Read(key, pending) => {
                let ((bytes, stat), seen) = pending.wait_with_zxid(TIMEOUT)?;
                self.versions[key] = stat.version;
                let value = clients::value(bytes.as_deref());
                let response = Response::Value {
                    value,
                    version: stat.version,
                    mzxid: stat.mzxid.0,
                    seen: seen.0,
                };
                self.note(Call::Read { key, synced: false }, response, start);
                Ok(())
            }
            PendingCall::Sync(pending) => pending.wait_for(TIMEOUT).map(drop).or_else(without_code),
            PendingCall::Create(pending) => {
                pending.wait_for(TIMEOUT).map(drop).or_else(without_code)
            }
            PendingCall::RefusedMulti(pending) => {
                pending.wait_for(TIMEOUT).map(drop).or_else(without_code)
            }
        }
    }

    /// `Ok((None, zxid))` is a version conflict at that zxid.
    fn note_write(
        &mut self,
        call: Call,
        response: Result<(Option<Stat>, i64), ClientError>,
        start: Moment,
    ) -> Result<(), ClientError> {
        let (response, result) = match response {
            Ok((Some(stat), zxid)) => {
                if let Call::Write { key, .. } = call {
                    self.versions[key] = stat.version;
                }
                (
                    Response::Written {
                        zxid,
                        version: stat.version,
                    },
                    Ok(()),
                )
            }
            Ok((None, zxid)) if zxid > 0 => (Response::Refused { zxid }, Ok(())),
            Ok((None, _)) => (Response::Unknown, Ok(())),
            Err(ClientError::Server { code, zxid, .. })
                if code == ErrorCode::BadVersion.number() =>
            {
                (Response::Refused { zxid: zxid.0 }, Ok(()))
            }
            Err(error) => (Response::Unknown, without_code(error)),
        };

        self.note(call, response, start);
        result
    }

    fn note(&self, call: Call, response: Response, start: Moment) {
        let end = self.state.shared.now();
        self.state.shared.note(Operation {
            session: self.number,
            call,
            response,
            start,
            end,
        });
    }
}

/// An error code from the server counts as a response.
fn without_code(error: ClientError) -> Result<(), ClientError> {
    match error {
        ClientError::Server { .. } => Ok(()),
        error => Err(error),
    }
}
