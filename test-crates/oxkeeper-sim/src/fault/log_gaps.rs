//! Log gaps on every voter: all servers lose power, and each voter's log then lacks a different
//! transaction. No server may vote until it has fetched its missing transaction from a peer.

use super::corruption;
use crate::trace::Actor;
use crate::world::{Crash, World};
use oxkeeper_storage::fault_disk::{FaultDisk, Loss};
use oxkeeper_storage::log::reader::{LogFileReader, Next, Opened, Stop};
use oxkeeper_storage::names::list_logs;
use oxkeeper_storage::recovery::degraded;
use oxkeeper_types::Zxid;
use oxkeeper_types::internal::Rng;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The interval between checks for degraded servers.
const REPAIR_POLL_US: u64 = 200_000;

/// The distance between two voters' lost transactions. Repair needs the neighbours of each.
const APART: usize = 3;

impl World {
    /// Runs after the faults have ended. Returns whether every client was served again, or true if
    /// the run has no gaps.
    pub(crate) fn recover_from_log_gaps(&mut self) -> bool {
        let r = &mut Rng::named(self.options.seed, "holes");
        if !corruption::is_possible(&self.options) || !r.chance(40) {
            return true;
        }

        // Servers that are already degraded must be repaired first.
        let any_degraded = |world: &World| {
            world
                .hosts
                .iter()
                .any(|host| degraded::is_degraded(&host.disk, &host.dirs))
        };
        let limit = self.now + self.options.recovery_ms_max() * 1000;
        while any_degraded(self) && self.now < limit {
            if !self.run_until(self.now + REPAIR_POLL_US) {
                return false;
            }
        }

        for h in 0..self.hosts.len() {
            self.crash(h, Crash::Power(Loss::Everything));
            // Also on servers that were already down.
            self.hosts[h].disk.crash(Loss::Everything);
        }

        let logs: Vec<_> = (0..self.options.voters)
            .map(|h| record_offsets(&self.hosts[h].disk, &self.hosts[h].dirs.logs))
            .collect();
        let everywhere: Vec<Zxid> = logs[0]
            .keys()
            .copied()
            .filter(|zxid| logs.iter().all(|log| log.contains_key(zxid)))
            .collect();
        let first = everywhere
            .len()
            .checked_sub(APART * (logs.len() + 1))
            .filter(|_| r.chance(90));

        for (h, log) in logs.iter().enumerate() {
            let Some(zxid) = first.map(|first| everywhere[first + APART * h]) else {
                continue;
            };
            let (path, offset) = &log[&zxid];
            if corrupt_record(&self.hosts[h].disk, path, *offset) {
                self.hosts[h].mark_corrupt();
                self.check.counts.damages += 1;
                self.trace.note(self.now, Actor::Server(h), "rot", &[], || {
                    format!("{zxid} is lost")
                });
            }
        }

        for h in 0..self.hosts.len() {
            self.restart_after(h, r.between(1_000, 2_000_000));
        }
        self.clients
            .iter_mut()
            .for_each(|client| client.served = false);
        self.schedule_pipes();
        self.wait_until_served()
    }
}

/// The file and offset of each logged transaction.
fn record_offsets(disk: &FaultDisk, dir: &Path) -> BTreeMap<Zxid, (PathBuf, u64)> {
    let mut record_offsets = BTreeMap::new();
    for log in list_logs(disk, dir).unwrap_or_default() {
        let Ok(Opened::Log(mut reader)) = LogFileReader::open(disk, &log.path) else {
            continue;
        };
        while let Ok(Next::Record(record)) = reader.read_next() {
            record_offsets.insert(record.zxid, (log.path.clone(), record.offset));
        }
    }
    record_offsets
}

/// Flips a bit in a record. If the result looks like a torn write, restores it and returns false.
fn corrupt_record(disk: &FaultDisk, path: &Path, offset: u64) -> bool {
    /// After the checksum, the length and the session.
    const BODY_OFFSET: usize = 22;
    let flip = || disk.damage(path, |bytes| bytes[offset as usize + BODY_OFFSET] ^= 1);
    flip();

    let Ok(Opened::Log(mut reader)) = LogFileReader::open(disk, path) else {
        return true;
    };
    let is_seen = loop {
        match reader.read_next() {
            Ok(Next::Record(_)) => {}
            Ok(Next::Stop(Stop::Bad { .. })) => break true,
            _ => break false,
        }
    };

    if !is_seen {
        flip();
    }
    is_seen
}
