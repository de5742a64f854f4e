//! Group commit of a byte stream to the local log and to followers. Positions count bytes from the
//! start of the stream.

use crate::log::Log;
use crate::{Connection, PROGRESS};
use mio::{Registry, Waker};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, mpsc};

enum Writer {
    Inline(Log),
    Thread(mpsc::Sender<Vec<u8>>),
}

pub(crate) struct Leader {
    writer: Writer,
    synced: Arc<AtomicU64>,
    /// With the position that each has acknowledged.
    followers: Vec<(Connection, u64)>,
    batch: Vec<u8>,
    end: u64,
}

impl Leader {
    pub(crate) fn new(
        mut log: Log,
        inline: bool,
        ports: &[u16],
        registry: &Registry,
    ) -> io::Result<Leader> {
        let synced = Arc::new(AtomicU64::new(0));
        let writer = if inline {
            Writer::Inline(log)
        } else {
            let (sender, batches) = mpsc::channel::<Vec<u8>>();
            let waker = Waker::new(registry, PROGRESS)?;
            let synced = synced.clone();
            std::thread::spawn(move || {
                while let Ok(mut batch) = batches.recv() {
                    batches
                        .try_iter()
                        .for_each(|more| batch.extend_from_slice(&more));
                    log.append(&batch).expect("cannot write the log");
                    synced.fetch_add(batch.len() as u64, SeqCst);
                    waker.wake().expect("cannot wake the event loop");
                }
            });
            Writer::Thread(sender)
        };

        let mut followers = Vec::new();
        for port in ports {
            let socket = TcpStream::connect(("127.0.0.1", *port))?;
            socket.set_nonblocking(true)?;
            followers.push((
                Connection::new(mio::net::TcpStream::from_std(socket), registry, PROGRESS)?,
                0,
            ));
        }

        Ok(Leader {
            writer,
            synced,
            followers,
            batch: Vec::new(),
            end: 0,
        })
    }

    /// Returns the position at which `request` is committed.
    pub(crate) fn append(&mut self, request: &[u8]) -> u64 {
        self.batch.extend_from_slice(request);
        self.end += request.len() as u64;
        self.end
    }

    /// Sends the batch to the followers and the local log.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        for (follower, _) in &mut self.followers {
            follower.output.extend_from_slice(&self.batch);
            follower.send()?;
        }

        match &mut self.writer {
            _ if self.batch.is_empty() => {}
            Writer::Inline(log) => {
                log.append(&self.batch)?;
                self.synced.store(self.end, SeqCst);
            }
            Writer::Thread(sender) => sender.send(self.batch.clone()).map_err(io::Error::other)?,
        }

        self.batch.clear();
        Ok(())
    }

    pub(crate) fn read_acknowledgements(&mut self) -> io::Result<()> {
        for (follower, acknowledged) in &mut self.followers {
            follower.receive(|input, _| {
                *acknowledged = u64::from_be_bytes(*input.first_chunk()?);
                Some(size_of::<u64>())
            })?;
        }
        Ok(())
    }

    /// The position that a majority has synced.
    pub(crate) fn committed(&self) -> u64 {
        let mut positions: Vec<u64> = self
            .followers
            .iter()
            .map(|f| f.1)
            .chain([self.synced.load(SeqCst)])
            .collect();
        positions.sort_unstable();
        positions[(positions.len() - 1) / 2]
    }
}

/// Logs whatever a leader sends and acknowledges it.
pub(crate) fn follow(mut log: Log, port: u16) -> io::Result<()> {
    let mut buffer = vec![0; 4 << 20];
    for leader in TcpListener::bind(("127.0.0.1", port))?.incoming() {
        let mut leader = leader?;
        let mut position = 0u64;
        leader.set_nodelay(true)?;

        while let Ok(length @ 1..) = leader.read(&mut buffer) {
            log.append(&buffer[..length])?;
            position += length as u64;
            leader.write_all(&position.to_be_bytes())?;
        }
    }

    Ok(())
}
