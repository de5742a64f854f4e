//! Repairs a gap in the middle of a member's log with transactions from another member.
//!
//! The member with the gap queries each of the others in turn, on a separate connection to the
//! election port, which is open even without a leader. They respond from their logs; ZooKeeper
//! closes the connection. [`oxkeeper_storage::recovery::gap`] decides what may be written back, and
//! where.

use crate::peer::address::PeerAddress;
use crate::peer::election::queries;
use crate::peer::shared::PeerShared;
use crate::util::supervisor::FailureKind;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_peer::dial::connect;
use oxkeeper_proto::election::write_lost;
use oxkeeper_proto::frame;
use oxkeeper_storage::recovery::degraded;
use oxkeeper_storage::recovery::gap::{HOLE_BYTES_MAX, Hole, txns_between};
use oxkeeper_storage::{StorageError, StorageResult};
use oxkeeper_types::{ServerId, Zxid};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::net::SocketAddr;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::peer::answer;

/// The backoff between rounds of requests.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// For connecting, and for each read or write.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Queries the other members until the gap is filled, then restarts the server. Returns if a leader
/// replaces the files or the server stops.
pub fn fetch(shared: &Weak<PeerShared>, hole: &Hole) {
    let mut pause = PAUSE_MIN;
    while let Some(shared) = shared.upgrade() {
        let members: Vec<ServerId> = shared.directory.get().members.keys().copied().collect();
        for member in members
            .into_iter()
            .filter(|member| *member != shared.options.me)
        {
            if !degraded::has_hole(&*shared.server.disk, &shared.server.files.dirs) {
                return;
            }

            match query(&shared, member, hole).map(|txns| fill_gap(&shared, hole, &txns)) {
                Ok(Err(error)) => {
                    tracing::error!("cannot write the recovered transactions; retrying: {error}")
                }
                Ok(Ok(false)) => tracing::debug!(
                    "the transactions from server {} do not fill the gap",
                    member.0
                ),
                Ok(Ok(true)) => {
                    let after = hole.after;
                    let before = hole.before;
                    let message = format!(
                        "the transactions between {after} and {before} are back in the log, \
                         recovered from server {}. Restarting",
                        member.0
                    );
                    return shared
                        .core
                        .supervisor
                        .fail(FailureKind::RestartRequired, message);
                }
                Err(error) => {
                    tracing::info!(
                        "cannot fetch the missing transactions from server {}: {error}",
                        member.0
                    )
                }
            }
        }

        if !shared.core.supervisor.sleep(pause) {
            return;
        }
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

/// Returns false if `txns` do not fill the gap, or a leader has replaced the files meanwhile.
fn fill_gap(shared: &PeerShared, hole: &Hole, txns: &[bytes::Bytes]) -> StorageResult<bool> {
    let server = &shared.server;
    let _owned = server.history.own_files();
    Ok(degraded::has_hole(&*server.disk, &server.files.dirs)
        && hole.fill(&*server.disk, &server.files.dirs, txns)?)
}

fn query(shared: &PeerShared, member: ServerId, hole: &Hole) -> io::Result<Vec<bytes::Bytes>> {
    let mut last = ErrorKind::NotFound.into();
    for endpoint in shared.directory.get().election_places(member) {
        match query_at(shared, &endpoint, hole) {
            Err(error) => last = error,
            txns => return txns,
        }
    }
    Err(last)
}

/// The response has one frame for each transaction, and an empty frame at its end.
fn query_at(
    shared: &PeerShared,
    endpoint: &PeerAddress,
    hole: &Hole,
) -> io::Result<Vec<bytes::Bytes>> {
    let (socket, _) = connect(
        shared.options.tls.as_ref(),
        endpoint,
        Instant::now() + TIMEOUT,
    )?;

    let mut request = Vec::new();
    write_lost(shared.options.me, hole.after, hole.before, &mut request);
    shared.auth.initiate(
        &socket,
        &request,
        &endpoint.host,
        &shared.directory.get().addresses(),
        Instant::now() + TIMEOUT,
    )?;

    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut response = BufReader::new(&socket);
    let mut txns = Vec::new();
    let mut bytes = 0;

    loop {
        let mut length = [0; 4];
        response.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        bytes += length;
        if length == 0 {
            return Ok(txns);
        }
        if length > shared.server.files.recover.record_bytes_max || bytes > HOLE_BYTES_MAX {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                format!("response too large: a record of {length} bytes, {bytes} in all"),
            ));
        }

        let mut txn = vec![0; length];
        response.read_exact(&mut txn)?;
        txns.push(txn.into());
    }
}

/// Sends the logged transactions between two zxids, on a new thread. Incident queries and lease
/// connections begin with the same request, and are recognised by their reserved ranges.
pub(crate) fn serve_request(
    shared: &Arc<PeerShared>,
    socket: TcpStream,
    address: SocketAddr,
    after: Zxid,
    before: Zxid,
) {
    // Release 0.1.1 polls with this range after a restore, and takes a closed connection for a
    // veto.
    if (after, before) == (Zxid::NONE, Zxid::NONE) {
        return;
    }
    if (after, before) == oxkeeper_proto::extension::query::RANGE {
        return queries::respond(shared, socket, address);
    }
    if (after, before) == oxkeeper_proto::internal::lease::RANGE {
        return crate::peer::election::lease_connections::accept(shared, socket, address);
    }

    if shared.is_answering.swap(true, SeqCst) {
        return tracing::info!(
            "refused a repair request from {address}: another one is in progress"
        );
    }

    let busy = shared.clone();
    let work = move || {
        match send(&busy, &socket, after, before) {
            Ok(is_complete) => {
                let what = if is_complete {
                    "was sent"
                } else {
                    "requested, but this log lacks,"
                };
                tracing::info!("{address} {what} the transactions between {after} and {before}");
            }
            Err(error) => {
                tracing::info!("cannot send the missing transactions to {address}: {error}")
            }
        }
        busy.is_answering.store(false, SeqCst);
    };

    if let Err(error) = shared.core.supervisor.spawn("send-txns", work) {
        tracing::warn!("cannot start a thread to read the log for {address}: {error}");
        shared.is_answering.store(false, SeqCst);
    }
}

/// Returns whether the log held the whole range. Only then does the final empty frame follow.
fn send(
    shared: &PeerShared,
    socket: &TcpStream,
    after: Zxid,
    before: Zxid,
) -> Result<bool, SendError> {
    let server = &shared.server;

    socket.set_nonblocking(false)?;
    socket.set_write_timeout(Some(TIMEOUT))?;

    let mut out = BufWriter::new(socket);
    let mut sent = Ok(());
    let generation = server.history.generation();
    let reaches_end = txns_between(
        &*server.disk,
        &server.files.dirs,
        after,
        before,
        &mut |txn| {
            let mut framed = Vec::with_capacity(4 + txn.len());
            frame::append(&mut framed, |framed| framed.extend_from_slice(&txn));
            sent = out.write_all(&framed);
            sent.is_ok()
        },
    );
    sent?;

    // If the log was truncated meanwhile, the transactions may no longer be part of the history.
    let is_complete = reaches_end? && server.history.generation() == generation;
    if is_complete {
        out.write_all(&[0; 4])?;
        out.flush()?;
    }
    Ok(is_complete)
}

#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Log(#[from] StorageError),
}
