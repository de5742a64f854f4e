//! Implements the `Simulation` interface of `oxkeeper-machine` on the kernel.

use super::kernel::{self, Order, park, with};
use super::sockets::{Poll, Socket};
use oxkeeper_machine::simulation::{Event, PollId, Simulation, SocketId, ThreadId};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::path::Path;
use std::time::Duration;

struct Simulated;

/// Makes this process's servers run on simulated machines. `is_read`: whether their logs are
/// printed.
pub fn install(is_read: bool) {
    oxkeeper_machine::install(&Simulated);
    super::log::install(is_read);
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// The error for a closed socket.
fn gone() -> io::Error {
    ErrorKind::NotConnected.into()
}

fn machine() -> usize {
    with(|kernel| kernel.machine()).expect("only threads of a machine have sockets")
}

impl Simulation for Simulated {
    fn now(&self) -> Duration {
        with(|kernel| Duration::from_micros(kernel.clock().monotonic_us(kernel.now)))
    }

    fn wall(&self) -> Duration {
        with(|kernel| Duration::from_millis(kernel.clock().now(kernel.now).wall.0.max(0) as u64))
    }

    fn random(&self) -> u64 {
        with(|kernel| kernel.random().draw())
    }

    fn read_file(&self, _path: &Path) -> io::Result<Vec<u8>> {
        let machine = machine();
        let file = with(|kernel| kernel.oracle_files.get(&machine).copied());
        Ok(file.unwrap_or(Err(ErrorKind::NotFound))?.into())
    }

    fn spawn(&self, name: String, work: Box<dyn FnOnce()>) {
        kernel::spawn(machine(), name, work);
    }

    fn current(&self) -> ThreadId {
        ThreadId(with(|kernel| kernel.current()).expect("only threads of a machine wait"))
    }

    fn park(&self, until: Option<Duration>) {
        park(until.map(micros));
    }

    fn unpark(&self, thread: ThreadId) {
        with(|kernel| kernel.unpark(thread.0));
    }

    fn pass(&self) {
        if !std::thread::panicking()
            && let Some(until) = with(|kernel| kernel.gives_way())
        {
            park(Some(until));
        }
    }

    fn exit(&self, code: i32) -> ! {
        let machine = machine();
        with(|kernel| kernel.orders.push(Order::Exit { machine, code }));
        loop {
            park(None);
        }
    }

    fn listen(&self, address: SocketAddr) -> io::Result<SocketId> {
        let machine = machine();
        Ok(SocketId(with(|kernel| kernel.listen(machine, address))))
    }

    fn accept(&self, listener: SocketId) -> io::Result<(SocketId, SocketAddr)> {
        with(|kernel| {
            let listener = kernel.sockets.all.get_mut(&listener.0).ok_or_else(gone)?;
            let (socket, peer) = listener.backlog.pop_front().ok_or(ErrorKind::WouldBlock)?;
            Ok((SocketId(socket), peer))
        })
    }

    fn connect(&self, to: SocketAddr) -> io::Result<SocketId> {
        let machine = machine();
        with(|kernel| {
            let socket = kernel.name();
            let own = SocketAddr::from((
                [10, 0, 0, machine as u8 + 1],
                20_000 + (socket % 40_000) as u16,
            ));
            kernel.sockets.all.insert(socket, Socket::new(machine, own));
            kernel.orders.push(Order::Dial {
                machine,
                socket,
                to,
            });
            Ok(SocketId(socket))
        })
    }

    fn own(&self, socket: SocketId) -> io::Result<SocketAddr> {
        with(|kernel| kernel.sockets.all.get(&socket.0).map(|socket| socket.own)).ok_or_else(gone)
    }

    fn peer(&self, socket: SocketId) -> io::Result<SocketAddr> {
        with(|kernel| {
            kernel
                .sockets
                .all
                .get(&socket.0)
                .and_then(|socket| socket.peer)
        })
        .ok_or_else(gone)
    }

    fn take_error(&self, socket: SocketId) -> Option<io::Error> {
        with(|kernel| kernel.sockets.all.get_mut(&socket.0)?.error.take()).map(io::Error::from)
    }

    fn send(&self, socket: SocketId, bytes: &[u8]) -> io::Result<usize> {
        if with(|kernel| kernel.is_crash_due()) {
            kernel::fail();
        }

        with(|kernel| {
            let window = kernel.sockets.window;
            let socket = kernel.sockets.all.get_mut(&socket.0).ok_or_else(gone)?;
            let (key, side) = socket.conn.ok_or_else(gone)?;
            if socket.shut || socket.ended {
                return Err(ErrorKind::BrokenPipe.into());
            }

            let n = bytes.len().min(socket.room(window));
            if n == 0 && !bytes.is_empty() {
                socket.blocked = true;
                return Err(ErrorKind::WouldBlock.into());
            }
            socket.blocked = n < bytes.len();
            socket.unread += n;

            match kernel.orders.last_mut() {
                Some(Order::Send {
                    key: last,
                    side: of,
                    bytes: more,
                }) if (*last, *of) == (key, side) => {
                    more.extend_from_slice(&bytes[..n]);
                }
                _ => kernel.orders.push(Order::Send {
                    key,
                    side,
                    bytes: bytes[..n].to_vec(),
                }),
            }
            Ok(n)
        })
    }

    fn receive(&self, socket: SocketId, into: &mut [u8], keeps: bool) -> io::Result<usize> {
        with(|kernel| {
            let socket = kernel.sockets.all.get_mut(&socket.0).ok_or_else(gone)?;
            if socket.input.is_empty() {
                return if socket.ended {
                    Ok(0)
                } else {
                    Err(ErrorKind::WouldBlock.into())
                };
            }

            let n = into.len().min(socket.input.len());
            let (first, second) = socket.input.as_slices();
            let split = n.min(first.len());
            into[..split].copy_from_slice(&first[..split]);
            into[split..n].copy_from_slice(&second[..n - split]);

            if !keeps {
                socket.input.drain(..n);
                socket.read += n;
                if let Some(other) = socket.other {
                    kernel.was_read(other, n);
                }
            }
            Ok(n)
        })
    }

    fn arrived(&self, socket: SocketId) -> usize {
        with(|kernel| {
            kernel
                .sockets
                .all
                .get(&socket.0)
                .map_or(0, |socket| socket.input.len())
        })
    }

    fn wait(&self, socket: SocketId, until: Option<Duration>) {
        with(|kernel| {
            let current = kernel.current().expect("only threads of a machine wait");
            if let Some(socket) = kernel.sockets.all.get_mut(&socket.0) {
                socket.waiting.push(current);
            }
        });
        park(until.map(micros));
    }

    fn shut_down(&self, socket: SocketId, how: Shutdown) {
        with(|kernel| {
            if how != Shutdown::Read {
                kernel.end(socket.0);
            }
            if how != Shutdown::Write {
                if let Some(socket) = kernel.sockets.all.get_mut(&socket.0) {
                    socket.ended = true;
                }
                kernel.notify(socket.0, true, true);
            }
        });
    }

    fn close(&self, socket: SocketId) {
        with(|kernel| kernel.close(socket.0));
    }

    fn open_poll(&self) -> PollId {
        let machine = machine();
        with(|kernel| {
            let poll = kernel.name();
            kernel.sockets.polls.insert(
                poll,
                Poll {
                    machine,
                    ..Poll::default()
                },
            );
            PollId(poll)
        })
    }

    fn watch(&self, socket: SocketId, poll: PollId, token: usize) {
        with(|kernel| {
            let Some(watched) = kernel.sockets.all.get_mut(&socket.0) else {
                return;
            };

            watched.watched = Some((poll.0, token));
            let readable =
                !watched.input.is_empty() || watched.ended || !watched.backlog.is_empty();
            let closed = watched.ended;
            if readable || watched.peer.is_some() {
                kernel.post_event(
                    poll.0,
                    Event {
                        token,
                        readable,
                        closed,
                    },
                );
            }
        });
    }

    fn unwatch(&self, socket: SocketId) {
        with(|kernel| {
            if let Some(socket) = kernel.sockets.all.get_mut(&socket.0) {
                socket.watched = None;
            }
        });
    }

    fn wake(&self, poll: PollId, token: usize) {
        with(|kernel| {
            kernel.post_event(
                poll.0,
                Event {
                    token,
                    readable: true,
                    closed: false,
                },
            )
        });
    }

    fn poll(&self, poll: PollId, until: Option<Duration>, events: &mut Vec<Event>) {
        let waits = with(|kernel| {
            let current = kernel.current();
            let poll = kernel
                .sockets
                .polls
                .get_mut(&poll.0)
                .expect("its thread lives as long");
            let waits = poll.events.is_empty();
            if waits {
                poll.waiting = current;
            }
            waits
        });

        if waits {
            park(until.map(micros));
        } else {
            self.pass();
        }

        with(|kernel| {
            events.append(
                &mut kernel
                    .sockets
                    .polls
                    .get_mut(&poll.0)
                    .expect("as above")
                    .events,
            )
        });
    }
}
