//! Requests a snapshot from the snapshot thread, and streams the file.

use super::{Transfer, admit};
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, Backend, blocking};
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_machine::thread;
use oxkeeper_replica::Event;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::{DiskFile, StorageError};
use oxkeeper_types::Zxid;
use serde_json::json;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};

const CHUNK_BYTES: usize = 128 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Holds the file open, so that a purge cannot interrupt the download.
struct Snapshot {
    zxid: Zxid,
    length: u64,
    file: Arc<dyn DiskFile>,
}

pub(in crate::http) async fn snapshot(
    app: &Arc<App>,
    request: Request,
) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let metrics = &app.backend.reporter.metrics.admin;
    let transfer = admit(
        app,
        &request,
        &app.backups.snapshot,
        &metrics.snapshot_rate_limited,
    )
    .await?;

    let backend = app.backend.clone();
    let (written, transfer) = blocking(move || (write(&backend), transfer)).await;
    let snapshot = written?;

    let length = snapshot.length.to_string();
    let headers = [
        ("last_zxid", snapshot.zxid.to_string()),
        ("snapshot_size", length.clone()),
    ];
    if parameter(&request.uri, "streaming")
        .next()
        .is_some_and(|value| !value.eq_ignore_ascii_case("true"))
    {
        return Ok((headers, success("snapshot", json!({}))).into_response());
    }

    let (sender, chunks) = channel(1);
    tokio::spawn(stream(snapshot, sender, app.options.idle_timeout, transfer));
    // With a length, the client notices a transfer that ends early.
    let content = [
        ("content-type", "application/octet-stream"),
        ("content-length", &length),
    ];
    Ok((headers, content, Body::from_stream(Chunks(chunks))).into_response())
}

/// Returns a snapshot with everything that was applied before this call.
fn write(backend: &Backend) -> Result<Snapshot, Failure> {
    let storage = &backend.storage;
    let wanted = storage.handover.read().tree.last_processed();
    let mut zxid = next_snapshot(backend)?;
    // That one may have been in progress already.
    if zxid < wanted {
        zxid = next_snapshot(backend)?;
    }

    let path = storage
        .files
        .dirs
        .snapshot_path(zxid, storage.files.snapshot.compression);
    let open = |file: Box<dyn DiskFile>| {
        Ok(Snapshot {
            zxid,
            length: file.length()?,
            file: file.into(),
        })
    };
    storage
        .disk
        .open_read(&path)
        .and_then(open)
        .map_err(|error| {
            // The snapshot thread counts and logs its own failures.
            backend
                .reporter
                .metrics
                .admin
                .snapshot_errors
                .fetch_add(1, Relaxed);
            Failure::internal(StorageError::io("open", &path, error))
        })
}

fn next_snapshot(
    Backend {
        reporter, storage, ..
    }: &Backend,
) -> Result<Zxid, Failure> {
    // Without a leader, the tree may hold uncommitted transactions, and the replica writes no
    // snapshot.
    let has_leader = || {
        !matches!(reporter.mode(), Mode::Looking | Mode::ReadOnly)
            && !reporter.serving.is_stopping()
    };

    let before = storage.history.snapshots_finished.load(SeqCst);
    if has_leader() {
        reporter.core.enqueue(Event::SnapshotWanted);
        while has_leader() {
            if storage.history.snapshots_finished.load(SeqCst) != before {
                return match Zxid(storage.history.last_snapshot.load(SeqCst)) {
                    Zxid::NONE => Err(Failure::internal(
                        "the snapshot could not be written; see the server log",
                    )),
                    zxid => Ok(zxid),
                };
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    // Not ZooKeeper's 200, which would make `curl -f` save the error as a backup.
    Err(Failure {
        status: StatusCode::SERVICE_UNAVAILABLE,
        ..Failure::not_serving()
    })
}

async fn stream(
    snapshot: Snapshot,
    sender: Sender<io::Result<Vec<u8>>>,
    idle: Duration,
    transfer: Transfer,
) {
    for offset in (0..snapshot.length).step_by(CHUNK_BYTES) {
        let file = snapshot.file.clone();
        let read = move || {
            let mut chunk = vec![0; CHUNK_BYTES];
            let count = file.read_at(offset, &mut chunk)?;
            chunk.truncate(count);
            Ok(chunk)
        };
        let chunk = blocking(read)
            .await
            .inspect_err(|error| tracing::error!("cannot read the snapshot: {error}"));

        if sender.send_timeout(chunk, idle).await.is_err() {
            return tracing::warn!(
                "the snapshot download by {} ended after {offset} bytes",
                transfer.caller.address
            );
        }
    }
}

struct Chunks(Receiver<io::Result<Vec<u8>>>);

impl futures_core::Stream for Chunks {
    type Item = io::Result<Vec<u8>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context)
    }
}
