//! The `journal` thread: stores the journal, notices pauses of the process and mass expiries,
//! samples subtree sizes, and ends limits.

use super::Service;
use crate::observability::journal::{Event, Kind};
use crate::shared::incidents::QueryService;
use crate::util::lock::lock;
use oxkeeper_incident::records::{ClientRecord, RecordFile};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::output::Mode;
use std::collections::BTreeSet;
use std::io;

const INTERVAL: Duration = Duration::from_millis(200);
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// An expiry is an event if this many sessions expire within the period.
const EXPIRIES_MIN: usize = 10;
const EXPIRY_PERIOD: Duration = Duration::from_secs(5);

/// While there are limits, the members compare them this often.
const LIMITS_INTERVAL: Duration = Duration::from_secs(5);

impl Service {
    /// Enables the commands. Call it before the core starts.
    pub(crate) fn start(self: &Arc<Service>) -> io::Result<()> {
        let file = RecordFile::events(self.disk.clone(), &self.storage.files.dirs);
        let stored: Vec<Event> = file.read(|_| true).unwrap_or_else(|error| {
            tracing::warn!(
                "cannot read {}: {error}; `events` will not show earlier runs",
                file.path().display()
            );
            Vec::new()
        });

        let last_run = stored
            .iter()
            .rfind(|event| matches!(event.kind, Kind::Start | Kind::Crash | Kind::Stop));
        let start = match last_run.map(|event| event.kind) {
            None | Some(Kind::Stop) => Event::now(
                Kind::Start,
                format!("started Oxkeeper {}", env!("CARGO_PKG_VERSION")),
            ),
            Some(_) => Event::now(
                Kind::Crash,
                "started after a crash, a kill or a fatal error; its log may say which",
            ),
        };
        self.journal().enable(stored);
        self.journal().record(start);
        // At once, so that a server that crashes right after each start shows it.
        self.store_journal();

        if self.server().role() == Mode::Standalone {
            self.record_first_baseline();
        }

        let weak: Weak<dyn QueryService> = self.this.clone();
        let service = self.clone();
        self.reporter.core.incidents.service.get_or_init(|| weak);
        self.reporter
            .core
            .supervisor
            .spawn("journal", move || service.record())
            .map(drop)
    }

    fn record(&self) {
        let mut expiries: Option<(Instant, usize)> = None;
        let mut limits_compared = Instant::now();
        loop {
            let before = Instant::now();
            if !self.reporter.core.supervisor.sleep(INTERVAL) {
                return;
            }

            let pause = before.elapsed().saturating_sub(INTERVAL);
            if pause >= PAUSE_MIN {
                let text = "the process was paused, as by swapping, a hypervisor, CPU throttling \
                            or SIGSTOP";
                tracing::warn!(
                    "{text}, for about {} ms; its peers may have timed out meanwhile",
                    pause.as_millis()
                );
                self.journal().record(Event::lasting(
                    Kind::ProcessStall,
                    pause.as_millis() as i64,
                    text,
                ));
            }

            match self.journal().expired.swap(0, Relaxed) {
                0 => {}
                count => expiries.get_or_insert((Instant::now(), 0)).1 += count,
            }
            if let Some((since, count @ EXPIRIES_MIN..)) =
                expiries.take_if(|(since, _)| since.elapsed() >= EXPIRY_PERIOD)
            {
                let millis = since.elapsed().as_millis() as i64;
                self.journal().record(Event::lasting(
                    Kind::Expiry,
                    millis,
                    format!("{count} sessions expired"),
                ));
            }

            self.record_due_baseline();
            self.scans.drop_abandoned(self.server().clock.micros());
            self.update_limits(Vec::new());
            if limits_compared.elapsed() >= LIMITS_INTERVAL && !self.limit_entries().is_empty() {
                limits_compared = Instant::now();
                self.synchronise_limits();
            }
            self.store_journal();
        }
    }

    /// Call this when a clean stop begins.
    pub(crate) fn on_stopping(&self) {
        self.journal().note(Kind::Stop, "stopping on request");
    }

    /// What cannot be stored is dropped.
    pub(crate) fn store_journal(&self) {
        let mut is_failing = lock(&self.storing);
        let journal = self.journal();
        let dirs = &self.storage.files.dirs;
        let events = journal.take_unwritten_events();
        let clients = journal.unwritten_clients();

        let mut results = Vec::new();
        if !events.is_empty() {
            let file = RecordFile::events(self.disk.clone(), dirs);
            results.push((file.append(&events), file));
        }
        if !clients.is_empty() {
            let file = RecordFile::clients(self.disk.clone(), dirs);
            results.push((file.append(&clients), file));
            journal.on_clients_written(clients.len());
        }

        for (result, file) in results {
            let was_failing = std::mem::replace(&mut *is_failing, result.is_err());
            if !was_failing && let Err(error) = result {
                tracing::warn!(
                    "cannot write {}: {error}; `events` and `changes` will lack details",
                    file.path().display()
                );
            }
        }
    }

    /// What this member has recorded about these sessions, oldest first.
    pub(super) fn local_clients(&self, sessions: &BTreeSet<i64>) -> Vec<ClientRecord> {
        let unwritten = self.journal().unwritten_clients();
        let file = RecordFile::clients(self.disk.clone(), &self.storage.files.dirs);
        let mut records = file.read_clients(sessions).unwrap_or_else(|error| {
            tracing::warn!("cannot read {}: {error}", file.path().display());
            Vec::new()
        });
        records.extend(
            unwritten
                .into_iter()
                .filter(|record| sessions.contains(&record.session)),
        );
        records
    }
}
