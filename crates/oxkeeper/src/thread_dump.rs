//! The response to SIGQUIT: what each thread is doing, the queues and the memory.
//!
//! It is needed most when the server hangs, so the threads are described from `/proc` alone. The
//! metrics need the server's locks, and are read by a thread that may hang with it.

use crate::logging::ALWAYS;
use signal_hook::iterator::Signals;
use std::fs;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

/// The starts of the names of the metrics in a dump.
const METRICS: [&str; 12] = [
    "num_alive_connections",
    "outstanding_requests",
    "outstanding_tls_handshake",
    "pending_syncs",
    "oxkeeper_disk_full",
    "oxkeeper_follower_lag_",
    "oxkeeper_fsync_in_progress_seconds",
    "oxkeeper_has_leader",
    "oxkeeper_memory_",
    "oxkeeper_request_waits_total",
    "watch_count",
    "znode_count",
];

/// Returns the metrics in Prometheus's format, or `None` if the core does not respond.
type MetricsReader = Box<dyn Fn() -> Option<String> + Send + Sync>;

pub(crate) struct ThreadDump {
    metrics: Arc<OnceLock<MetricsReader>>,
}

impl ThreadDump {
    /// Logs a dump for each of these signals.
    pub(crate) fn start(mut requests: Signals) -> ThreadDump {
        let metrics = Arc::new(OnceLock::new());
        let shared = metrics.clone();
        let work = move || {
            let mut reader = None;
            for _ in requests.forever() {
                log_threads();
                reader = start_reader(&shared, reader);
            }
        };

        if let Err(error) = thread::Builder::new().name("dump".into()).spawn(work) {
            tracing::warn!("SIGQUIT will log no thread dump: cannot start a thread: {error}");
        }
        ThreadDump { metrics }
    }

    pub(crate) fn add_metrics(&self, reader: MetricsReader) {
        self.metrics.get_or_init(|| reader);
    }
}

fn log_threads() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name| {
        let value = status.lines().find_map(|line| line.strip_prefix(name));
        value.map_or("unknown", str::trim)
    };
    tracing::info!(
        target: ALWAYS,
        "Full thread dump of {}; resident memory {}, at most {}",
        crate::version(),
        field("VmRSS:"),
        field("VmHWM:")
    );

    for task in fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten()
    {
        // A thread may have ended since.
        if let Some(text) = describe_thread(&task.path()) {
            tracing::info!(target: ALWAYS, "{text}");
        }
    }
}

/// Such as `"disk" tid=71 cpu=1520ms state=D writing /data/version-2/log.1 (io_schedule)`.
fn describe_thread(task: &Path) -> Option<String> {
    let read = |name| fs::read_to_string(task.join(name)).unwrap_or_default();
    let stat = read("stat");
    let (id, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;

    // See proc_pid_stat(5), where these are the fields from the third on.
    let fields: Vec<&str> = rest.split(' ').collect();
    let state = fields.first()?;
    let user_ticks: u64 = fields.get(11)?.parse().ok()?;
    let system_ticks: u64 = fields.get(12)?.parse().ok()?;
    let cpu_ms = (user_ticks + system_ticks) * 1000 / rustix::param::clock_ticks_per_second();

    let mut text = format!("\"{name}\" tid={id} cpu={cpu_ms}ms state={state}");
    if let Some(call) = describe_call(&read("syscall")) {
        text += &format!(" {call}");
    }
    let kernel_function = read("wchan");
    if !matches!(kernel_function.as_str(), "" | "0") {
        text += &format!(" ({kernel_function})");
    }
    Some(text)
}

/// `text` has the number of the system call that a thread is blocked in, and then its arguments.
#[cfg(target_os = "linux")]
fn describe_call(text: &str) -> Option<String> {
    let mut words = text.split_whitespace();
    let number: libc::c_long = words.next()?.parse().ok().filter(|number| *number >= 0)?;
    let first = u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()?;

    let name = match number {
        libc::SYS_futex => return Some(format!("waiting for work or a lock at {first:#x}")),
        libc::SYS_clock_nanosleep => return Some("sleeping".into()),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_epoll_wait | libc::SYS_poll => return Some("waiting for sockets".into()),
        libc::SYS_epoll_pwait | libc::SYS_ppoll => return Some("waiting for sockets".into()),
        libc::SYS_read | libc::SYS_pread64 | libc::SYS_recvfrom => "reading",
        libc::SYS_write | libc::SYS_writev | libc::SYS_pwrite64 => "writing",
        libc::SYS_sendto | libc::SYS_sendmsg => "sending to",
        libc::SYS_fsync | libc::SYS_fdatasync => "syncing",
        libc::SYS_fallocate | libc::SYS_ftruncate => "resizing",
        libc::SYS_connect => "connecting",
        _ => return Some(format!("in system call {number}")),
    };

    let file = fs::read_link(format!("/proc/self/fd/{first}")).unwrap_or_default();
    Some(format!("{name} {}", file.display()))
}

#[cfg(not(target_os = "linux"))]
fn describe_call(_: &str) -> Option<String> {
    None
}

/// Starts a thread that logs the metrics, unless the `previous` one is still waiting for them.
fn start_reader(
    metrics: &Arc<OnceLock<MetricsReader>>,
    previous: Option<JoinHandle<()>>,
) -> Option<JoinHandle<()>> {
    if previous
        .as_ref()
        .is_some_and(|thread| !thread.is_finished())
    {
        log_end("the previous dump is still waiting for the metrics");
        return previous;
    }

    let metrics = metrics.clone();
    let thread = thread::Builder::new().name("dump-metrics".into());
    thread
        .spawn(move || log_metrics(metrics.get()))
        .inspect_err(|error| log_end(&format!("cannot start a thread for the metrics: {error}")))
        .ok()
}

fn log_metrics(reader: Option<&MetricsReader>) {
    let Some(reader) = reader else {
        return log_end("the server is still starting, so it has no metrics");
    };
    let Some(text) = reader() else {
        return log_end("there are no metrics, because the core does not respond");
    };

    for line in text.lines().filter(|line| is_dumped(line)) {
        tracing::info!(target: ALWAYS, "{line}");
    }
    log_end("the metrics reference explains these names");
}

fn is_dumped(sample: &str) -> bool {
    let is_queue_length = sample.contains("_queue_size{") && !sample.ends_with("NaN");
    is_queue_length || METRICS.iter().any(|start| sample.starts_with(start))
}

fn log_end(remark: &str) {
    tracing::info!(target: ALWAYS, "End of the thread dump; {remark}");
}
