//! The two threads of a quorum connection.
//!
//! The writer thread sends snapshots, and whatever the socket did not accept from the core at once.
//! The reader thread runs [`super::intake`].

use super::intake::{Intake, REPORT_INTERVAL};
use super::link::{PeerLink, Side};
use super::link_queue::Item;
use super::message_tracker::MessageTracker;
use crate::peer::catch_up::image_source::ImageSource;
use crate::peer::catch_up::log_cursor::LogCursor;
use crate::peer::catch_up::logged_run::LoggedRun;
use crate::peer::shared::PeerShared;
use crate::shared::core_queue::to_core;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Release;
use oxkeeper_machine::thread::sleep;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::LagNotice;
use oxkeeper_proto::quorum::SNAP_SIGNATURE;
use oxkeeper_replica::Event as ReplicaEvent;
use oxkeeper_tree::ImageId;
use oxkeeper_zab::{Event, LinkId};
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;

/// Progress is recorded after at most this much.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// The bounds of the polling interval while the send window is full.
const POLL_MIN: Duration = Duration::from_micros(50);
const POLL_MAX: Duration = Duration::from_millis(10);

/// Registers a connected socket as a link, calls `announce` to notify the core, and starts the
/// link's threads.
pub fn start(
    shared: &Arc<PeerShared>,
    id: LinkId,
    socket: TcpStream,
    address: SocketAddr,
    side: Side,
    announce: impl FnOnce(),
) -> io::Result<()> {
    let files = shared.server.history.clone();
    let mut link = PeerLink::new(id, socket, address, side, &shared.core.memory, files);
    link.stats.tracker = shared
        .tracked_messages
        .get()
        .copied()
        .map(MessageTracker::new);
    let link = Arc::new(link);
    let intake = Arc::new(Intake::new(shared, &link));

    lock(&shared.links).insert(id, link.clone());
    let supervisor = &shared.core.supervisor;
    // A halt shuts down only the links that were registered by then.
    if supervisor.is_halted() {
        link.shut_down();
    }

    if side != Side::Leader {
        shared.core.open_inlet(id, intake.clone());
    }
    announce();

    let writer = {
        let shared = shared.clone();
        let link = link.clone();
        supervisor.spawn(format!("link-{}-out", id.0), move || {
            write_all(&shared, &link)
        })
    };
    let reader = {
        let shared = shared.clone();
        let link = link.clone();
        let read = move || finish(&shared, &link, &intake.read_or_visit());
        supervisor.spawn(format!("link-{}-in", id.0), read)
    };

    if let Err(error) = writer.and(reader) {
        tracing::error!("cannot start a thread for the connection with {address}: {error}");
        link.shut_down();
        finish(shared, &link, "cannot start its threads");
    }
    Ok(())
}

// ---- the writer thread

/// Sends queued items until the link ends. Every snapshot is reported as `ImageSent`, even a failed
/// or unsent one, so that the core releases its image.
fn write_all(shared: &PeerShared, link: &PeerLink) {
    let server = &shared.server;
    let mut log = LogCursor::new(&server.history, &server.disk, &server.files.dirs.logs);
    let mut has_used_log = false;

    while let Some(item) = link.next_item() {
        let written = match item {
            Item::Bytes(bytes) => write_packets(shared, link, &bytes),
            Item::Logged(run) => {
                if !std::mem::replace(&mut has_used_log, true) {
                    tracing::info!(
                        "the queue for {} is full, so its backlog is sent from the log",
                        link.peer()
                    );
                }
                write_run(shared, link, run, &mut log)
            }
            Item::Image { image, generation } => {
                let written = write_image(shared, link, image, generation);
                shared.core.enqueue(ReplicaEvent::ImageSent { image });
                written
            }
            Item::Barrier => unreachable!("it stays in the queue"),
            Item::Shared(_) => unreachable!("the queue turns it into bytes"),
        };

        match &written {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                let pause = shared.options.snapshot_pause_max.as_millis();
                tracing::warn!(
                    "closing the connection with {}: it has read nothing for {pause} ms",
                    link.peer()
                );
            }
            Err(error) if link.is_open() => {
                tracing::warn!(
                    "closing the connection with {}: write failed: {error}",
                    link.peer()
                );
            }
            _ => {}
        }
        link.written(written.is_ok());
    }

    for item in link.unsent() {
        if let Item::Image { image, .. } = item {
            shared.core.enqueue(ReplicaEvent::ImageSent { image });
        }
    }
}

/// Sends queued bytes that end with a complete packet, and then any lag notice or permit that is due.
fn write_packets(shared: &PeerShared, link: &PeerLink, bytes: &[u8]) -> io::Result<()> {
    write_paced(link, bytes, None, PeerLink::bytes_taken, || Ok(()))?;

    let mut encoded = Vec::new();
    if let Some(notice) = link.take_lag_notice(shared.lag_limit, || shared.snapshot_request_bytes())
    {
        notice.encode().write(&mut encoded);
    }
    if let Some(permit) = link.take_permit() {
        permit.encode().write(&mut encoded);
    }
    write_paced(link, &encoded, None, |_, _| {}, || Ok(()))
}

fn write_run(
    shared: &PeerShared,
    link: &PeerLink,
    mut run: LoggedRun,
    log: &mut LogCursor,
) -> io::Result<()> {
    loop {
        let mut piece = link.time_read(|| run.take_piece(|zxid| log.read(zxid)))?;

        // The piece ends inside the packet of a large transaction.
        if let Some(mut txn) = piece.streamed.take() {
            while txn.left() > 0 {
                link.loaded(piece.bytes.len());
                write_paced(link, &piece.bytes, None, PeerLink::bytes_taken, || Ok(()))?;
                piece.bytes = link.time_read(|| log.read_slice(&mut txn))?;
            }
        }

        if !link.loaded(piece.bytes.len()) {
            log.close();
        }
        if piece.bytes.is_empty() {
            return Ok(());
        }
        write_packets(shared, link, &piece.bytes)?;
    }
}

/// Writes within the link's send window. Fails with `WouldBlock` if that stays full for `timeout`.
fn write_paced(
    link: &PeerLink,
    mut bytes: &[u8],
    timeout: Option<Duration>,
    on_progress: fn(&PeerLink, usize),
    mut on_wait: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let mut waited = Duration::ZERO;
    while !bytes.is_empty() {
        let granted = link.reserve(bytes.len().min(WRITE_BYTES_MAX))?;
        if granted > 0 {
            (&link.socket).write_all(&bytes[..granted])?;
            on_progress(link, granted);
            bytes = &bytes[granted..];
            waited = Duration::ZERO;
        } else if timeout.is_some_and(|timeout| waited >= timeout) {
            return Err(ErrorKind::WouldBlock.into());
        } else {
            on_wait()?;
            let interval = (waited / 2).clamp(POLL_MIN, POLL_MAX);
            sleep(interval);
            waited += interval;
        }
    }
    Ok(())
}

/// Streams a snapshot: sessions, ACLs, nodes, the end marker, then the signature.
fn write_image(
    shared: &PeerShared,
    link: &PeerLink,
    image: ImageId,
    generation: u64,
) -> io::Result<()> {
    // A learner that reads nothing for this long has failed. Only this thread blocks on writes.
    let timeout = Some(shared.options.snapshot_pause_max).filter(|pause| !pause.is_zero());
    link.socket.set_write_timeout(timeout)?;

    let mut source = ImageSource::open(shared, link.id, image, generation)?;
    let mut sent = 0;
    let mut reported_at = Instant::now();
    let mut chunk = Vec::new();
    while source.next_chunk(&mut chunk)? {
        write_paced(link, &chunk, timeout, |_, _| {}, || source.spool_if_short())?;
        sent += chunk.len();

        if reported_at.elapsed() >= REPORT_INTERVAL {
            reported_at = Instant::now();
            let event = Event::ImageProgress { link: link.id };
            shared.core.enqueue(to_core(event));
        }
    }

    let mut signature = (SNAP_SIGNATURE.len() as u32).to_be_bytes().to_vec();
    signature.extend_from_slice(SNAP_SIGNATURE.as_bytes());
    (&link.socket).write_all(&signature)?;

    // From here on, Zab's timeouts apply.
    link.socket.set_write_timeout(None)?;
    link.image_sent();
    tracing::info!("sent a snapshot of {sent} bytes to {}", link.peer());
    Ok(())
}

// ---- the reader thread

/// Unregisters a link that has ended, and notifies the core unless the core closed it.
fn finish(shared: &PeerShared, link: &PeerLink, reason: &str) {
    lock(&shared.links).remove(&link.id);
    shared.has_flow_news.store(true, Release);
    shared.core.close_inlet(link.id);
    if let Some(tracker) = &link.stats.tracker {
        tracker.log(link.peer());
    }

    if *lock(&link.own_lag) == LagNotice::BeyondTree {
        tracing::info!("requesting a snapshot, which is smaller than what this server has missed");
        shared.core.enqueue(to_core(Event::PreferSnapshot));
    }

    if link.end() {
        tracing::info!("the connection with {} has ended: {reason}", link.peer());
        shared
            .core
            .enqueue(to_core(Event::LinkClosed { link: link.id }));
    }
}
