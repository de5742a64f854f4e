//! The names of crash points, and the text of trace lines.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_replica::{Control, Event};
use oxkeeper_types::ErrorCode;
use oxkeeper_types::persist::Persist;

pub const NO_NODE: i32 = ErrorCode::NoNode.number();

type Pair = (&'static str, &'static str);

/// Defines the crash points before and after each output, and the list of all.
macro_rules! points {
    ($($constant:ident = $what:literal;)*) => {
        $(const $constant: Pair = (concat!("before ", $what), concat!("after ", $what));)*
        /// All crash points.
        pub const ALL: &[&str] = &[
            $($constant.0, $constant.1,)*
            "before the disk works", "after the disk has worked", "before an image is installed",
            "after an image was installed", "before an apply", "after an apply",
            "before a delivery",
        ];
    };
}

points! {
    APPEND = "an append";
    ROLL = "a log is rolled";
    TRUNCATE = "a log is truncated";
    INSTALL = "an image is asked for";
    ACCEPTED_EPOCH = "acceptedEpoch";
    CURRENT_EPOCH = "currentEpoch";
    REPAIRED = "a repair completes";
    ESTABLISHED = "a session is established";
    CLOSE = "a client is closed";
    SERVE = "serving changes";
    SNAPSHOT = "a snapshot begins";
    NOTIFY = "a notification";
    DIAL = "the leader is dialled";
    CLOSE_LINK = "a link is closed";
    IMAGE = "an image is sent";
    HISTORY = "history is read";
    ROLE = "the role changes";
    REQUEST = "REQUEST";
    PROPOSAL = "PROPOSAL";
    ACK = "ACK";
    COMMIT = "COMMIT";
    PING = "PING";
    REVALIDATE = "REVALIDATE";
    SYNC = "SYNC";
    INFORM = "INFORM";
    NEWLEADER = "NEWLEADER";
    FOLLOWERINFO = "FOLLOWERINFO";
    UPTODATE = "UPTODATE";
    DIFF = "DIFF";
    TRUNC = "TRUNC";
    SNAP = "SNAP";
    LEADERINFO = "LEADERINFO";
    ACKEPOCH = "ACKEPOCH";
    ACTIVATE = "a configuration is activated";
}

/// After these, a server's files are temporarily inconsistent.
pub const REPLACING: [&str; 2] = [TRUNCATE.1, INSTALL.1];

/// The most sends and disk operations between this point and the crash.
pub fn fuse_max(point: &str) -> u64 {
    if REPLACING.contains(&point) { 25 } else { 3 }
}

pub fn of_persist(request: &Persist) -> Pair {
    match request {
        Persist::Append { .. } => APPEND,
        Persist::RollLog => ROLL,
        Persist::TruncateLog { .. } => TRUNCATE,
        Persist::InstallSnapshot { .. } => INSTALL,
        Persist::AcceptedEpoch(_) => ACCEPTED_EPOCH,
        Persist::CurrentEpoch(_) => CURRENT_EPOCH,
        Persist::Healed => REPAIRED,
    }
}

pub fn of_control(control: &Control) -> Pair {
    match control {
        Control::Established { .. } => ESTABLISHED,
        Control::Close { .. } => CLOSE,
        Control::Serve { .. } => SERVE,
        Control::Snapshot { .. } => SNAPSHOT,
    }
}

pub fn of_peer(output: &PeerOutput) -> Pair {
    match output {
        PeerOutput::Notify { .. } | PeerOutput::Ask { .. } => NOTIFY,
        PeerOutput::DialLeader { .. } => DIAL,
        PeerOutput::Send { packet, .. } => of_packet(packet),
        PeerOutput::CloseLink { .. } => CLOSE_LINK,
        PeerOutput::SendImage { .. } => IMAGE,
        PeerOutput::ReadHistory { .. } => HISTORY,
        PeerOutput::Role { .. } | PeerOutput::Tell(_) => ROLE,
    }
}

fn of_packet(packet: &Packet) -> Pair {
    match packet {
        Packet::Request { .. } => REQUEST,
        Packet::Proposal { .. } => PROPOSAL,
        Packet::Ack { .. } => ACK,
        Packet::Commit { .. } => COMMIT,
        Packet::Ping { .. } => PING,
        Packet::Revalidate(_) => REVALIDATE,
        Packet::Sync { .. } => SYNC,
        Packet::Inform { .. } => INFORM,
        Packet::NewLeader { .. } => NEWLEADER,
        Packet::FollowerInfo { .. } | Packet::ObserverInfo { .. } => FOLLOWERINFO,
        Packet::UpToDate { .. } => UPTODATE,
        Packet::Diff { .. } => DIFF,
        Packet::Trunc { .. } => TRUNC,
        Packet::Snap { .. } => SNAP,
        Packet::LeaderInfo { .. } => LEADERINFO,
        Packet::AckEpoch(_) => ACKEPOCH,
        Packet::CommitAndActivate { .. } | Packet::InformAndActivate { .. } => ACTIVATE,
    }
}

pub fn persist_text(request: &Persist) -> String {
    match request {
        Persist::Append { zxid, txn } => format!("append {zxid}, {} bytes", txn.len()),
        other => format!("{other:?}"),
    }
}

pub fn packet_text(packet: &Packet) -> String {
    match packet {
        Packet::Proposal { zxid, .. } => format!("PROPOSAL {zxid}"),
        Packet::Inform { zxid, .. } => format!("INFORM {zxid}"),
        Packet::NewLeader { epoch, .. } => format!("NEWLEADER {}", epoch.0),
        Packet::Request { request, .. } => {
            format!("REQUEST op {} session {}", request.op, request.session)
        }
        other => format!("{other:?}"),
    }
}

pub fn peer_text(output: &PeerOutput) -> String {
    match output {
        PeerOutput::Notify { to, notification } => format!("notify {} {notification:?}", to.0),
        PeerOutput::Ask { to, notification } => {
            format!("ask {} in round {}", to.0, notification.round)
        }
        PeerOutput::Send { link, packet } => format!("link {} {}", link.0, packet_text(packet)),
        other => format!("{other:?}"),
    }
}

pub fn input_text(input: &Event) -> String {
    use oxkeeper_zab::Event as Zab;
    match input {
        Event::Peer(Zab::Packet { link, packet }) => {
            format!("link {} {}", link.0, packet_text(packet))
        }
        Event::Peer(Zab::HistoryRead { link, after, txns }) => {
            format!(
                "history for link {} after {after}: {:?}",
                link.0,
                txns.as_ref().map(Vec::len)
            )
        }
        Event::Peer(other) => format!("{other:?}"),
        Event::Submit(request) => {
            format!(
                "{} session {} xid {}",
                request.op.name(),
                request.session,
                request.xid.0
            )
        }
        Event::Connect { conn, request } => {
            format!("connect {} session {}", conn.0, request.session)
        }
        Event::StateReplaced { tree } => {
            format!("state replaced, now at {}", tree.last_processed())
        }
        other => format!("{other:?}"),
    }
}
