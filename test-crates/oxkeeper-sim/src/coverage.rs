//! Coverage counts and their minimums, so that a change to the simulator cannot silently stop
//! testing something.
//!
//! Everything that is counted has a name: the fields of [`Counts`], the kinds of trace lines
//! (`start`, `disk failed`), `fault` with its variant, the crash points that were passed
//! (`before TRUNC`), and `crash` with the point at which a server crashed. To require a minimum,
//! add a line to [`FLOORS`].

use crate::check::Counts;
use crate::world::World;
use std::collections::BTreeMap;

/// The minimum of one count per thousand seeds.
pub struct Floor {
    pub name: &'static str,
    pub least: u64,
    pub what: &'static str,
}

const fn floor(name: &'static str, least: u64, what: &'static str) -> Floor {
    Floor { name, least, what }
}

/// About half of what a thousand seeds see.
pub const FLOORS: &[Floor] = &[
    floor("before TRUNC", 15, "learners had to truncate their log"),
    floor("before SNAP", 1500, "learners were sent a snapshot"),
    floor("before DIFF", 10_000, "learners were sent what they lacked"),
    floor(
        "before a piece of a long batch",
        50,
        "pieces of long batches shared a sync",
    ),
    floor(
        "before a log is rolled",
        40_000,
        "logs were rolled for a snapshot",
    ),
    floor(
        "failed_truncations",
        1,
        "truncations failed while one of three voters was down",
    ),
    floor("leaders", 2500, "epochs were led"),
    floor(USED_UP, 400, "epochs had no zxid left"),
    floor(
        "memberships_checked",
        150,
        "file-based memberships had to serve",
    ),
    floor("new list", 500, "servers adopted a new membership"),
    floor(
        LONE_COMMITS,
        200,
        "transactions were committed by one of two voters with an oracle",
    ),
    floor(
        "left_dead",
        150,
        "servers stayed dead, and the others had to serve",
    ),
    floor("delivered", 600_000, "transactions were applied"),
    floor(
        "trees_compared",
        2_000_000,
        "trees were compared with the model",
    ),
    floor("writes_acked", 600_000, "writes were checked"),
    floor("reads_checked", 450_000, "reads were checked"),
    floor(
        "reads_arrived",
        450_000,
        "reads reached a server after a commit did",
    ),
    floor(
        "pipelined reads",
        120_000,
        "reads were served after a write in flight",
    ),
    floor(
        "pipelined reads in slices",
        1500,
        "such reads took several slices",
    ),
    floor(
        "pipelined reads through a hold",
        150,
        "such reads were deferred by a hold",
    ),
    floor(
        "dropped trees",
        400,
        "members dropped their tree before loading another",
    ),
    floor(
        "saved nodes written first",
        700,
        "snapshots wrote their saved nodes first",
    ),
    floor(
        "keeper writes",
        30_000,
        "writes with Keeper's extensions were checked",
    ),
    floor("keeper lists", 13_000, "filtered lists were checked"),
    floor("syncs_checked", 60_000, "syncs were checked"),
    floor(
        "learner_responses",
        400_000,
        "learners' requests got their responses in order",
    ),
    floor(
        "requests_relayed",
        10_000,
        "requests passed through an observer master",
    ),
    floor("events_checked", 450_000, "watch events were checked"),
    floor("expired", 150, "clients lost their session"),
    floor("local_sessions", 2000, "local sessions were opened"),
    floor("session_upgrades", 1000, "local sessions were upgraded"),
    floor(
        "linearizable_reads",
        100_000,
        "reads after a sync were checked",
    ),
    floor("holds", 7000, "clients acquired a lock"),
    floor(
        "certain_holds",
        3500,
        "lock acquisitions were checked in real time",
    ),
    floor(
        "fenced_writes",
        12_000,
        "writes were carried out under a lock",
    ),
    floor("deposed_syncs", 100, "syncs were sent to a deposed leader"),
    floor(
        "transfers_kept",
        800,
        "servers kept their clients through a leader transfer",
    ),
    floor(
        "transfers_aborted",
        200,
        "servers disconnected their clients during a leader transfer",
    ),
    floor(
        "holds kept",
        3500,
        "servers kept their clients through a change of leader",
    ),
    floor(
        "holds kept by a former leader",
        700,
        "former leaders kept their clients",
    ),
    floor(
        "holds kept by an observer",
        250,
        "observers kept their clients",
    ),
    floor(
        "holds kept in the same epoch",
        20,
        "learners kept their clients after losing only their link",
    ),
    floor(
        "holds kept through a second failure",
        120,
        "servers kept their clients although the next leader failed too",
    ),
    floor(
        "holds kept through a truncation",
        3,
        "servers kept their clients through a truncation",
    ),
    floor(
        "holds kept with a local session",
        100,
        "local sessions survived a change of leader",
    ),
    floor(
        "holds with a stale write",
        45,
        "holds began with a pending write of a session that had moved",
    ),
    floor(
        "requests held",
        10_000,
        "requests that arrived without a leader got a response later",
    ),
    floor(
        "writes recovered",
        1400,
        "writes in flight were found in the next leader's history",
    ),
    floor(
        "writes resubmitted",
        3300,
        "writes in flight were proposed after a hold",
    ),
    floor(
        "clients through a calm failover",
        60,
        "clients had to stay connected when the leader was killed",
    ),
    floor(
        "clients through a silent failover",
        20,
        "clients had to stay connected when the leader fell silent",
    ),
    floor(
        "clients of observers through a silent failover",
        5,
        "such clients were on an observer",
    ),
    floor(
        "late learners",
        4,
        "learners heard a silent leader for longer than the others",
    ),
    floor(
        "expiries of running clients",
        250,
        "clients had to be told before their session expired",
    ),
    floor(
        "expiries with a quorum",
        1000,
        "leaders needed a quorum to expire a session",
    ),
    floor(
        "clients of an isolated follower",
        20,
        "clients had to leave an isolated follower in time",
    ),
    floor(
        "clients through congestion",
        70,
        "clients had to stay connected while the quorum links lagged",
    ),
    floor(
        "clients through a disk stall",
        70,
        "clients had to stay connected while all disks stalled",
    ),
    floor(
        "clients through an outage",
        40,
        "clients had to stay connected while a follower was cut off",
    ),
    floor(
        "staggered cuts",
        150,
        "servers were cut from their peers but not from their clients",
    ),
    floor("bandwidth limits", 40, "machines had little bandwidth"),
    floor("one-sided resets", 60, "connections were reset at one end"),
    floor("refused followers", 40, "live leaders refused a member"),
    floor("address changes", 60, "running servers got a new address"),
    floor(
        "dead clients behind a flapping link",
        25,
        "dead clients had to expire although their link was reset",
    ),
    floor(
        "reconnects during a disk stall",
        100,
        "clients reconnected and read while their writes were stalled",
    ),
    floor("slow readers", 30, "slow readers had to keep their session"),
    floor(
        "denied writes",
        200,
        "writes were denied, and none could follow them",
    ),
    floor(
        "lock nodes in a full tree",
        30,
        "lock contenders met a full tree",
    ),
    floor(
        "lock nodes on a full disk",
        150,
        "lock contenders met a full disk",
    ),
    floor(
        "further setWatches",
        12_000,
        "clients needed a further request to restore their watches",
    ),
    floor(
        "watches restored in part",
        25,
        "connections closed while their watches were being restored",
    ),
    floor(
        "input for a blocked sender",
        300,
        "data arrived for a client that was blocked in a send",
    ),
    floor(
        "blocked senders",
        12,
        "clients had to complete large gets and writes while they blocked",
    ),
    floor(
        "writes past a slow follower",
        10,
        "quiet clients had to write while a bulk writer outran a follower",
    ),
    floor(
        "writes to a slow quorum",
        1,
        "quiet clients had to write while a bulk writer outran the quorum",
    ),
    floor(
        "readers of a slow quorum",
        1,
        "readers had to stay connected while a pipeline outran all followers",
    ),
    floor(
        "abandoned writes",
        1,
        "crowds gave up on their writes while the quorum was slow",
    ),
    floor(
        "writes beside a crowd",
        1,
        "quiet clients had to write while many others each kept a write in flight",
    ),
    floor(
        "batches beside a fleet",
        1,
        "steady writers and batches had to get their turns in a full queue",
    ),
    floor(
        "pings ahead of a batch",
        1,
        "pings had to overtake a pipeline on slow links",
    ),
    floor(
        "writes during a slow snapshot",
        1,
        "writers had to keep their rate during a snapshot on a slow link",
    ),
    floor(
        "writes past many slow members",
        1,
        "writers had to keep their rate while all spare members lagged",
    ),
    floor(
        "permits under faults",
        100,
        "learners needed a permit for a large write while faults went on",
    ),
    floor(
        "resumptions behind a fence",
        1,
        "clients of a congested ZooKeeper learner resumed their sessions after a denial",
    ),
    floor(
        "backlogs from the log",
        10,
        "lagging learners were sent their backlog from the log",
    ),
    floor(
        "lagging members",
        1,
        "members lagged so far that they requested a snapshot",
    ),
    floor("damages", 50, "files were corrupted or deleted"),
    floor(
        "repairs",
        15,
        "degraded servers were repaired by their peers",
    ),
    floor(
        "gaps_filled",
        15,
        "servers filled a gap in their log from a peer",
    ),
    floor("mistake", 400, "an operator made a mistake"),
    floor(
        "operator's write",
        800,
        "writes were followed through an operator's mistakes",
    ),
    floor("crash", 4000, "processes ended"),
    floor(
        "exit",
        600,
        "servers exited, for example after a disk failure",
    ),
    floor(CRASH_POINTS, 35, "crash points fired"),
    floor(FAULT_KINDS, 25, "kinds of faults were injected"),
];

const USED_UP: &str = "epochs used up";
const LONE_COMMITS: &str = "lone commits";
const CRASH_POINTS: &str = "points with a crash";
const FAULT_KINDS: &str = "kinds of faults";

/// The name prefixes of crash points, and of the crashes at them.
const POINTS: [&str; 3] = ["before ", "after ", "crash "];

/// Fewer seeds than this differ too much.
const SEEDS_MIN: u64 = 1000;

/// The counters by their names. Their derived `Debug` prints names and values, so that a new one
/// needs no second list.
pub fn named(counts: &Counts) -> impl Iterator<Item = (String, u64)> {
    let text = format!("{counts:?}");
    let fields = text.trim_start_matches("Counts { ").trim_end_matches(" }");
    let pair = |field: &str| {
        field
            .split_once(": ")
            .and_then(|(name, n)| Some((name.to_string(), n.parse().ok()?)))
    };

    fields
        .split(", ")
        .filter_map(pair)
        .collect::<Vec<_>>()
        .into_iter()
}

/// One run's counts, other than those in [`Counts`].
pub fn seen(world: &World) -> BTreeMap<String, u64> {
    let mut seen: BTreeMap<String, u64> = BTreeMap::new();
    let points = world
        .points()
        .into_iter()
        .map(|(name, times)| (name.to_string(), times));
    let counts = world
        .check
        .named_counts
        .iter()
        .map(|(name, times)| (name.to_string(), *times));

    for (name, times) in points.chain(counts).chain(world.trace.seen()) {
        *seen.entry(name).or_default() += times;
    }

    let last = world.options.counter_max().unwrap_or(u32::MAX);
    let used_up = world
        .check
        .committed
        .keys()
        .filter(|zxid| zxid.counter() == last)
        .count();
    seen.insert(USED_UP.to_string(), used_up as u64);
    seen.insert(LONE_COMMITS.to_string(), world.check.lone_commits);

    seen
}

/// Sums over many seeds.
#[derive(Default)]
pub struct Coverage {
    pub seeds: u64,
    sums: BTreeMap<String, u64>,
}

impl Coverage {
    pub fn add(&mut self, name: &str, times: u64) {
        *self.sums.entry(name.to_string()).or_default() += times;
    }

    fn of(&self, name: &str) -> u64 {
        let kinds = |prefix: &str| {
            self.sums
                .iter()
                .filter(|(name, n)| name.starts_with(prefix) && **n > 0)
                .count() as u64
        };

        match name {
            CRASH_POINTS => kinds("crash "),
            FAULT_KINDS => kinds("fault "),
            name => self.sums.get(name).copied().unwrap_or(0),
        }
    }

    /// The floor for this many seeds. Counts of distinct kinds do not scale.
    fn least(&self, floor: &Floor) -> u64 {
        let is_distinct = [CRASH_POINTS, FAULT_KINDS].contains(&floor.name);
        if is_distinct {
            floor.least
        } else {
            floor.least * self.seeds / 1000
        }
    }

    /// A row for each floor, and one line with all other counts except the crash points.
    pub fn table(&self) -> String {
        let row = |floor: &Floor| {
            format!(
                "{:>10} {:>10}  {}\n",
                self.of(floor.name),
                self.least(floor),
                floor.what
            )
        };
        let rows: String = FLOORS.iter().map(row).collect();

        let has_floor = |name: &str| FLOORS.iter().any(|floor| floor.name == name);
        let is_point = |name: &str| POINTS.iter().any(|prefix| name.starts_with(prefix));
        let others = self
            .sums
            .iter()
            .filter(|(name, _)| !has_floor(name) && !is_point(name));
        let others: Vec<String> = others.map(|(name, n)| format!("{name} {n}")).collect();

        format!(
            "{:>10} {:>10}\n{rows}besides: {}\n",
            "seen",
            "floor",
            others.join(", ")
        )
    }

    /// A message for each count that is below its floor. Small batches are not checked.
    pub fn too_low(&self) -> Vec<String> {
        let is_low =
            |floor: &&Floor| self.seeds >= SEEDS_MIN && self.of(floor.name) < self.least(floor);
        let sentence = |floor: &Floor| {
            let seen = self.of(floor.name);
            let least = self.least(floor);
            format!(
                "in {} seeds {} {seen} times, but the minimum is {least}: the simulator no longer \
                 tests this, or the floor of '{}' in test-crates/oxkeeper-sim/src/coverage.rs is out \
                 of date",
                self.seeds, floor.what, floor.name
            )
        };

        FLOORS.iter().filter(is_low).map(sentence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counter_is_named() {
        let counts = Counts {
            delivered: 3,
            recovery_ms: 7,
            ..Counts::default()
        };
        let named: Vec<(String, u64)> = named(&counts).collect();
        assert!(
            named.contains(&("delivered".to_string(), 3))
                && named.contains(&("recovery_ms".to_string(), 7))
        );
        assert!(named.len() > 10, "{named:?}");
    }

    #[test]
    fn counts_below_their_floor_are_reported() {
        let mut coverage = Coverage {
            seeds: 2000,
            ..Coverage::default()
        };
        for floor in FLOORS {
            coverage.add(floor.name, 2 * floor.least);
        }
        (0..1000).for_each(|n| {
            ["crash", "fault"]
                .iter()
                .for_each(|kind| coverage.add(&format!("{kind} {n}"), 1))
        });
        assert_eq!(coverage.too_low(), Vec::<String>::new());

        coverage.sums.insert("leaders".to_string(), 0);
        let reported = coverage.too_low();
        assert!(
            reported.len() == 1 && reported[0].contains("epochs were led 0 times"),
            "{reported:?}"
        );

        coverage.seeds = 10;
        assert!(coverage.too_low().is_empty(), "ten seeds show nothing");
    }
}
