//! TLS over a standard library socket. It behaves like the plain socket, and can be shared between
//! threads.
//!
//! No call blocks while the TLS state is locked: socket operations under the lock are non-blocking,
//! and callers wait outside it. So a reader and a writer do not delay each other. Only a handshake
//! may wait under the lock, for a DNS lookup.
//!
//! Invariants:
//! - Ciphertext that the socket has not accepted belongs to plaintext that was reported as not
//!   written. The writer offers the same bytes again, as with a plain socket, which sends the rest.
//!   So no output is stranded here.
//! - A read takes no more from the socket than fits the caller's buffer, if that has at least
//!   [`RECORD_BYTES_MAX`]. So unread input remains in the socket, where polling sees it.
//!
//! The first calls perform the handshake. A listener that also accepts plaintext detects TLS by the
//! first byte.

mod frames;

use crate::context::Context;
use crate::name_lookup::{Candidates, SHORT_WAIT};
use crate::{describe, names, subject};
use frames::Frames;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::net::{RecvFlags, SendFlags};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConnection, Connection, ServerConnection};
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An upper bound on a record with its header.
pub const RECORD_BYTES_MAX: usize = HEADER_BYTES + (16 << 10) + 2048;
const HEADER_BYTES: usize = 5;

/// The most ciphertext that is read from the socket at once.
const TAKEN_BYTES_MAX: usize = 32 << 10;

/// The most plaintext that is encrypted and sent at once.
const SENT_BYTES_MAX: usize = 64 << 10;

/// Starts the reason of a failure in the TLS protocol.
pub(crate) const ALERT_PREFIX: &str = "TLS: ";

/// Enough for a ClientHello with a post-quantum key share.
const HELLO_BYTES_MAX: usize = 4 << 10;

/// The polling interval while another thread may be completing the handshake.
const HANDSHAKE_PAUSE: Duration = Duration::from_millis(20);

/// Makes a send on a blocking socket return instead of waiting, without raising `SIGPIPE`.
#[doc(hidden)]
#[cfg(not(target_vendor = "apple"))]
pub const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// XNU waits for buffer space despite `MSG_DONTWAIT`. Its `sosendcheck` tests `MSG_NBIO`, which the
/// SDK's headers omit but `sendto` and `sendmsg` pass through. Rust programs ignore `SIGPIPE` by
/// default.
#[doc(hidden)]
#[cfg(target_vendor = "apple")]
pub const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::from_bits_retain(0x2_0000));

/// A connection's progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Stage {
    /// No byte has arrived yet to show whether it uses TLS.
    Unknown,
    /// It is plaintext.
    Plain,
    Handshake,
    Secured,
}

#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    context: Arc<Context>,
    /// Plaintext clients are accepted too.
    plain_too: bool,
    client_hosts: Vec<String>,
    /// The dialled address, if the server's name is verified after the handshake, where a lookup
    /// can wait.
    unverified_server: Option<IpAddr>,
    stage: AtomicU8,
    nonblocking: AtomicBool,
    /// In microseconds; 0 is no timeout.
    read_timeout: AtomicU64,
    write_timeout: AtomicU64,
    /// Decrypted and not read, which only happens with a small buffer.
    left: AtomicUsize,
    /// The last read consumed all available input.
    emptied: AtomicBool,
    session: Mutex<Session>,
}

#[derive(Debug)]
struct Session {
    connection: Option<Connection>,
    /// A partial record.
    record: Vec<u8>,
    /// The length of the plaintext that is encrypted, but was reported as not written.
    withheld: usize,
    /// Present if each frame starts a new record.
    frames: Option<Frames>,
    /// The error that ended the connection.
    broken: Option<String>,
    /// An error of the socket that a read has met behind its data. The kernel reports it only once.
    unreported: Option<io::Error>,
}

impl Stream {
    /// Wraps an accepted connection. With `plain_too`, it may be plaintext.
    pub fn accept(socket: TcpStream, context: &Arc<Context>, plain_too: bool) -> Stream {
        Stream::new(socket, context, plain_too, None)
    }

    /// With client host name verification, also accepts a certificate for one of these hosts from
    /// any address, unless the context is strict.
    pub fn with_client_hosts(mut self, hosts: Vec<String>) -> Stream {
        self.client_hosts = hosts;
        self
    }

    /// Wraps a dialled connection, which may still be connecting. `host` is the name or address
    /// that was dialled. A certificate for its resolved `address` is accepted too.
    pub fn connect(
        socket: TcpStream,
        context: &Arc<Context>,
        host: &str,
        address: Option<IpAddr>,
    ) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            io::Error::new(
                ErrorKind::InvalidInput,
                format!("{host:?} is not a valid host name for TLS"),
            )
        })?;

        let unverified_server = context.reversible_address(host);
        let config = match unverified_server {
            Some(address) => context.client_for(Some(address), false),
            None => context.client(address),
        };

        let connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
        let mut stream = Stream::new(socket, context, false, Some(connection.into()));
        stream.unverified_server = unverified_server;
        Ok(stream)
    }

    fn new(
        socket: TcpStream,
        context: &Arc<Context>,
        plain_too: bool,
        mut connection: Option<Connection>,
    ) -> Stream {
        let stage = if connection.is_some() {
            Stage::Handshake
        } else {
            Stage::Unknown
        };
        if let Some(connection) = &mut connection {
            connection.set_buffer_limit(None);
        }

        // Adopt the socket's blocking mode.
        let nonblocking =
            rustix::fs::fcntl_getfl(&socket).is_ok_and(|flags| flags.contains(OFlags::NONBLOCK));
        let frames = context.one_frame_per_record.then(Frames::default);
        let session = Session {
            connection,
            record: Vec::new(),
            withheld: 0,
            frames,
            broken: None,
            unreported: None,
        };

        Stream {
            socket,
            context: context.clone(),
            plain_too,
            client_hosts: Vec::new(),
            unverified_server: None,
            stage: AtomicU8::new(stage as u8),
            nonblocking: AtomicBool::new(nonblocking),
            read_timeout: AtomicU64::new(0),
            write_timeout: AtomicU64::new(0),
            left: AtomicUsize::new(0),
            emptied: AtomicBool::new(false),
            session: Mutex::new(session),
        }
    }

    /// The underlying socket, for its addresses and options. Do not read from it or write to it.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub fn stage(&self) -> Stage {
        match self.stage.load(Ordering::Acquire) {
            0 => Stage::Unknown,
            1 => Stage::Plain,
            2 => Stage::Handshake,
            _ => Stage::Secured,
        }
    }

    fn enter(&self, stage: Stage) {
        self.stage.store(stage as u8, Ordering::Release);
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The subject of the peer's certificate, if it presented one.
    pub fn peer_subject(&self) -> Option<String> {
        let session = self.session();
        subject::subject(session.connection.as_ref()?.peer_certificates()?.first()?)
    }

    // The interface of a plain socket

    pub fn set_nonblocking(&self, nonblocking: bool) {
        self.nonblocking.store(nonblocking, Ordering::Relaxed);
    }

    /// A read that waits longer fails with `WouldBlock`.
    pub fn set_read_timeout(&self, duration: Option<Duration>) {
        self.read_timeout.store(
            duration.map_or(0, |duration| duration.as_micros() as u64),
            Ordering::Relaxed,
        );
    }

    /// A write that waits longer fails with `WouldBlock`.
    pub fn set_write_timeout(&self, duration: Option<Duration>) {
        self.write_timeout.store(
            duration.map_or(0, |duration| duration.as_micros() as u64),
            Ordering::Relaxed,
        );
    }

    /// Advances the handshake without blocking. Returns whether it is complete.
    pub fn shake_hands(&self) -> io::Result<bool> {
        match self.settle(&mut self.session(), SHORT_WAIT) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Waits up to `timeout` for the handshake to complete.
    pub fn finish_handshake(&self, timeout: Duration) -> io::Result<()> {
        let start = Instant::now();
        self.retry_blocking(true, timeout, PollFlags::IN, || {
            let lookup_wait = timeout.saturating_sub(start.elapsed()).max(SHORT_WAIT);
            self.settle(&mut self.session(), lookup_wait).map(|_| ())
        })
        .map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                io::Error::new(ErrorKind::TimedOut, "the TLS handshake timed out")
            }
            _ => error,
        })
    }

    /// Reads. Without input it blocks if `waits`, and otherwise fails with `WouldBlock`.
    pub fn receive(&self, into: &mut [u8], waits: bool) -> io::Result<usize> {
        self.retry_blocking(
            waits,
            load_timeout(&self.read_timeout),
            PollFlags::IN,
            || self.read_now(into),
        )
    }

    /// Writes as much as possible without blocking.
    pub fn send_now(&self, bytes: &[u8]) -> io::Result<usize> {
        self.write_now(bytes)
    }

    /// Waits until input or EOF may be available, without consuming it.
    pub fn wait_readable(&self) -> io::Result<()> {
        if self.left.load(Ordering::Acquire) > 0 {
            return Ok(());
        }

        let timeout = load_timeout(&self.read_timeout);
        let until = Instant::now()
            .checked_add(timeout)
            .filter(|_| !timeout.is_zero());
        if self.wait(PollFlags::IN, until)? {
            Ok(())
        } else {
            Err(ErrorKind::WouldBlock.into())
        }
    }

    /// The number of unread bytes. It includes record headers, so reads return fewer.
    pub fn arrived(&self) -> usize {
        self.left.load(Ordering::Acquire)
            + rustix::io::ioctl_fionread(&self.socket).unwrap_or(0) as usize
    }

    /// About how much ciphertext at most waits for room in the socket. Not API.
    #[doc(hidden)]
    pub fn unsent_bytes(&self) -> usize {
        let session = self.session();
        match &session.connection {
            Some(connection) if connection.wants_write() => session.withheld,
            _ => 0,
        }
    }

    /// Takes the socket's pending error, even if a read has already met it behind its data. Not API.
    #[doc(hidden)]
    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        match self.session().unreported.take() {
            Some(error) => Ok(Some(error)),
            None => self.socket.take_error(),
        }
    }

    /// Whether the last read consumed everything, so that new input will raise a socket event.
    pub fn is_emptied(&self) -> bool {
        self.emptied.load(Ordering::Relaxed)
    }

    /// Shuts the connection down. Sends close_notify unless a record is partly sent.
    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        if how != Shutdown::Read {
            self.send_close_notify();
        }
        self.socket.shutdown(how)
    }

    fn send_close_notify(&self) {
        if self.stage() != Stage::Secured {
            return;
        }

        let mut session = self.session();
        if let Some(connection) = &mut session.connection
            && !connection.wants_write()
        {
            connection.send_close_notify();
            // If this fails, the peer sees EOF instead.
            let _ = flush(&self.socket, connection);
        }
    }

    // Non-blocking operations

    /// Drives the handshake, after which the stage is `Plain` or `Secured`.
    fn settle(&self, session: &mut Session, lookup_wait: Duration) -> io::Result<Stage> {
        match self.stage() {
            stage @ (Stage::Plain | Stage::Secured) => return Ok(stage),
            Stage::Handshake => {}
            Stage::Unknown => {
                if self.detect_protocol(session)? == Stage::Plain {
                    return Ok(Stage::Plain);
                }
            }
        }

        loop {
            session.check()?;
            let connection = session
                .connection
                .as_mut()
                .expect("a handshake has a connection");
            flush(&self.socket, connection)?;
            if !connection.is_handshaking() {
                self.check_server_name(session, lookup_wait)?;
                self.check_name(session, &self.client_hosts, lookup_wait)?;
                self.enter(Stage::Secured);
                return Ok(Stage::Secured);
            }

            let wanted = session.missing();
            if session.fill(&self.socket, wanted)? == 0 {
                return Err(session.fail(
                    "the peer closed the connection during the TLS handshake; check that both \
                     sides use TLS on this port"
                        .into(),
                ));
            }
            self.decrypt(session)?;
        }
    }

    /// Peeks at the first bytes of an accepted connection, and enters `Plain` or `Handshake`.
    fn detect_protocol(&self, session: &mut Session) -> io::Result<Stage> {
        let mut first = [0; HELLO_BYTES_MAX];
        let (n, _) = rustix::net::recv(
            &self.socket,
            &mut first,
            RecvFlags::DONTWAIT | RecvFlags::PEEK,
        )?;

        // The TLS record types. No plaintext message of ours starts with one.
        let is_tls = n > 0 && matches!(first[0], 20..=24);
        if !is_tls && self.plain_too {
            self.enter(Stage::Plain);
            return Ok(Stage::Plain);
        }
        if n == 0 {
            return Err(
                session.fail("the peer closed the connection before the TLS handshake".into())
            );
        }
        if !is_tls {
            return Err(
                session.fail("plaintext connection to a TLS port; enable TLS on the peer".into())
            );
        }

        if has_peer_left(&self.socket) {
            return Err(session.fail("the peer gave up before the TLS handshake began".into()));
        }

        let config = self.context.server_for(&first[..n]);
        let mut connection = ServerConnection::new(config).map_err(io::Error::other)?;
        connection.set_buffer_limit(None);
        session.connection = Some(connection.into());
        self.enter(Stage::Handshake);
        Ok(Stage::Handshake)
    }

    /// Narrows [`Stream::with_client_hosts`] once the client has stated which of them it is. Not
    /// API.
    #[doc(hidden)]
    pub fn check_client_hosts(&self, hosts: &[String]) -> io::Result<()> {
        self.check_name(&mut self.session(), hosts, SHORT_WAIT)
    }

    /// The certificate of a server that was dialled by address must match that address or its
    /// reverse DNS name.
    fn check_server_name(&self, session: &mut Session, lookup_wait: Duration) -> io::Result<()> {
        let Some(address) = self.unverified_server else {
            return Ok(());
        };
        let connection = session.connection.as_ref();
        let Some(certificate) = connection.and_then(|open| open.peer_certificates()?.first())
        else {
            return Err(session.fail("the server sent no certificate".into()));
        };

        let lookup = self.context.name_lookup.as_ref();
        match names::verify(certificate, &address.to_string()) {
            Err(mismatch)
                if !lookup.is_some_and(|lookup| {
                    lookup.confirms(certificate, address, Candidates::ReverseOnly, lookup_wait)
                }) =>
            {
                Err(session.fail(format!("{mismatch}, nor for its reverse DNS name")))
            }
            _ => Ok(()),
        }
    }

    /// Whether the client would pass host name verification without [`Stream::with_client_hosts`].
    /// DNS is consulted only with a `lookup_wait`. Not API.
    #[doc(hidden)]
    pub fn names_client_address(&self, lookup_wait: Option<Duration>) -> bool {
        // The session stays unlocked during the lookup.
        let Some(certificate) = self.certificate_to_verify(&self.session()).cloned() else {
            return true;
        };
        let Ok(peer) = self.socket.peer_addr() else {
            return false;
        };

        let context = &self.context;
        let address = peer.ip().to_canonical();
        context.check_client_address(&certificate, address).is_ok()
            || lookup_wait.is_some_and(|wait| context.looks_up_client(&certificate, address, wait))
    }

    /// The client's certificate, if it has sent one and its names are verified.
    fn certificate_to_verify<'a>(
        &self,
        session: &'a Session,
    ) -> Option<&'a CertificateDer<'static>> {
        match &session.connection {
            Some(Connection::Server(connection)) if self.context.options.client_names => {
                connection.peer_certificates()?.first()
            }
            _ => None,
        }
    }

    /// The client's certificate must match its address or one of `hosts`.
    fn check_name(
        &self,
        session: &mut Session,
        hosts: &[String],
        lookup_wait: Duration,
    ) -> io::Result<()> {
        let Some(certificate) = self.certificate_to_verify(session) else {
            return Ok(());
        };

        let context = &self.context;
        let address = self.socket.peer_addr()?.ip().to_canonical();
        match context.check_client_address(certificate, address) {
            Err(mismatch)
                if !context.admits_as_host(certificate, address, hosts)
                    && !context.looks_up_client(certificate, address, lookup_wait) =>
            {
                Err(session.fail(mismatch.to_string()))
            }
            _ => Ok(()),
        }
    }

    fn read_now(&self, into: &mut [u8]) -> io::Result<usize> {
        self.emptied.store(false, Ordering::Relaxed);
        let mut session = self.session();
        if self.settle(&mut session, SHORT_WAIT)? == Stage::Plain {
            drop(session);
            let n = rustix::net::recv(&self.socket, &mut *into, RecvFlags::DONTWAIT)?.0;
            self.emptied.store(n < into.len(), Ordering::Relaxed);
            return Ok(n);
        }

        if let Some(error) = session.unreported.take() {
            return Err(error);
        }

        let mut filled = 0;
        let taken = loop {
            filled += match session.take_plaintext(&mut into[filled..]) {
                Ok(0) if filled < into.len() => break Ok(()),
                Ok(n) => n,
                Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
                Err(error) => break Err(error),
            };
            if filled == into.len() {
                break Ok(());
            }

            let room = match (into.len() - filled).saturating_sub(session.record.len()) {
                0 if filled > 0 => break Ok(()),
                // Even with a small buffer, the whole record must be read.
                0 => session.missing(),
                room => room,
            };
            let found = match session.fill(&self.socket, room) {
                Ok(0) => break Ok(()),
                found => found.and_then(|_| self.decrypt_into(&mut session, into, &mut filled)),
            };
            if let Err(error) = found {
                self.emptied
                    .store(error.kind() == ErrorKind::WouldBlock, Ordering::Relaxed);
                break Err(error);
            }
        };

        session.shrink_input();
        let left = session
            .connection
            .as_mut()
            .and_then(|c| c.process_new_packets().ok());
        self.left.store(
            left.map_or(0, |state| state.plaintext_bytes_to_read()),
            Ordering::Release,
        );

        match taken {
            Err(error) if filled == 0 => return Err(error),
            Err(error) if !recurs(&error) => session.unreported = Some(error),
            _ => {}
        }
        Ok(filled)
    }

    /// Decrypts record by record, so that `rustls` buffers little.
    fn decrypt_into(
        &self,
        session: &mut Session,
        into: &mut [u8],
        filled: &mut usize,
    ) -> io::Result<()> {
        while session.has_record() {
            self.decrypt(session)?;
            match session.take_plaintext(&mut into[*filled..]) {
                Ok(n) => *filled += n,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Passes the first record to `rustls`, if it is complete.
    fn decrypt(&self, session: &mut Session) -> io::Result<()> {
        if !session.has_record() {
            return Ok(());
        }

        let length = session.record_bytes().min(session.record.len());
        let connection = session.connection.as_mut().expect("there are records");
        let mut rest = &session.record[..length];
        let mut error = None;
        while !rest.is_empty() && error.is_none() {
            connection.read_tls(&mut rest)?;
            error = connection.process_new_packets().err();
        }

        session.record.drain(..length);
        if session.record.is_empty() {
            // Most connections are quiet most of the time.
            session.record = Vec::new();
        }

        let Some(error) = error else { return Ok(()) };
        // Send the alert; the peer may be gone.
        let _ = flush(&self.socket, connection);
        // The unread rest of the handshake would turn the close into a reset. A TLS 1.3 client's
        // first write would then fail before it has read the alert.
        let _ = session.fill(&self.socket, TAKEN_BYTES_MAX);
        session.record = Vec::new();

        Err(session.fail(format!(
            "{ALERT_PREFIX}{}",
            describe(&error, self.context.options.prefix)
        )))
    }

    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut session = self.session();
        if self.settle(&mut session, SHORT_WAIT)? == Stage::Plain {
            drop(session);
            return Ok(rustix::net::send(&self.socket, bytes, SEND_FLAGS)?);
        }

        session.check()?;
        let Session {
            connection,
            withheld,
            frames,
            ..
        } = &mut *session;
        let connection = connection.as_mut().expect("it is secured");
        flush(&self.socket, connection)?;

        // The caller offers the withheld bytes again, and the flush has just sent their ciphertext.
        let mut taken = (*withheld).min(bytes.len());
        *withheld -= taken;

        while taken < bytes.len() {
            let piece = &bytes[taken..bytes.len().min(taken + SENT_BYTES_MAX)];
            // Each write starts a record; `flush` then sends them with vectored writes.
            let mut rest = piece;
            while !rest.is_empty() {
                let length = frames
                    .as_mut()
                    .map_or(rest.len(), |frames| frames.advance(rest));
                connection.writer().write_all(&rest[..length])?;
                rest = &rest[length..];
            }

            match flush(&self.socket, connection) {
                Ok(()) => taken += piece.len(),
                Err(error) => {
                    *withheld = piece.len();
                    return if taken > 0 { Ok(taken) } else { Err(error) };
                }
            }
        }

        Ok(taken)
    }

    // Blocking

    fn retry_blocking<T>(
        &self,
        waits: bool,
        timeout: Duration,
        wanted: PollFlags,
        mut call: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let until = Instant::now()
            .checked_add(timeout)
            .filter(|_| !timeout.is_zero());

        loop {
            match call() {
                Err(error) if error.kind() == ErrorKind::WouldBlock && waits => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                done => return done,
            }
            if !self.wait(wanted, until)? {
                return Err(ErrorKind::WouldBlock.into());
            }
        }
    }

    /// Waits for the socket without the lock. Returns false on timeout.
    fn wait(&self, wanted: PollFlags, until: Option<Instant>) -> io::Result<bool> {
        loop {
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                return Ok(false);
            }

            let is_settled = matches!(self.stage(), Stage::Plain | Stage::Secured);
            let (wanted, pause) = match self.session().connection.as_ref().filter(|_| !is_settled) {
                Some(connection) if connection.wants_write() => {
                    (PollFlags::OUT, Some(HANDSHAKE_PAUSE))
                }
                Some(_) => (PollFlags::IN, Some(HANDSHAKE_PAUSE)),
                None if is_settled => (wanted, None),
                None => (PollFlags::IN, None),
            };

            let pause = [left, pause].into_iter().flatten().min();
            let pause = pause.map(|pause| Timespec::try_from(pause).expect("it is short"));
            match poll(&mut [PollFd::new(&self.socket, wanted)], pause.as_ref()) {
                Ok(0) if is_settled => {}
                Err(rustix::io::Errno::INTR) => {}
                done => return done.map(|_| true).map_err(Into::into),
            }
        }
    }
}

impl Read for &Stream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.receive(into, !self.nonblocking.load(Ordering::Relaxed))
    }
}

impl Write for &Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let waits = !self.nonblocking.load(Ordering::Relaxed);
        self.retry_blocking(
            waits,
            load_timeout(&self.write_timeout),
            PollFlags::OUT,
            || self.write_now(bytes),
        )
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.send_close_notify();
    }
}

/// Whether the peer has closed its side behind unread input. It can then never complete a
/// handshake, and in a storm of reconnects such handshakes would keep the others waiting.
#[cfg(target_os = "linux")]
fn has_peer_left(socket: &TcpStream) -> bool {
    let mut sockets = [PollFd::new(socket, PollFlags::RDHUP)];
    poll(&mut sockets, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

#[cfg(not(target_os = "linux"))]
fn has_peer_left(_: &TcpStream) -> bool {
    false
}

/// Whether the next read finds the same cause by itself, if that still holds.
fn recurs(error: &io::Error) -> bool {
    let is_temporary = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted);
    is_temporary || error.raw_os_error().is_none()
}

fn load_timeout(micros: &AtomicU64) -> Duration {
    Duration::from_micros(micros.load(Ordering::Relaxed))
}

impl Session {
    fn fail(&mut self, reason: String) -> io::Error {
        let error = io::Error::new(ErrorKind::InvalidData, reason.clone());
        self.broken = Some(reason);
        error
    }

    fn check(&self) -> io::Result<()> {
        match &self.broken {
            Some(reason) => Err(io::Error::new(ErrorKind::InvalidData, reason.clone())),
            None => Ok(()),
        }
    }

    /// The length of the partial record with its header, or that of a header if even this is
    /// incomplete.
    fn record_bytes(&self) -> usize {
        match self.record.get(3..HEADER_BYTES) {
            Some(length) => HEADER_BYTES + usize::from(u16::from_be_bytes([length[0], length[1]])),
            None => HEADER_BYTES,
        }
    }

    /// `rustls` reports the error for an oversized record.
    fn has_record(&self) -> bool {
        let length = self.record_bytes();
        self.record.len() >= HEADER_BYTES
            && (self.record.len() >= length || length > RECORD_BYTES_MAX)
    }

    fn missing(&self) -> usize {
        self.record_bytes().saturating_sub(self.record.len()).max(1)
    }

    /// Reads up to `bytes_max` from the socket.
    fn fill(&mut self, socket: &TcpStream, bytes_max: usize) -> io::Result<usize> {
        let mut taken = [0; TAKEN_BYTES_MAX];
        let (n, _) = rustix::net::recv(
            socket,
            &mut taken[..bytes_max.min(TAKEN_BYTES_MAX)],
            RecvFlags::DONTWAIT,
        )?;
        self.record.extend_from_slice(&taken[..n]);
        Ok(n)
    }

    /// The next read may be seconds away, and a server charges a connection for only one record.
    fn shrink_input(&mut self) {
        self.record.shrink_to(RECORD_BYTES_MAX);

        // `rustls` shrinks its copy of the last record only when it is asked to read again.
        if let Some(connection) = &mut self.connection {
            let _ = connection.read_tls(&mut NoInput);
        }
    }

    /// Returns 0 at EOF, and `WouldBlock` if there is no plaintext.
    fn take_plaintext(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.check()?;
        self.connection
            .as_mut()
            .expect("it is secured")
            .reader()
            .read(into)
    }
}

/// Unlike an empty slice, it does not signal the end of the stream.
struct NoInput;

impl Read for NoInput {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

/// Sends all that is encrypted, or as much as the socket takes.
fn flush(socket: &TcpStream, connection: &mut Connection) -> io::Result<()> {
    while connection.wants_write() {
        match connection.write_tls(&mut NonBlocking(socket)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Writes to a socket without blocking.
struct NonBlocking<'s>(&'s TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(self.0, bytes, SEND_FLAGS)?)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(rustix::net::sendmsg(
            self.0,
            pieces,
            &mut Default::default(),
            SEND_FLAGS,
        )?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
