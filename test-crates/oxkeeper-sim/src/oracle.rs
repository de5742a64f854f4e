//! A correct failure detector for two voters with `oraclePath`, following the rules in
//! `docs/guide/members.md`.
//!
//! It never authorises both voters. After it has authorised one, the other qualifies again only
//! once a write that was proposed after the revocation has committed. Within these rules it is
//! arbitrary: it also suspects healthy voters, revokes a grant that is in use, and denies through
//! missing, unreadable and malformed files.

mod driver;

use crate::swarm::RunOptions;
use crate::variants::{Members, Others};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, Zxid};
use std::io::ErrorKind;

/// The content of an oracle file, or the error of reading it.
pub(crate) type OracleFile = Result<&'static str, ErrorKind>;

const GRANTS: [OracleFile; 3] = [Ok("1"), Ok("1\n"), Ok("10")];

const DENIALS: [OracleFile; 8] = [
    Ok("0"),
    Ok("01\n"),
    Ok(""),
    Ok(" 1"),
    Ok("\u{feff}1"),
    Ok("true"),
    Err(ErrorKind::NotFound),
    Err(ErrorKind::PermissionDenied),
];

/// Whether this run sets `oraclePath`. The built-in mutants keep the runs that find them.
pub fn is_enabled(options: &RunOptions) -> bool {
    let is_plain_pair =
        options.voters == 2 && options.members == Members::Same && !Others::of(options).members;
    is_plain_pair && options.mutant.is_none() && Rng::named(options.seed, "has oracle").chance(70)
}

/// Whether one voter stays down after the faults, so that the other must serve alone. With
/// `leaderServes=no` it cannot.
pub(crate) fn leaves_one_dead(options: &RunOptions) -> bool {
    is_enabled(options)
        && options.knobs.leader_serves
        && Rng::named(options.seed, "oracle survivor").chance(40)
}

/// What the oracle has allowed one voter to do alone. Meanwhile the other voter may have missed
/// writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub voter: usize,
    /// Set at the revocation: the last zxid proposed and the voter's accepted epoch. A read of the
    /// file that came just before may still let these through, but nothing later.
    pub revoked_at: Option<(Zxid, Epoch)>,
}

pub(crate) struct Detector {
    random: Rng,
    next_check: u64,
}

impl Detector {
    pub(crate) fn new(options: &RunOptions) -> Option<Detector> {
        is_enabled(options).then(|| Detector {
            random: Rng::named(options.seed, "oracle"),
            next_check: 0,
        })
    }
}
