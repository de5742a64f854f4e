//! The socket side of a client connection: buffering, back-pressure and teardown. Its protocol
//! state is in `protocol`, and each submodule here has the steps for one kind of request.
//!
//! Each turn has three steps: drain the outbox, process the requests that may proceed, write once.
//! Its work is bounded, so a busy connection delays the thread's others only briefly. A request
//! that the [gate](super::gate) holds back stays in the [`Input`].

mod gaps;
mod keeper;
mod login;
mod memory;
mod pipelining;
mod query;
mod reads;
mod requests;
mod session;
mod stalls;
mod waits;
mod write_error;

use super::accept;
use super::accounting::Recorder;
use super::activity::Activity;
use super::end::End;
use super::flow::Flow;
use super::gap::Gap;
use super::input::Input;
use super::large_read::LargeRead;
use super::output::Output;
use super::port::ClientPort;
#[doc(hidden)]
pub use super::protocol::Phase;
use super::protocol::Protocol;
use super::restore::ClientZxid;
use super::restriction::WRITE_DENIED;
use super::sasl::Exchange;
use super::scratch::Buffers;
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::connection::order::InCore;
use crate::shared::connection::restriction::Restriction;
use crate::shared::memory::{Account, CONNECTION_BYTES, Reservation, TLS_CONNECTION_BYTES};
use crate::shared::server_state::NotServing;
use crate::shared::state::Drained;
use crate::util::lock::lock;
use oxkeeper_machine::net::{Protection, Registry, TcpStream};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_replica::{CloseReason, Event};
use oxkeeper_types::address::socket_text;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use oxkeeper_types::{ConnId, Millis, SessionId};
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;

/// The maximum number of reads that discard input when a connection closes.
const FINAL_READS_MAX: usize = 16;

/// The outcome of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// Waiting for an event.
    Open,
    /// More work is ready, but other connections go first.
    Again,
    /// The server is too loaded for the next request; retry later.
    Stalled,
    Closed,
}

pub struct Connection {
    link: Arc<ConnectionHandle>,
    protocol: Protocol,
    login: Login,
    input: Input,
    output: Output,
    flow: Flow,
    reads: Reads,
    activity: Activity,
    pub(super) turn: TurnState,
    /// The session is already in the thread's list of active sessions.
    pub touched: bool,
    /// What it counts against the memory budget while idle.
    charge: Reservation,
}

#[derive(Default)]
struct Login {
    /// Whether TLS detection and the handshake are complete, so that any client certificate is
    /// known.
    is_settled: bool,
    /// The core must be notified when this connection closes.
    known_to_core: bool,
    sasl: Exchange,
    identity_bytes: usize,
}

#[derive(Default)]
struct Reads {
    /// The round of the core that the next read waits for, because earlier commits are not applied
    /// yet.
    waits_for: Option<u64>,
    /// How many writes and syncs precede the next read.
    submitted_count: u64,
    /// Of the last read that was tried, so that one that waits for room is not built again.
    response_cost: usize,
    large_read: LargeRead,
    /// The first gap in the output, once its turn has come.
    gap: Option<Box<Gap>>,
    /// For the result of the incident query at the front of the input.
    query: Option<Arc<Mutex<Option<Vec<u8>>>>>,
    client_zxid: ClientZxid,
}

#[derive(Default)]
pub(super) struct TurnState {
    /// The work done in this turn, apart from its output.
    work: usize,
    /// Processing stopped early because the turn is over.
    is_interrupted: bool,
    /// It is in one of its thread's queues, and gets no turn before that.
    pub is_queued: bool,
    /// It is in its thread's list of stalled connections.
    pub is_listed_as_stalled: bool,
}

impl Connection {
    pub fn new(
        port: &ClientPort,
        thread: usize,
        id: ConnId,
        (socket, peer): (TcpStream, SocketAddr),
        registry: &Registry,
        token: usize,
    ) -> io::Result<Connection> {
        accept::set_options(&socket, &port.options)?;
        registry.register(&socket, token)?;

        let now = port.serving.clock.now();
        let is_settled = socket.protection() != Protection::Unsettled;
        let idle_bytes = if socket.protection() == Protection::None {
            CONNECTION_BYTES
        } else {
            TLS_CONNECTION_BYTES
        };
        let local_port = port
            .options
            .secure_client_address
            .and_then(|_| Some(socket.local_addr().ok()?.port()));
        let link = Arc::new(ConnectionHandle {
            local_port,
            ..ConnectionHandle::new(id, thread, peer, now.wall)
        });

        let output = Output::new(socket, port.core.memory.socket_unsent_max());
        *lock(&link.buffered.socket) = Arc::downgrade(&output.sender.socket);
        lock(&port.links).insert(id, link.clone());

        let mut charge = port.core.memory.ledger.open(Account::Connections);
        charge.resize(idle_bytes as usize);

        Ok(Connection {
            link,
            protocol: Protocol::new(peer.ip(), port.options.frame_bytes_max, now.monotonic)
                .with_sasl(port.sasl.is_some()),
            login: Login {
                is_settled,
                ..Login::default()
            },
            input: Input::default(),
            output,
            flow: Flow::default(),
            reads: Reads::default(),
            activity: Activity::new(now.monotonic),
            turn: TurnState::default(),
            touched: false,
            charge,
        })
    }

    #[inline]
    fn recorder<'a>(&'a self, port: &'a ClientPort) -> Recorder<'a> {
        Recorder {
            port,
            link: &self.link,
            session: self.protocol.session(),
        }
    }

    /// Makes it close without waiting for the client to read its output.
    pub(super) fn drop_backlog(&mut self) {
        self.output.drops_backlog = true;
    }

    pub fn id(&self) -> ConnId {
        self.link.conn
    }

    /// Since when the server has been waiting for the client to send its handshake or to read the
    /// final output.
    pub fn is_waited_for_since(&self) -> Option<Millis> {
        self.protocol.waiting_since()
    }

    pub fn is_closing(&self) -> bool {
        self.protocol.phase() == Phase::Closing
    }

    pub fn has_session(&self) -> bool {
        self.protocol.session() != SessionId::NONE
    }

    /// Records a poll event.
    pub fn on_event(&mut self, readable: bool, peer_closed: bool) {
        // Reads drive the TLS handshake, including the steps that write.
        self.input.is_readable |= readable || peer_closed || !self.login.is_settled;
        self.input.has_ended |= peer_closed;
        self.activity.on_event();
    }

    /// Processes the available input and output.
    pub(crate) fn run_turn(&mut self, port: &ClientPort, scratch: &mut Buffers) -> Turn {
        self.output.take_back(&self.link);
        self.output.fit_to_share(port, self.flow.reason());

        let unsent_bytes = self.output.sender.waiting();
        let input_bytes = self.input.pending.len();
        let turn = match self.process(port, scratch) {
            Turn::Open if self.has_output_to_do() => Turn::Again,
            turn => turn,
        };

        self.touch_if_active(port, scratch, unsent_bytes);
        self.count_socket(port, scratch);
        self.note_progress(port, self.input.pending.len() != input_bytes);
        scratch.have_grown |= self.count_buffers(port);

        if turn == Turn::Open && self.waits_for_core_only() {
            self.output.lend(&self.link);
        }

        turn
    }

    /// Whether there is output for which no event will come.
    #[inline]
    fn has_output_to_do(&self) -> bool {
        self.output.sender.can_send_more() || self.can_fill_gap()
    }

    /// Whether the only remaining work is to send the core's responses.
    fn waits_for_core_only(&self) -> bool {
        let waits = self.protocol.phase() == Phase::Established
            && self.output.sender.order.outstanding() > 0;
        waits
            && self.input.pending.is_empty()
            && self.output.sender.has_sent_all()
            && !self.input.has_ended
    }

    /// The body of a turn. It first handles the states in which no request may proceed, and then
    /// drains the outbox, takes requests and sends their output.
    fn process(&mut self, port: &ClientPort, scratch: &mut Buffers) -> Turn {
        if self.link.restriction.is_set() {
            self.enforce_restriction(port);
        }

        if port.core.incidents.limits.any_in_force()
            && self.protocol.phase() == Phase::Established
            && let Err(end) = self.look_up_limits(port, self.protocol.session())
        {
            self.finish(port, end);
        }

        // The client may have resumed its session elsewhere, so the core must not replay this
        // handshake.
        if self.input.has_ended && self.protocol.phase() == Phase::Handshaking && port.is_held() {
            self.finish(
                port,
                End::Because("closed by the client while this server had no leader".into()),
            );
        }

        self.review_blockage(port);
        if self.output.sender.has_gaps() {
            self.fill_gaps(port, scratch);
        }
        let sent = self.output.sender.send_unsent();
        if let Err(error) = sent.and_then(|()| self.check_reset())
            && !self.survives_write_error(port, &error)
        {
            return Turn::Closed;
        }

        if self.is_closing() {
            return self.continue_closing(port, scratch);
        }

        if self.is_reading_in_slices() {
            if !self.admit_slice(port, scratch) {
                return Turn::Open;
            }
            return self
                .advance_large_read(port, &mut scratch.large_reads)
                .unwrap_or_else(|end| {
                    self.finish(port, end);
                    Turn::Again
                });
        }

        let mut out = std::mem::take(&mut scratch.write);
        let drained = self
            .link
            .outbox
            .drain_spliced(&mut out, &mut self.output.sender.splices);
        if self.output.sender.splices.has_gaps() {
            // The gate must see them in this turn.
            self.output.sender.queue_last(&mut out);
        }

        self.turn.work = 0;
        self.turn.is_interrupted = false;
        let done = self
            .absorb(port, drained)
            .and_then(|()| self.check_handshake())
            .and_then(|()| self.check_keeper_support(port))
            .and_then(|()| self.take_input(port, scratch, &mut out))
            .and_then(|()| self.count_large_input(port, self.input.pending.len()));
        if let Err(end) = done {
            self.finish(port, end);
        }

        // A client that is disconnected for not reading gets no more output.
        if self.is_closing() && self.link.outbox.has_overflowed() {
            out.clear();
            self.output.sender.splices.truncate(0);
        }
        let sent = self.output.sender.send(&mut out);
        out.clear();
        out.shrink_to(OUTBOX_BYTES_HIGH);
        scratch.write = out;

        let is_throttled = self.flow.reason() == Some(Wait::Throttle);
        match sent {
            Err(error) if self.survives_write_error(port, &error) => Turn::Again,
            Err(_) => Turn::Closed,
            Ok(()) if self.is_closing() => self.continue_closing(port, scratch),
            Ok(()) if is_throttled && !self.has_output_to_do() => Turn::Stalled,
            Ok(()) if self.has_work_left(port) => Turn::Again,
            Ok(()) => Turn::Open,
        }
    }

    /// The turn of a closing connection, which only waits for its output to be sent.
    fn continue_closing(&mut self, port: &ClientPort, scratch: &mut Buffers) -> Turn {
        // The session may expire or move while the client reads the remaining output.
        self.output.drops_backlog |=
            self.must_drop_backlog(&self.link.outbox.drain(&mut Vec::new()));
        self.discard_reads_without_gaps();

        let is_over = if self.link.restriction.closes() {
            self.has_served_restriction(port, scratch)
        } else {
            self.output.sender.has_sent_all() || self.output.drops_backlog
        };
        if is_over { Turn::Closed } else { Turn::Open }
    }

    /// Whether the connection needs another turn even if no event comes.
    #[inline]
    fn has_work_left(&self, port: &ClientPort) -> bool {
        self.turn.is_interrupted
            || self.is_reading_in_slices()
            || (self.input.is_readable && self.may_read(port))
    }

    /// Input stays unread between the connect response and [`Notice::Established`], which may take
    /// seconds. The core keeps the session alive meanwhile, so it must learn of a client that has
    /// left.
    fn check_handshake(&self) -> Result<(), End> {
        if self.input.has_ended
            && self.protocol.phase() == Phase::Handshaking
            && self.output.sender.order.outstanding() == 0
        {
            return Err(End::Because(
                "closed by the client while its session was being resumed".into(),
            ));
        }
        Ok(())
    }

    /// Whether the client must learn at once that this connection no longer keeps its session: it
    /// assumes otherwise for as long as output arrives. ZooKeeper discards its queue too
    /// (`NIOServerCnxn.close`).
    fn must_drop_backlog(&self, drained: &Drained<Notice>) -> bool {
        drained.overflowed
            || drained.notices.iter().any(|notice| match notice {
                Notice::Established { .. } => false,
                // With a session, the connection is being shed.
                Notice::Done => self.has_session(),
                Notice::Close(reason) => {
                    matches!(
                        reason,
                        CloseReason::SessionExpired
                            | CloseReason::SessionMoved
                            | CloseReason::NotServing
                    )
                }
            })
    }

    /// Whether other connections go next. Each turn processes at least one request, whatever the
    /// limit.
    fn is_turn_over(&self, port: &ClientPort, out: &[u8]) -> bool {
        let is_budget_spent =
            self.turn.work + out.len() + self.output.sender.splices.bytes() >= port.turn_work_max;
        // The gate sees unsent output only in the next turn.
        let must_send =
            out.len() > self.output.allowance && port.core.memory.are_buffers_half_full();

        self.turn.work > 0 && (is_budget_spent || must_send) || self.is_reading_in_slices()
    }

    /// Stops processing requests and logs the reason. Remaining output is still sent, unless
    /// `drops_backlog` is set.
    fn finish(&mut self, port: &ClientPort, end: End) {
        if self.is_closing() {
            return;
        }

        match end {
            End::Quiet => {}
            End::Because(reason) => self.log_close(&reason),
        }
        self.release_in_flight(port);
        self.protocol.close(port.serving.clock.monotonic());
    }

    pub fn log_close(&self, reason: &str) {
        let peer = socket_text(self.link.peer);
        if self.protocol.session() == SessionId::NONE {
            tracing::info!("closed the connection of /{peer}: {reason}");
        } else {
            tracing::info!(
                "closed the connection of /{peer}, session {}: {reason}",
                self.protocol.session()
            );
        }
    }

    /// Applies drained outbox content: responses complete requests in flight, and notices change
    /// the phase.
    fn absorb(&mut self, port: &ClientPort, drained: Drained<Notice>) -> Result<(), End> {
        let metrics = &port.metrics.io[self.link.thread];
        self.output.sender.account(
            port,
            metrics,
            &self.link.figures,
            (drained.frames, drained.replies),
        );

        self.output.drops_backlog |= self.must_drop_backlog(&drained);
        if drained.overflowed {
            self.output.sender.forget_unsent();
            return Err(End::Because(
                "the client is not reading its responses and events, and its output buffer is full"
                    .into(),
            ));
        }

        for notice in drained.notices {
            match notice {
                Notice::Established { session, timeout } => {
                    self.protocol.establish(session);
                    self.flow.pacing.invalidate();
                    self.link.figures.session.store(session.0, Relaxed);
                    self.link
                        .figures
                        .timeout_ms
                        .store(timeout.0 as i32, Relaxed);
                    lock(&port.serving.watches).open(
                        self.link.conn,
                        session,
                        self.protocol.ids().clone(),
                    );
                    port.serving.identify(
                        &port.core.incidents,
                        &self.link,
                        session,
                        self.protocol.ids(),
                    );
                }
                Notice::Done => return Err(End::Quiet),
                Notice::Close(_) if self.link.restriction.get() == Restriction::WriteDenied => {
                    return Err(End::Because(WRITE_DENIED.into()));
                }
                Notice::Close(reason) => {
                    if reason == CloseReason::NotServing {
                        self.check_keeper_support(port)?;
                    }
                    return Err(close_text(port, reason));
                }
            }
        }
        Ok(())
    }

    fn take_input(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        self.take_pending(port, scratch, out)?;
        self.read_and_take(port, scratch, out)?;
        if self.flow.holds_grant() {
            let goes_on = self.has_work_left(port) && !self.is_reading_in_slices();
            self.flow.forfeit_credit(goes_on);
        }
        self.keep_client_sending(port, scratch, out)
    }

    /// Processes input that was buffered earlier.
    fn take_pending(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        if self.input.pending.is_empty() {
            return Ok(());
        }

        let bytes = std::mem::take(&mut self.input.pending);
        let consumed = self.take_requests(port, scratch, &bytes, out)?;
        self.input.pending = bytes;
        self.input.pending.drain(..consumed);
        if self.input.pending.is_empty() {
            self.input.pending = Vec::new();
        } else if consumed > 0 && port.core.memory.pipeline_share().is_some() {
            self.input.shrink();
        }
        Ok(())
    }

    /// Reads and processes input until the socket is empty or a request must wait.
    fn read_and_take(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        self.input.lacks_room = false;
        while self.input.is_readable && self.may_read(port) && !self.is_turn_over(port, out) {
            let Some(length) = self.admit_input(port, scratch) else {
                self.input.lacks_room = true;
                break;
            };
            let read = self
                .input
                .read(&self.output.sender.socket, &mut scratch.read[..length]);
            if !self.login.is_settled {
                self.settle(port, &read);
            }

            let n = match read {
                Ok(0) => {
                    bump(&port.metrics.io[self.link.thread].connections_dropped, 1);
                    return Err(End::Because("closed by the client".into()));
                }
                Ok(n) => n,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                // As on ZooKeeper, an operator who logs only warnings sees a refused certificate.
                Err(error) if oxkeeper_tls::internal::is_alert(&error) => {
                    let peer = socket_text(self.link.peer);
                    tracing::warn!("closed the connection of /{peer}: read failed: {error}");
                    return Err(End::Quiet);
                }
                Err(error) => return Err(End::Because(format!("read failed: {error}"))),
            };

            self.turn.work += n;
            self.activity.on_read();

            let read = std::mem::take(&mut scratch.read);
            let result = self.take_new_input(port, scratch, &read[..n], out);
            scratch.read = read;
            result?;
        }
        Ok(())
    }

    /// Processes bytes from the socket, without copying them unless they must wait.
    fn take_new_input(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        if !self.input.pending.is_empty() {
            self.input.keep(bytes);
            return self.take_pending(port, scratch, out);
        }

        let consumed = self.take_requests(port, scratch, bytes, out)?;
        self.input.keep(&bytes[consumed..]);
        Ok(())
    }

    /// Whether to read more. Reading pauses while a complete request is already waiting.
    fn may_read(&self, port: &ClientPort) -> bool {
        match self.protocol.phase() {
            Phase::Handshaking | Phase::Command | Phase::Closing => false,
            Phase::Fresh => true,
            Phase::Established => {
                !self.input.has_whole_request()
                    && !self.input.lacks_room
                    && self.protocol.oversized(&self.input.pending).is_none()
                    && !port.serving.is_stopping()
            }
        }
    }

    /// Counts a request as in flight in the core, for this connection and for the server.
    fn submitted(&mut self, port: &ClientPort, request: InCore, bytes: usize) {
        self.output.sender.order.submitted_with_size(request, bytes);
        port.outstanding
            .fetch_add(usize::from(!request.is_read()), Relaxed);
        self.link
            .figures
            .outstanding
            .store(self.output.sender.order.outstanding() as u32, Relaxed);
    }

    /// Removes the requests in flight from the server-wide counters, since they will get no
    /// response. Its writes count in the queue of writes until the replica has finished them.
    fn release_in_flight(&mut self, port: &ClientPort) {
        port.outstanding
            .fetch_sub(self.output.sender.order.writes(), Relaxed);
        self.output.sender.reads = None;
        self.flow.leave_queue();
        for request in self.output.sender.order.abandon() {
            port.large_bytes
                .fetch_sub(request.large_bytes as usize, Relaxed);
        }
    }

    /// Closes the socket and unregisters the connection everywhere.
    pub(crate) fn tear_down(
        &mut self,
        port: &ClientPort,
        registry: &Registry,
        scratch: &mut Buffers,
    ) {
        self.output.take_back(&self.link);
        self.release_in_flight(port);
        self.abandon_large_read(&mut scratch.large_reads);
        self.count_large_input(port, 0).expect("nothing is added");

        if !self.login.is_settled {
            bump(&port.metrics.io[self.link.thread].tls_settled, 1);
        }

        if self.output.drops_backlog
            && let Err(error) = self.output.sender.socket.discard_unsent_on_close()
        {
            tracing::debug!(
                "discarding the output for /{}: {error}",
                socket_text(self.link.peer)
            );
        }

        // Unread input would turn the close into a reset, which can overtake the last response.
        if self
            .output
            .sender
            .socket
            .shutdown(std::net::Shutdown::Write)
            .is_ok()
        {
            for _ in 0..FINAL_READS_MAX {
                if !matches!((&*self.output.sender.socket).read(&mut scratch.read), Ok(n) if n > 0)
                {
                    break;
                }
            }
        }
        if let Err(error) = registry.deregister(&*self.output.sender.socket) {
            tracing::debug!("deregistering /{}: {error}", socket_text(self.link.peer));
        }

        // In this order, so that an eviction does not blame other connections for these buffers.
        self.release_buffers(port);
        lock(&port.links).remove(&self.link.conn);
        lock(&port.admission).left(self.link.peer.ip());
        if self.has_session() && !port.close_watches(self.link.conn) {
            scratch.unwatching.push_back(self.link.conn);
        }

        if self.login.known_to_core {
            scratch.submitted.push(
                Event::Disconnected {
                    conn: self.link.conn,
                }
                .into(),
            );
        }
    }
}

/// The log message for a close that the core requested.
fn close_text(port: &ClientPort, reason: CloseReason) -> End {
    End::Because(match reason {
        // A normal close.
        CloseReason::SessionClosed => return End::Quiet,
        CloseReason::SessionExpired => "its session has expired".into(),
        CloseReason::SessionMoved => "its session has moved to another connection".into(),
        CloseReason::ConnectRefused => "session unknown, expired, or wrong password".into(),
        CloseReason::ClientAhead { client, server } => {
            format!(
                "the client has seen zxid {client} but this server is at {server}; it must try \
                 another server"
            )
        }
        CloseReason::ConnectThrottled => {
            "too many connect requests at once (connection_throttle_tokens)".into()
        }
        CloseReason::Unimplemented { op } => format!("unknown request type {op}"),
        CloseReason::AuthFailed => "authentication failed".into(),
        CloseReason::ReadOnlyServer => {
            "this server is in read-only mode, which the client has not enabled".into()
        }
        CloseReason::SessionOfEnsemble => {
            "a read-only server cannot resume the session; the client must try another server"
                .into()
        }
        CloseReason::NotServing if !port.is_held() && port.serving.lacks_lease(Millis(0)) => {
            NotServing::NoLease.to_string()
        }
        CloseReason::NotServing => port
            .serving
            .admission()
            .err()
            .unwrap_or(NotServing::NoLeader)
            .to_string(),
    })
}

#[cfg(test)]
mod tests;
