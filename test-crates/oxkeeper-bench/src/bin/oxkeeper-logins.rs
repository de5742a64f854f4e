//! Measures authenticated sessions per second. Each one connects, creates a session, logs in with
//! SASL and closes.
//!
//! Sessions run in batches. Their first tokens are made before a batch is timed, because making a
//! Kerberos request costs a client about as much as verifying it costs a server.

#![forbid(unsafe_code)]

use clap::Parser;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use oxkeeper_bench::process::Usage;
use oxkeeper_proto::client::{ConnectRequest, ReplyHeader, RequestHeader, SaslRequest};
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_sasl::{ClientExchange, Initiator, Jaas, Properties, Service, TOKEN_BYTES_MAX};
use oxkeeper_types::{OpCode, SessionId, Xid, Zxid};
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const BATCH: usize = 4000;

/// Measure how many SASL-authenticated sessions a server opens and closes per second
#[derive(Parser)]
struct Arguments {
    /// Servers, as IP:PORT
    #[arg(long, value_delimiter = ',', required = true)]
    hosts: Vec<SocketAddr>,
    /// Server processes whose CPU time is reported
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// JAAS file with a Client section
    #[arg(long)]
    jaas: PathBuf,
    /// The servers' Kerberos principal
    #[arg(long, default_value = "zookeeper/localhost")]
    principal: String,
    /// Concurrent sessions
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Start no batch after this time
    #[arg(long, default_value_t = 5)]
    seconds: u64,
}

struct Session {
    socket: TcpStream,
    exchange: ClientExchange,
    /// Taken when the connect response arrives.
    first_token: Option<Vec<u8>>,
    input: Vec<u8>,
    output: Vec<u8>,
    closing: bool,
    closed: bool,
}

impl Session {
    fn open(
        poll: &Poll,
        slot: usize,
        host: SocketAddr,
        (exchange, token): (ClientExchange, Vec<u8>),
    ) -> Result<Session> {
        let mut socket = TcpStream::connect(host)?;
        poll.registry().register(
            &mut socket,
            Token(slot),
            Interest::READABLE | Interest::WRITABLE,
        )?;

        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 30_000,
            session: SessionId::NONE,
            password: vec![0; 16],
            read_only: Some(false),
        };
        let mut output = Vec::new();
        frame::append(&mut output, |body| request.write(&mut Writer::new(body)));

        Ok(Session {
            socket,
            exchange,
            first_token: Some(token),
            input: Vec::new(),
            output,
            closing: false,
            closed: false,
        })
    }

    /// Handles an event. Returns true once the server has closed the socket, which leaves TIME_WAIT
    /// on its side.
    fn advance(&mut self, event: &mio::event::Event, buffer: &mut [u8]) -> Result<bool> {
        if event.is_readable() {
            let length = or_zero(self.socket.read(buffer))?;
            self.input.extend_from_slice(&buffer[..length]);
            self.respond()?;
        }

        if event.is_read_closed() {
            return if self.closed {
                Ok(true)
            } else {
                Err("the server closed a connection early".into())
            };
        }

        if !self.output.is_empty() {
            let written = or_zero(self.socket.write(&self.output))?;
            self.output.drain(..written);
        }
        Ok(false)
    }

    fn respond(&mut self) -> Result<()> {
        let Frame::Whole { body, .. } = frame::next(&self.input, TOKEN_BYTES_MAX) else {
            return Ok(());
        };

        let mut token = self.first_token.take();
        if token.is_none() {
            let mut reader = Reader::unbounded(body);
            let code = ReplyHeader::read(&mut reader)?.error;
            if code != 0 {
                return Err(format!("the server responded with error {code}").into());
            }
            if self.closing {
                self.closed = true;
                return Ok(());
            }
            token = self
                .exchange
                .step(SaslRequest::read(&mut reader)?.token.unwrap_or_default())?;
        }

        self.input.clear();
        self.closing = token.is_none();
        let op = if self.closing {
            OpCode::CloseSession
        } else {
            OpCode::Sasl
        };
        frame::append(&mut self.output, |body| {
            let mut writer = Writer::new(body);
            RequestHeader {
                xid: Xid(1),
                op: op.number(),
            }
            .write(&mut writer);
            if token.is_some() {
                writer.buffer(token.as_deref());
            }
        });
        Ok(())
    }
}

fn or_zero(result: std::io::Result<usize>) -> std::io::Result<usize> {
    result.or_else(|error| {
        if error.kind() == ErrorKind::WouldBlock {
            Ok(0)
        } else {
            Err(error)
        }
    })
}

fn run_batch(arguments: &Arguments, prepared: Vec<(ClientExchange, Vec<u8>)>) -> Result<()> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    let mut buffer = vec![0; TOKEN_BYTES_MAX];
    let mut remaining = prepared.len();

    let mut waiting = prepared.into_iter().zip(arguments.hosts.iter().cycle());
    let mut open = |poll: &Poll, slot: usize| {
        waiting
            .next()
            .map(|(login, host)| Session::open(poll, slot, *host, login))
            .transpose()
    };
    let mut slots = (0..usize::from(arguments.clients))
        .map(|slot| open(&poll, slot))
        .collect::<Result<Vec<_>>>()?;

    while remaining > 0 {
        poll.poll(&mut events, Some(Duration::from_secs(60)))?;
        if events.is_empty() {
            return Err("no response for a minute".into());
        }

        for event in &events {
            let Token(slot) = event.token();
            if let Some(session) = &mut slots[slot]
                && session.advance(event, &mut buffer)?
            {
                slots[slot] = open(&poll, slot)?;
                remaining -= 1;
            }
        }
    }

    Ok(())
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let jaas = Jaas::load(&arguments.jaas, &Properties::new())?;
    let initiator = Initiator::from_section(jaas.require("Client")?, Service::Client)?;
    let prepare = |_| -> Result<_> {
        let mut exchange = initiator.start(&arguments.principal);
        let token = exchange.initial()?;
        Ok((exchange, token))
    };

    let own_cpu = || Usage::of(&[std::process::id()]).cpu_seconds;
    let start = Instant::now();
    let server_before = Usage::of(&arguments.pids).cpu_seconds;
    let mut sessions = 0;
    let mut seconds = 0.0;
    let mut generator_cpu = 0.0;

    while sessions == 0 || start.elapsed().as_secs() < arguments.seconds {
        let prepared = (0..BATCH).map(prepare).collect::<Result<Vec<_>>>()?;
        let cpu_before = own_cpu();
        let batch_start = Instant::now();
        run_batch(&arguments, prepared)?;
        seconds += batch_start.elapsed().as_secs_f64();
        generator_cpu += own_cpu() - cpu_before;
        sessions += BATCH;
    }

    let server_cpu = Usage::of(&arguments.pids).cpu_seconds - server_before;
    println!(
        "sessions={sessions} rate={:.0} server_us={:.1} generator_us={:.1}",
        sessions as f64 / seconds,
        server_cpu * 1e6 / sessions as f64,
        generator_cpu * 1e6 / sessions as f64,
    );
    Ok(())
}
