//! One election connection: buffering and framing. It knows nothing of the mesh.

use crate::peer::address::is_loop;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::Instant;
use oxkeeper_proto::election::{Greeting, GreetingRead, Notification, next_frame};
use oxkeeper_proto::frame::Frame;
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_proto::status;
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::{ServerId, Zxid};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;

/// The size of one read.
const READ_BYTES: usize = 4 << 10;

/// Bounds the reads per turn, so that one peer cannot starve the others.
const READS_MAX: usize = 32;

/// What `write_lost` writes: four longs and an int.
const LOST_REQUEST_BYTES: usize = 36;

/// The state of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Connecting to this member.
    Dialling(ServerId),
    /// Accepted, but the peer has not identified itself yet.
    Nameless,
    /// Notifications flow in both directions.
    Open(ServerId),
    /// Sending the greeting to a member with a larger ID, after which the connection is closed.
    /// That member then dials back.
    Parting(ServerId),
}

pub struct ElectionLink {
    pub socket: TcpStream,
    pub address: SocketAddr,
    pub stage: Stage,
    /// The deadline for the current stage. An open connection has one while it waits for a
    /// response.
    pub deadline: Option<Instant>,
    /// When it was created. The oldest unidentified connection is evicted first.
    pub since: Instant,
    pub(super) input: Vec<u8>,
    unsent: Vec<u8>,
    /// The status that came with each of [`Heard::notifications`].
    pub(super) statuses: Vec<Option<MemberStatus>>,
    /// The last status sent without a notification, and whether any such status requested a
    /// response.
    pub(super) exchange: Option<(MemberStatus, bool)>,
    /// The notification that waits for a response, until a probe has followed it.
    pub(super) unprobed: Option<Notification>,
    /// The peer has sent a status, so it responds to a request for one.
    pub(super) reports_status: bool,
    /// The peer has stopped responding without closing the connection.
    pub(super) is_timed_out: bool,
}

/// The result of one turn of reading.
#[derive(Debug)]
pub struct Heard {
    pub greeting: Option<Greeting>,
    /// A repair request for the transactions between these zxids. Such a connection carries nothing
    /// else.
    pub lost: Option<(Zxid, Zxid)>,
    pub notifications: Vec<Notification>,
    /// Why the connection has ended.
    pub end: Option<String>,
    /// The turn ended before the socket was empty.
    pub more: bool,
}

/// Input that ends the connection.
#[derive(Debug, thiserror::Error)]
enum Malformed {
    #[error("malformed handshake: {0}")]
    Greeting(DecodeError),
    #[error("invalid message length of {0} bytes")]
    Length(i32),
    #[error("malformed message of {bytes} bytes: {error}")]
    Message { bytes: usize, error: DecodeError },
}

impl ElectionLink {
    pub fn new(
        socket: TcpStream,
        address: SocketAddr,
        stage: Stage,
        deadline: Option<Instant>,
    ) -> ElectionLink {
        ElectionLink {
            socket,
            address,
            stage,
            deadline,
            since: Instant::now(),
            input: Vec::new(),
            unsent: Vec::new(),
            statuses: Vec::new(),
            exchange: None,
            unprobed: None,
            reports_status: false,
            is_timed_out: false,
        }
    }

    /// The result of the dial, including any TLS handshake; `None` while it is in progress.
    pub fn dialled(&self) -> Option<io::Result<()>> {
        match self.socket.take_error() {
            Ok(Some(error)) | Err(error) => return Some(Err(error)),
            Ok(None) => {}
        }

        match self.socket.peer_addr() {
            Ok(peer) if is_loop(self.socket.local_addr(), peer) => {
                Some(Err(ErrorKind::ConnectionRefused.into()))
            }
            Ok(_) => match self.socket.shake_hands() {
                Ok(true) => Some(Ok(())),
                Ok(false) => None,
                Err(error) => Some(Err(error)),
            },
            Err(error) if error.kind() == ErrorKind::NotConnected => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Reads the available input and decodes it.
    pub fn hear(&mut self) -> Heard {
        let mut received = Heard {
            greeting: None,
            lost: None,
            notifications: Vec::new(),
            end: None,
            more: true,
        };

        let mut chunk = [0; READ_BYTES];
        for _ in 0..READS_MAX {
            match (&self.socket).read(&mut chunk) {
                Ok(0) => received.end = Some("closed by the peer".into()),
                Ok(n) => {
                    if matches!(self.stage, Stage::Open(_)) {
                        self.deadline = None;
                    }
                    self.input.extend_from_slice(&chunk[..n]);
                    if let Err(error) = self.decode(&mut received) {
                        received.end = Some(error.to_string());
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    received.more = false;
                    break;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.is_timed_out = is_timeout(&error);
                    received.end = Some(format!("read failed: {error}"));
                }
            }

            if received.end.is_some() {
                received.more = false;
                break;
            }

            // The caller must identify the peer before more is decoded.
            if received.greeting.is_some() || received.lost.is_some() {
                break;
            }
        }

        received
    }

    /// Decodes the input that was buffered after a greeting.
    pub fn hear_rest(&mut self) -> Heard {
        let mut received = Heard {
            greeting: None,
            lost: None,
            notifications: Vec::new(),
            end: None,
            more: false,
        };
        if let Err(error) = self.decode(&mut received) {
            received.end = Some(error.to_string());
        }
        received
    }

    /// Consumes the complete messages in `input`. Until the peer is identified, that is only its
    /// greeting or repair request.
    fn decode(&mut self, received: &mut Heard) -> Result<(), Malformed> {
        let mut at = 0;
        let result = loop {
            let rest = &self.input[at..];
            if self.stage == Stage::Nameless {
                match Greeting::read(rest) {
                    Ok(GreetingRead::Whole { greeting, consumed }) => {
                        at += consumed;
                        received.greeting = Some(greeting);
                    }
                    Ok(GreetingRead::Lost { after, before }) => {
                        at += LOST_REQUEST_BYTES;
                        received.lost = Some((after, before));
                    }
                    Ok(GreetingRead::Partial) => {}
                    Err(error) => break Err(Malformed::Greeting(error)),
                }
                break Ok(());
            }

            match next_frame(rest) {
                Frame::Partial { .. } => break Ok(()),
                Frame::BadLength(length) => break Err(Malformed::Length(length)),
                Frame::Whole { body, consumed } => {
                    at += consumed;
                    if let Some((status, wants_response)) = status::read_frame(body) {
                        let was_requested = self
                            .exchange
                            .as_ref()
                            .is_some_and(|(_, wants_response)| *wants_response);
                        self.exchange = Some((status, wants_response || was_requested));
                        continue;
                    }

                    match Notification::read(body) {
                        Ok(Some(notification)) => {
                            received.notifications.push(notification);
                            self.statuses.push(status::of_notification(body));
                        }
                        Ok(None) => tracing::warn!(
                            "skipped a message from {}: unknown state or length",
                            self.address
                        ),
                        Err(error) => {
                            break Err(Malformed::Message {
                                bytes: body.len(),
                                error,
                            });
                        }
                    }
                }
            }
        };

        self.input.drain(..at);
        result
    }

    /// Queues bytes for [`ElectionLink::flush`].
    pub fn put(&mut self, bytes: &[u8]) {
        self.unsent.extend_from_slice(bytes);
    }

    pub fn is_flushed(&self) -> bool {
        self.unsent.is_empty()
    }

    /// Writes until done or until the socket would block.
    pub fn flush(&mut self) -> io::Result<()> {
        let mut sent = 0;
        let result = loop {
            if sent == self.unsent.len() {
                break Ok(());
            }
            match (&self.socket).write(&self.unsent[sent..]) {
                Ok(0) => break Err(ErrorKind::WriteZero.into()),
                Ok(n) => sent += n,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => break Err(error),
            }
        };

        self.unsent.drain(..sent);
        self.is_timed_out |= result.as_ref().is_err_and(is_timeout);
        result
    }
}

/// When the kernel gives up on a connection, it reports the last ICMP error if there was one.
fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};

    #[test]
    fn a_self_connection_counts_as_refused() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        socket.bind(&any.into()).unwrap();
        let own = socket.local_addr().unwrap();
        socket.connect(&own).unwrap();
        socket.set_nonblocking(true).unwrap();

        let stage = Stage::Dialling(ServerId(1));
        let link = ElectionLink::new(
            std::net::TcpStream::from(socket).into(),
            own.as_socket().unwrap(),
            stage,
            None,
        );

        assert_eq!(
            link.dialled().unwrap().unwrap_err().kind(),
            ErrorKind::ConnectionRefused
        );
    }
}
