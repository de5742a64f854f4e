//! Session IDs and passwords. Both use ZooKeeper's algorithms, so that a session can move between
//! the servers of a mixed ensemble (CW039-CW043).

use oxkeeper_proto::client::Password;
use oxkeeper_types::node::{CONTAINER_OWNER, OwnerRules};
use oxkeeper_types::{Millis, ServerId, SessionId};

/// `ZooKeeperServer.superSecret`. It is public, so these passwords detect confused sessions but do
/// not stop an attacker.
const SECRET: i64 = 0xb341_5c00;

/// java.util.Random: a linear congruential generator of 48 bits.
const MULTIPLIER: u64 = 0x5_deec_e66d;
const INCREMENT: u64 = 0xb;
const STATE_MASK: u64 = (1 << 48) - 1;

/// The largest server ID allowed with extended types, where 0xff marks the owner of a TTL node.
pub const EXTENDED_SERVER_ID_MAX: i64 = 0xfe;

/// The password of a session: 16 bytes of java.util.Random seeded with the session id.
pub fn session_password(session: SessionId) -> Password {
    let mut state = ((session.0 ^ SECRET) as u64 ^ MULTIPLIER) & STATE_MASK;
    let mut password = Password::default();
    for chunk in password.as_chunks_mut().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) & STATE_MASK;
        *chunk = ((state >> 16) as u32).to_le_bytes();
    }
    password
}

/// Checks the password of a reconnecting client. Session 0 has none.
pub fn is_session_password(session: SessionId, password: &[u8]) -> bool {
    session != SessionId::NONE && password == session_password(session)
}

/// Allocates this server's session IDs. They start from the wall clock, which may step back across
/// a restart, so they also skip past known sessions that an earlier run may have created.
#[derive(Clone, Copy, Debug)]
pub struct SessionIds {
    next: SessionId,
    /// Differs between runs of the server.
    salt: i64,
}

impl SessionIds {
    /// `known` lists the recovered sessions, whose IDs must not be issued again.
    pub fn new(
        wall: Millis,
        seed: u64,
        server: ServerId,
        rules: OwnerRules,
        known: impl Iterator<Item = (SessionId, Millis)>,
    ) -> SessionIds {
        let salt =
            ((wall.0 as u64 ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - SALT_BITS)) as i64;

        let mut ids = SessionIds {
            next: first_session_id(wall, server, rules),
            salt,
        };
        known.for_each(|(session, _)| ids.pass(session));
        ids
    }

    /// Allocates an unused ID.
    pub fn take(&mut self) -> SessionId {
        let session = self.next;
        self.next = next_session_id(session);
        session
    }

    /// Skips past an existing session of this server. An earlier run may also have issued the IDs
    /// just after it, to sessions that have ended but whose clients still know the password. The
    /// next ID therefore jumps ahead, by a different amount in each run.
    pub fn pass(&mut self, session: SessionId) {
        let server = |id: SessionId| id.0 >> SERVER_SHIFT;
        let next = skip_reserved((((session.0 >> SALT_BITS) + 1) << SALT_BITS) | self.salt);
        if server(session) == server(self.next)
            && server(next) == server(self.next)
            && session.0 >= self.next.0
        {
            self.next = next;
        }
    }
}

/// A jump lands on one of 2^32 IDs, which span about 65 seconds of an ID's timestamp.
const SALT_BITS: u32 = 32;

/// The server ID is the byte above these bits.
const SERVER_SHIFT: u32 = 56;

/// The first ID after start-up: the server ID, then the time
/// (`SessionTrackerImpl.initializeNextSessionId`). ZooKeeper uses the monotonic clock and can
/// repeat IDs after a reboot, so we use the wall clock.
pub(super) fn first_session_id(wall: Millis, server: ServerId, rules: OwnerRules) -> SessionId {
    assert!(
        !rules.extended_types || server.0 <= EXTENDED_SERVER_ID_MAX,
        "server id {} with extendedTypesEnabled: at most {EXTENDED_SERVER_ID_MAX}, since 255 \
         marks TTL nodes",
        server.0
    );
    // The low 40 bits of the time, between the server ID and a 16-bit counter.
    let time = (((wall.0 as u64) << 24) >> 8) as i64;
    skip_reserved(time | (server.0 << SERVER_SHIFT))
}

pub(super) fn next_session_id(session: SessionId) -> SessionId {
    skip_reserved(session.0.wrapping_add(1))
}

/// Skips 0, which means no session, and the owner value that marks containers.
fn skip_reserved(raw: i64) -> SessionId {
    SessionId(if raw == 0 || raw == CONTAINER_OWNER {
        raw + 1
    } else {
        raw
    })
}
