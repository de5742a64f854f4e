//! Generates programs from seeds: first the configuration and the bias, then each step. Programs
//! avoid [`crate::departures`] and do not depend on responses.

mod invalid;

use crate::departures;
use crate::pools::{self, Bias};
use crate::requests::{AclArg, Data, Part, Request};
use crate::servers::ServerConfig;
use crate::step::{Identity, Program, Step};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{OpCode, Zxid, path};

/// Connections of one program.
const SLOTS: usize = 4;

/// Bytes: a longer request might be too long for the server, which would close the connection.
const BURST_REQUEST_BYTES_MAX: usize = 500_000;
const DEEP_BURST_REQUEST_BYTES_MAX: usize = 2000;

/// Kinds of requests, with how often each comes in an ordinary program.
const KINDS: &[(Kind, u32)] = &[
    (Kind::Create, 20),
    (Kind::Delete, 9),
    (Kind::SetData, 10),
    (Kind::SetAcl, 3),
    (Kind::Read, 20),
    (Kind::PathRead, 7),
    (Kind::Multi, 9),
    (Kind::MultiRead, 3),
    (Kind::WatchOps, 6),
    (Kind::AddWatch, 4),
    (Kind::SetWatches, 3),
    (Kind::Auth, 3),
    (Kind::Rare, 3),
    (Kind::Malformed, 4),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Create,
    Delete,
    SetData,
    SetAcl,
    Read,
    PathRead,
    Multi,
    MultiRead,
    WatchOps,
    AddWatch,
    SetWatches,
    Auth,
    Rare,
    Malformed,
}

/// The program of a seed.
pub fn generate(seed: u64, requests: usize) -> Program {
    let mut rng = Rng(seed);
    let config = ServerConfig {
        extended_types: rng.chance(60),
        enforce_quota: rng.chance(50),
        reconfig_enabled: rng.chance(30),
        ..ServerConfig::default()
    };
    let acl_percent = if rng.chance(50) {
        0
    } else {
        5 + rng.index(40) as u32
    };

    let mut weights: Vec<u32> = KINDS.iter().map(|(_, weight)| *weight).collect();
    for weight in &mut weights {
        // Some kinds come much more often in this program, some not at all.
        *weight *= [0, 1, 1, 1, 4][rng.index(5)];
    }
    weights[0] = weights[0].max(KINDS[0].1);
    if acl_percent > 0 {
        weights[KINDS
            .iter()
            .position(|(k, _)| *k == Kind::SetWatches)
            .expect("it is in the table")] = 0;
    }

    let bias = Bias {
        acl_percent,
        quota_percent: if rng.chance(30) { 12 } else { 0 },
        bad_path_percent: if rng.chance(30) { 12 } else { 2 },
        weights,
    };

    let enforces_quota = config.enforce_quota && bias.quota_percent > 0;
    let mut generator = Generator {
        rng,
        bias,
        enforces_quota,
        next_identity: 1,
        open: [None; SLOTS],
    };

    let mut steps = vec![generator.open_new(0), generator.open_new(1)];
    if generator.bias.quota_percent > 0 {
        steps.extend(generator.quota_nodes());
    }
    while steps.len() < requests {
        steps.push(generator.step());
    }

    Program {
        seed,
        config,
        steps,
    }
}

/// The nodes of a quota on `/a`, as an ordinary program with quotas begins.
const QUOTA_NODES: [&str; 4] = [
    "/a",
    "/zookeeper/quota/a",
    "/zookeeper/quota/a/zookeeper_limits",
    "/zookeeper/quota/a/zookeeper_stats",
];

/// A program with restarts, on each server's own files and on the other's, that ends by dumping the
/// tree.
///
/// It does not change quota nodes after creating them. Overwritten usage is corrected only when a
/// snapshot is loaded, and the two servers take snapshots at different times.
pub fn generate_with_restarts(seed: u64, requests: usize) -> Program {
    let mut program = generate(seed, requests);
    // Two connections, then perhaps the quota.
    let mut set_up = program
        .steps
        .drain(..2 + QUOTA_NODES.len())
        .collect::<Vec<_>>();
    program.steps.retain(|step| !rewrites_quota(step));
    set_up.append(&mut program.steps);
    program.steps = set_up;

    let mut rng = Rng::fork(seed, 1);
    for part in [1, 2, 3] {
        let at = program.steps.len() * part / 4 + rng.index(1 + requests / 20);
        program.steps.insert(
            at.min(program.steps.len()),
            Step::Restart {
                swap: rng.chance(50),
            },
        );
    }

    program
        .steps
        .extend([Step::Dump, Step::Restart { swap: true }, Step::Dump]);
    program
}

/// Whether a step creates, changes or deletes a node of a quota.
fn rewrites_quota(step: &Step) -> bool {
    step.requests()
        .iter()
        .any(|request| request.writes_below(path::QUOTA))
}

struct Generator {
    rng: Rng,
    bias: Bias,
    enforces_quota: bool,
    next_identity: u32,
    /// Each slot's probable session. It is a guess, since responses are unknown here.
    open: [Option<u32>; SLOTS],
}

impl Generator {
    fn open_new(&mut self, slot: usize) -> Step {
        let identity = self.next_identity;
        self.next_identity += 1;
        self.open[slot] = Some(identity);
        let timeout_ms = *self.rng.pick(&[0, -1, 5000, 120_000, 300_000, i32::MAX]);
        let read_only = *self.rng.pick(&[None, Some(false), Some(true)]);
        Step::Open {
            slot,
            identity: Identity::New(identity),
            timeout_ms,
            read_only,
            zxid_ahead: false,
        }
    }

    /// Creates a quota on /a, which random creates would rarely assemble.
    fn quota_nodes(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for path in QUOTA_NODES {
            let data = self.bias.data(path, &mut self.rng);
            let acl = AclArg(Some(open_acl()));
            let request = Request::Create {
                op: OpCode::Create,
                path: path.to_string(),
                data,
                acl,
                flags: 0,
            };
            steps.push(Step::Request {
                slot: 0,
                xid: None,
                request,
            });
        }

        steps
    }

    fn reopen(&mut self, slot: usize) -> Step {
        let of = 1 + self.rng.index(self.next_identity as usize - 1) as u32;
        let right_password = self.rng.chance(85);
        let zxid_ahead = self.rng.chance(5);

        if right_password && !zxid_ahead {
            for open in &mut self.open {
                if *open == Some(of) {
                    *open = None;
                }
            }
            self.open[slot] = Some(of);
        } else {
            self.open[slot] = None;
        }

        let identity = Identity::Resume { of, right_password };
        Step::Open {
            slot,
            identity,
            timeout_ms: 150_000,
            read_only: Some(false),
            zxid_ahead,
        }
    }

    fn step(&mut self) -> Step {
        let slot = self.rng.index(SLOTS);
        if self.open[slot].is_none() {
            return if self.rng.chance(40) {
                self.reopen(slot)
            } else {
                self.open_new(slot)
            };
        }

        match self.rng.weighted(&[915, 55, 8, 8, 8, 6]) {
            0 => self.request_step(slot),
            1 => self.burst(slot),
            2 => {
                self.open[slot] = None;
                Step::Drop { slot }
            }
            3 => {
                self.open[slot] = None;
                Step::Request {
                    slot,
                    xid: None,
                    request: Request::Bare {
                        op: OpCode::CloseSession,
                    },
                }
            }
            4 => self.reopen(slot),
            _ => self.bad_frame(slot),
        }
    }

    fn request_step(&mut self, slot: usize) -> Step {
        let kind = KINDS[self.rng.weighted(&self.bias.weights.clone())].0;
        let request = match kind {
            Kind::Auth => {
                let (scheme, data, good) = pools::credentials(&mut self.rng);
                if !good {
                    self.open[slot] = None;
                }
                Request::Auth { scheme, data }
            }
            Kind::Malformed => {
                let request = self.malformed(slot);
                return Step::Request {
                    slot,
                    xid: None,
                    request,
                };
            }
            Kind::Rare => self.rare(slot),
            kind => self.plain(kind),
        };

        let xid = match &request {
            Request::Auth { .. } if self.rng.chance(90) => Some(-4),
            Request::SetWatches { .. } if self.rng.chance(90) => Some(-8),
            // Numbers that clients do not use; -1 and -2 stand for events and pings.
            _ if self.rng.chance(2) => Some(*self.rng.pick(&[0, -3, -5, i32::MAX, i32::MIN, 1])),
            _ => None,
        };
        Step::Request { slot, xid, request }
    }

    /// A pipeline of requests. It excludes auth and sasl, which ZooKeeper serves ahead of queued
    /// requests, and anything that closes the connection, since queued responses may then be lost.
    fn burst(&mut self, slot: usize) -> Step {
        let is_deep = self.rng.chance(20);
        let n = 2 + self.rng.index(if is_deep { 120 } else { 6 });
        // The executor reads no response until it has sent everything.
        let bytes_max = if is_deep {
            DEEP_BURST_REQUEST_BYTES_MAX
        } else {
            BURST_REQUEST_BYTES_MAX
        };

        let mut requests = Vec::new();
        while requests.len() < n {
            let request = match KINDS[self.rng.weighted(&self.bias.weights.clone())].0 {
                Kind::Auth | Kind::Rare | Kind::SetWatches => self.plain(Kind::Create),
                // A request with trailing bytes is still executed.
                Kind::Malformed if self.bias.quota_percent == 0 => self.with_malformed_body(),
                Kind::Malformed => self.plain(Kind::Create),
                kind => self.plain(kind),
            };

            // ZooKeeper reads limits from the applied tree, so the result would depend on a race.
            if request.writes_below(path::QUOTA) {
                continue;
            }
            if request.body(Zxid(0)).len() < bytes_max
                && departures::when_pipelined(&request).is_none()
            {
                requests.push(request);
            }
        }

        // Both servers read the usage from the applied tree too, so a second write would race with
        // the first.
        if self.enforces_quota {
            let mut has_write = false;
            requests.retain(|request| {
                let is_write = OpCode::from_number(request.number()).is_some_and(OpCode::is_write);
                !is_write || !std::mem::replace(&mut has_write, true)
            });
        }

        Step::Burst { slot, requests }
    }

    /// A well-formed request that is not a departure.
    fn plain(&mut self, kind: Kind) -> Request {
        loop {
            let request = self.any(kind);
            if departures::of(&request).is_none() {
                return request;
            }
        }
    }

    fn any(&mut self, kind: Kind) -> Request {
        let bias = &self.bias;
        let rng = &mut self.rng;
        match kind {
            Kind::Create => self.create(),
            Kind::Delete => Request::Delete {
                path: bias.path(rng),
                version: pools::version(rng),
            },
            Kind::SetData => self.set_data(),
            Kind::SetAcl => Request::SetAcl {
                path: bias.path(rng),
                acl: bias.acl(rng),
                version: pools::version(rng),
            },
            Kind::Read => {
                use OpCode::{Exists, GetChildren, GetChildren2, GetData};
                let op = *rng.pick(&[Exists, GetData, GetData, GetChildren, GetChildren2]);
                Request::Read {
                    op,
                    path: bias.path(rng),
                    watch: rng.chance(45),
                }
            }
            Kind::PathRead => {
                let op = *rng.pick(&[
                    OpCode::GetAcl,
                    OpCode::Sync,
                    OpCode::GetEphemerals,
                    OpCode::GetAllChildrenNumber,
                ]);
                let null = op == OpCode::GetEphemerals && rng.chance(10);
                Request::Path {
                    op,
                    path: if null { None } else { Some(bias.path(rng)) },
                }
            }
            Kind::Multi => self.multi(),
            Kind::MultiRead => self.multi_read(),
            Kind::WatchOps => {
                let op = *rng.pick(&[OpCode::CheckWatches, OpCode::RemoveWatches]);
                Request::Watches {
                    op,
                    path: bias.path(rng),
                    kind: *rng.pick(&[1, 2, 3, 3, 4, 5, 0, 6, -1]),
                }
            }
            Kind::AddWatch => Request::AddWatch {
                path: bias.path(rng),
                mode: *rng.pick(&[0, 0, 1, 1, 0, 1, 2, -1]),
            },
            Kind::SetWatches => {
                let op = *rng.pick(&[OpCode::SetWatches, OpCode::SetWatches2]);
                let back = *rng.pick(&[0, 0, 1, 3, 10, 1000, -5]);
                Request::SetWatches {
                    op,
                    back,
                    lists: std::array::from_fn(|_| pools::watch_list(rng)),
                }
            }
            Kind::Auth | Kind::Rare | Kind::Malformed => unreachable!("{kind:?} is not plain"),
        }
    }

    fn create(&mut self) -> Request {
        let bias = &self.bias;
        let rng = &mut self.rng;
        let flags = match rng.weighted(&[40, 18, 14, 10, 5, 4, 3, 2]) {
            7 => *rng.pick(&[7, 8, -1, 100]),
            flag => flag as i32,
        };
        let path = if matches!(flags, 2 | 3 | 6) && rng.chance(80) {
            bias.sequence_path(rng)
        } else {
            bias.path(rng)
        };
        let data = bias.data(&path, rng);
        let acl = bias.acl(rng);

        let ttl_op = matches!(flags, 5 | 6) && rng.chance(80) || rng.chance(2);
        if ttl_op {
            let mut ttl_ms = *rng.pick(&[
                3_600_000,
                1_000_000,
                0xff_ffff_ffff,
                0x100_0000_0000,
                0,
                -1,
                i64::MIN,
            ]);
            if !matches!(flags, 5 | 6) {
                // With a non-TTL flag and a negative TTL, ZooKeeper logs a transaction that it
                // cannot apply, and exits.
                ttl_ms = ttl_ms.max(0);
            }
            return Request::CreateTtl {
                path,
                data,
                acl,
                flags,
                ttl_ms,
            };
        }

        let op = match flags {
            4 if rng.chance(70) => OpCode::CreateContainer,
            _ => *rng.pick(&[
                OpCode::Create,
                OpCode::Create,
                OpCode::Create2,
                OpCode::Create2,
                OpCode::CreateContainer,
            ]),
        };
        Request::Create {
            op,
            path,
            data,
            acl,
            flags,
        }
    }

    fn set_data(&mut self) -> Request {
        let bias = &self.bias;
        let rng = &mut self.rng;
        let path = bias.path(rng);
        let data = bias.data(&path, rng);
        Request::SetData {
            path,
            data,
            version: pools::version(rng),
        }
    }

    fn multi(&mut self) -> Request {
        let n = self.rng.weighted(&[3, 15, 30, 25, 15, 10]);
        let mut parts: Vec<Part> = (0..n).map(|_| self.multi_part()).collect();
        if self.rng.chance(4) {
            // An operation that is not allowed in a multi fails all of it.
            let odd = self.odd_part();
            let at = self.rng.index(parts.len() + 1);
            parts.insert(at, odd);
        }

        Request::Multi {
            op: OpCode::Multi,
            parts,
        }
    }

    fn multi_part(&mut self) -> Part {
        let request = loop {
            let request = match self.rng.weighted(&[40, 20, 20, 20]) {
                0 => self.create(),
                1 => Request::Delete {
                    path: self.bias.path(&mut self.rng),
                    version: pools::version(&mut self.rng),
                },
                2 => self.set_data(),
                _ => Request::Check {
                    path: self.bias.path(&mut self.rng),
                    version: pools::version(&mut self.rng),
                },
            };

            // Bad flags fail the whole multi: seldom, or little else would be seen.
            match &request {
                Request::Create { flags, .. }
                    if !(0..=4).contains(flags) && !self.rng.chance(10) =>
                {
                    continue;
                }
                _ => break request,
            }
        };

        Part::of(request)
    }

    fn odd_part(&mut self) -> Part {
        let path = self.bias.path(&mut self.rng);
        match self.rng.index(4) {
            0 => Part::of(Request::Read {
                op: OpCode::GetData,
                path,
                watch: false,
            }),
            1 => Part::of(Request::Read {
                op: OpCode::Exists,
                path,
                watch: false,
            }),
            2 => Part {
                number: 99,
                request: Request::Delete { path, version: -1 },
            },
            _ => Part {
                number: 0,
                request: Request::Bare { op: OpCode::Ping },
            },
        }
    }

    fn multi_read(&mut self) -> Request {
        let n = self.rng.index(5);
        let mut parts: Vec<Part> = (0..n)
            .map(|_| {
                let op = *self.rng.pick(&[OpCode::GetData, OpCode::GetChildren]);
                let path = self.bias.path(&mut self.rng);
                let watch = self.rng.chance(20);
                Part::of(Request::Read { op, path, watch })
            })
            .collect();

        if self.rng.chance(8) {
            parts.push(self.multi_part());
        }
        Request::Multi {
            op: OpCode::MultiRead,
            parts,
        }
    }

    /// Uncommon requests with distinctive responses.
    fn rare(&mut self, slot: usize) -> Request {
        let rng = &mut self.rng;
        match rng.index(7) {
            0 | 1 => Request::Bare { op: OpCode::WhoAmI },
            2 => {
                let token = rng
                    .pick(&[Data::text("token"), Data(Some(Vec::new())), Data(None)])
                    .clone();
                if token.0.is_none() {
                    // Without SASL, ZooKeeper responds to any token except null, for which it
                    // closes the connection.
                    self.open[slot] = None;
                }
                Request::Sasl { token }
            }
            3 => Request::Reconfig {
                joining: Some("server.9=127.0.0.1:1:2;3".to_string()),
                leaving: None,
                members: None,
                version: *rng.pick(&[-1, 0, 5]),
            },
            4 => Request::Reconfig {
                joining: None,
                leaving: Some("1".into()),
                members: None,
                version: -1,
            },
            5 => Request::Path {
                op: OpCode::Sync,
                path: None,
            },
            _ => Request::Path {
                op: OpCode::GetEphemerals,
                path: Some(rng.pick(&["", " ", "/", "/a"]).to_string()),
            },
        }
    }
}

/// A program that waits for the reaper to delete containers and TTL nodes, one at a time, since
/// each takes a zxid.
pub fn reaper_program(seed: u64) -> Program {
    let mut rng = Rng(seed);
    let config = ServerConfig {
        // Both servers repeat a delete that is still in flight at the next scan, which takes a
        // zxid. The interval must therefore be far above the duration of a write.
        reaper_interval_ms: Some(1000),
        ..ServerConfig::default()
    };
    let bias = Bias {
        acl_percent: 0,
        quota_percent: 0,
        bad_path_percent: 0,
        weights: vec![1],
    };
    let mut generator = Generator {
        rng: rng.clone(),
        bias,
        enforces_quota: false,
        next_identity: 1,
        open: [None; SLOTS],
    };

    let mut steps = vec![generator.open_new(0), generator.open_new(1)];
    let request = |request| Step::Request {
        slot: 0,
        xid: None,
        request,
    };
    let open = || AclArg(Some(open_acl()));

    for i in 0..6 {
        let path = format!("/n{i}");
        if rng.chance(50) {
            steps.push(Step::Request {
                slot: 1,
                xid: None,
                request: Request::AddWatch {
                    path: "/".into(),
                    mode: 1,
                },
            });
        }

        let after = if rng.chance(50) {
            let data = Data::text("x");
            let flags = 4;
            steps.push(request(Request::Create {
                op: OpCode::CreateContainer,
                path: path.clone(),
                data,
                acl: open(),
                flags,
            }));
            let child = format!("{path}/c");
            let data = Data(None);
            steps.push(request(Request::Create {
                op: OpCode::Create,
                path: child.clone(),
                data,
                acl: open(),
                flags: 0,
            }));
            Request::Delete {
                path: child,
                version: -1,
            }
        } else {
            let data = Data::text("x");
            let flags = 5;
            let ttl_ms = 1 + rng.index(200) as i64;
            Request::CreateTtl {
                path: path.clone(),
                data,
                acl: open(),
                flags,
                ttl_ms,
            }
        };

        steps.push(Step::AwaitGone {
            slot: 0,
            path,
            after,
        });
        steps.push(request(Request::Read {
            op: OpCode::GetChildren2,
            path: "/".into(),
            watch: false,
        }));
    }

    Program {
        seed,
        config,
        steps,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_program() {
        assert_eq!(generate(7, 300), generate(7, 300));
        assert_ne!(generate(7, 300).steps, generate(8, 300).steps);
        assert_eq!(generate(7, 300).steps.len(), 300);
    }

    #[test]
    fn programs_with_restarts_leave_quotas_alone_once_they_are_set_up() {
        let mut with_quotas = 0;
        for seed in 0..200 {
            let steps = generate_with_restarts(seed, 300).steps;
            let writes: Vec<usize> = (0..steps.len())
                .filter(|at| rewrites_quota(&steps[*at]))
                .collect();
            assert!(writes.iter().all(|at| *at < 6), "seed {seed}: {writes:?}");
            with_quotas += usize::from(writes == [3, 4, 5]);
        }

        assert!(
            with_quotas > 20,
            "{with_quotas} of 200 programs have quotas"
        );
    }

    #[test]
    fn programs_stay_away_from_departures() {
        for seed in 0..200 {
            let program = generate(seed, 300);
            for step in &program.steps {
                for request in step.requests() {
                    assert_eq!(departures::of(request), None, "seed {seed}: {request:?}");
                }
            }
        }
    }
}
