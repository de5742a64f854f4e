//! A simulated client and its requests in flight.

use crate::check::{ClientWatches, Contact};
use crate::clock::Clock;
use crate::keeper::KeeperRequest;
use crate::network::ConnKey;
use crate::swarm::RunOptions;
use crate::variants::Locks;
use crate::workload::contender::state::Contender;
use crate::workload::depth::Depth;
use crate::workload::requests::Operation;
use oxkeeper_client::core::session::{Session, SessionOptions};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{SessionId, Zxid};
use std::collections::{BTreeMap, VecDeque};

/// The usual and the worst drift of a client's clock in runs with clock faults.
const DRIFT_PPM: u64 = 10_000;

const DRIFT_PPM_MAX: u64 = 100_000;

/// The share of the clients that block while sending.
const BLOCKING_PERCENT: u64 = 20;

/// Java splits `setWatches` at 128 KiB. These sizes leave room for one path, a few, or all.
const SET_WATCHES_BYTES: [usize; 4] = [40, 60, 90, 128 << 10];

/// A request in flight.
#[derive(Clone, Debug)]
pub struct Pending {
    pub operation: Operation,
    /// The latest zxid that any client had written or read when this request began.
    pub acked_before: Zxid,
    /// The zxid that an earlier sync guarantees to this session's reads.
    pub synced_before: Zxid,
    /// Simulated microseconds.
    pub submitted_at: u64,
}

pub struct Client {
    pub generation: u64,
    pub session: Session,
    pub conn: Option<(ConnKey, usize)>,
    pub watches: ClientWatches,
    /// Set while it stays away.
    pub away: bool,
    /// It is connected to a read-only server.
    pub(crate) is_read_only: bool,
    /// It submits no regular requests before this time, in simulated microseconds.
    pub(crate) silent_until: u64,
    /// It submits no more requests.
    pub retired: bool,
    /// A write was acknowledged after the faults ended.
    pub served: bool,
    /// Set in runs with a lock.
    pub contender: Option<Contender>,
    pub(crate) clock: Clock,
    pub(crate) contact: Contact,
    /// It reconnects at once when this connection ends.
    pub(crate) hasty: bool,
    /// Sessions that ended, or were left to expire, and must be gone in the end.
    pub abandoned: Vec<SessionId>,
    /// Set if it blocks while sending.
    pub(crate) blocking: Option<BlockingSocket>,
    /// It writes the results of this many further gets back to their nodes.
    pub(crate) write_backs: usize,
    set_watches_bytes: usize,
    pub(super) random: Rng,
    pub(super) depth: Depth,
    pub(super) pending: BTreeMap<u64, Pending>,
    /// The details of the pending requests that use Keeper's extensions.
    pub(super) keeper_requests: BTreeMap<u64, KeeperRequest>,
    pub(super) next_ticket: u64,
    pub(super) next_server: usize,
    /// The latest zxid in a response to this session.
    pub(super) seen: Zxid,
    pub(super) synced: Zxid,
    session_options: SessionOptions,
    /// Sequential nodes to delete later.
    pub(super) made: Vec<String>,
}

fn clock(index: usize, options: &RunOptions) -> Clock {
    let r = &mut Rng::named(options.seed ^ (index as u64 + 1) << 40, "client clock");
    let mut clock = Clock::new(r, false);
    if options.clock_faults {
        let off = if r.chance(10) {
            DRIFT_PPM_MAX
        } else {
            DRIFT_PPM
        };
        clock.set_rate(0, (1_000_000 - off + r.below(2 * off + 1)) as i64);
    }
    clock
}

impl Client {
    pub(super) fn timeout_us(&self) -> u64 {
        self.session.timeout_ms() as u64 * 1000
    }

    pub fn new(index: usize, options: &RunOptions) -> Client {
        let mut random = Rng::named(options.seed ^ (index as u64 + 1) << 40, "client");
        let timeout_ms = options.session_timeout_ms as i32;

        // Lock contenders need a leader.
        let may_read_only =
            options.knobs.read_only && options.locks == Locks::None && index.is_multiple_of(2);
        let session_options = SessionOptions {
            timeout_ms,
            read_only: may_read_only,
            ..SessionOptions::default()
        };

        let library = &mut Rng::named(options.seed ^ (index as u64 + 1) << 40, "client library");
        let set_watches_bytes = *library.pick(&SET_WATCHES_BYTES);
        let blocking = library
            .chance(BLOCKING_PERCENT)
            .then(BlockingSocket::default);
        let session =
            Session::new(session_options.clone()).with_set_watches_bytes_max(set_watches_bytes);

        let next_server = random.index(options.servers());
        let contender = (options.locks != Locks::None).then(|| Contender::new(index, options));
        Client {
            generation: 0,
            session,
            conn: None,
            watches: ClientWatches::default(),
            away: false,
            is_read_only: false,
            silent_until: 0,
            retired: false,
            served: false,
            contender,
            clock: clock(index, options),
            contact: Contact::default(),
            hasty: false,
            abandoned: Vec::new(),
            blocking,
            write_backs: 0,
            set_watches_bytes,
            random,
            depth: Depth::new(index, options),
            pending: BTreeMap::new(),
            keeper_requests: BTreeMap::new(),
            next_ticket: 0,
            next_server,
            seen: Zxid::ZERO,
            synced: Zxid::ZERO,
            session_options,
            made: Vec::new(),
        }
    }

    /// Starts a new session.
    pub(super) fn renew(&mut self) {
        self.session = Session::new(self.session_options.clone())
            .with_set_watches_bytes_max(self.set_watches_bytes);
        self.watches = ClientWatches::default();
        self.pending.clear();
        self.contender
            .iter_mut()
            .for_each(Contender::session_is_over);
        self.seen = Zxid::ZERO;
        self.synced = Zxid::ZERO;
    }

    /// Chooses the server for the next connection.
    pub(crate) fn next_is(&mut self, server: usize, servers: usize) {
        self.next_server = (server + servers - 1) % servers;
    }

    /// Whether it has had a write acknowledged, and held the lock, since the faults ended.
    pub fn is_served(&self) -> bool {
        self.served
            && self
                .contender
                .as_ref()
                .is_none_or(|contender| contender.had_turn)
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.pending.len()
    }

    /// Whether a request from this time or earlier has no response.
    pub(crate) fn has_waited_since(&self, at: u64) -> bool {
        self.pending
            .values()
            .any(|pending| pending.submitted_at <= at)
    }
}

/// One connection of such a client.
#[derive(Default)]
pub(crate) struct BlockingSocket {
    pub(crate) unsent: VecDeque<u8>,
    /// The bytes that remain of the request in hand.
    pub(crate) left: usize,
    sent: usize,
    /// What has arrived since it blocked.
    pub(crate) unread: Vec<Vec<u8>>,
    pub(crate) is_blocked: bool,
}

impl BlockingSocket {
    /// Takes as much as the window allows, given what the server has read. A client with unread
    /// input begins no further request.
    pub(crate) fn take(&mut self, read_by_server: usize) -> Vec<u8> {
        let room = WINDOW_BYTES - (self.sent - read_by_server);
        let mut bytes = Vec::new();

        while bytes.len() < room {
            if self.left == 0 {
                if self.unsent.is_empty() || !self.unread.is_empty() {
                    break;
                }
                let length = u32::from_be_bytes(std::array::from_fn(|n| self.unsent[n]));
                self.left = 4 + length as usize;
            }

            let count = self.left.min(room - bytes.len());
            bytes.extend(self.unsent.drain(..count));
            self.left -= count;
        }

        self.sent += bytes.len();
        bytes
    }
}

/// The bytes that the server may leave unread before a send blocks.
const WINDOW_BYTES: usize = 4096;
