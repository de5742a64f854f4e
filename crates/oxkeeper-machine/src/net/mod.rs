//! TCP sockets and polling in the style of `std::net` and `mio`, real or simulated. TLS is
//! transparent to the users of a stream.

mod poll;
mod reserved;
mod round_trip;
mod send_queue;
pub(crate) mod send_window;
mod simulated;

pub use crate::simulation::Event;
pub use poll::{Poll, Registry, Source, Waker};
pub use reserved::ReservedPort;

use crate::simulation::{SocketId, simulation};
use bytes::BytesMut;
use oxkeeper_tls::stream::{SEND_FLAGS, Stage};
use oxkeeper_tls::{Context, Stream as Secured};
use rustix::net::{RecvFlags, SendAncillaryBuffer};
use simulated::Simulated;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// A connection, blocking by default.
#[derive(Debug)]
pub struct TcpStream(Stream);

#[derive(Debug)]
enum Stream {
    Real(std::net::TcpStream),
    Simulated(Simulated),
    Secured(Box<Secured>),
}

/// Whether a connection is under TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Protection {
    None,
    /// The protocol is not known yet, or the handshake is in progress.
    Unsettled,
    /// With the subject of the peer's certificate, if it presented one.
    Tls {
        subject: Option<String>,
    },
}

impl From<std::net::TcpStream> for TcpStream {
    fn from(socket: std::net::TcpStream) -> TcpStream {
        TcpStream(Stream::Real(socket))
    }
}

/// Calls a method on the underlying socket of any variant.
macro_rules! of_any {
    ($stream:expr, $socket:ident => $call:expr) => {
        match $stream {
            Stream::Real($socket) => $call,
            Stream::Simulated($socket) => $call,
            Stream::Secured(secured) => {
                let $socket = secured.socket();
                $call
            }
        }
    };
}

impl TcpStream {
    /// Starts connecting, and returns a non-blocking stream.
    pub fn begin_connect(address: SocketAddr) -> io::Result<TcpStream> {
        Ok(TcpStream(match simulation() {
            None => Stream::Real(mio::net::TcpStream::connect(address)?.into()),
            Some(machine) => Stream::Simulated(Simulated::new(machine.connect(address)?, true)),
        }))
    }

    pub fn connect_timeout(address: &SocketAddr, duration: Duration) -> io::Result<TcpStream> {
        Ok(TcpStream(match simulation() {
            None => Stream::Real(std::net::TcpStream::connect_timeout(address, duration)?),
            Some(machine) => {
                Stream::Simulated(Simulated::connect(machine.connect(*address)?, duration)?)
            }
        }))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        of_any!(&self.0, socket => socket.local_addr())
    }

    /// Fails with `NotConnected` while connecting.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        of_any!(&self.0, socket => socket.peer_addr())
    }

    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        match &self.0 {
            Stream::Real(socket) => socket.take_error(),
            Stream::Simulated(socket) => socket.take_error(),
            Stream::Secured(secured) => secured.take_error(),
        }
    }

    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.shutdown(how),
            Stream::Simulated(socket) => socket.shutdown(how),
            Stream::Secured(secured) => secured.shutdown(how),
        }
    }

    pub fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.set_nonblocking(nonblocking),
            Stream::Simulated(socket) => socket.set_nonblocking(nonblocking),
            Stream::Secured(secured) => {
                secured.set_nonblocking(nonblocking);
                Ok(())
            }
        }
    }

    /// A read that waits longer fails with `WouldBlock`.
    pub fn set_read_timeout(&self, duration: Option<Duration>) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.set_read_timeout(duration),
            Stream::Simulated(socket) => socket.set_read_timeout(duration),
            Stream::Secured(secured) => {
                secured.set_read_timeout(duration);
                Ok(())
            }
        }
    }

    /// A write that waits longer fails with `WouldBlock`.
    pub fn set_write_timeout(&self, duration: Option<Duration>) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.set_write_timeout(duration),
            Stream::Simulated(socket) => socket.set_write_timeout(duration),
            Stream::Secured(secured) => {
                secured.set_write_timeout(duration);
                Ok(())
            }
        }
    }

    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.set_nodelay(nodelay),
            Stream::Simulated(_) => Ok(()),
            Stream::Secured(secured) => secured.socket().set_nodelay(nodelay),
        }
    }

    pub fn set_keepalive(&self, keepalive: bool) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => SockRef::from(socket).set_keepalive(keepalive),
            Stream::Simulated(_) => Ok(()),
            Stream::Secured(secured) => SockRef::from(secured.socket()).set_keepalive(keepalive),
        }
    }

    /// Has the kernel fail the connection once the peer's host has acknowledged nothing for about
    /// `limit`. An idle connection is probed with keep-alives, in whole seconds. Only Linux also
    /// limits retransmissions; a simulated machine does neither.
    pub fn set_silence_limit(&self, limit: Duration) -> io::Result<()> {
        /// The kernel's limit for the keep-alive timers.
        const SECONDS_MAX: u64 = 32_767;
        const PROBES: u32 = 4;

        let Some(socket) = self.kernel_socket().map(SockRef::from) else {
            return Ok(());
        };

        let whole = |time: Duration| Duration::from_secs(time.as_secs().clamp(1, SECONDS_MAX));
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(limit.min(Duration::from_secs(SECONDS_MAX))))?;
        let idle = whole(limit / 2);
        let interval = whole(limit / 2 / PROBES);
        socket.set_tcp_keepalive(
            &TcpKeepalive::new()
                .with_time(idle)
                .with_interval(interval)
                .with_retries(PROBES),
        )
    }

    /// Makes writes block while the kernel holds about this much output that it has yet to send
    /// (`TCP_NOTSENT_LOWAT`). Data in flight does not count. Returns whether it applies, which it does only on Linux. Not API.
    #[doc(hidden)]
    pub fn limit_unsent(&self, bytes: u32) -> bool {
        self.kernel_socket()
            .is_some_and(|socket| send_queue::limit_unsent(socket, bytes).unwrap_or(false))
    }

    /// Whether the socket holds too much for its [limit](TcpStream::limit_unsent). It then raises an
    /// event when that ends. Not API.
    #[doc(hidden)]
    pub fn is_full(&self) -> bool {
        self.kernel_socket()
            .is_some_and(|socket| !send_queue::is_writable(socket).unwrap_or(true))
    }

    /// The output that TLS and the kernel have yet to send. The kernel's is known only on Linux. Not
    /// API.
    #[doc(hidden)]
    pub fn unsent_bytes(&self) -> usize {
        let in_kernel = |socket| send_queue::unsent_bytes(socket).unwrap_or(0);
        match &self.0 {
            Stream::Real(socket) => in_kernel(socket),
            Stream::Simulated(_) => 0,
            Stream::Secured(secured) => secured.unsent_bytes() + in_kernel(secured.socket()),
        }
    }

    /// How much unsent output it takes to keep a long link busy, if the socket now holds `unsent`.
    ///
    /// Linux wakes a writer only when a third of the send buffer is free. If data in flight fills
    /// most of that buffer, the link would idle until then. Not API.
    #[doc(hidden)]
    pub fn unsent_needed(&self, unsent: usize) -> usize {
        let needed = |socket| {
            let in_flight = send_queue::unacked_bytes(socket)
                .ok()?
                .checked_sub(unsent)?;
            let buffer = SockRef::from(socket).send_buffer_size().ok()?;
            (in_flight > buffer / 2).then_some(buffer / 3)
        };
        self.kernel_socket().and_then(needed).unwrap_or(0)
    }

    /// Makes the close a reset if the kernel holds output that it cannot deliver yet, which a
    /// normal close would have to follow. It has an effect only on Linux.
    #[doc(hidden)]
    pub fn discard_unsent_on_close(&self) -> io::Result<()> {
        let Some(socket) = self.kernel_socket() else {
            return Ok(());
        };

        let is_stuck = send_queue::has_unsent(socket)? || self.is_retransmitting();
        if is_stuck {
            SockRef::from(socket).set_linger(Some(Duration::ZERO))
        } else {
            Ok(())
        }
    }

    /// Whether the peer's acknowledgements are overdue. It is known only on Linux.
    #[doc(hidden)]
    pub fn is_retransmitting(&self) -> bool {
        self.kernel_socket()
            .is_some_and(|socket| send_queue::is_retransmitting(socket).unwrap_or(false))
    }

    /// Whether the kernel has sent all output, or some of it within `period`, or waits for the network
    /// and not for the peer to read. False where it cannot tell. Not API.
    #[doc(hidden)]
    pub fn is_draining(&self, period: Duration) -> bool {
        self.kernel_socket()
            .is_some_and(|socket| send_queue::is_draining(socket, period).unwrap_or(false))
    }

    fn kernel_socket(&self) -> Option<&std::net::TcpStream> {
        match &self.0 {
            Stream::Real(socket) => Some(socket),
            Stream::Simulated(_) => None,
            Stream::Secured(secured) => Some(secured.socket()),
        }
    }

    /// Blocks until data or the end of the stream arrives, without consuming it.
    pub fn wait_readable(&self) -> io::Result<()> {
        match &self.0 {
            Stream::Real(socket) => socket.peek(&mut [0]).map(|_| ()),
            Stream::Simulated(socket) => socket.receive(&mut [0], true, true).map(|_| ()),
            Stream::Secured(secured) => secured.wait_readable(),
        }
    }

    /// If no data has arrived, this blocks with `waits`, and fails with `WouldBlock` without.
    pub fn receive(&self, into: &mut [u8], waits: bool) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(socket) => {
                let flags = if waits {
                    RecvFlags::empty()
                } else {
                    RecvFlags::DONTWAIT
                };
                Ok(rustix::net::recv(socket, into, flags)?.0)
            }
            Stream::Simulated(socket) => socket.receive(into, false, waits),
            Stream::Secured(secured) => secured.receive(into, waits),
        }
    }

    /// Writes as much as possible without blocking.
    pub fn send_now(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(socket) => Ok(rustix::net::send(socket, bytes, SEND_FLAGS)?),
            Stream::Simulated(socket) => socket.send(bytes, false),
            Stream::Secured(secured) => secured.send_now(bytes),
        }
    }

    /// Like [`TcpStream::receive`], but appends at most `bytes_max` to `buffer`.
    pub fn receive_into(
        &self,
        buffer: &mut BytesMut,
        bytes_max: usize,
        waits: bool,
    ) -> io::Result<usize> {
        let start = buffer.len();
        let Stream::Real(socket) = &self.0 else {
            // This path must zero the memory first, so it reserves little more than has arrived.
            buffer.resize(start + bytes_max.min(self.arrived().max(4096)), 0);
            let received = self.receive(&mut buffer[start..], waits);
            buffer.truncate(start + received.as_ref().unwrap_or(&0));
            return received;
        };

        buffer.reserve(bytes_max);
        let flags = if waits {
            RecvFlags::empty()
        } else {
            RecvFlags::DONTWAIT
        };
        let ((filled, _), _) =
            rustix::net::recv(socket, &mut buffer.spare_capacity_mut()[..bytes_max], flags)?;
        let received = filled.len();

        // SAFETY: `recv` has initialised that many bytes at the start of the spare capacity.
        unsafe { buffer.set_len(start + received) };
        Ok(received)
    }

    /// Like [`TcpStream::send_now`], for the concatenation of `parts`.
    pub fn send_now_vectored(&self, parts: &[IoSlice]) -> io::Result<usize> {
        /// The kernel's `IOV_MAX`.
        const PARTS_MAX: usize = 1024;

        let parts = &parts[..parts.len().min(PARTS_MAX)];
        match (&self.0, parts) {
            (_, [only]) => self.send_now(only),
            (Stream::Real(socket), _) => Ok(rustix::net::sendmsg(
                socket,
                parts,
                &mut SendAncillaryBuffer::default(),
                SEND_FLAGS,
            )?),
            _ => self.send_now(&Vec::from_iter(parts.iter().map(|part| &**part)).concat()),
        }
    }

    /// Like [`TcpStream::send_now_vectored`], but copies little under TLS. A short write does not
    /// mean that the socket is full. Not API.
    #[doc(hidden)]
    pub fn send_prefix(&self, parts: &[IoSlice]) -> io::Result<usize> {
        /// Small parts are gathered, because each would otherwise cost a TLS record and a system
        /// call.
        const GATHERED_BYTES_MAX: usize = 64 << 10;

        match (&self.0, parts) {
            (Stream::Real(_), _) | (_, [_]) => self.send_now_vectored(parts),
            (_, [first, ..]) if first.len() >= GATHERED_BYTES_MAX => self.send_now(first),
            _ => {
                let mut gathered = Vec::with_capacity(GATHERED_BYTES_MAX);
                for part in parts {
                    let length = part.len().min(GATHERED_BYTES_MAX - gathered.len());
                    gathered.extend_from_slice(&part[..length]);
                }
                self.send_now(&gathered)
            }
        }
    }

    /// Bytes that have arrived and were not read.
    pub fn arrived(&self) -> usize {
        match &self.0 {
            Stream::Real(socket) => rustix::io::ioctl_fionread(socket).unwrap_or(0) as usize,
            Stream::Simulated(socket) => socket.arrived(),
            Stream::Secured(secured) => secured.arrived(),
        }
    }

    /// Whether unread input takes most of the kernel's buffer, so that the peer probably holds more.
    /// False where it cannot tell. Not API.
    #[doc(hidden)]
    pub fn is_input_backed_up(&self) -> bool {
        // The buffer's size includes the kernel's overhead.
        self.kernel_socket()
            .and_then(|socket| SockRef::from(socket).recv_buffer_size().ok())
            .is_some_and(|buffer| self.arrived() > buffer / 2)
    }

    /// Copies up to `bytes_max` of the bytes that have arrived, and leaves them unread. Returns
    /// nothing under TLS. Not API.
    #[doc(hidden)]
    pub fn peek_arrived(&self, bytes_max: usize) -> Vec<u8> {
        let mut bytes = vec![0; self.arrived().min(bytes_max)];
        let length = match &self.0 {
            _ if bytes.is_empty() => Ok(0),
            Stream::Real(socket) => socket.peek(&mut bytes),
            Stream::Simulated(socket) => socket.receive(&mut bytes, true, false),
            Stream::Secured(_) => Ok(0),
        };

        bytes.truncate(length.unwrap_or(0));
        bytes
    }

    /// Whether a read of `n` bytes out of `requested` drained the socket, so that more data will
    /// raise an event.
    #[inline]
    pub fn is_emptied(&self, n: usize, requested: usize) -> bool {
        match &self.0 {
            Stream::Secured(secured) => secured.is_emptied(),
            _ => n < requested,
        }
    }

    // ---- TLS. A simulated machine has none.

    /// Wraps an accepted connection in TLS; the handshake runs within the first reads. With
    /// `plain_too`, the peer may use plaintext instead. For `hosts`, see
    /// [`Secured::with_client_hosts`].
    pub fn secured(self, context: &Arc<Context>, plain_too: bool, hosts: Vec<String>) -> TcpStream {
        match self.0 {
            Stream::Real(socket) => {
                let secured = Secured::accept(socket, context, plain_too).with_client_hosts(hosts);
                TcpStream(Stream::Secured(Box::new(secured)))
            }
            other => TcpStream(other),
        }
    }

    /// Wraps an outgoing connection to `host` in TLS; see [`TcpStream::shake_hands`].
    pub fn securing(
        self,
        context: &Arc<Context>,
        host: &str,
        address: IpAddr,
    ) -> io::Result<TcpStream> {
        match self.0 {
            Stream::Real(socket) => {
                let secured = Secured::connect(socket, context, host, Some(address))?;
                Ok(TcpStream(Stream::Secured(Box::new(secured))))
            }
            other => Ok(TcpStream(other)),
        }
    }

    /// Advances the handshake without blocking. Returns true once it is complete.
    pub fn shake_hands(&self) -> io::Result<bool> {
        match &self.0 {
            Stream::Secured(secured) => secured.shake_hands(),
            _ => Ok(true),
        }
    }

    /// Blocks until the handshake is complete, for at most `timeout`.
    pub fn finish_handshake(&self, timeout: Duration) -> io::Result<()> {
        match &self.0 {
            Stream::Secured(secured) => secured.finish_handshake(timeout),
            _ => Ok(()),
        }
    }

    /// See [`Secured::check_client_hosts`]. Not API.
    #[doc(hidden)]
    pub fn check_client_hosts(&self, hosts: &[String]) -> io::Result<()> {
        match &self.0 {
            Stream::Secured(secured) => secured.check_client_hosts(hosts),
            _ => Ok(()),
        }
    }

    /// See [`Secured::names_client_address`]. Not API.
    #[doc(hidden)]
    pub fn names_client_address(&self, lookup_wait: Option<Duration>) -> bool {
        match &self.0 {
            Stream::Secured(secured) => secured.names_client_address(lookup_wait),
            _ => true,
        }
    }

    pub fn protection(&self) -> Protection {
        match &self.0 {
            Stream::Secured(secured) => match secured.stage() {
                Stage::Plain => Protection::None,
                Stage::Unknown | Stage::Handshake => Protection::Unsettled,
                Stage::Secured => Protection::Tls {
                    subject: secured.peer_subject(),
                },
            },
            _ => Protection::None,
        }
    }
}

impl Read for &TcpStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(socket) => (&*socket).read(into),
            Stream::Simulated(socket) => socket.receive(into, false, socket.waits()),
            Stream::Secured(secured) => (&**secured).read(into),
        }
    }
}

impl Write for &TcpStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Stream::Real(socket) => (&*socket).write(bytes),
            Stream::Simulated(socket) => socket.send(bytes, socket.waits()),
            Stream::Secured(secured) => (&**secured).write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A non-blocking listener. Its connections are non-blocking too.
#[derive(Debug)]
pub struct TcpListener(Listener);

#[derive(Debug)]
enum Listener {
    Real(mio::net::TcpListener),
    Simulated(SocketId),
}

impl TcpListener {
    /// Binds and listens. An unspecified IPv6 address accepts IPv4 peers too, as Java's wildcard
    /// does. The kernel limits `backlog` to `net.core.somaxconn`.
    pub fn listen(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
        if let Some(machine) = simulation() {
            return Ok(TcpListener(Listener::Simulated(machine.listen(address)?)));
        }

        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;

        socket.bind(&address.into())?;
        socket.listen(backlog)?;
        Ok(TcpListener(Listener::Real(
            mio::net::TcpListener::from_std(socket.into()),
        )))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Listener::Real(listener) => listener.local_addr(),
            Listener::Simulated(id) => simulation()
                .expect("simulated sockets have a machine")
                .own(*id),
        }
    }

    pub fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match &self.0 {
            Listener::Real(listener) => {
                let (socket, peer) = listener.accept()?;
                Ok((std::net::TcpStream::from(socket).into(), peer))
            }
            Listener::Simulated(id) => {
                let (socket, peer) = simulation()
                    .expect("simulated sockets have a machine")
                    .accept(*id)?;
                Ok((
                    TcpStream(Stream::Simulated(Simulated::new(socket, true))),
                    peer,
                ))
            }
        }
    }
}

impl Drop for TcpListener {
    fn drop(&mut self) {
        if let Listener::Simulated(id) = &self.0 {
            simulation()
                .expect("simulated sockets have a machine")
                .close(*id);
        }
    }
}

fn would_block() -> io::Error {
    ErrorKind::WouldBlock.into()
}
