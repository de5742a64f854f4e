//! `oxkeeper-floor`: returns canned responses and keeps no state, so it measures what sockets and
//! syncs cost.

#![forbid(unsafe_code)]

mod log;
mod replication;

use clap::Parser;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Registry, Token};
use oxkeeper_proto::frame::{self, Frame};
use replication::Leader;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;

const LISTENER: Token = Token(usize::MAX);

/// The log or a follower has advanced.
const PROGRESS: Token = Token(usize::MAX - 1);
const DATA_BYTES: usize = 1024;
const STAT_BYTES: usize = 68;
const FRAME_BYTES_MAX: usize = 1 << 20;

#[derive(Parser)]
#[command(about = "A server that does the least possible work per request")]
struct Args {
    port: u16,
    /// Sync every request to this new file before responding
    #[arg(long)]
    log: Option<PathBuf>,
    /// Sync on the event loop: fewer wake-ups, but no overlap with socket work
    #[arg(long, requires = "log")]
    inline: bool,
    /// Replicate to the follower on this local port, and respond once a majority has synced; may be
    /// repeated
    #[arg(long, requires = "log")]
    peer: Vec<u16>,
    /// Serve a leader instead of clients
    #[arg(long, requires = "log")]
    follower: bool,
}

struct Connection {
    socket: TcpStream,
    input: Vec<u8>,
    filled: usize,
    output: Vec<u8>,
    /// Bytes at the end of `output` that wait for a commit.
    held: usize,
}

fn main() -> io::Result<()> {
    let args = Args::parse();
    let mut poll = Poll::new()?;
    let mut leader = match args.log.as_deref().map(log::Log::create).transpose()? {
        Some(log) if args.follower => return replication::follow(log, args.port),
        Some(log) => Some(Leader::new(log, args.inline, &args.peer, poll.registry())?),
        None => None,
    };

    let mut listener = TcpListener::bind(([127, 0, 0, 1], args.port).into())?;
    poll.registry()
        .register(&mut listener, LISTENER, Interest::READABLE)?;

    let mut clients: Vec<Option<(Connection, bool)>> = Vec::new();
    // Log position, client and response bytes.
    let mut uncommitted: VecDeque<(u64, usize, usize)> = VecDeque::new();
    let mut events = Events::with_capacity(1024);

    loop {
        poll.poll(&mut events, None)?;
        for token in events.iter().map(|event| event.token()) {
            if token == LISTENER {
                while let Ok((socket, _)) = listener.accept() {
                    clients.push(Some((
                        Connection::new(socket, poll.registry(), Token(clients.len()))?,
                        false,
                    )));
                }
            } else if let (PROGRESS, Some(leader)) = (token, &mut leader) {
                leader.read_acknowledgements()?;
            } else if let Some((client, greeted)) = &mut clients[token.0] {
                let before = client.output.len();
                let mut position = None;
                let received = client.receive(|input, output| {
                    let Frame::Whole { body, consumed } = frame::next(input, FRAME_BYTES_MAX)
                    else {
                        return None;
                    };
                    respond(greeted, body, output);
                    position = leader.as_mut().map(|leader| leader.append(body));
                    Some(consumed)
                });

                if let Some(position) = position {
                    client.held += client.output.len() - before;
                    uncommitted.push_back((position, token.0, client.output.len() - before));
                }
                if received.and_then(|()| client.send()).is_err() {
                    clients[token.0] = None;
                }
            }
        }

        let Some(leader) = &mut leader else { continue };
        leader.flush()?;
        let committed = leader.committed();
        let count = uncommitted.partition_point(|(position, ..)| *position <= committed);
        for (_, index, bytes) in uncommitted.drain(..count) {
            clients[index].take_if(|(client, _)| {
                client.held -= bytes;
                client.send().is_err()
            });
        }
    }
}

impl Connection {
    fn new(mut socket: TcpStream, registry: &Registry, token: Token) -> io::Result<Connection> {
        socket.set_nodelay(true)?;
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Connection {
            socket,
            input: vec![0; 64 << 10],
            filled: 0,
            output: Vec::new(),
            held: 0,
        })
    }

    /// Drains the socket, then calls `parse` with the input and the output for as long as it
    /// consumes bytes.
    fn receive(
        &mut self,
        mut parse: impl FnMut(&[u8], &mut Vec<u8>) -> Option<usize>,
    ) -> io::Result<()> {
        loop {
            match self.socket.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(n) => self.filled += n,
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                Err(e) => return Err(e),
            }
            if self.filled < self.input.len() {
                break;
            }
            self.input.resize(2 * self.filled, 0);
        }

        let mut at = 0;
        while let Some(consumed) = parse(&self.input[at..self.filled], &mut self.output) {
            at += consumed;
        }
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        while self.output.len() > self.held {
            match self
                .socket
                .write(&self.output[..self.output.len() - self.held])
            {
                Ok(sent) => drop(self.output.drain(..sent)),
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

fn respond(greeted: &mut bool, request: &[u8], out: &mut Vec<u8>) {
    frame::append(out, |out| {
        if !std::mem::replace(greeted, true) {
            // The connect response: version, timeout, session, password and read-only flag.
            out.extend_from_slice(&0i32.to_be_bytes());
            out.extend_from_slice(&30_000i32.to_be_bytes());
            out.extend_from_slice(&1i64.to_be_bytes());
            out.extend_from_slice(&16i32.to_be_bytes());
            out.extend_from_slice(&[0; 17]);
            return;
        }

        // The header (xid, zxid, error), the data if this is a getData, and a stat.
        out.extend_from_slice(&request[..4]);
        out.extend_from_slice(&1i64.to_be_bytes());
        out.extend_from_slice(&0i32.to_be_bytes());
        if request[4..8] == 4i32.to_be_bytes() {
            out.extend_from_slice(&(DATA_BYTES as i32).to_be_bytes());
            out.resize(out.len() + DATA_BYTES, b'v');
        }
        out.resize(out.len() + STAT_BYTES, 0);
    });
}
