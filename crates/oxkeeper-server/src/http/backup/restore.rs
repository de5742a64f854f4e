//! Receives and validates a snapshot, then requests a restart, which installs it
//! (`startup/restore.rs`).

use super::{Transfer, admit};
use crate::http::response::{Failure, success};
use crate::http::{App, Backend, blocking};
use crate::util::supervisor::FailureKind;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_storage::StorageError;
use oxkeeper_storage::recovery::restore::Upload;
use oxkeeper_types::Zxid;
use serde_json::json;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::timeout;

/// How long the restart waits for the client to take the response.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::http) async fn restore(
    app: &Arc<App>,
    request: Request,
) -> Result<Response, Failure> {
    let (request, body) = request.into_parts();
    let metrics = &app.backend.reporter.metrics.admin;
    let transfer = admit(
        app,
        &request,
        &app.backups.restore,
        &metrics.restore_rate_limited,
    )
    .await?;

    // In a task of its own: once the upload is kept, the restart must follow even if the client has
    // gone.
    let result = tokio::spawn(run(app.clone(), body, transfer))
        .await
        .map_err(Failure::internal)?;
    let zxid = result.inspect_err(|failure| {
        metrics.restore_errors.fetch_add(1, Relaxed);
        tracing::warn!(
            "the restore command failed: {}",
            failure.reason.escape_debug()
        );
    })?;

    Ok((
        [(header::CONNECTION, "close")],
        success("restore", json!({ "last_zxid": zxid.0 })),
    )
        .into_response())
}

async fn run(app: Arc<App>, body: Body, transfer: Transfer) -> Result<Zxid, Failure> {
    let Backend {
        reporter,
        info,
        storage,
        ..
    } = &app.backend;
    let upload = receive(&app, body).await?;

    let record_bytes_max = storage.files.recover.record_bytes_max;
    let upload = blocking(move || upload.check_lengths(record_bytes_max).map(|()| upload))
        .await
        .map_err(invalid)?;

    let options = storage.files.recover.tree;
    // Clients are still being served, and their buffers may take the other half.
    let room = reporter.core.memory.second_tree_max() / 2;
    let (zxid, upload) = blocking(move || {
        upload
            .validate_within(options, room)
            .map(|zxid| (zxid, upload))
    })
    .await
    .map_err(invalid)?;

    if info
        .ensemble
        .as_ref()
        .is_some_and(|ensemble| ensemble.directory.get().is_observer)
    {
        tracing::info!(
            "discarded the uploaded snapshot: an observer receives the restored data from the \
             leader"
        );
        return Ok(zxid);
    }

    let dirs = storage.files.dirs.clone();
    let epoch = reporter
        .serving
        .handover
        .read()
        .tree
        .last_processed()
        .epoch();
    let history = reporter.serving.history.member.id();
    blocking(move || {
        upload
            .remember(&dirs, epoch, history)
            .and_then(|()| upload.keep())
    })
    .await
    .map_err(Failure::internal)?;

    // A write that this server accepted after the response would be lost.
    reporter.serving.stopping.store(true, Relaxed);
    reporter.port.io.iter().for_each(|io| io.wake());

    let supervisor = reporter.core.supervisor.clone();
    tokio::spawn(async move {
        let transfer = transfer;
        let _ = timeout(
            RESPONSE_TIMEOUT,
            transfer.caller.activity.finished.notified(),
        )
        .await;
        let message = format!(
            "restarting to restore the snapshot of zxid {zxid} from {}",
            transfer.caller.address
        );
        supervisor.fail(FailureKind::RestartRequired, message);
    });
    Ok(zxid)
}

async fn receive(app: &App, mut body: Body) -> Result<Upload, Failure> {
    let storage = app.backend.storage.clone();
    let create = move || {
        let dirs = &storage.files.dirs;
        let space = storage.disk.space(&dirs.snapshots);
        let upload = Upload::create(storage.disk, dirs).map_err(Failure::internal)?;

        // The snapshot is stored twice for a moment, and a full disk would stop the transaction
        // log. Some file systems report no size.
        Ok::<_, Failure>((upload, space.map_or(u64::MAX, |space| space.free / 3)))
    };
    let (mut upload, max) = blocking(create).await?;

    let mut received = 0;
    while body.size_hint().lower().saturating_add(received) <= max {
        let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let bytes = match timeout(app.options.idle_timeout, next).await {
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(None) => return Ok(upload),
            Ok(Some(Err(error))) => {
                return Err(Failure::new(
                    StatusCode::BAD_REQUEST,
                    format!("the upload is incomplete: {error}"),
                ));
            }
            Err(_) => {
                return Err(Failure::new(
                    StatusCode::REQUEST_TIMEOUT,
                    "the upload stalled for admin.idleTimeout",
                ));
            }
        };

        received += bytes.len() as u64;
        upload = blocking(move || upload.append(&bytes).map(|()| upload))
            .await
            .map_err(Failure::internal)?;
    }

    let reason = format!("the upload exceeds {max} bytes, a third of the free space in dataDir");
    Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, reason))
}

fn invalid(error: StorageError) -> Failure {
    let StorageError::Damaged(damage) = error else {
        return Failure::internal(error);
    };

    let offset = damage.offset;
    let expected = &damage.expected;
    let got = &damage.got;
    let reason = format!(
        "not a valid snapshot, nothing was changed: at byte {offset}, expected {expected}, got \
         {got}"
    );
    Failure::new(StatusCode::BAD_REQUEST, reason)
}
