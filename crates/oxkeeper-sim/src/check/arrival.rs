//! ArrivedRead: a read reflects every commit that reached or left its server before the request's
//! bytes arrived, even if the server had not processed that commit yet.

use super::Checks;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::Zxid;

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

    /// A read response is sent. `arrived` is the latest commit at the time when the request
    /// arrived.
    pub fn on_read_response(&mut self, server: usize, arrived: Zxid, zxid: Zxid) {
        if zxid < arrived {
            let text = format!(
                "server {} responds to a read at {zxid}; the COMMIT of {arrived} arrived before \
                 the request",
                server + 1
            );
            self.fail("ArrivedRead", text);
        }

        self.counts.reads_arrived += u64::from(arrived > Zxid::ZERO);
    }
}
