//! Finds the leader by dialling every member's quorum port. The backup takes no part in elections.

use super::connection::Connection;
use super::observer::Observer;
use super::{POLL_INTERVAL, Source, Stream};
use crate::console::note;
use crate::error::{Result, fatal, unavailable};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_peer::address::PeerAddress;
use oxkeeper_peer::dial::QuorumDialer;
use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::history::HistoryId;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

/// Backups use few server IDs, because ZooKeeper keeps metrics for each one forever. Of two backups
/// with the same ID, one reconnects with another. Each [`Purpose`] has its own range, so that
/// nothing else interrupts a continuous backup.
const FIRST_ID: i64 = 1_000_000;
const IDS_PER_RANGE: usize = 8;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than a normal election.
const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Applies if `syncLimit` is shorter, so that a busy host is not mistaken for a frozen one.
const STALL_LIMIT_MIN: Duration = Duration::from_secs(5);

/// The value numbers its range of server IDs.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    ContinuousBackup = 0,
    SingleBackup = 1,
    Trial = 2,
}

impl Purpose {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Purpose::ContinuousBackup | Purpose::SingleBackup => "backup",
            Purpose::Trial => "trial",
        }
    }
}

pub(crate) struct Options {
    pub purpose: Purpose,
    /// Between two [`super::Event::CaughtUp`].
    pub interval: Duration,
    /// For finding the leader.
    pub timeout: Duration,
    pub stop: Arc<AtomicBool>,
}

pub(crate) struct EnsembleSource {
    pub(super) options: Options,
    pub init_limit: Duration,
    pub sync_limit: Duration,
    dialer: Arc<QuorumDialer>,
    configured: Ensemble,
    /// The membership according to the leader.
    current: RefCell<Ensemble>,
}

pub(crate) struct Leader {
    pub address: PeerAddress,
    pub epoch: Epoch,
    pub identity: Option<HistoryId>,
    pub connection: Connection,
}

impl EnsembleSource {
    pub(crate) fn new(
        config: &Configuration,
        ensemble: &EnsembleConfig,
        options: Options,
    ) -> Result<EnsembleSource> {
        let tick = Duration::from_millis(config.sessions.tick_time_ms.into());
        Ok(EnsembleSource {
            options,
            init_limit: tick * ensemble.init_limit_ticks,
            sync_limit: tick * ensemble.sync_limit_ticks,
            dialer: Arc::new(QuorumDialer::from_configuration(config).map_err(fatal)?),
            configured: ensemble.members.clone(),
            current: RefCell::new(ensemble.members.clone()),
        })
    }

    /// How long an observer that has caught up may keep the leader waiting.
    pub(crate) fn stall_limit(&self) -> Duration {
        self.sync_limit.max(STALL_LIMIT_MIN)
    }

    /// The same for an observer that may still be catching up.
    pub(crate) fn catch_up_limit(&self) -> Duration {
        self.init_limit.max(self.stall_limit())
    }

    pub(super) fn update_members(&self, text: Option<String>) {
        if let Some(Ok(members)) = text.map(|text| {
            Ensemble::from_text(
                &text,
                MemberRules {
                    multi_address: true,
                },
            )
        }) {
            self.current.replace(members);
        }
    }

    fn addresses(&self) -> BTreeMap<ServerId, BTreeSet<PeerAddress>> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (members, is_local) in [(&self.configured, true), (&*self.current.borrow(), false)] {
            for (id, member) in members.members() {
                let addresses = member.addresses.iter().map(|at| PeerAddress {
                    host: at.host.clone(),
                    port: at.quorum_port,
                });
                // A server may list itself as 0.0.0.0, which means this host only in our own file.
                all.entry(*id)
                    .or_default()
                    .extend(addresses.filter(|address| is_local || !address.is_wildcard()));
            }
        }

        all
    }

    /// A random ID from this purpose's range that no member has.
    fn choose_id(&self, members: &BTreeMap<ServerId, BTreeSet<PeerAddress>>) -> ServerId {
        let range = self.options.purpose as usize * IDS_PER_RANGE;
        let offset = range + oxkeeper_machine::process::random() as usize % IDS_PER_RANGE;

        (FIRST_ID..)
            .map(ServerId)
            .filter(|id| !members.contains_key(id))
            .nth(offset)
            .expect("the range of IDs is unbounded")
    }

    pub(crate) fn find_leader(&self, epoch: Epoch) -> Result<Leader> {
        let name = self.options.purpose.name();
        let members = self.addresses();
        let id = self.choose_id(&members);

        let (sender, results) = mpsc::channel();
        // The threads stop dialling when this is dropped.
        let searching = Arc::new(());

        // A thread per member, so that an unreachable host delays no other.
        for addresses in members.into_values() {
            let dialer = self.dialer.clone();
            let sender = sender.clone();
            let timeout = self.init_limit;
            let unused_limit = self.catch_up_limit();
            let searching = Arc::downgrade(&searching);
            let dial = move || {
                for (address, attempt) in addresses
                    .iter()
                    .cycle()
                    .zip(1..)
                    .take_while(|_| searching.strong_count() > 0)
                {
                    let leader = dialer
                        .connect(address, CONNECT_TIMEOUT)
                        .and_then(|socket| Connection::new(socket, timeout, unused_limit))
                        .and_then(|connection| introduce(connection, address, id));
                    let _ = sender.send((address.clone(), leader));
                    thread::sleep(Duration::from_millis(25) * u32::min(attempt, 40));
                }
            };
            let spawned = thread::Builder::new().name("dial".into()).spawn(dial);
            spawned.map_err(|error| fatal(format!("cannot start a thread: {error}")))?;
        }

        let started = Instant::now();
        let mut failures = BTreeMap::new();
        let mut has_noted = false;
        while started.elapsed() < self.options.timeout && !self.options.stop.load(Relaxed) {
            if started.elapsed() >= SILENT_WAIT && !has_noted {
                has_noted = true;
                note(format!(
                    "Waiting up to {:?} for a leader to accept the {name}",
                    self.options.timeout
                ));
            }

            let Ok((address, result)) = results.recv_timeout(POLL_INTERVAL) else {
                continue;
            };
            let reason = match result {
                Ok(leader) if leader.epoch >= epoch => return Ok(leader),
                // Probably deposed. If no newer leader appears, its data shows whether the ensemble
                // was rebuilt.
                Ok(leader) if started.elapsed() >= SILENT_WAIT.min(self.options.timeout / 2) => {
                    return Ok(leader);
                }
                Ok(leader) => format!(
                    "it leads epoch {}, but the {name} has seen epoch {}",
                    leader.epoch.0, epoch.0
                ),
                Err(error) if address.is_wildcard() => format!(
                    "{error}; unless this member runs here, put its real host in a copy of the \
                     configuration"
                ),
                Err(error) => error.to_string(),
            };
            failures.insert(address, reason);
        }

        let failures: String = failures
            .iter()
            .map(|(address, reason)| format!(" [{address}: {reason}]"))
            .collect();
        Err(unavailable(format!(
            "no leader accepted the {name} within {:?}. Check that the ensemble has a quorum, and \
             that the configuration has a member's TLS and SASL credentials.{failures}",
            self.options.timeout
        )))
    }
}

/// Claims no epoch and no membership version, and so cannot influence an election in progress.
fn introduce(
    mut connection: Connection,
    address: &PeerAddress,
    id: ServerId,
) -> io::Result<Leader> {
    let info = LearnerInfo {
        server: Some(id),
        protocol_version: LEARNER_PROTOCOL,
        config_version: Zxid::ZERO,
    };
    connection.send(Packet::ObserverInfo {
        accepted_epoch: Epoch(0),
        info,
    })?;

    match connection.receive(&|| ())? {
        Packet::LeaderInfo { epoch, .. } => {
            let identity = connection
                .status
                .take()
                .and_then(|status| status.next.or(status.identity));
            Ok(Leader {
                address: address.clone(),
                epoch,
                identity: identity.map(|identity| identity.id),
                connection,
            })
        }
        other => Err(io::Error::other(format!(
            "expected LEADERINFO, got {}",
            other.name()
        ))),
    }
}

impl Source for EnsembleSource {
    fn names(&self) -> BTreeSet<String> {
        self.addresses()
            .values()
            .flatten()
            .filter(|address| !address.is_wildcard())
            .map(PeerAddress::to_string)
            .collect()
    }

    fn open(&self, after: Option<Zxid>, epoch: Epoch) -> Result<Box<dyn Stream + '_>> {
        let leader = self.find_leader(epoch)?;
        let after = after.filter(|_| leader.epoch >= epoch);
        Ok(Box::new(Observer::start(self, leader, after, &|| ())?))
    }
}
