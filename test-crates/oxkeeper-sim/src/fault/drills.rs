//! Drills: one fault in a converged, healthy ensemble, where the outcome is known exactly. The
//! other rules allow a server to close a connection at any time, and to keep a session for as long
//! as faults go on.

mod crowds;
mod leases;
mod overload;
mod pipelines;

use super::kinds::Target;
use super::limited::has_memory_limit;
use crate::mutants::Mutant;
use crate::network::{ConnKey, Message};
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::variants::{Members, Others, Overload};
use crate::workload::{Locks, slow_reader};
use crate::world::{Crash, World};
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::SessionId;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;

/// Longer than any hold.
const FAILOVER_US: u64 = 2_500_000;

/// A connection is held for a quarter of its session timeout. That must suffice for an election
/// after the leader is killed.
const KILL_SESSION_MS_MIN: u64 = 2000;

/// An election takes longer if the leader is silent, and an observer first waits for its master.
const SESSION_MS_MIN: u64 = 4000;

/// Shorter sessions can time out from the usual jitter of disks and networks.
const LEASE_SESSION_MS_MIN: u64 = 1500;

/// What must remain of `syncLimit` and of a client's read timeout when learners suspect a silent
/// leader: a second probe and an election.
const SILENT_FAILOVER_US: u64 = 1_500_000;

/// An observer delays its election by up to 200 ms, redials a master that is not ready after 100
/// ms, and then synchronises.
const OBSERVER_REJOIN_US: u64 = 400_000;

/// The longest time for which one learner hears the leader after the others.
const LATE_US_MAX: u64 = 1_500_000;

/// A follower that its live leader refuses closes its connections within this time.
const REFUSED_US_MAX: u64 = 900_000;

/// The share of the runs with a slow reader, which costs megabytes of copying.
const SLOW_READER_PERCENT: u64 = 10;
const PARTITION_PERCENT: u64 = 60;

/// The shares of the runs with the drills of flow control, which move megabytes too.
const BLOCKED_SENDER_PERCENT: u64 = 5;
const BULK_WRITER_PERCENT: u64 = 30;
const SLOW_QUORUM_PERCENT: u64 = 30;
const CROWDS_PERCENT: u64 = 80;
const LARGE_WRITES_PERCENT: u64 = 2;

/// The `commitLogCount` that avoids a snapshot after a failover, without load and with it.
const IDLE_WINDOW_MIN: usize = 20;
const LOADED_WINDOW_MIN: usize = 100;

/// Load can cause a truncation, which waits for a snapshot in progress. At the knob's higher values
/// a local snapshot takes over a second, and a hold must end after 2 s, so closing is correct.
const LOADED_SNAPSHOT_US_MAX: u64 = 20_000;
const POLL_US: u64 = 200_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Drill {
    /// KeepsConnections and KeepsSessions, under load.
    LeaderKilled,
    /// The same without a FIN. One learner may hear the leader for longer.
    LeaderVanishes,
    /// The same while the leader still reaches its clients.
    LeaderIsolated,
    /// ToldBeforeExpiry: a server and its idle clients are cut off together until their sessions
    /// have expired.
    Partition,
    /// SessionExpiry: a dead client's session expires although its follower's link is reset
    /// periodically.
    DeadClient,
    /// HoldBounded: a follower that its live leader refuses lets its clients move.
    FollowerRefused,
    /// Liveness: a member with a new address rejoins.
    NewAddress,
    /// KeepsSessions: a client that pings keeps its session while it is sent more than it can read.
    SlowReader,
    /// KeepsSessions: the client of a follower that is cut off from its peers moves in time.
    FollowerIsolated,
    /// Undisturbed: the quorum links lag.
    Congestion,
    /// Undisturbed: all disks stall.
    SlowDisks,
    /// Undisturbed: a follower is cut off from its peers for almost half a session timeout.
    Outage,
    /// BlockedSender: a client reads nothing while it sends.
    BlockedSender,
    /// Undisturbed: a pipeline outruns the equally slow followers.
    SlowQuorum,
    /// QuietWriter: a bulk writer outruns some followers. A run has at most one drill from here on,
    /// as its last, because they leave the servers with a memory limit.
    BulkWriter,
    /// Heap: clients give up on their writes while the quorum is slow.
    AbandonedWrites,
    /// QuietWriter: many clients keep one write in flight each.
    Crowd,
    /// SpareMember: a follower on a slow link needs a snapshot.
    SlowSnapshot,
    /// SpareMember and Heap: many members lag at once.
    LaggingMembers,
    LargeWrites,
    /// FairShare: one client writes alongside a fleet that keeps the queue full.
    FairShare,
    /// PingBehindBatch: a client pings behind a pipeline that takes many seconds.
    PingBehindBatch,
}

fn sync_us(options: &RunOptions) -> u64 {
    options.tick_ms * 1000 * u64::from(options.sync_limit)
}

/// How long a client waits for a response.
fn read_timeout_us(options: &RunOptions) -> u64 {
    options.session_timeout_ms * 1000 * 2 / 3
}

/// The suspicion time if no global session shortens it.
fn sync_suspicion_us(options: &RunOptions) -> u64 {
    (sync_us(options) / 4)
        .max(options.tick_ms * 1250)
        .max(1_000_000)
}

/// When learners probe the voters about a silent leader.
fn suspicion_us(options: &RunOptions) -> u64 {
    sync_suspicion_us(options).min((options.session_timeout_ms * 1000 / 3).max(2_500_000))
}

/// Whether KeepsConnections covers observers. A hold must end `syncLimit` after the last lease
/// grant, which can be half a tick older than the leader's last packet. An observer that needs
/// longer to rejoin is right to close its connections, as ZooKeeper does in any case.
fn observers_have_time(options: &RunOptions, drill: Drill) -> bool {
    let failover_us = match drill {
        Drill::LeaderKilled => OBSERVER_REJOIN_US,
        _ => suspicion_us(options) + SILENT_FAILOVER_US,
    };
    sync_us(options) >= failover_us + options.tick_ms * 500
}

impl Drill {
    /// In ensemble drills, the remaining voters must be a quorum, and no server may need a snapshot
    /// or a second election.
    fn fits(self, options: &RunOptions) -> bool {
        let has_spare_voter =
            options.voters >= 3 && !options.weighted && options.members == Members::Same;
        // A faulty leader may still be waiting for the next dial.
        let is_stable =
            has_spare_voter && !Others::of(options).faulty_peers && options.counter_max().is_none();
        let sends_diffs = options.commit_log_count >= IDLE_WINDOW_MIN;
        let holds = is_stable
            && !options.knobs.force_snapshot_sync
            && crate::settings::all_keep_connections(options);
        let timeout_ms = options.session_timeout_ms;

        match self {
            Drill::LeaderKilled => holds && sends_diffs && timeout_ms >= KILL_SESSION_MS_MIN,
            Drill::LeaderVanishes | Drill::LeaderIsolated => {
                let has_time = sync_us(options).min(read_timeout_us(options))
                    >= suspicion_us(options) + SILENT_FAILOVER_US;
                holds && sends_diffs && has_time && timeout_ms >= SESSION_MS_MIN
            }
            Drill::DeadClient => holds,
            Drill::Congestion | Drill::SlowDisks => {
                is_stable && timeout_ms >= LEASE_SESSION_MS_MIN && leases::stall_us(options) > 0
            }
            Drill::Outage => {
                is_stable && !options.observer_masters && leases::outage_us(options) > 0
            }
            Drill::FollowerIsolated => {
                let others_serve = options.knobs.leader_serves && !options.observer_masters;
                is_stable && others_serve && timeout_ms >= LEASE_SESSION_MS_MIN
            }
            Drill::FollowerRefused => holds && timeout_ms >= SESSION_MS_MIN,
            Drill::NewAddress | Drill::Partition => is_stable,
            // Both leave more output unread than a memory limit has room for.
            Drill::SlowReader | Drill::BlockedSender if has_memory_limit(options) => false,
            Drill::SlowReader => options.counter_max().is_none(),
            Drill::BlockedSender => overload::fits_blocked_sender(options),
            Drill::BulkWriter => is_stable && overload::fits_bulk_writer(options),
            Drill::SlowQuorum => is_stable && overload::fits_slow_quorum(options),
            Drill::AbandonedWrites
            | Drill::Crowd
            | Drill::LargeWrites
            | Drill::FairShare
            | Drill::PingBehindBatch => is_stable && overload::fits_crowds(options),
            // An observer would depend on the follower that the drill slows.
            Drill::SlowSnapshot | Drill::LaggingMembers => {
                is_stable && overload::fits_crowds(options) && !options.observer_masters
            }
        }
    }

    /// The drill that finds a mutant.
    fn of_mutant(mutant: Mutant) -> Option<Drill> {
        Some(match mutant {
            Mutant::LateProbeDropped | Mutant::ObserverDialHangs => Drill::LeaderVanishes,
            Mutant::LeaderOutlastsLease | Mutant::LearnerWithoutLease => Drill::Partition,
            Mutant::LeaseBehindBacklog => Drill::Congestion,
            Mutant::SlowReaderUnheard => Drill::SlowReader,
            Mutant::ClaimRenews => Drill::DeadClient,
            Mutant::DeadElectionLinkKept => Drill::NewAddress,
            Mutant::RefusalIgnored => Drill::FollowerRefused,
            _ => return None,
        })
    }

    /// A failover where the settings allow one, and often one of the other drills.
    fn draw(r: &mut Rng, options: &RunOptions) -> Vec<Drill> {
        let failover = *r.pick(&[
            Drill::LeaderVanishes,
            Drill::LeaderVanishes,
            Drill::LeaderIsolated,
        ]);
        let mut drills = vec![if failover.fits(options) {
            failover
        } else {
            Drill::LeaderKilled
        }];

        drills
            .extend([Drill::DeadClient, Drill::FollowerRefused, Drill::NewAddress].get(r.index(5)));
        drills.extend(r.chance(PARTITION_PERCENT).then_some(Drill::Partition));
        drills.extend(r.chance(SLOW_READER_PERCENT).then_some(Drill::SlowReader));
        drills.push(*r.pick(&[
            Drill::FollowerIsolated,
            Drill::Congestion,
            Drill::SlowDisks,
            Drill::Outage,
        ]));

        // No built-in mutant needs these, and they are the most costly.
        if options.mutant.is_none() {
            let r = &mut Rng::named(options.seed, "overload drills");
            drills.extend(
                r.chance(BLOCKED_SENDER_PERCENT)
                    .then_some(Drill::BlockedSender),
            );
            let has_bulk_writer = r.chance(BULK_WRITER_PERCENT);
            drills.extend(r.chance(SLOW_QUORUM_PERCENT).then_some(Drill::SlowQuorum));

            if has_bulk_writer {
                drills.push(Drill::BulkWriter);
            } else if r.chance(CROWDS_PERCENT) {
                drills.push(*r.pick(&[
                    Drill::AbandonedWrites,
                    Drill::Crowd,
                    Drill::SlowSnapshot,
                    Drill::LaggingMembers,
                    Drill::FairShare,
                    Drill::PingBehindBatch,
                ]));
            } else if r.chance(LARGE_WRITES_PERCENT) {
                drills.push(Drill::LargeWrites);
            }
        }

        match options.overload {
            Some(Overload::BlockedSender) => drills = vec![Drill::BlockedSender],
            Some(Overload::BulkWriter) => drills = vec![Drill::BulkWriter],
            Some(Overload::SlowQuorum) => drills = vec![Drill::SlowQuorum],
            Some(Overload::AbandonedWrites) => drills = vec![Drill::AbandonedWrites],
            Some(Overload::Crowd) => drills = vec![Drill::Crowd],
            Some(Overload::FairShare) => drills = vec![Drill::FairShare],
            Some(Overload::PingBehindBatch) => drills = vec![Drill::PingBehindBatch],
            Some(Overload::SlowSnapshot) => drills = vec![Drill::SlowSnapshot],
            Some(Overload::LargeWrites) => drills = vec![Drill::LargeWrites],
            Some(Overload::LaggingMembers) => drills = vec![Drill::LaggingMembers],
            Some(Overload::FullTree | Overload::Watches) => drills.clear(),
            Some(Overload::LimitedMemory) | None => {}
        }
        if let Some(drill) = options.mutant.and_then(Drill::of_mutant) {
            drills = vec![drill];
        }
        drills.retain(|drill| drill.fits(options));
        drills
    }
}

/// False if only a drill finds the mutant, and this run cannot have it.
fn can_find(mutant: Mutant, options: &RunOptions) -> bool {
    let has_learners = match mutant {
        Mutant::ObserverDialHangs => options.observers > 0,
        Mutant::LateProbeDropped => options.observers > 0 || options.voters >= 5,
        _ => true,
    };

    has_learners && Drill::of_mutant(mutant).is_none_or(|drill| drill.fits(options))
}

impl World {
    /// Runs once all servers have converged. Returns false on a violation.
    pub(crate) fn run_drills(&mut self) -> bool {
        let r = &mut Rng::named(self.options.seed, "drills");
        for drill in Drill::draw(r, &self.options) {
            if !self.all_serve() || self.check.violation.is_some() {
                break;
            }

            self.trace.note(self.now, Actor::World, "drill", &[], || {
                format!("{drill:?}")
            });
            match drill {
                // An election would first have to detect the dead connection.
                Drill::LeaderKilled
                | Drill::LeaderVanishes
                | Drill::LeaderIsolated
                | Drill::FollowerRefused
                    if self.net.has_dead_election_link() => {}
                Drill::LeaderKilled | Drill::LeaderVanishes | Drill::LeaderIsolated => {
                    self.drill_failover(r, drill)
                }
                Drill::Partition => self.drill_partition(r),
                Drill::DeadClient => self.drill_dead_client(),
                Drill::FollowerRefused => self.drill_refused_follower(),
                Drill::NewAddress => self.drill_new_address(r),
                Drill::SlowReader => self.drill_slow_reader(r),
                Drill::FollowerIsolated => self.drill_isolated_follower(),
                Drill::Congestion => self.drill_congestion(r),
                Drill::SlowDisks => self.drill_slow_disks(r),
                Drill::Outage => self.drill_outage(r),
                Drill::BlockedSender => self.drill_blocked_sender(r),
                Drill::BulkWriter => self.drill_bulk_writer(r),
                Drill::SlowQuorum => self.drill_slow_quorum(),
                Drill::AbandonedWrites => self.drill_abandoned_writes(r),
                Drill::Crowd => self.drill_crowd(r),
                Drill::FairShare => self.drill_fair_share(r),
                Drill::PingBehindBatch => self.drill_ping_behind_batch(r),
                Drill::SlowSnapshot => self.drill_slow_snapshot(r),
                Drill::LargeWrites => self.drill_large_writes(),
                Drill::LaggingMembers => self.drill_lagging_members(),
            }

            self.net.restore(self.now);
            let limit = self.now + self.options.recovery_ms_max() * 1000;
            while self.run_for(POLL_US)
                && !(self.all_serve() && self.all_are_connected())
                && self.now < limit
            {}
        }

        self.check.violation.is_none()
    }

    /// Returns false on a violation.
    fn run_for(&mut self, us: u64) -> bool {
        self.schedule_pipes();
        self.run_until(self.now + us)
    }

    fn all_serve(&self) -> bool {
        self.hosts.iter().all(|host| {
            host.running
                .as_ref()
                .is_some_and(|running| is_serving(running.mode))
        })
    }

    pub(crate) fn all_are_connected(&self) -> bool {
        self.clients
            .iter()
            .all(|client| client.away || client.session.state().is_connected())
    }

    /// The connected clients, with their connections and servers.
    fn connected_clients(&self) -> Vec<(usize, (ConnKey, usize))> {
        let connected = self
            .clients
            .iter()
            .enumerate()
            .filter(|(_, client)| client.session.state().is_connected());
        connected
            .filter_map(|(c, client)| Some((c, client.conn?)))
            .collect()
    }

    fn clients_of_followers(&self) -> Vec<(usize, (ConnKey, usize))> {
        let mut clients = self.connected_clients();
        clients.retain(|(_, (_, server))| self.check.is_follower(*server));
        clients
    }

    fn drill_failover(&mut self, r: &mut Rng, drill: Drill) {
        let leader = self.find(Target::Leader);
        let voters = self.options.voters;
        if self.hosts.len() > voters && r.chance(80) {
            self.client_goes_to(0, voters + r.index(self.hosts.len() - voters));
        }

        // Responses to pings wait behind a pending write, so a client's read timeout counts from
        // this read.
        self.connected_clients()
            .into_iter()
            .for_each(|(c, _)| self.submit_read(c, r));
        self.run_for(POLL_US);

        let mut survivors = self.connected_clients();
        let sessions: Vec<SessionId> = survivors
            .iter()
            .map(|(c, _)| self.clients[*c].session.id())
            .collect();
        let has_global_session = sessions
            .iter()
            .any(|session| self.check.model.sessions.contains_key(session));

        for (c, _) in &survivors {
            let is_loaded = self.options.commit_log_count >= LOADED_WINDOW_MIN
                && self.options.knobs.snapshot_us <= LOADED_SNAPSHOT_US_MAX;
            self.submit_mixed_requests(*c, r.draw(), if is_loaded { r.between(1, 8) } else { 0 });
        }
        survivors.retain(|(_, (_, server))| *server != leader);
        self.run_for(r.below(5 * self.options.network_delay_us + self.options.disk_sync_us));

        let lost_at = self.now;
        let servers: Vec<usize> = survivors.iter().map(|(_, (_, server))| *server).collect();
        self.lose_leader(r, drill, leader, &servers);
        if !self.run_for(FAILOVER_US) {
            return;
        }

        self.retain_guaranteed(&mut survivors, drill, has_global_session);
        for (c, conn) in survivors {
            let is_killed = drill == Drill::LeaderKilled;
            self.check.count(if is_killed {
                "clients through a calm failover"
            } else {
                "clients through a silent failover"
            });
            if !is_killed && conn.1 >= voters {
                self.check
                    .count("clients of observers through a silent failover");
            }

            if self.clients[c].conn != Some(conn) || self.clients[c].has_waited_since(lost_at) {
                let text = format!(
                    "client {} of server {} lost its connection or a response",
                    c + 1,
                    conn.1 + 1
                );
                self.check.fail("KeepsConnections", text);
            }
        }

        if drill != Drill::LeaderKilled {
            self.run_for(self.options.session_timeout_ms * 1000);
            if let Some(session) = sessions
                .iter()
                .find(|session| self.check.has_expired(**session))
            {
                self.check.fail(
                    "KeepsSessions",
                    format!("session {session} has expired, and only the leader was lost"),
                );
            }
        }

        self.restart_after(leader, 0);
    }

    /// Keeps only the clients whose connections must have survived the failover.
    ///
    /// Where the session timeout sets the detection time, some client must have a global session,
    /// because an election starts only when a quorum suspects the leader. The client of a local
    /// session may otherwise give up on a pending write first, as it would on ZooKeeper.
    fn retain_guaranteed(
        &self,
        survivors: &mut Vec<(usize, (ConnKey, usize))>,
        drill: Drill,
        has_global_session: bool,
    ) {
        let voters = self.options.voters;
        let leads = |h: usize| {
            self.hosts[h]
                .running
                .as_ref()
                .is_some_and(|running| running.mode == Mode::Leader)
        };
        survivors.retain(|(_, (_, server))| self.options.knobs.leader_serves || !leads(*server));

        let is_long = self.options.session_timeout_ms >= SESSION_MS_MIN;
        survivors.retain(|(_, (_, server))| {
            is_long || !self.options.observer_masters || *server < voters
        });

        let has_time = observers_have_time(&self.options, drill);
        survivors.retain(|(_, (_, server))| has_time || *server < voters);

        // The other voters do not know a local session's timeout.
        let needs_global_session = suspicion_us(&self.options) < sync_suspicion_us(&self.options);
        if drill != Drill::LeaderKilled && needs_global_session && !has_global_session {
            survivors.clear();
        }
    }

    /// Returns when every learner has had time to notice. `servers` have clients.
    fn lose_leader(&mut self, r: &mut Rng, drill: Drill, leader: usize, servers: &[usize]) {
        if drill == Drill::LeaderKilled {
            return self.crash(leader, Crash::Killed);
        }

        // The others must be a quorum without the late learner.
        let is_spare = |h: &usize| self.options.voters >= 5 || *h >= self.options.voters;
        let late = servers
            .iter()
            .copied()
            .find(is_spare)
            .filter(|_| r.chance(70));

        let nodes = self.hosts.len()
            + if drill == Drill::LeaderVanishes {
                self.clients.len()
            } else {
                0
            };
        let cut = |world: &mut World, node: usize| {
            world.net.set_cut(leader, node, true);
            world.net.set_cut(node, leader, true);
        };
        (0..nodes)
            .filter(|node| Some(*node) != late)
            .for_each(|node| cut(self, node));

        if let Some(late) = late {
            self.check.count("late learners");
            let spare_us =
                sync_us(&self.options) - suspicion_us(&self.options) - SILENT_FAILOVER_US;
            // A late learner needs neither a second probe nor an election of its own.
            let client_spare_us = read_timeout_us(&self.options)
                - suspicion_us(&self.options)
                - SILENT_FAILOVER_US / 2;
            self.run_for(spare_us.min(client_spare_us).min(LATE_US_MAX));
            cut(self, late);
        }

        if drill == Drill::LeaderVanishes {
            self.crash(leader, Crash::Power(Loss::Nothing));
        }
        self.run_for(suspicion_us(&self.options) + SILENT_FAILOVER_US);
    }

    /// The cuts begin at different times, and with backoff some lose only one direction.
    fn drill_partition(&mut self, r: &mut Rng) {
        let servers = self.hosts.len();
        let server = if r.chance(50) {
            self.find(Target::Leader)
        } else {
            r.index(servers)
        };

        let clients: Vec<usize> = self.connected_clients().iter().map(|(c, _)| *c).collect();
        clients.iter().for_each(|c| self.client_goes_to(*c, server));
        let timeout_us = self.options.session_timeout_ms * 1000;
        self.run_for(POLL_US + r.below(timeout_us / 3));

        let sessions: Vec<SessionId> = clients
            .iter()
            .map(|c| self.clients[*c].session.id())
            .collect();

        let is_staggered = r.chance(40);
        let directions = *r.pick(&[[true, true], [true, true], [true, false], [false, true]]);
        for other in (0..servers).filter(|other| *other != server) {
            for node in clients.iter().map(|c| servers + c) {
                self.net.set_cut(node, other, true);
                self.net.set_cut(other, node, true);
            }
            self.net.set_cut(server, other, directions[0]);
            self.net.set_cut(other, server, directions[1]);
            if is_staggered {
                self.run_for(r.below(self.options.capped_sync_us() / 4));
            }
        }

        let limit = self.now + 2 * timeout_us + self.options.capped_sync_us() + FAILOVER_US;
        let is_open = |world: &World| {
            sessions
                .iter()
                .any(|session| world.check.model.sessions.contains_key(session))
        };
        while is_open(self) && self.now < limit && self.run_for(POLL_US) {}
    }

    fn drill_dead_client(&mut self) {
        let is_global = |c: usize| !self.check.is_local(self.clients[c].session.id());
        let Some((c, (_, server))) = self
            .clients_of_followers()
            .into_iter()
            .find(|(c, _)| is_global(*c))
        else {
            return;
        };

        let session = self.clients[c].session.id();
        let timeout_us = self.options.session_timeout_ms * 1000;
        let leaders = self.check.counts.leaders;
        let died_at = self.now;
        let limit = died_at + timeout_us * 7 / 6 + 2000 * self.options.tick_ms + POLL_US;

        self.client_vanishes(c, false);
        while self.run_for(timeout_us * 2 / 5)
            && !self.check.has_expired(session)
            && self.now < limit
        {
            self.reset_link_to_leader(server);
        }

        // A new leader gives every session its full timeout.
        if self.check.counts.leaders == leaders {
            self.check.count("dead clients behind a flapping link");
            self.check.check_session_closed(c, session);
        }
    }

    fn drill_refused_follower(&mut self) {
        let Some((c, conn)) = self.clients_of_followers().first().copied() else {
            return;
        };

        self.refuse(conn.1, self.find(Target::Leader));
        if self.run_for(REFUSED_US_MAX) && self.clients[c].conn == Some(conn) {
            let text = format!(
                "server {} holds client {}, although its live leader refuses it",
                conn.1 + 1,
                c + 1
            );
            self.check.fail("HoldBounded", text);
        }
    }

    fn drill_new_address(&mut self, r: &mut Rng) {
        let h = r.index(self.hosts.len());
        self.change_address(h);

        let limit = self.now + self.options.recovery_ms_max() * 1000;
        // Every link has timed out by then.
        self.run_for(self.options.capped_sync_us());
        self.skip_link_timeouts();
        self.run_for(2000 * self.options.tick_ms);
        while !self.all_serve() && self.now < limit && self.run_for(POLL_US) {}

        if !self.all_serve() {
            self.check.fail(
                "Liveness",
                format!(
                    "not all servers serve after server {} got a new address",
                    h + 1
                ),
            );
        }
    }

    /// The reader shares the first client's machine, but only its own connection is slow.
    fn drill_slow_reader(&mut self, r: &mut Rng) {
        let server = r.index(self.hosts.len());
        let leaders = self.check.counts.leaders;
        let timeout_us = self.options.session_timeout_ms.clamp(2000, 4000) * 1000;

        let Some(key) = self.accept_client(server, 0, slow_reader::GENERATION) else {
            return;
        };

        self.net.send(
            self.now,
            key,
            0,
            Message::Bytes(slow_reader::handshake(timeout_us)),
        );
        self.run_for(timeout_us / 4);

        // A leader refuses the handshake with `leaderServes=no`.
        let Some(session) = self.session_of(key) else {
            return self.net.close(self.now, key, 0);
        };

        let (requests, event_bytes) = slow_reader::requests(OUTBOX_BYTES_HIGH);
        let excess =
            event_bytes.saturating_sub(OUTBOX_BYTES_HIGH + self.options.knobs.window_bytes) as u64;
        let us = 2 * timeout_us + 2000 * self.options.tick_ms;
        self.net.throttle(key, 1, excess * 1_000_000 / us);
        self.net.send(self.now, key, 0, Message::Bytes(requests));

        let until = self.now + us;
        while self.now < until && self.run_for(timeout_us / 3) {
            self.net
                .send(self.now, key, 0, Message::Bytes(slow_reader::ping()));
        }

        if self.check.counts.leaders == leaders {
            self.check.count("slow readers");
            if !self.check.is_connected(server, session) {
                self.check.fail(
                    "KeepsSessions",
                    format!("session {session} pings, and ends while it reads slowly"),
                );
            }
        }

        self.net.reset(self.now, key);
        let limit = self.now + self.options.recovery_ms_max() * 1000;
        while self.check.model.sessions.contains_key(&session)
            && self.now < limit
            && self.run_for(POLL_US)
        {}
    }
}

fn is_serving(mode: Mode) -> bool {
    matches!(
        mode,
        Mode::Standalone | Mode::Leader | Mode::Follower | Mode::Observer
    )
}

impl Mutant {
    /// The seeds that are worth trying. Many runs have no lock, or lack the settings for a drill.
    pub fn candidates(self, seeds: impl Iterator<Item = u64>) -> impl Iterator<Item = u64> {
        let fits = move |seed: &u64| {
            let options = RunOptions {
                mutant: Some(self),
                ..RunOptions::plain(*seed)
            };
            (options.locks != Locks::None || !self.name().starts_with("lock-"))
                && can_find(self, &options)
        };
        seeds.filter(fits)
    }
}
