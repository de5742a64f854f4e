//! SASL on the election port. A connection leaves the poll loop for its exchange, which follows the
//! greeting, and returns after it.
//!
//! Until then the greeting has no effect: it replaces no connection, causes no dial and gets no
//! transactions.

use super::election_link::{ElectionLink, Heard};
use crate::peer::auth::log_accepted;
use crate::peer::handshake::Handshake;
use crate::peer::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex, Weak};
use oxkeeper_machine::time::Duration;
use oxkeeper_types::ServerId;
use oxkeeper_types::limits::ELECTION_HANDSHAKES_MAX;
use std::collections::VecDeque;
use std::io;
use std::net::Shutdown;

/// The share of the pending handshakes that may have a thread.
const INCOMING_MAX: usize = ELECTION_HANDSHAKES_MAX / 2;

/// A peer without SASL may have nothing to send after its greeting. It must be admitted before the
/// mesh stops waiting for it.
const SILENCE: Duration = Duration::from_millis(500);

/// How a connection came about, and so how the mesh continues after the exchange.
pub(super) enum Purpose {
    /// With the greeting or the repair request that the peer sent.
    Accepted(Heard),
    Dialled {
        server: ServerId,
        host: String,
        greeting: Vec<u8>,
        dial: u64,
    },
}

/// The link, and the input that followed the exchange.
type Outcome = io::Result<(Arc<ElectionLink>, Vec<u8>)>;

#[derive(Default)]
pub(super) struct Exchanges {
    /// The oldest first.
    incoming: VecDeque<Weak<ElectionLink>>,
    finished: Arc<Mutex<Vec<(Purpose, Outcome)>>>,
}

impl Exchanges {
    /// The number of accepted connections that have not returned to the mesh yet.
    pub(crate) fn incoming(&mut self) -> usize {
        self.incoming.retain(|link| link.strong_count() > 0);
        self.incoming.len()
    }

    /// Runs the exchange on a new thread, which wakes the poll loop when it has finished.
    pub(crate) fn start(
        &mut self,
        shared: &Arc<PeerShared>,
        mut link: ElectionLink,
        purpose: Purpose,
    ) -> io::Result<()> {
        let input = std::mem::take(&mut link.input);
        let link = Arc::new(link);

        if matches!(purpose, Purpose::Accepted(_)) {
            if self.incoming() >= INCOMING_MAX
                && let Some(oldest) = self.incoming.pop_front().and_then(|link| link.upgrade())
            {
                tracing::info!(
                    "closed an election connection of {}: too many pending handshakes",
                    oldest.address
                );
                // This fails only if the peer has already gone.
                let _ = oldest.socket.shutdown(Shutdown::Both);
            }
            self.incoming.push_back(Arc::downgrade(&link));
        }

        let supervisor = &shared.core.supervisor;
        let shared = shared.clone();
        let finished = self.finished.clone();
        let work = move || {
            let address = link.address;
            let outcome = exchange(&shared, &link, input, &purpose).map(|rest| (link, rest));
            lock(&finished).push((
                purpose,
                outcome.map_err(|error| io::Error::other(format!("{address}: {error}"))),
            ));
            shared.tell(|_| {});
        };
        supervisor.spawn("peer-sasl", work).map(drop)
    }

    pub(crate) fn take_finished(&mut self) -> Vec<(Purpose, io::Result<ElectionLink>)> {
        let restore = |(link, input): (Arc<ElectionLink>, _)| {
            let mut link =
                Arc::into_inner(link).expect("only this thread upgrades the weak references");
            link.input = input;
            link
        };
        lock(&self.finished)
            .drain(..)
            .map(|(purpose, outcome)| (purpose, outcome.map(restore)))
            .collect()
    }
}

/// Blocks until SASL has ended. `input` was read with the greeting. Returns the input that is left.
fn exchange(
    shared: &PeerShared,
    link: &ElectionLink,
    input: Vec<u8>,
    purpose: &Purpose,
) -> io::Result<Vec<u8>> {
    let socket = &link.socket;
    let directory = shared.directory.get();
    socket.set_nonblocking(false)?;
    socket.set_nodelay(true)?;
    let mut handshake = Handshake::new(socket, link.since + shared.options.greeting_timeout);
    handshake.input = input;
    match purpose {
        Purpose::Accepted(_) => log_accepted(
            link.address,
            shared
                .auth
                .accept(&mut handshake, &directory.addresses(), Some(SILENCE))?,
        ),
        Purpose::Dialled { host, greeting, .. } => {
            shared.auth.initiate(
                socket,
                greeting,
                host,
                &directory.addresses(),
                handshake.deadline,
            )?;
        }
    }
    socket.set_nonblocking(true)?;
    handshake.finish()
}
