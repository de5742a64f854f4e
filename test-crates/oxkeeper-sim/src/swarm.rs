//! Swarm testing: each seed draws its size, settings, load and kinds of faults, so that runs differ
//! in kind and not only in timing.

mod display;

use crate::fault::LeftDead;
use crate::fault::kinds::Fault;
use crate::knobs::Knobs;
use crate::mutants::Mutant;
use crate::variants::{Members, Others, Overload};
use crate::workload::Locks;
use oxkeeper_types::Zxid;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::internal::Rng;

/// Session timeouts, from ZooKeeper's default minimum to its default maximum.
const SESSION_TICKS: [u64; 12] = [2, 2, 3, 4, 5, 6, 8, 8, 10, 12, 16, 20];

/// No fault and no wait grows with a `syncLimit` above this.
pub(crate) const USUAL_SYNC_LIMIT_MAX: u32 = 10;
const UNUSUAL_SYNC_LIMITS: [u32; 8] = [2, 2, 15, 30, 100, 500, 2000, 2000];

/// Everything that determines a run, apart from the seed's random streams.
#[derive(Clone, PartialEq, Debug)]
pub struct RunOptions {
    pub seed: u64,
    /// Voting servers; 1 is a standalone server.
    pub voters: usize,
    pub observers: usize,
    /// Observers connect to followers.
    pub observer_masters: bool,
    /// The run has an operator, if it is eligible, and no drills.
    pub always_operates: bool,
    pub weighted: bool,
    pub clients: usize,
    /// The length of the fault phase, in simulated milliseconds.
    pub duration_ms: u64,
    pub faults: usize,
    /// The indices of the faults that the shrinker has removed.
    pub faults_skipped: Vec<usize>,
    /// A fixed fault schedule, for a simplified run.
    pub planned: Option<Vec<(u64, Fault)>>,
    pub tick_ms: u64,
    pub init_limit: u32,
    pub sync_limit: u32,
    pub network_delay_us: u64,
    pub disk_sync_us: u64,
    /// A client's pause between requests.
    pub think_us: u64,
    pub pipeline: usize,
    pub session_timeout_ms: u64,
    pub snap_count: u64,
    pub commit_log_count: usize,
    /// The quorum port is open in every role; ZooKeeper opens it only while leading.
    pub always_listens: bool,
    /// Clocks differ, drift and jump.
    pub clock_faults: bool,
    pub disk_faults: bool,
    pub network_faults: bool,
    pub crashes: bool,
    /// Learners acknowledge like ZooKeeper 3.8.
    pub old_learners: bool,
    /// Transactions per epoch, instead of four billion.
    pub counter_max: Option<u32>,
    /// Threads that read quorum links wake up late.
    pub late_readers: bool,
    /// A standalone server's initial zxid, just before its counter overflows.
    pub begins_at: Zxid,
    /// How the list of voters changes.
    pub members: Members,
    /// Which voters stay down after the faults, until the others serve.
    pub left_dead: LeftDead,
    /// Whether clients contend for a lock.
    pub locks: Locks,
    /// Local sessions, with or without upgrading.
    pub local_sessions: Option<bool>,
    /// Adds stress scenarios ([`crate::fault::Strain`]) and random knobs.
    pub wide: bool,
    pub knobs: Knobs,
    /// The voters' weights, if they form a single group.
    pub weights: Vec<u64>,
    /// Simulated ZooKeeper members and faulty peers.
    pub others: Others,
    /// The kind of overload that the run must have.
    pub overload: Option<Overload>,
    /// The built-in mutant to enable.
    pub mutant: Option<Mutant>,
}

impl RunOptions {
    /// Half of the seeds are wide.
    pub fn of_seed(seed: u64) -> RunOptions {
        let mut plain = RunOptions::plain(seed);
        let r = &mut Rng::named(seed, "wide");
        if Rng::named(seed, "local sessions").chance(15) {
            plain.enable_local_sessions();
        }
        if r.chance(50) {
            plain.widened(r)
        } else {
            plain
        }
    }

    /// Locks need ephemeral nodes, and therefore upgrading.
    pub fn enable_local_sessions(&mut self) {
        let upgrading =
            self.locks != Locks::None || Rng::named(self.seed, "session upgrades").chance(75);
        self.local_sessions = (self.servers() > 1).then_some(upgrading);
    }

    fn widened(self, r: &mut Rng) -> RunOptions {
        let resized = self.voters > 1 && r.chance(25);
        let voters = if resized {
            *r.pick(&[2, 4, 6])
        } else {
            self.voters
        };
        let members = if resized && self.members != Members::Asked {
            Members::Same
        } else {
            self.members
        };

        let weighs = !self.weighted && voters >= 3 && members == Members::Same && r.chance(15);
        // At least one weight is positive.
        let weights = if weighs {
            (0..voters)
                .map(|n| r.below(4) + u64::from(n == 0))
                .collect()
        } else {
            Vec::new()
        };
        let weighted = weighs || (self.weighted && voters >= 5);

        let left_dead = LeftDead::draw(r, voters, members);
        let knobs = Knobs::draw(r, voters > 1 && members == Members::Same && !weighted);

        // Otherwise a tenth of the runs would take half of the time.
        let is_busy = self.think_us < 40_000 * self.pipeline as u64;
        let duration_ms = if is_busy {
            self.duration_ms / 2
        } else {
            self.duration_ms
        };

        RunOptions {
            voters,
            members,
            weighted,
            weights,
            left_dead,
            knobs,
            duration_ms,
            wide: true,
            ..self
        }
    }

    /// A seed's options without the extras of wide runs.
    pub fn plain(seed: u64) -> RunOptions {
        let later = &mut Rng::named(seed, "later options");
        let r = &mut Rng::named(seed, "options");
        let voters = match *r.pick(&[1, 3, 3, 3, 3, 3, 3, 5, 5, 7]) {
            // Only an even ensemble shows that half of the voters is not a quorum.
            3 if Rng::named(seed, "even").chance(12) => 4,
            odd => odd,
        };
        let quiet = r.chance(5);
        let pipeline = *r.pick(&[1, 1, 3, 8]);

        let mut options = RunOptions {
            seed,
            voters,
            observers: if voters > 1 {
                *r.pick(&[0, 0, 0, 1, 1, 2])
            } else {
                0
            },
            observer_masters: Rng::named(seed, "observer masters").chance(50),
            always_operates: false,
            weighted: voters >= 5 && r.chance(30),
            clients: *r.pick(&[1, 3, 5, 5, 5, 8]),
            duration_ms: r.between(15_000, 45_000),
            faults: if quiet { 0 } else { r.between(3, 22) as usize },
            faults_skipped: Vec::new(),
            planned: None,
            tick_ms: *r.pick(&[200, 500, 500, 1000]),
            init_limit: r.between(5, 10) as u32,
            sync_limit: r.between(3, 6) as u32,
            network_delay_us: *r.pick(&[80, 200, 200, 1000, 5000]),
            disk_sync_us: *r.pick(&[100, 300, 1000, 8000]),
            think_us: *r.pick(&[15_000, 40_000, 40_000, 150_000]) * pipeline as u64,
            pipeline,
            session_timeout_ms: *r.pick(&SESSION_TICKS),
            snap_count: *r.pick(&[20, 100, 100, 1000, 100_000]),
            commit_log_count: *r.pick(&[1, 5, 20, 100, 500]),
            always_listens: r.chance(50),
            clock_faults: r.chance(40),
            disk_faults: r.chance(50),
            network_faults: r.chance(80),
            crashes: r.chance(85),
            old_learners: later.chance(30),
            counter_max: later.chance(15).then(|| later.between(20, 400) as u32),
            late_readers: r.chance(25),
            begins_at: Zxid::ZERO,
            members: Members::Same,
            left_dead: LeftDead::None,
            locks: Locks::None,
            local_sessions: None,
            wide: false,
            knobs: Knobs::default(),
            weights: Vec::new(),
            others: Others::NONE,
            overload: None,
            mutant: None,
        };

        if Rng::named(seed, "long syncLimit").chance(15) {
            options.init_limit = 10;
            options.sync_limit = 10;
        }
        let r = &mut Rng::named(seed, "unusual syncLimit");
        if r.chance(35) {
            options.sync_limit = *r.pick(&UNUSUAL_SYNC_LIMITS);
        }

        // Drawn in ticks.
        options.session_timeout_ms *= options.tick_ms;

        let r = &mut Rng::named(seed, "begins");
        let begins_at = if options.servers() == 1 && r.chance(60) {
            Zxid(0xffff_ffff - r.between(0, 300) as i64)
        } else {
            Zxid::ZERO
        };

        let r = &mut Rng::named(seed, "members");
        let changes = !options.weighted && r.chance(20);
        let members = if changes {
            Members::draw(r, voters)
        } else {
            Members::Same
        };
        let may_reconfigure = members == Members::Same && voters > 1 && !options.weighted;
        let reconfigures = may_reconfigure && Rng::named(seed, "members on demand").chance(12);
        let members = if reconfigures {
            Members::Asked
        } else {
            members
        };

        let left_dead = LeftDead::draw(&mut Rng::named(seed, "left dead"), voters, members);
        let locks = Locks::draw(&mut Rng::named(seed, "locks"));
        let others = Others::draw(&mut Rng::named(seed, "others"));
        RunOptions {
            members,
            begins_at,
            left_dead,
            locks,
            others,
            ..options
        }
    }

    /// The base of scripted tests: one client, no faults, and an `initLimit` of one second. No
    /// field is drawn.
    #[cfg(test)]
    pub(crate) fn scripted(voters: usize) -> RunOptions {
        RunOptions {
            seed: 1,
            voters,
            observers: 0,
            observer_masters: false,
            always_operates: false,
            weighted: false,
            clients: 1,
            duration_ms: 10_000,
            faults: 0,
            faults_skipped: Vec::new(),
            planned: None,
            tick_ms: 200,
            init_limit: 5,
            sync_limit: 5,
            network_delay_us: 200,
            disk_sync_us: 300,
            think_us: 40_000,
            pipeline: 1,
            session_timeout_ms: 4000,
            snap_count: 100_000,
            commit_log_count: 500,
            always_listens: false,
            clock_faults: false,
            disk_faults: false,
            network_faults: false,
            crashes: false,
            old_learners: false,
            counter_max: None,
            late_readers: false,
            begins_at: Zxid::ZERO,
            members: Members::Same,
            left_dead: LeftDead::None,
            locks: Locks::None,
            local_sessions: None,
            wide: false,
            knobs: Knobs::default(),
            weights: Vec::new(),
            others: Others::NONE,
            overload: None,
            mutant: None,
        }
    }

    /// The effective `left_dead`.
    pub fn left_dead(&self) -> LeftDead {
        if crate::oracle::leaves_one_dead(self) {
            return LeftDead::Failed;
        }
        // Clients need an Oxkeeper server, and those might all stay down.
        if Others::of(self).members {
            LeftDead::None
        } else {
            self.left_dead
        }
    }

    /// Resolves dependent options: a leader must serve clients if it may be the only Oxkeeper
    /// server. Call this after setting `others`; it is idempotent.
    pub fn settled(mut self) -> RunOptions {
        let is_mixed = Others::of(&self).members;
        self.knobs.leader_serves |= is_mixed;

        // The model of ZooKeeper has no observer master, and the built-in mutants target the
        // leader's links.
        let allows_masters = self
            .mutant
            .is_none_or(|mutant| mutant == Mutant::ObserverDialHangs);
        self.observer_masters &= self.observers > 0 && !is_mixed && allows_masters;

        // A ZooKeeper leader takes such a learner's first ACK for that of NEWLEADER. It examines a
        // proposal only when an ACK for it arrives, so it might never commit the later ones.
        self.old_learners &= !is_mixed;
        self
    }

    /// Whether `syncLimit` is too long to wait for.
    pub(crate) fn has_long_sync_limit(&self) -> bool {
        self.sync_limit > USUAL_SYNC_LIMIT_MAX
    }

    /// `syncLimit` in microseconds, as far as faults and waits scale with it.
    pub(crate) fn capped_sync_us(&self) -> u64 {
        self.tick_ms * 1000 * u64::from(self.sync_limit.min(USUAL_SYNC_LIMIT_MAX))
    }

    /// The last counter of an epoch, if epochs are shortened.
    pub fn counter_max(&self) -> Option<u32> {
        self.counter_max.filter(|_| self.servers() > 1)
    }

    /// The number of initial members: voters, then observers.
    pub fn servers(&self) -> usize {
        self.voters + self.observers
    }

    /// The number of initial and future members.
    pub fn machines(&self) -> usize {
        self.servers() + self.members.spares()
    }

    /// The members at first; with `weighted` and no `weights`, voters stand in two or three groups
    /// and one of them has no weight.
    pub fn ensemble(&self) -> Ensemble {
        let mut lines = self.lines(&(0..self.voters).collect::<Vec<usize>>());
        if !self.weights.is_empty() {
            let all: Vec<String> = (1..=self.voters).map(|n| n.to_string()).collect();
            lines.push(("group.1".to_string(), all.join(":")));
            lines.extend(
                self.weights
                    .iter()
                    .enumerate()
                    .map(|(n, w)| (format!("weight.{}", n + 1), w.to_string())),
            );
        } else if self.weighted {
            let groups = if self.voters >= 7 { 3 } else { 2 };
            for group in 1..=groups {
                let members: Vec<String> = (1..=self.voters)
                    .filter(|n| n % groups == group % groups)
                    .map(|n| n.to_string())
                    .collect();
                lines.push((format!("group.{group}"), members.join(":")));
            }
            lines.push((format!("weight.{}", self.voters), "0".to_string()));
        }

        ensemble_from(&lines)
    }

    /// The members where these machines are the voters.
    pub fn ensemble_of(&self, voters: &[usize]) -> Ensemble {
        ensemble_from(&self.lines(voters))
    }

    /// For the `quorum-miscounted` mutant: a membership in which `myself` outweighs all other
    /// voters.
    pub fn ensemble_by(&self, myself: usize) -> Ensemble {
        let mut lines = self.lines(&(0..self.voters).collect::<Vec<usize>>());
        let all: Vec<String> = (1..=self.voters).map(|n| n.to_string()).collect();
        lines.push(("group.1".to_string(), all.join(":")));
        lines.push((format!("weight.{}", myself + 1), self.voters.to_string()));
        ensemble_from(&lines)
    }

    /// A machine's `server.N` key and value.
    pub fn line(machine: usize, role: &str) -> (String, String) {
        let id = machine + 1;
        (
            format!("server.{id}"),
            format!("10.0.0.{id}:2888:3888:{role};2181"),
        )
    }

    fn lines(&self, voters: &[usize]) -> Vec<(String, String)> {
        let observers = self.voters..self.servers();
        let voters = voters.iter().map(|n| RunOptions::line(*n, "participant"));
        voters
            .chain(observers.map(|n| RunOptions::line(n, "observer")))
            .collect()
    }

    /// How long servers may take to serve every client after the faults, in simulated milliseconds:
    /// two elections with their greatest back-off, a synchronisation, and a client that tries every
    /// server.
    pub fn recovery_ms_max(&self) -> u64 {
        let sync = self.tick_ms * u64::from(self.init_limit) + self.capped_sync_us() / 1000;
        30_000 + 2 * sync + 2 * self.session_timeout_ms
    }
}

fn ensemble_from(lines: &[(String, String)]) -> Ensemble {
    let entries = lines.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    Ensemble::from_entries(entries, MemberRules::default())
        .expect("these lines describe an ensemble")
}
