//! A proxy that tests can cut.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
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
    cut: Arc<AtomicBool>,
    mute: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    open: Arc<Mutex<Vec<TcpStream>>>,
}

impl Proxy {
    pub fn to(server: u16) -> Proxy {
        Proxy::with(server, forward)
    }

    /// Simulates a server without addWatch and multiRead, which responds Unimplemented and closes
    /// the connection.
    pub fn to_older(server: u16) -> Proxy {
        Proxy::with(server, |client, server| {
            forward_except(&NEWER, client, server)
        })
    }

    /// Like [`Proxy::to_older`], and also without removeWatches.
    pub fn to_oldest(server: u16) -> Proxy {
        Proxy::with(server, |client, server| {
            forward_except(&[NEWER[0], NEWER[1], REMOVE_WATCHES], client, server)
        })
    }

    /// The number of connections accepted so far.
    pub fn connections(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    fn with(server: u16, up: fn(TcpStream, TcpStream)) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let cut = Arc::new(AtomicBool::new(false));
        let open = Arc::new(Mutex::new(Vec::new()));
        let mute = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicUsize::new(0));
        let proxy = Proxy {
            port,
            cut: cut.clone(),
            mute: mute.clone(),
            count: count.clone(),
            open: open.clone(),
        };

        std::thread::spawn(move || {
            for client in listener.incoming() {
                let client = client.unwrap();
                count.fetch_add(1, Ordering::SeqCst);
                let Ok(server) = TcpStream::connect(("127.0.0.1", server)) else {
                    continue;
                };

                // The lock makes `cut` see either the flag or the connection.
                let mut open = open.lock().unwrap();
                if cut.load(Ordering::SeqCst) {
                    continue;
                }

                let [from_client, to_server, to_client, from_server] =
                    [&client, &server, &client, &server].map(|stream| stream.try_clone().unwrap());
                open.extend([client, server]);
                std::thread::spawn(move || up(from_client, to_server));
                let mute = mute.clone();
                std::thread::spawn(move || forward_unless(&mute, from_server, to_client));
            }
        });

        proxy
    }

    pub fn cut(&self) {
        self.cut.store(true, Ordering::SeqCst);
        for stream in self.open.lock().unwrap().drain(..) {
            // Its other end may have closed it.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Drops responses from now on. Cut the proxy before restoring it, because a response is
    /// missing.
    pub fn mute(&self) {
        self.mute.store(true, Ordering::SeqCst);
    }

    pub fn restore(&self) {
        self.mute.store(false, Ordering::SeqCst);
        self.cut.store(false, Ordering::SeqCst);
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    // An error means that one side has closed, and the other follows.
    let _ = std::io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}

fn forward_unless(mute: &AtomicBool, mut from: TcpStream, mut to: TcpStream) {
    let mut bytes = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        if !mute.load(Ordering::SeqCst) && to.write_all(&bytes[..length]).is_err() {
            break;
        }
    }

    // Either side may have closed it already.
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn forward_except(unknown: &[i32], mut from: TcpStream, mut to: TcpStream) {
    let mut length = [0; 4];
    while from.read_exact(&mut length).is_ok() {
        let mut frame = vec![0; i32::from_be_bytes(length) as usize];
        if from.read_exact(&mut frame).is_err() {
            break;
        }

        // The handshake has zeros at this offset: its protocol version and initial zxid.
        if unknown.iter().any(|op| frame[4..8] == op.to_be_bytes()) {
            let unimplemented = UNIMPLEMENTED.to_be_bytes();
            let response = [
                &16i32.to_be_bytes()[..],
                &frame[..4],
                &[0; 8],
                &unimplemented,
            ]
            .concat();
            from.write_all(&response).unwrap();
            break;
        }

        if to.write_all(&[&length[..], &frame].concat()).is_err() {
            break;
        }
    }

    // The client may have closed it already.
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}
