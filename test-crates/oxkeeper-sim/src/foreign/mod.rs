//! Simulated peers: models of several ZooKeeper releases ("foreign" members), and faulty peers.
//!
//! A member is a sans-I/O state machine ([`Peer`]) whose history outlives its process. It follows
//! ZooKeeper's `QuorumPeer`, `Learner`, `Leader`, `LearnerHandler` and `FastLeaderElection`. If
//! Oxkeeper sends something that would make ZooKeeper exit or stall, the model reports it
//! ([`PeerEvent::Violation`]) and the run fails.
//!
//! Request preparation (`Prep`), session tracking (`Tracker`) and the tree are not under test here,
//! so the models use Oxkeeper's.
//!
//! Reading order: [`Peer`], [`votes`], [`learner`], [`leader`], [`plan`] (which members, and when),
//! [`faulty_peer`], [`port`] (the network).

pub mod database;
pub mod faulty_peer;
pub mod files;
pub mod leader;
pub mod learner;
mod pipeliner;
pub mod plan;
pub mod port;
pub mod stream;
#[cfg(test)]
mod tests;
pub mod votes;
pub mod wire;

pub use database::Database;

use bytes::Bytes;
use leader::Leader;
use learner::Learner;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::{Now, Options};
use oxkeeper_tree::TreeOptions;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeSet, VecDeque};
use votes::{Sent, Votes};

/// Releases that differ in what they acknowledge when, and in what they send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// Acknowledges NEWLEADER before it logs a DIFF. Notifications have no configuration, and a
    /// leader synchronises only from memory.
    V34,
    /// 3.8.0 and 3.8.1 log proposals concurrently with the ACK of NEWLEADER, and acknowledge each
    /// before or after it.
    V380,
    /// Later 3.8 releases make all proposals durable before the ACK of NEWLEADER, and acknowledge
    /// each after UPTODATE.
    V386,
    /// 3.9.5 makes committed transactions durable before the ACK of NEWLEADER, and logs the others
    /// after UPTODATE.
    V395,
}

impl Release {
    pub const ALL: [Release; 4] = [Release::V34, Release::V380, Release::V386, Release::V395];
}

/// A member's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    pub me: ServerId,
    pub release: Release,
    /// As a learner, it has a client that pipelines writes.
    pub has_pipeliner: bool,
    pub voters: BTreeSet<ServerId>,
    /// The membership text in notifications.
    pub config: String,
    pub tick: Millis,
    pub init_limit: i64,
    pub sync_limit: i64,
    /// `commitLogCount`
    pub window: usize,
    pub counter_max: u32,
    pub tree: TreeOptions,
    /// For preparing transactions as leader.
    pub prep: Options,
    pub seed: u64,
}

impl Settings {
    fn init_time(&self) -> Millis {
        Millis(self.tick.0 * self.init_limit)
    }

    fn sync_time(&self) -> Millis {
        Millis(self.tick.0 * self.sync_limit)
    }
}

#[derive(Debug)]
pub enum Input {
    Tick,
    Notification {
        from: ServerId,
        notification: Notification,
    },
    /// The connection to the leader is established.
    Connected {
        link: LinkId,
    },
    Unreachable,
    /// An inbound connection on the quorum port.
    Accepted {
        link: LinkId,
    },
    Packet {
        link: LinkId,
        packet: Packet,
    },
    /// The snapshot after a SNAP.
    Image {
        link: LinkId,
        image: Bytes,
    },
    Closed {
        link: LinkId,
    },
    /// The oldest disk job has completed.
    Written,
}

#[derive(Debug)]
pub enum Output {
    Notify {
        to: ServerId,
        notification: Notification,
    },
    Dial {
        leader: ServerId,
    },
    Send {
        link: LinkId,
        packet: Packet,
    },
    SendImage {
        link: LinkId,
        image: Bytes,
    },
    Close {
        link: LinkId,
    },
    /// Starts a disk job, which completes with [`Input::Written`].
    Write,
    /// For the checkers.
    Report(PeerEvent),
}

/// What a member reports to the checkers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerEvent {
    /// A leader proposes a transaction.
    Proposes { zxid: Zxid, txn: Bytes },
    /// A quorum has acknowledged NEWLEADER.
    Leads { epoch: Epoch },
    /// A leader has committed everything through here.
    Delivers { through: Zxid },
    /// A leader sends a fuzzy snapshot that starts at this zxid.
    SendsState { zxid: Zxid },
    /// A learner has acknowledged a transaction.
    Acknowledges { zxid: Zxid },
    /// A learner's client has resumed its session after a denied write.
    Resumes,
    /// ZooKeeper would exit or stall here, or one of its clients has been wronged.
    Violation(String),
    /// This member has accepted a later epoch from a failed leader, so it cannot join until another
    /// leader is elected. A ZooKeeper leader does not resign for that; an operator must intervene.
    LocksOut { id: ServerId },
    /// The log cannot be truncated, so ZooKeeper would exit at every start until an operator
    /// intervenes.
    NeedsHelp,
}

/// Why a role ends.
pub(crate) enum End {
    /// A normal return to election.
    Looking,
    /// A peer has violated the protocol.
    Violation(String),
    NeedsHelp,
}

/// Disk jobs, which complete in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Job {
    /// Syncs the log up to `through`, for this role generation.
    Log { through: Zxid, generation: u64 },
    /// A write on which a thread of this role generation blocks.
    Wait { generation: u64 },
}

/// The state that all roles share.
pub(crate) struct Core {
    pub settings: Settings,
    pub history: Database,
    /// The last durable zxid.
    pub synced: Zxid,
    pub votes: Votes,
    pub random: Rng,
    pub now: Now,
    jobs: VecDeque<Job>,
    generation: u64,
    pub out: Vec<Output>,
}

impl Core {
    pub(crate) fn send(&mut self, link: LinkId, packet: Packet) {
        self.out.push(Output::Send { link, packet });
    }

    pub(crate) fn report(&mut self, event: PeerEvent) {
        self.out.push(Output::Report(event));
    }

    /// Blocks the role until all earlier writes are durable.
    pub(crate) fn wait_for_disk(&mut self) {
        let generation = self.generation;
        self.enqueue(Job::Wait { generation });
    }

    /// Syncs the log in the background.
    pub(crate) fn sync_log(&mut self) {
        let through = self.history.last_logged();
        let generation = self.generation;

        // The first job is in progress and cannot be extended.
        let waits = self.jobs.len() > 1;
        match self.jobs.back_mut() {
            Some(Job::Log {
                through: last,
                generation: of,
            }) if waits && *of == generation => *last = through,
            _ => self.enqueue(Job::Log {
                through,
                generation,
            }),
        }
    }

    fn enqueue(&mut self, job: Job) {
        self.jobs.push_back(job);
        if self.jobs.len() == 1 {
            self.out.push(Output::Write);
        }
    }
}

pub(crate) enum Role {
    Looking,
    Learner(Box<Learner>),
    Leader(Box<Leader>),
}

/// A simulated ZooKeeper process.
pub struct Peer {
    core: Core,
    role: Role,
}

impl Peer {
    /// Starts from the previous process's history, and looks for a leader.
    pub fn start(settings: Settings, history: Database, now: Now) -> (Peer, Vec<Output>) {
        let votes = Votes::new(
            settings.me,
            settings.voters.clone(),
            settings.release,
            settings.config.clone(),
        );
        let synced = history.last_logged();
        let random = Rng::named(settings.seed, "foreign");
        let core = Core {
            settings,
            history,
            synced,
            votes,
            random,
            now,
            jobs: VecDeque::new(),
            generation: 0,
            out: Vec::new(),
        };
        let mut peer = Peer {
            core,
            role: Role::Looking,
        };

        peer.look();
        let out = std::mem::take(&mut peer.core.out);
        (peer, out)
    }

    /// Ends the process. Pending writes are kept.
    pub fn end(mut self) -> Database {
        if let Role::Learner(learner) = &mut self.role {
            learner.end(&mut self.core);
        }
        self.core.history
    }

    pub fn history(&self) -> &Database {
        &self.core.history
    }

    pub fn release(&self) -> Release {
        self.core.settings.release
    }

    /// Its quorum port is open.
    pub fn listens(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    pub fn state(&self) -> PeerState {
        self.core.votes.state()
    }

    /// When [`Input::Tick`] has something to do, on the monotonic clock.
    pub fn deadline(&self) -> Millis {
        match &self.role {
            Role::Looking => self.core.votes.due().unwrap_or(Millis(i64::MAX)),
            Role::Learner(learner) => learner.deadline(&self.core),
            Role::Leader(leader) => leader.deadline(),
        }
    }

    pub fn step(&mut self, now: Now, input: Input) -> Vec<Output> {
        self.core.now = now;
        let ended = match input {
            Input::Notification { from, notification } => {
                self.elect(|votes, now, sent| {
                    votes.on_notification(now, from, &notification, sent)
                });
                Ok(())
            }
            Input::Tick if matches!(self.role, Role::Looking) => {
                self.elect(Votes::on_tick);
                Ok(())
            }
            Input::Written => self.on_written(),
            input => match &mut self.role {
                Role::Looking => {
                    if let Input::Connected { link } | Input::Accepted { link } = input {
                        self.core.out.push(Output::Close { link });
                    }
                    Ok(())
                }
                Role::Learner(learner) => learner.on_input(&mut self.core, input),
                Role::Leader(leader) => leader.on_input(&mut self.core, input),
            },
        };

        if let Err(end) = ended {
            self.leave(end);
        }
        std::mem::take(&mut self.core.out)
    }

    fn elect(&mut self, vote: impl FnOnce(&mut Votes, Millis, &mut Sent) -> Option<ServerId>) {
        let mut sent = Sent::new();
        let elected = vote(&mut self.core.votes, self.core.now.monotonic, &mut sent);
        self.notify(sent);

        let Some(leader) = elected else { return };
        self.core.generation += 1;
        self.role = if leader == self.core.settings.me {
            Role::Leader(Box::new(Leader::begin(&mut self.core)))
        } else {
            Role::Learner(Box::new(Learner::begin(&mut self.core, leader)))
        };
    }

    fn notify(&mut self, sent: Sent) {
        self.core.out.extend(
            sent.into_iter()
                .map(|(to, notification)| Output::Notify { to, notification }),
        );
    }

    fn on_written(&mut self) -> Result<(), End> {
        let job = self.core.jobs.pop_front().expect("a disk job is pending");
        if !self.core.jobs.is_empty() {
            self.core.out.push(Output::Write);
        }

        let before = self.core.synced;
        let (through, generation) = match job {
            Job::Log {
                through,
                generation,
            } => {
                // The log may have been truncated meanwhile.
                self.core.synced = through.min(self.core.history.last_logged());
                (Some(through), generation)
            }
            Job::Wait { generation } => {
                self.core.synced = self.core.history.last_logged();
                (None, generation)
            }
        };

        if generation != self.core.generation {
            return Ok(());
        }

        match (&mut self.role, through) {
            (Role::Looking, _) => Ok(()),
            (Role::Learner(learner), Some(through)) => {
                learner.on_logged(&mut self.core, before, through);
                Ok(())
            }
            (Role::Learner(learner), None) => learner.on_waited(&mut self.core),
            (Role::Leader(leader), Some(through)) => {
                leader.on_logged(&mut self.core, before, through)
            }
            (Role::Leader(leader), None) => leader.on_waited(&mut self.core),
        }
    }

    /// Ends the role. Logged proposals become part of the history
    /// (`ZKDatabase.fastForwardDataBase`).
    fn leave(&mut self, end: End) {
        match end {
            End::Looking => {}
            End::Violation(text) => self.core.report(PeerEvent::Violation(text)),
            End::NeedsHelp => self.core.report(PeerEvent::NeedsHelp),
        }

        let links = match &mut self.role {
            Role::Looking => Vec::new(),
            Role::Learner(learner) => {
                learner.end(&mut self.core);
                learner.links()
            }
            Role::Leader(leader) => leader.links(),
        };
        self.core
            .out
            .extend(links.into_iter().map(|link| Output::Close { link }));

        self.look();
    }

    fn look(&mut self) {
        self.role = Role::Looking;
        self.core.generation += 1;

        let last = self.core.history.last_shown();
        let epoch = self.core.history.current;
        let mut sent = Sent::new();
        self.core
            .votes
            .look(self.core.now.monotonic, last, epoch, &mut sent);
        self.notify(sent);
    }
}
