//! Draws which members are ZooKeeper servers, when they are replaced or rolled back, and the
//! protocol faults.

use super::Release;
use crate::fault::kinds::{Fault, ProtocolFault};
use crate::mutants::Mutant;
use crate::swarm::RunOptions;
use crate::variants::Members;
use oxkeeper_types::internal::Rng;

pub use crate::variants::Others;

/// Mutants that only simulated peers can detect, so their runs always have them. Other mutants run
/// without, to keep their recorded seeds.
const PEER_MUTANTS: &[Mutant] = &[
    Mutant::AckOnceForMany,
    Mutant::PingWithoutTable,
    Mutant::PingAnsweredEarly,
    Mutant::TruncBesideLog,
    Mutant::AcksBackwards,
    Mutant::LiarKept,
];

impl Others {
    pub const NONE: Others = Others {
        members: false,
        faulty_peers: false,
    };

    pub const ALL: Others = Others {
        members: true,
        faulty_peers: true,
    };

    pub fn draw(r: &mut Rng) -> Others {
        Others {
            members: r.chance(20),
            faulty_peers: r.chance(12),
        }
    }

    /// The kinds that these options allow.
    pub fn of(options: &RunOptions) -> Others {
        let others = match options.mutant {
            _ if options.servers() == 1 => Others::NONE,
            None => options.others,
            Some(mutant) if PEER_MUTANTS.contains(&mutant) => Others::ALL,
            Some(_) => Others::NONE,
        };

        let counts_alike = !options.weighted && options.members == Members::Same;
        Others {
            members: others.members && counts_alike,
            ..others
        }
    }
}

/// The initial ZooKeeper members: at least one voter but never all, because clients need an
/// Oxkeeper server.
pub fn first(options: &RunOptions) -> Vec<(usize, Release)> {
    let r = &mut Rng::named(options.seed, "foreign members");
    if !Others::of(options).members {
        return Vec::new();
    }

    let mut voters: Vec<usize> = (0..options.voters).collect();
    let mut foreign = Vec::new();
    for _ in 0..r.between(1, options.voters as u64 - 1) {
        foreign.push(voters.swap_remove(r.index(voters.len())));
    }
    foreign.extend((options.voters..options.servers()).filter(|_| r.chance(50)));

    // Mostly one release, as before an upgrade.
    let usual = *r.pick(&Release::ALL);
    foreign
        .into_iter()
        .map(|h| {
            (
                h,
                if r.chance(80) {
                    usual
                } else {
                    *r.pick(&Release::ALL)
                },
            )
        })
        .collect()
}

/// Replacements and protocol faults, with their times.
pub fn faults(options: &RunOptions) -> Vec<(u64, Fault)> {
    let span = options.duration_ms * 1000;
    let mut faults = Vec::new();

    let first = first(options);
    if !first.is_empty() {
        let r = &mut Rng::named(options.seed, "replacements");
        let mut at = span / 10;
        for (server, release) in first {
            at += r.below(span / 4);
            if r.chance(50) && at < span {
                faults.push((at, Fault::Replaced { server, by: None }));
                let back = at + r.between(1_000_000, span / 2);
                if r.chance(30) && back < span {
                    faults.push((
                        back,
                        Fault::Replaced {
                            server,
                            by: Some(release),
                        },
                    ));
                }
            }
        }
    }

    if Others::of(options).faulty_peers && options.faults > 0 {
        let r = &mut Rng::named(options.seed, "liars");
        for _ in 0..r.between(2, 16) {
            faults.push((
                r.between(span / 20, span * 19 / 20),
                Fault::Protocol(ProtocolFault::draw(r, options)),
            ));
        }
    }

    faults
}
