//! This server's clients: their connections, session ownership, and held and forwarded requests.
//!
//! [`Clients`] does not know consensus. Its owner reports role changes, names the link to the
//! leader, and proposes the writes that it returns. When the leader goes away,
//! [`Clients::disconnect_all`] closes every connection, as ZooKeeper does, unless
//! [`Clients::suspend`] has kept them open.
//!
//! During a suspension, and while a leader transfer has paused writes, clients' inputs queue up and
//! no session expires. Afterwards the owner replays [`Clients::take_released`] in order.

mod closed;
mod forwarded;
mod handshake;
mod held;
mod leased;
mod liveness;
mod local;
mod reads;
mod relay;
mod requests;
mod resumption;
mod sessions;
mod suspension;
#[cfg(test)]
mod tests;

pub(crate) use forwarded::Handshake;
pub(crate) use handshake::ConnectAction;
pub(crate) use reads::ReadStep;
pub(crate) use relay::MOVED;
pub(crate) use suspension::Deferred;

use crate::auth::SessionPasswords;
use crate::auth::password::SessionIds;
use crate::interface::input::{Event, Now, Submitted};
use crate::interface::lease_io::ServerLease;
use crate::interface::options::Options;
use crate::interface::output::{CloseReason, Control, Mode, Outputs};
use crate::interface::step::Step;
use crate::observability::report::Counters;
use crate::pipeline::flight::{ClientSync, Origin};
use crate::session::connect::timeout_ms;
use crate::session::long_leases::LongLeases;
use bytes::Bytes;
use forwarded::Forwarded;
use held::Held;
use local::LocalRequests;
use oxkeeper_tree::Tree;
use oxkeeper_types::{ConnId, ErrorCode, Millis, OpCode, SessionId};
use oxkeeper_zab::{LinkId, RoleChange};
use reads::WaitingReads;
use relay::Relay;
use resumption::Resumptions;
use sessions::Sessions;
use std::collections::{BTreeMap, VecDeque};
use suspension::Suspension;

/// A sync of "/".
const SYNC_BODY: Bytes = Bytes::from_static(b"\0\0\0\x01/");

/// A learner's link to its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Upstream {
    pub link: LinkId,
    /// This server is an observer master, so its observers share the link.
    pub is_shared: bool,
    /// The leader may still commit writes that this server forwarded on an earlier link, and may
    /// respond to a revalidation before it has.
    pub may_have_forgotten_writes: bool,
}

/// A write that the server issues itself.
#[derive(Debug)]
pub(crate) struct OwnWrite {
    pub origin: Origin,
    pub session: SessionId,
    pub op: OpCode,
    pub body: Bytes,
}

impl OwnWrite {
    pub(crate) fn new(session: SessionId, op: OpCode, body: Bytes) -> OwnWrite {
        OwnWrite {
            origin: Origin::Elsewhere,
            session,
            op,
            body,
        }
    }

    fn create_session(session: SessionId, timeout: Millis) -> OwnWrite {
        OwnWrite::new(
            session,
            OpCode::CreateSession,
            Bytes::copy_from_slice(&timeout_ms(timeout).to_be_bytes()),
        )
    }
}

/// A client's request that the primary must put in order.
#[derive(Debug)]
pub(crate) enum Accepted {
    Write {
        request: Submitted,
        origin: Origin,
        session_check: Result<(), ErrorCode>,
    },
    Sync(ClientSync),
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Role {
    /// Standalone or an established leader: prepares transactions and expires global sessions.
    Primary,
    Learner,
    Electing,
}

#[derive(Debug)]
pub(crate) struct Clients {
    role: Role,
    /// The mode that the role allows.
    role_mode: Mode,
    /// Differs from `role_mode` during a suspension and in read-only mode.
    mode: Mode,
    /// `keepConnectionsOnLeaderLoss`: outstanding requests are retained, and a leader logs session
    /// moves.
    keeps_connections: bool,
    suspension: Option<Suspension>,
    /// See [`crate::Event::WritesRoom`].
    pub writes_room: u64,
    sessions: Sessions,
    ids: SessionIds,
    passwords: SessionPasswords,
    /// `localSessionsUpgradingEnabled`
    upgrades_local: bool,
    local: LocalRequests,
    forwarded: Forwarded,
    pub reads: WaitingReads,
    relay: Relay,
    resumptions: Resumptions,
    lease: ServerLease,
    has_long_lease: bool,
    /// On a learner: the sessions that were active since the last PING response, with their
    /// timeouts.
    touched: BTreeMap<SessionId, Millis>,
    /// A leader transfer holds writes, syncs and handshakes.
    is_paused: bool,
    held: Held,
    is_audited: bool,
    /// Only the session counters are used.
    counters: Counters,
}

impl Clients {
    pub(crate) fn new(
        options: &Options,
        passwords: SessionPasswords,
        is_standalone: bool,
        tree: &Tree,
        now: Now,
    ) -> Clients {
        let (role, mode) = if is_standalone {
            (Role::Primary, Mode::Standalone)
        } else {
            (Role::Electing, Mode::Looking)
        };
        let mut sessions = Sessions::new(options.tick);
        if is_standalone {
            sessions.restart(tree.sessions().iter(), now.monotonic);
        }

        Clients {
            role,
            role_mode: mode,
            mode,
            keeps_connections: false,
            suspension: None,
            writes_room: u64::MAX,
            sessions,
            ids: SessionIds::new(
                now.wall,
                options.seed,
                options.server,
                options.owner_rules,
                tree.sessions().iter(),
            ),
            passwords,
            upgrades_local: false,
            local: LocalRequests::default(),
            forwarded: Forwarded::default(),
            reads: WaitingReads::default(),
            relay: Relay::default(),
            resumptions: Resumptions::default(),
            lease: ServerLease::UNLIMITED,
            has_long_lease: true,
            touched: BTreeMap::new(),
            is_paused: false,
            held: Held::default(),
            is_audited: options.audit,
            counters: Counters::default(),
        }
    }

    /// As in ZooKeeper, this has no effect on a standalone server.
    pub(crate) fn enable_local_sessions(&mut self, upgrading: bool) {
        if self.mode != Mode::Standalone {
            self.sessions.enable_local();
            self.upgrades_local = upgrading;
        }
    }

    pub(crate) fn keep_connections(&mut self) {
        self.keeps_connections = self.mode != Mode::Standalone;
    }

    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    pub(crate) fn counters(&self) -> Counters {
        self.counters
    }

    /// Ensures that this server never issues an ID that is in use.
    pub(crate) fn note_session_id(&mut self, session: SessionId) {
        self.ids.pass(session);
    }

    // Roles

    /// Follows a change of role. Losing the leader closes all connections, unless they have been
    /// suspended first. A new primary gives every session a full timeout.
    pub(crate) fn on_role(&mut self, cx: &mut Step, role: RoleChange) {
        let has_lost_leader_without_hold = role == RoleChange::Looking && !self.is_suspended();
        if self.mode == Mode::ReadOnly || has_lost_leader_without_hold {
            self.disconnect_all(cx.out);
        }

        self.role = match role {
            RoleChange::Looking | RoleChange::Preparing { .. } => Role::Electing,
            RoleChange::Leading { .. } => Role::Primary,
            RoleChange::Following { .. } | RoleChange::Observing { .. } => Role::Learner,
        };
        self.role_mode = match role {
            RoleChange::Leading { .. } => Mode::Leader,
            RoleChange::Following { serving: true, .. } => Mode::Follower,
            RoleChange::Observing { serving: true, .. } => Mode::Observer,
            _ => Mode::Looking,
        };

        if role == RoleChange::Looking {
            // All of this concerns the links of the role that has ended.
            self.relay = Relay::default();
            self.sessions.long_leases = LongLeases::default();
            self.has_long_lease = true;
            self.sessions.holders = None;
            self.held.take_learner_packets();
        } else if self.is_primary() {
            self.sessions
                .restart(cx.tree.sessions().iter(), cx.now.monotonic);
        }

        self.serve_role(cx.out);
    }

    /// Starts serving if the role allows it and no suspension is in progress.
    pub(crate) fn serve_role(&mut self, out: &mut Outputs) {
        if self.role_mode != Mode::Looking && !self.is_suspended() {
            self.serve(self.role_mode, out);
        }
    }

    pub(crate) fn serve(&mut self, mode: Mode, out: &mut Outputs) {
        self.mode = mode;
        out.controls.push(Control::Serve { mode });
    }

    /// Stops serving: closes all connections and forgets their requests.
    pub(crate) fn disconnect_all(&mut self, out: &mut Outputs) {
        let was_suspended = self.suspension.take().is_some();
        if !was_suspended && self.mode == Mode::Looking {
            return;
        }

        let mut conns = self.sessions.clear();
        conns.extend(
            std::mem::take(&mut self.forwarded)
                .revalidations()
                .map(|(_, handshake)| handshake.conn),
        );
        for input in self.held.take() {
            match input {
                Event::Connect { conn, .. } => conns.push(conn),
                // A learner's request does not depend on this server's connections.
                Event::Peer(_) => self.held.push(input),
                _ => {}
            }
        }

        conns.sort_unstable();
        conns.dedup();
        for conn in conns {
            out.close(conn, CloseReason::NotServing);
        }

        self.touched.clear();
        self.local = LocalRequests::default();
        self.resumptions = Resumptions::default();
        self.serve(Mode::Looking, out);
    }

    // Holding

    /// Holds clients' inputs while reads continue.
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.is_paused || self.is_suspended()
    }

    pub(crate) fn held(&self) -> &Held {
        &self.held
    }

    /// Returns the input unless it is a client's and has to wait. Nothing overtakes inputs that are
    /// still to be replayed.
    pub(crate) fn admit(&mut self, now: Now, input: Event) -> Option<Event> {
        // A request keeps its session alive even while it is held.
        if let Event::Submit(request) = &input {
            self.touch(request.session, now);
        }

        let is_client = matches!(
            input,
            Event::Submit(_) | Event::Connect { .. } | Event::Disconnected { .. }
        );
        let must_wait = is_client && (self.is_holding() || !self.held.is_empty());
        if !must_wait {
            return Some(input);
        }

        match &input {
            Event::Connect { conn, request } => {
                self.limit_wait(*conn, Millis(request.timeout_ms.into()), now)
            }
            Event::Disconnected { conn } => {
                self.held.cancel_handshake(*conn);
                self.cancel_wait(*conn);
            }
            _ => {}
        }
        self.hold(input);
        None
    }

    pub(crate) fn hold(&mut self, input: Event) {
        self.held.push(input);
    }

    /// The inputs to replay, oldest first. Empty while the hold lasts.
    pub(crate) fn take_released(&mut self) -> VecDeque<Event> {
        if self.is_holding() {
            VecDeque::new()
        } else {
            self.held.take()
        }
    }

    pub(crate) fn take_held_learner_packets(&mut self) -> VecDeque<Event> {
        self.held.take_learner_packets()
    }

    /// Whether a request that is not held still waits for the leader.
    pub(crate) fn awaits_leader(&self) -> bool {
        !self.forwarded.is_empty() || self.local.has_waiting() || self.is_suspended()
    }

    pub(crate) fn on_disconnected(&mut self, conn: ConnId) {
        self.sessions.disconnected(conn);
        if let Some(close) = self.local.forget(conn) {
            self.sessions.remove_local(close.session);
        }
        self.forwarded.disconnected(conn);
        self.resumptions.responded.remove(&conn);
    }
}

fn is_replicated(tree: &Tree, session: SessionId) -> bool {
    tree.sessions().contains(session)
}
