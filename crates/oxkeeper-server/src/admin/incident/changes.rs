//! `changes`, and the export behind `recover`: scans of this server's files, each on a thread of
//! its own at the lowest priority.
//!
//! A request waits briefly for the scan. If that is not enough, its response names the scan, which
//! the caller then polls. A scan that is not polled is cancelled.

use super::members::Query;
use super::parameters::Parameters;
use super::scans::Scan;
use super::{Error, ErrorKind, Notes, Result, Service};
use crate::shared::incidents::Caller;
use crate::util::lock::lock;
use crate::util::random;
use oxkeeper_export::internal::{ExportSummary, PendingScan, ScanProgress, encode_empty};
use oxkeeper_incident::changes::{Access, Changes, Files, LIMIT_DEFAULT, LIMIT_MAX, Request};
use oxkeeper_incident::internal::{export_before, find_changes};
use oxkeeper_incident::records::{ClientRecord, Clients};
use oxkeeper_incident::time::{Since, time_text};
use oxkeeper_machine::sync::atomic::Ordering::{Acquire, Relaxed};
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::sync::{Arc, PoisonError};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::{Options, auth};
use oxkeeper_types::{Acl, Id, Perms, Zxid};
use serde_json::Value;

const POLL_WAIT: Duration = Duration::from_millis(400);

/// How long a scan waits for this server's log to catch up with its tree.
const LOG_WAIT: Duration = Duration::from_secs(1);
const EXPORT_BYTES_MAX: usize = 32 << 20;

/// An export is held as nodes, as a document, and twice as a response.
const EXPORT_COPIES: u64 = 5;

struct Reader<'a>(&'a Options, &'a [Id]);

impl Access for Reader<'_> {
    fn allows(&self, acl: &[Acl], perms: Perms) -> bool {
        auth::allowed(self.0, Some(acl), perms, self.1)
    }

    fn visible_acl(&self, acl: &[Acl]) -> Vec<Acl> {
        if self.allows(acl, Perms::ADMIN) {
            acl.to_vec()
        } else {
            self.listed_acl(acl)
        }
    }

    /// Without hashes even for an administrator of the node: an entry may have existed only for a
    /// moment.
    fn listed_acl(&self, acl: &[Acl]) -> Vec<Acl> {
        let masked = |id: &Id| {
            Id::new(
                "digest",
                format!("{}:x", auth::public_user_name(&self.0.auth, id)),
            )
        };
        let mask = |Acl { perms, id }: &Acl| {
            Acl::new(
                *perms,
                if id.scheme == "digest" {
                    masked(id)
                } else {
                    id.clone()
                },
            )
        };

        acl.iter().map(mask).collect()
    }
}

fn unavailable(reason: impl ToString) -> Error {
    Error(ErrorKind::Unavailable, reason.to_string())
}

impl Service {
    pub(super) fn changes(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        if let Some(id) = parameters.text("scan") {
            return self.poll_scan(caller, &id, parameters, notes);
        }

        let path = parameters.path(None)?;
        let is_recursive = parameters.flag("recursive")?;
        let since = parameters.since()?;
        let limit = parameters.number("limit", LIMIT_DEFAULT, 1..=LIMIT_MAX)?;
        let request = Request {
            path,
            is_recursive,
            since,
            limit,
        };

        // A thread at the lowest priority must not hold the tree's lock.
        let exists = self.state().tree.contains(&request.path);
        let scanned = request.clone();
        let read = move |files: &Files, reader: &Reader| {
            find_changes(files, &scanned, reader).map_err(unavailable)
        };
        let respond =
            move |service: &Service, found| service.describe_changes(found, &request, exists);
        self.start_scan(caller, parameters, notes, read, respond)
    }

    pub(super) fn export_before(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        if let Some(id) = parameters.text("scan") {
            return self.poll_scan(caller, &id, parameters, notes);
        }

        let path = parameters.path(None)?;
        let is_recursive = parameters.flag("recursive")?;
        let before = parameters.zxid("zxid")?;
        parameters.finish()?;
        let request = Request {
            path,
            is_recursive,
            since: None,
            limit: LIMIT_DEFAULT,
        };

        let memory = self.reporter.core.memory.buffers_max() / EXPORT_COPIES;
        let now = self.server().clock.micros();
        let room = self.scans.make_room(memory, EXPORT_BYTES_MAX as u64, now);
        let bytes_max = room.max(1 << 20) as usize;
        let read = move |files: &Files, reader: &Reader| {
            let export = export_before(files, &request, before, reader, bytes_max);
            let export = export.map_err(|error| Error(ErrorKind::NotFound, error.to_string()))?;
            let notes = Notes {
                texts: export.notes,
                is_partial: export.is_partial,
            };
            let document = String::from_utf8(export.document).expect("JSON is UTF-8");
            Ok((ExportSummary::encode_result(document), notes))
        };

        self.start_scan(caller, parameters, notes, read, |_, response| response)
    }

    fn describe_changes(
        &self,
        mut found: Changes,
        request: &Request,
        exists: bool,
    ) -> (Value, Notes) {
        let mut notes = Notes {
            texts: std::mem::take(&mut found.notes),
            is_partial: found.is_partial,
        };

        if found.is_empty {
            let path = &request.path;
            let below = if request.is_recursive {
                " or below it"
            } else {
                ""
            };
            let absent = match (exists, found.is_whole) {
                (true, _) => "",
                (false, true) => ", and it does not exist now; check the path",
                (false, false) => {
                    ", and it does not exist now; check the path, or try another member or a \
                     backup archive"
                }
            };
            let period = match request.since {
                Some(Since::Time(time)) => format!("since {}", time_text(time)),
                _ => "in that period".to_owned(),
            };
            notes.add(format!(
                "no change of {path}{below} was found {period}{absent}"
            ));
        }

        let sessions = found.sessions();
        let mut clients = Clients::default();
        if !sessions.is_empty() {
            let query = Query::Clients { sessions };
            let records = self.query_all::<Vec<ClientRecord>>(
                &query,
                (&mut notes, "clients' addresses and identities"),
                |_| None,
            );
            clients.extend(records.into_values().flatten());
        }

        (found.into_json(&clients), notes)
    }

    /// Only `read` runs at the lowest priority. `respond` may query other members, and would miss
    /// their deadline there.
    fn start_scan<T: Send + 'static>(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
        read: impl FnOnce(&Files, &Reader) -> Result<T> + Send + 'static,
        respond: impl FnOnce(&Service, T) -> (Value, Notes) + Send + 'static,
    ) -> Result {
        parameters.finish()?;
        if !self.storage.files.keeps_log {
            return Err(unavailable(
                "this observer keeps no transaction log (syncEnabled=false); connect to another \
                 member",
            ));
        }

        let now = self.server().clock.micros();
        let id = format!("{:016x}", random::from_system());
        let scan = self.scans.start(&id, caller.ids.clone(), now)?;

        let service = self.this.upgrade().expect("it is in use");
        let committed = self.state().tree.last_processed();
        let run = move || {
            let result = service
                .read_at_low_priority(scan.clone(), committed, read)
                .map(|found| respond(&service, found));
            *lock(&scan.result) = Some(result);
            scan.finished.notify_all();
        };
        let started = self.reporter.core.supervisor.spawn("scan", run);
        started
            .map_err(|error| unavailable(format!("cannot start a thread for the scan: {error}")))?;

        self.poll_scan(caller, &id, parameters, notes)
    }

    /// Runs `read` on another thread and waits for it, because a thread cannot raise its priority
    /// again.
    fn read_at_low_priority<T: Send + 'static>(
        &self,
        scan: Arc<Scan>,
        committed: Zxid,
        read: impl FnOnce(&Files, &Reader) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let service = self.this.upgrade().expect("it is in use");
        let (sender, receiver) = channel();
        let run = move || {
            lower_priority();
            let reader = Reader(&service.server().options, &scan.ids);
            let result = service
                .open_files(&scan, committed)
                .and_then(|files| read(&files, &reader));
            drop(sender.send(result));
        };

        let started = self.reporter.core.supervisor.spawn("scan-files", run);
        started
            .map_err(|error| unavailable(format!("cannot start a thread for the scan: {error}")))?;
        receiver
            .recv()
            .map_err(|_| unavailable("the scan failed; see this server's log"))?
    }

    fn open_files(&self, scan: &Arc<Scan>, committed: Zxid) -> Result<Files> {
        let supervisor = self.reporter.core.supervisor.clone();
        let start = Instant::now();
        while self.storage.history.synced.load(Acquire) < committed.0 && start.elapsed() < LOG_WAIT
        {
            if !supervisor.sleep(Duration::from_millis(2)) {
                break;
            }
        }

        let progress = scan.progress.clone();
        let scan = scan.clone();
        let clock = self.server().clock;
        let should_continue = move || scan.is_wanted(clock.micros()) && !supervisor.is_halted();
        Files::list(
            self.disk.clone(),
            self.storage.files.dirs.clone(),
            Some(committed),
            progress,
            Arc::new(should_continue),
        )
        .map_err(unavailable)
    }

    fn poll_scan(
        &self,
        caller: &Caller,
        id: &str,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let is_cancelled = parameters.flag("cancel")?;
        parameters.finish()?;

        let now = self.server().clock.micros();
        let scan = self.scans.poll(id, &caller.ids, now)?;
        if is_cancelled {
            scan.cancel();
            return Ok(encode_empty(()));
        }

        let mut result = lock(&scan.result);
        if result.is_none() {
            result = scan
                .finished
                .wait_timeout(result, POLL_WAIT)
                .unwrap_or_else(PoisonError::into_inner);
        }
        let Some(result) = result.take() else {
            let progress = ScanProgress {
                transactions: scan.progress.transactions.load(Relaxed).into(),
                bytes: scan.progress.bytes.load(Relaxed).into(),
                total_bytes: scan.progress.total_bytes.load(Relaxed).into(),
            };
            return Ok(encode_empty(PendingScan {
                scan: id.into(),
                progress: progress.into(),
            }));
        };

        self.scans.remove(id);
        let (fields, own) = result?;
        notes.texts.extend(own.texts);
        notes.is_partial |= own.is_partial;
        Ok(fields)
    }
}

/// Linux keeps a nice value for each thread. Elsewhere it would apply to the whole process.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, 19) {
        tracing::debug!("cannot lower the priority of a scan: {error}");
    }
}
