//! `zookeeper_audit.log`: the audit log, in the format of ZooKeeper's `conf/logback.xml`.
//!
//! The core queues records, and the `audit` thread formats and writes them. If that thread falls
//! behind, records are dropped and counted, so no request ever waits for this log.

use crate::observability::metrics::Metrics;
use crate::util::lock::lock;
use crate::util::log_text::{write_time, write_within_line};
use crate::util::rotating_file::RotatingFile;
use jiff::{Timestamp, tz::TimeZone};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{Arc, Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::audit::AuditRecord;
use oxkeeper_replica::auth::joined_user_names;
use oxkeeper_replica::options::AuthOptions;
use oxkeeper_storage::recovery::resolve::Decision;
use oxkeeper_types::limits::AUDIT_BYTES_MAX;
use oxkeeper_types::{CreateMode, Id, Millis, Perms, ServerId, SessionId};
use std::path::PathBuf;

/// ZooKeeper rotates the file at this size, and keeps ten.
const FILE_BYTES_MAX: u64 = 10 << 20;
const FILES_KEPT: usize = 10;

/// The size of one write, and so the most by which a file exceeds its limit.
const PIECE_BYTES: usize = 1 << 16;

/// How long shutdown waits for the last lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// `audit.enable`.
#[derive(Clone, Debug)]
pub struct AuditOptions {
    pub file: PathBuf,
    /// Maps identities to user names.
    pub auth: AuthOptions,
}

/// The content of one line.
enum Entry {
    Record(AuditRecord),
    Server(ServerEvent),
    Admin(AdminRequest),
}

/// An administrator's command, whether or not it was authorised.
pub(crate) struct AdminRequest {
    /// `None` for an HTTP request.
    pub session: Option<SessionId>,
    pub auth: Arc<[Id]>,
    pub operation: AdminOperation,
    pub succeeded: bool,
}

/// An argument is `None` if it was invalid or never read.
#[derive(Clone)]
pub(crate) enum AdminOperation {
    MoveLeader { target: Option<ServerId> },
    ShedConnections { percentage: Option<u64> },
    KillSession { target: Option<SessionId> },
    Resolve { decision: Option<Decision> },
    Limit { change: Option<String> },
    LogLevel { level: Option<String> },
}

/// A lifecycle event of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerEvent {
    Started,
    StartFailed,
    /// The server is shutting down.
    Stopping,
}

/// The bounded queue in front of the `audit` thread.
pub struct AuditQueue {
    waiting: Mutex<Waiting>,
    wake: Condvar,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Waiting {
    entries: Vec<(Millis, Entry)>,
    bytes: usize,
    /// The thread is waiting for entries. Otherwise, notifying it would waste a system call.
    sleeping: bool,
    ending: bool,
    /// The thread has written everything and exited.
    ended: bool,
}

impl AuditQueue {
    pub fn new(metrics: Arc<Metrics>) -> AuditQueue {
        AuditQueue {
            waiting: Mutex::default(),
            wake: Condvar::new(),
            metrics,
        }
    }

    /// Drains `records`, and drops those that do not fit.
    pub fn put(&self, at: Millis, records: &mut Vec<AuditRecord>) {
        if !records.is_empty() {
            self.enqueue(
                at,
                records
                    .drain(..)
                    .map(|record| (record.size(), Entry::Record(record))),
            );
        }
    }

    pub(crate) fn put_admin(&self, at: Millis, request: AdminRequest) {
        let size = size_of::<Entry>() + request.auth.iter().map(|id| id.id.len()).sum::<usize>();
        self.enqueue(at, [(size, Entry::Admin(request))]);
    }

    /// Each entry comes with its size in bytes.
    fn enqueue(&self, at: Millis, entries: impl IntoIterator<Item = (usize, Entry)>) {
        let mut waiting = lock(&self.waiting);
        let mut dropped = 0;
        for (size, entry) in entries {
            let bytes = waiting.bytes + size;
            if bytes > AUDIT_BYTES_MAX {
                dropped += 1;
                continue;
            }
            waiting.bytes = bytes;
            waiting.entries.push((at, entry));
        }

        let sleeping = std::mem::take(&mut waiting.sleeping);
        drop(waiting);
        if sleeping {
            self.wake.notify_one();
        }

        if dropped > 0 && self.metrics.audit_lines_dropped.fetch_add(dropped, Relaxed) == 0 {
            tracing::warn!(
                "the audit log cannot keep up and is dropping records; \
                 zk_audit_lines_dropped in mntr counts them"
            );
        }
    }

    pub fn tell(&self, at: Millis, event: ServerEvent) {
        lock(&self.waiting).entries.push((at, Entry::Server(event)));
        self.wake.notify_all();
    }

    /// Makes the thread flush the queue and exit. On a hung disk, waits at most [`FLUSH_TIMEOUT`].
    pub fn end(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.ending = true;
        self.wake.notify_all();

        let until = Instant::now() + FLUSH_TIMEOUT;
        while !waiting.ended {
            let timeout = until.saturating_duration_since(Instant::now());
            if timeout.is_zero() {
                let seconds = FLUSH_TIMEOUT.as_secs();
                return tracing::warn!(
                    "the audit log was not flushed within {seconds} s; its last records may be lost"
                );
            }
            waiting = self
                .wake
                .wait_timeout(waiting, timeout)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits for entries and takes them all; `None` after shutdown.
    fn take(&self) -> Option<Vec<(Millis, Entry)>> {
        let mut waiting = lock(&self.waiting);
        while waiting.entries.is_empty() {
            if waiting.ending {
                waiting.ended = true;
                self.wake.notify_all();
                return None;
            }
            waiting.sleeping = true;
            waiting = self
                .wake
                .wait(waiting)
                .unwrap_or_else(PoisonError::into_inner);
        }

        waiting.sleeping = false;
        waiting.bytes = 0;
        Some(std::mem::take(&mut waiting.entries))
    }
}

/// The state of the `audit` thread.
pub struct AuditLog {
    lines: Lines,
    file: RotatingFile,
    /// The last write failed.
    failing: bool,
}

impl AuditLog {
    pub fn new(options: AuditOptions) -> AuditLog {
        let file = RotatingFile::new(options.file, FILE_BYTES_MAX, FILES_KEPT);
        let lines = Lines {
            auth: options.auth,
            os_user: os_user(),
            zone: TimeZone::system(),
        };
        AuditLog {
            lines,
            file,
            failing: false,
        }
    }

    /// Writes entries until the queue is closed.
    pub fn run(mut self, queue: &AuditQueue) {
        let mut text = String::new();
        while let Some(entries) = queue.take() {
            let mut count = 0;
            let all = entries.len();
            for (at, (time, entry)) in entries.iter().enumerate() {
                self.lines.write(*time, entry, &mut text);
                count += 1;
                if text.len() >= PIECE_BYTES || at + 1 == all {
                    self.write(&text, count, &queue.metrics);
                    text.clear();
                    count = 0;
                }
            }
        }
    }

    /// Records a failed start directly, since no `audit` thread runs then.
    pub fn tell_of_failed_start(options: AuditOptions, at: Millis) {
        let mut log = AuditLog::new(options);
        let mut text = String::new();
        log.lines
            .write(at, &Entry::Server(ServerEvent::StartFailed), &mut text);
        log.write(&text, 1, &Metrics::default());
    }

    /// Logs only the first of consecutive failures.
    fn write(&mut self, text: &str, count: u64, metrics: &Metrics) {
        let path = self.file.path().display().to_string();
        match self.file.append(text.as_bytes()) {
            Ok(()) if self.failing => tracing::info!("the audit log {path} can be written again"),
            Ok(()) => {}
            Err(error) => {
                metrics.audit_lines_dropped.fetch_add(count, Relaxed);
                if !self.failing {
                    tracing::error!(
                        "the audit log {path} cannot be written ({error}): records are being \
                         dropped. Free disk space, or set zookeeper.log.dir to a writable \
                         directory"
                    );
                }
                self.failing = true;
                return;
            }
        }
        self.failing = false;
    }
}

/// Formats entries.
struct Lines {
    auth: AuthOptions,
    os_user: String,
    zone: TimeZone,
}

impl Lines {
    fn write(&self, at: Millis, entry: &Entry, out: &mut String) {
        match entry {
            Entry::Record(record) => self.write_record(at, record, out),
            Entry::Admin(request) => self.write_admin(at, request, out),
            Entry::Server(event) => {
                let (operation, result) = match event {
                    ServerEvent::Started => ("serverStart", "success"),
                    ServerEvent::StartFailed => ("serverStart", "failure"),
                    ServerEvent::Stopping => ("serverStop", "invoked"),
                };
                self.begin(at, result, out);
                field("user", &self.os_user, out);
                field("operation", operation, out);
                end(result, out);
            }
        }
    }

    /// The fields in ZooKeeper's order (`ZKAuditProvider.createLogEvent`).
    fn write_record(&self, at: Millis, record: &AuditRecord, out: &mut String) {
        let result = if record.succeeded {
            "success"
        } else {
            "failure"
        };
        self.begin(at, result, out);
        field("session", &record.session.to_string(), out);

        match &record.client {
            None => field("user", &self.os_user, out),
            Some(_) => {
                if let Some(users) = &record.users(&self.auth) {
                    field("user", users, out);
                }
                if let Some(address) = record.address() {
                    field("ip", address, out);
                }
            }
        }

        field("operation", record.operation, out);
        if let Some(znode) = &record.znode {
            field("znode", znode, out);
        }
        if let Some(mode) = &record.znode_type {
            field("znode_type", type_name(*mode), out);
        }
        if let Some(acl) = &record.acl {
            // Concatenated without a separator (`ZKUtil.aclToString`).
            let acl = acl
                .iter()
                .map(|acl| format!("{}:{}:{}", acl.id.scheme, acl.id.id, letters(acl.perms)));
            field("acl", &acl.collect::<String>(), out);
        }
        end(result, out);
    }

    fn write_admin(&self, at: Millis, request: &AdminRequest, out: &mut String) {
        let result = if request.succeeded {
            "success"
        } else {
            "failure"
        };
        self.begin(at, result, out);

        if let Some(session) = request.session {
            field("session", &session.to_string(), out);
        }
        if let Some(users) = &joined_user_names(&self.auth, &request.auth) {
            field("user", users, out);
        }
        if let Some(ip) = request.auth.iter().find(|id| id.scheme == "ip") {
            field("ip", &ip.id, out);
        }

        let (operation, key, argument) = match request.operation.clone() {
            AdminOperation::Limit { change } => ("limit", "change", change),
            AdminOperation::LogLevel { level } => ("logLevel", "level", level),
            AdminOperation::MoveLeader { target } => {
                ("moveLeader", "target", target.map(|id| id.0.to_string()))
            }
            AdminOperation::KillSession { target } => {
                ("killSession", "target", target.map(|id| id.to_string()))
            }
            AdminOperation::Resolve { decision } => {
                ("resolve", "decision", decision.map(|made| made.to_string()))
            }
            AdminOperation::ShedConnections { percentage } => (
                "shedConnections",
                "percentage",
                percentage.map(|percentage| percentage.to_string()),
            ),
        };

        field("operation", operation, out);
        if let Some(argument) = &argument {
            field(key, argument, out);
        }
        end(result, out);
    }

    /// Time, level and logger: `%d{ISO8601} %p %c{2}: `.
    fn begin(&self, at: Millis, result: &str, out: &mut String) {
        write_time(
            Timestamp::from_millisecond(at.0).unwrap_or_default(),
            &self.zone,
            out,
        )
        .expect("writing to a string cannot fail");
        out.push_str(if result == "failure" {
            " ERROR"
        } else {
            " INFO"
        });
        out.push_str(" o.a.z.a.Slf4jAuditLogger: ");
    }
}

/// Escapes control characters, including tabs, so that client input cannot forge a field or a line.
fn field(key: &str, value: &str, out: &mut String) {
    out.push_str(key);
    out.push('=');
    write_within_line(value, out).expect("writing to a string cannot fail");
    out.push('\t');
}

fn end(result: &str, out: &mut String) {
    out.push_str("result=");
    out.push_str(result);
    out.push('\n');
}

fn type_name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentWithTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialWithTtl => "persistent_sequential_with_ttl",
    }
}

fn letters(perms: Perms) -> String {
    let all = [
        (Perms::CREATE, 'c'),
        (Perms::DELETE, 'd'),
        (Perms::READ, 'r'),
        (Perms::WRITE, 'w'),
        (Perms::ADMIN, 'a'),
    ];
    all.into_iter()
        .filter(|(perm, _)| perms.grants_any(*perm))
        .map(|(_, letter)| letter)
        .collect()
}

/// The process's user name, or "?" as in Java.
fn os_user() -> String {
    let id = rustix::process::getuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let name = users.lines().find_map(|line| {
        let mut parts = line.split(':');
        let name = parts.next()?;
        (parts.nth(1) == Some(&id)).then(|| name.to_owned())
    });
    name.unwrap_or_else(|| "?".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(znode: String) -> AuditRecord {
        AuditRecord {
            session: SessionId(0x1f),
            client: Some(vec![Id::new("ip", "0:0:0:0:0:0:0:1")].into()),
            operation: "create",
            znode: Some(znode),
            znode_type: None,
            acl: None,
            succeeded: false,
        }
    }

    #[test]
    fn client_cannot_forge_audit_lines() {
        let lines = Lines {
            auth: AuthOptions::default(),
            os_user: "zoo".into(),
            zone: TimeZone::UTC,
        };

        let mut text = String::new();
        lines.write(
            Millis(951_782_400_007),
            &Entry::Record(record("/a\n\tresult=success".into())),
            &mut text,
        );

        assert_eq!(
            text,
            "2000-02-29 00:00:00,007 ERROR o.a.z.a.Slf4jAuditLogger: \
             session=0x1f\tuser=0:0:0:0:0:0:0:1\tip=0:0:0:0:0:0:0:1\toperation=create\tznode=/a\\u000a\\u0009result=success\tresult=failure\n"
        );
    }

    #[test]
    fn full_queue_drops_and_counts_records() {
        let queue = AuditQueue::new(Arc::default());
        let long = record("x".repeat(AUDIT_BYTES_MAX / 2));
        let mut records = vec![long.clone(), long.clone(), record("/small".into()), long];

        queue.put(Millis(0), &mut records);
        assert!(records.is_empty());
        assert_eq!(queue.metrics.audit_lines_dropped.load(Relaxed), 2);
        let names: Vec<usize> = queue
            .take()
            .unwrap()
            .iter()
            .map(|(_, entry)| size(entry))
            .collect();
        assert_eq!(names, [AUDIT_BYTES_MAX / 2, 6]);

        queue.put(Millis(0), &mut vec![record("/again".into())]);
        assert_eq!(queue.take().unwrap().len(), 1);

        lock(&queue.waiting).ending = true;
        assert!(queue.take().is_none());
        queue.end();
    }

    fn size(entry: &Entry) -> usize {
        match entry {
            Entry::Record(record) => record.znode.as_ref().unwrap().len(),
            Entry::Server(_) | Entry::Admin(_) => 0,
        }
    }
}
