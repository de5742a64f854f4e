//! Closes the connection to the leader while its reader is blocked, for example by a hung disk.
//!
//! ZooKeeper queues transactions for an observer without limit. Its own timeout does not help while
//! it sends a snapshot, nor with TLS, where closing waits for the blocked write.

use oxkeeper_machine::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct GuardedSocket {
    state: Arc<Mutex<State>>,
}

struct State {
    socket: Option<TcpStream>,
    last_used: Instant,
}

impl GuardedSocket {
    /// Starts a thread that closes `socket` once it has not been used for `limit`.
    pub(super) fn new(socket: TcpStream, limit: Duration) -> io::Result<GuardedSocket> {
        let state = Arc::new(Mutex::new(State {
            socket: Some(socket),
            last_used: Instant::now(),
        }));

        let watched = Arc::downgrade(&state);
        let guard = move || {
            loop {
                thread::sleep(CHECK_INTERVAL);
                let Some(state) = watched.upgrade() else {
                    return;
                };

                // Closing with unread data resets the connection, which ends the leader's write.
                // A shutdown would not.
                if let Ok(mut state) = state.try_lock()
                    && state.last_used.elapsed() > limit
                {
                    state.socket = None;
                }
            }
        };
        thread::Builder::new().name("guard".into()).spawn(guard)?;

        Ok(GuardedSocket { state })
    }

    pub(super) fn with<T>(&self, call: impl FnOnce(&TcpStream) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.lock().expect("a panic ends the process");
        let Some(socket) = &state.socket else {
            return Err(io::Error::other(format!(
                "this process was blocked for {:.0?}, and disconnected to protect the leader. \
                 Check its disk, and that its output is being read",
                state.last_used.elapsed()
            )));
        };

        let result = call(socket);
        state.last_used = Instant::now();
        result
    }
}
