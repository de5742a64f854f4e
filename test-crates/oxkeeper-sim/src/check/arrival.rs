//! ArrivedRead: a read reflects every commit that reached or left its server before the request's
//! bytes arrived, even if the server had not processed that commit yet.
//!
//! This is about freshness, which ZooKeeper provides in practice and does not promise. It ranks
//! below the memory limit: a learner whose disk is behind by its whole backlog leaves the leader's
//! packets in the socket, and serves what it has, as it does behind a slow link. Such a read passes
//! only if the checker's own count of the unsynced bytes reaches that backlog, and if its data is
//! no older than `syncLimit` and two ticks, by when the learner has sent its clients away. A pause
//! for a snapshot excuses nothing, because reads still drain the socket then.
//!
//! A ping counts as a read, unless it overtakes waiting requests and carries the zxid 0. That response
//! shows no state, and must not, because its client would skip the events up to a later zxid.

use super::Checks;
use crate::host::Host;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::Zxid;
use oxkeeper_types::limits::DISK_BYTES_MAX;

/// The part of its memory limit that a server may hold for its disk.
const BACKLOG_DIVISOR: u64 = 64;

/// A server's state when a request's bytes arrived.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub commit: Zxid,
    pub synced: Zxid,
}

fn commits(packet: &Packet) -> Option<Zxid> {
    match packet {
        Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. } => Some(*zxid),
        Packet::Inform { zxid, .. } | Packet::InformAndActivate { zxid, .. } => Some(*zxid),
        _ => None,
    }
}

impl Checks {
    pub fn arrived(&self, server: usize) -> Zxid {
        self.arrived[server]
    }

    /// A packet has reached this server's socket, or has left it.
    pub fn on_commit_notice(&mut self, server: usize, packet: &Packet) {
        let arrived = &mut self.arrived[server];
        *arrived = commits(packet).map_or(*arrived, |zxid| zxid.max(*arrived));
    }

    /// The server is looking for a leader. Earlier COMMITs may not be final: during
    /// synchronisation, a leader that is not yet established sends one for its whole history.
    pub fn on_role_over(&mut self, server: usize) {
        self.arrived[server] = Zxid::ZERO;
    }

    /// A read response is sent at `zxid`.
    pub(crate) fn on_read_response(&mut self, h: usize, host: &Host, arrival: Arrival, zxid: Zxid) {
        let arrived = arrival.commit;
        let is_excused = || self.is_recent(zxid) && self.is_disk_behind(host, arrival.synced);
        if zxid < arrived && !is_excused() {
            let text = format!(
                "server {} responds to a read at {zxid}; the COMMIT of {arrived} arrived before \
                 the request",
                h + 1
            );
            self.fail("ArrivedRead", text);
        }

        self.counts.reads_arrived += u64::from(arrived > Zxid::ZERO);
    }

    /// Whether the transaction after `zxid` was proposed within `syncLimit` and two ticks.
    fn is_recent(&self, zxid: Zxid) -> bool {
        let age_us_max = (self.tick.0 * (self.sync_limit + 2) * 1000) as u64;
        let mut later = self.broadcast.range(Zxid(zxid.0 + 1)..);
        later
            .next()
            .is_some_and(|(_, missed)| self.now - missed.at <= age_us_max)
    }

    /// Whether a learner has given its disk a whole backlog since `synced`.
    fn is_disk_behind(&self, host: &Host, synced: Zxid) -> bool {
        let Some(running) = &host.running else {
            return false;
        };
        let backlog_max = host
            .memory_limit
            .map_or(DISK_BYTES_MAX, |limit| (limit / BACKLOG_DIVISOR) as usize);

        let unsynced = running.shadow.zxids.iter().filter(|zxid| **zxid > synced);
        let bytes: usize = unsynced
            .filter_map(|zxid| self.broadcast.get(zxid))
            .map(|broadcast| broadcast.txn.len())
            .sum();
        matches!(running.mode, Mode::Follower | Mode::Observer) && bytes >= backlog_max
    }
}
