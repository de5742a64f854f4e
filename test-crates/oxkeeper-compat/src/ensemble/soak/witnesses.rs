//! Clients that check two guarantees from the order of their responses alone, so that a slow
//! machine cannot make them fail.

use super::{Failure, SERVERS, Shared, TIMEOUT, clients, expect};
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{CreateMode, ErrorCode, Event};
use oxkeeper_types::acl::open_acl;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::SeqCst};
use std::thread::{Scope, ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

/// Shorter than `syncLimit`, so that only its lease stops a server that is cut off in time.
const HOLDER_SESSION: Duration = Duration::from_secs(1);

/// Outlasts the faults, so that watches are restored on other servers.
const WATCHER_SESSION: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const READS_PER_TURN: usize = 100;

#[derive(Default)]
pub(super) struct Witnesses {
    /// For each lock, the `czxid` of the latest holder's node.
    fences: [AtomicI64; SERVERS as usize],
    pub(super) holders: AtomicUsize,
    pub(super) events: AtomicUsize,
}

impl Witnesses {
    /// Starts a watcher on each server, and a lock that is contended from it and from the next. A
    /// server that is cut off thus usually has a holder.
    pub(super) fn spawn<'a>(
        &'a self,
        scope: &'a Scope<'a, '_>,
        hosts: &str,
        shared: &'a Shared,
    ) -> Vec<ScopedJoinHandle<'a, Result<(), Failure>>> {
        let mut order: Vec<&str> = hosts.split(',').collect();
        let mut threads = Vec::new();
        for n in 0..order.len() {
            let hosts = order.join(",");
            threads.push(scope.spawn(move || self.hold_lock(&hosts, n, shared)));
            let hosts = order.join(",");
            threads.push(scope.spawn(move || self.watch(&hosts, n, shared)));

            order.rotate_left(1);
            let hosts = order.join(",");
            threads.push(scope.spawn(move || self.hold_lock(&hosts, n, shared)));
        }
        threads
    }

    /// Waits until every lock has a new holder, and another watch has fired.
    pub(super) fn expect_progress(&self) -> Result<(), Failure> {
        let fences = || self.fences.each_ref().map(|fence| fence.load(SeqCst));
        let old_fences = fences();
        let old_events = self.events.load(SeqCst);
        let deadline = Instant::now() + TIMEOUT;

        while let Some(n) = (0..old_fences.len()).find(|n| fences()[*n] == old_fences[*n]) {
            expect(Instant::now() < deadline, format_args!("lock {n} is stuck"))?;
            sleep(POLL_INTERVAL);
        }
        while self.events.load(SeqCst) == old_events {
            expect(Instant::now() < deadline, "no watcher sees a change")?;
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Takes turns at a lock. Once another client has acquired it, no server may show this one its
    /// node any more, because both would then act as the holder.
    fn hold_lock(&self, hosts: &str, n: usize, shared: &Shared) -> Result<(), Failure> {
        let path = format!("/witness-lock-{n}");
        in_sessions(hosts, HOLDER_SESSION, shared, |client| {
            let Some(fence) = acquire(client, &path, shared) else {
                return Ok(());
            };
            self.fences[n].fetch_max(fence, SeqCst);
            self.holders.fetch_add(1, SeqCst);

            for _ in (0..READS_PER_TURN).take_while(|_| is_running(client, shared)) {
                let latest = self.fences[n].load(SeqCst);
                if let Ok(Some(stat)) = client.exists(&path, false) {
                    expect(
                        stat.czxid.0 != fence || latest == fence,
                        format_args!(
                            "two lock holders: the node of {fence:#x} was still served after that \
                             of {latest:#x} had been created"
                        ),
                    )?;
                }
                sleep(POLL_INTERVAL);
            }
            Ok(())
        })
    }

    /// Watches a node that other clients write. The event must have arrived once a read has shown
    /// a change, also after a reconnect.
    fn watch(&self, hosts: &str, n: usize, shared: &Shared) -> Result<(), Failure> {
        let path = clients::path(n % clients::KEYS);
        in_sessions(hosts, WATCHER_SESSION, shared, |client| {
            let mut watched = None;
            while is_running(client, shared) {
                sleep(POLL_INTERVAL);
                let Ok((_, stat)) = client.get(&path, watched.is_none()) else {
                    continue;
                };

                let version = *watched.get_or_insert(stat.version);
                if stat.version != version {
                    expect(
                        take_watch_events(client) > 0,
                        format_args!(
                            "missed event: session {} watched version {version} of {path}, and \
                             then read version {}",
                            client.session(),
                            stat.version
                        ),
                    )?;
                    self.events.fetch_add(1, SeqCst);
                    watched = None;
                }
            }
            Ok(())
        })
    }
}

/// Calls `work` with one session after another, until the round ends.
fn in_sessions(
    hosts: &str,
    session_timeout: Duration,
    shared: &Shared,
    work: impl Fn(&Client) -> Result<(), Failure>,
) -> Result<(), Failure> {
    while !shared.over.load(SeqCst) {
        let options = Options {
            session_timeout,
            ..Options::default()
        };
        // No session can be opened without a quorum.
        if let Ok(client) = Client::connect(hosts, options) {
            work(&client)?;
            // If the close fails, the session expires.
            let _ = client.close();
        }
        sleep(4 * POLL_INTERVAL);
    }
    Ok(())
}

fn is_running(client: &Client, shared: &Shared) -> bool {
    !shared.over.load(SeqCst) && !client.state().is_final()
}

/// Returns the `czxid` of the lock's node, or `None` if the session must end because a create's
/// outcome is unknown.
fn acquire(client: &Client, path: &str, shared: &Shared) -> Option<i64> {
    while is_running(client, shared) {
        if client.exists(path, false).ok()?.is_none() {
            match client.create_with(path, None, &open_acl(), CreateMode::Ephemeral) {
                Err(error) if error.is(ErrorCode::NodeExists) => {}
                result => return Some(result.ok()?.1.czxid.0),
            }
        }
        sleep(POLL_INTERVAL);
    }
    None
}

fn take_watch_events(client: &Client) -> usize {
    std::iter::from_fn(|| client.next_event(Duration::ZERO))
        .filter(|event| matches!(event, Event::Watch(_)))
        .count()
}
