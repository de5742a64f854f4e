//! The `snapshot`, `restore` and `resolve` commands, and the checks that admit them.

mod resolve;
mod restore;
mod snapshot;

pub(super) use {resolve::resolve, restore::restore, snapshot::snapshot};

use super::auth::Guarded;
use super::connection::Caller;
use super::response::Failure;
use super::{App, HttpOptions, auth};
use crate::util::lock::lock;
use axum::http::StatusCode;
use axum::http::request::Parts;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

pub(super) struct Limits {
    snapshot: Limit,
    restore: Limit,
    /// One snapshot or restore at a time.
    permit: Arc<Semaphore>,
}

struct Limit {
    command: Guarded,
    interval: Duration,
    last: Mutex<Option<Instant>>,
}

impl Limits {
    /// `restored` carries the rate limit across the restart that a restore causes.
    pub(crate) fn new(options: &HttpOptions, restored: bool) -> Limits {
        let config = &options.commands;
        let limit = |name, enabled, interval, last| Limit {
            command: Guarded { name, enabled },
            interval,
            last: Mutex::new(last),
        };
        let interval = Duration::from_millis(config.rate_limit_interval_ms);
        Limits {
            // ZooKeeper 3.9.6 reads the setting as microseconds here, and backup schedules may rely
            // on that.
            snapshot: limit("snapshot", config.snapshot_enabled, interval / 1000, None),
            restore: limit(
                "restore",
                config.restore_enabled,
                interval,
                restored.then(Instant::now),
            ),
            permit: Arc::new(Semaphore::new(1)),
        }
    }
}

/// Held until the transfer ends. It also keeps the listener from closing the connection to make
/// room.
struct Transfer {
    caller: Caller,
    _permit: OwnedSemaphorePermit,
    _busy: [Arc<()>; 2],
}

async fn admit(
    app: &Arc<App>,
    request: &Parts,
    limit: &Limit,
    rate_limited: &AtomicU64,
) -> Result<Transfer, Failure> {
    auth::authorise(app, request, &limit.command).await.result?;

    let caller = Caller::of(request).clone();
    let command = limit.command.name;
    if !app.backend.storage.files.snapshot.last_processed {
        return Err(Failure::internal(format!(
            "{command} requires serializeLastProcessedZxid.enabled=true"
        )));
    }

    let too_many = |reason: &str| {
        rate_limited.fetch_add(1, Relaxed);
        Failure::new(StatusCode::TOO_MANY_REQUESTS, reason)
    };
    let mut last = lock(&limit.last);
    if let Some(wait) = last.and_then(|last| limit.interval.checked_sub(last.elapsed())) {
        let seconds = wait.as_secs() + 1;
        return Err(too_many(&format!(
            "rate limited by admin.rateLimiterIntervalInMS; retry in {seconds} s"
        )));
    }

    let permit = app.backups.permit.clone().try_acquire_owned();
    let permit = permit.map_err(|_| too_many("another snapshot or restore is in progress"))?;

    *last = Some(Instant::now());
    tracing::info!("{command} requested by {}", caller.address);
    // Counts twice, to outrank ordinary requests.
    Ok(Transfer {
        _permit: permit,
        _busy: [caller.activity.begin(), caller.activity.begin()],
        caller,
    })
}
