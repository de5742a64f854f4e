//! A proxy that tests can cut, and in which they can record, delay or change the traffic.

use crate::wire::{frame, int, read_frame};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// The operations multiRead and addWatch, which servers before 3.6 do not know.
const NEWER: [i32; 2] = [22, 106];

/// Unknown to servers before 3.5.
const REMOVE_WATCHES: i32 = 18;
const UNIMPLEMENTED: i32 = -6;

/// A proxy between a client and its server. It forwards nothing while it is cut, and no responses
/// while it is muted.
pub struct Proxy {
    port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    cut: AtomicBool,
    mute: AtomicBool,
    count: AtomicUsize,
    open: Mutex<Vec<Arc<TcpStream>>>,
}

impl Proxy {
    pub fn to(server: u16) -> Proxy {
        Proxy::with((Ipv4Addr::LOCALHOST, server).into(), |flow| flow.forward())
    }

    /// Simulates a server without addWatch and multiRead, which responds Unimplemented and closes
    /// the connection.
    pub fn to_older(server: u16) -> Proxy {
        Proxy::without(&NEWER, server)
    }

    /// Like [`Proxy::to_older`], and also without removeWatches.
    pub fn to_oldest(server: u16) -> Proxy {
        Proxy::without(&[NEWER[0], NEWER[1], REMOVE_WATCHES], server)
    }

    fn without(unknown: &'static [i32], server: u16) -> Proxy {
        Proxy::with((Ipv4Addr::LOCALHOST, server).into(), move |mut flow| {
            if !flow.is_from_client {
                return flow.forward();
            }

            loop {
                let body = read_frame(&mut flow.from)?;
                // The handshake has zeros at this offset: its protocol version and initial zxid.
                if unknown.iter().any(|op| body[4..8] == op.to_be_bytes()) {
                    let response = [&body[..4], &[0; 8], &int(UNIMPLEMENTED)].concat();
                    flow.from.write_all(&frame(&response))?;
                    return flow.from.shutdown(Shutdown::Both);
                }
                flow.to.write_all(&frame(&body))?;
            }
        })
    }

    /// The number of connections accepted so far.
    pub fn connections(&self) -> usize {
        self.state.count.load(Ordering::SeqCst)
    }

    /// Runs `relay` on a thread of its own for each direction of each connection, and closes the
    /// connection when it returns.
    pub fn with(
        server: SocketAddr,
        relay: impl Fn(Flow) -> io::Result<()> + Clone + Send + Sync + 'static,
    ) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let state = Arc::new(State::default());

        let shared = state.clone();
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let client = client.unwrap();
                let connection = shared.count.fetch_add(1, Ordering::SeqCst);
                let state = shared.clone();
                let relay = relay.clone();
                // If the server is down, the client sees its connection close.
                std::thread::spawn(move || state.serve(connection, client, server, relay));
            }
        });

        Proxy { port, state }
    }

    pub fn cut(&self) {
        self.state.cut.store(true, Ordering::SeqCst);
        self.disconnect();
    }

    /// Closes the open connections, without refusing new ones.
    pub fn disconnect(&self) {
        for stream in self.state.open.lock().unwrap().drain(..) {
            // Its other end may have closed it.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Drops responses from now on. Cut the proxy before restoring it, because a response is
    /// missing.
    pub fn mute(&self) {
        self.state.mute.store(true, Ordering::SeqCst);
    }

    pub fn restore(&self) {
        self.state.mute.store(false, Ordering::SeqCst);
        self.state.cut.store(false, Ordering::SeqCst);
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl State {
    fn serve(
        &self,
        connection: usize,
        client: TcpStream,
        server: SocketAddr,
        relay: impl Fn(Flow) -> io::Result<()> + Sync,
    ) -> io::Result<()> {
        let client = Arc::new(client);
        let server = Arc::new(TcpStream::connect(server)?);
        server.set_nodelay(true)?;

        // The lock makes `cut` see either the flag or the connection.
        let mut open = self.open.lock().unwrap();
        if self.cut.load(Ordering::SeqCst) {
            return Ok(());
        }
        // Releases the sockets of connections that have ended.
        open.retain(|stream| Arc::strong_count(stream) > 1);
        open.extend([client.clone(), server.clone()]);
        drop(open);

        let run = |from: &TcpStream, to: &TcpStream, is_from_client| {
            // An error means that one side has closed, and the other follows.
            let _ = relay(Flow {
                connection,
                is_from_client,
                from,
                to,
                mute: &self.mute,
            });
            let _ = to.shutdown(Shutdown::Both);
        };
        std::thread::scope(|scope| {
            scope.spawn(|| run(&client, &server, true));
            run(&server, &client, false);
            server.shutdown(Shutdown::Both)
        })
    }
}

/// One direction of a connection through a [`Proxy`].
pub struct Flow<'a> {
    /// Counts connections from 0.
    pub connection: usize,
    pub is_from_client: bool,
    pub from: &'a TcpStream,
    pub to: &'a TcpStream,
    mute: &'a AtomicBool,
}

impl Flow<'_> {
    /// Forwards until either side closes.
    pub fn forward(mut self) -> io::Result<()> {
        while self.forward_once()? > 0 {}
        Ok(())
    }

    /// Waits for input, forwards it and returns its length, which is 0 after a close.
    pub fn forward_once(&mut self) -> io::Result<usize> {
        let mut bytes = [0; 64 << 10];
        let length = self.from.read(&mut bytes)?;
        if self.is_from_client || !self.mute.load(Ordering::SeqCst) {
            self.to.write_all(&bytes[..length])?;
        }
        Ok(length)
    }
}
