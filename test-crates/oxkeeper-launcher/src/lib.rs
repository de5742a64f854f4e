//! Runs Oxkeeper and ZooKeeper processes for tests and benchmarks: free ports, zoo.cfg, readiness,
//! signals and clean-up.

#![forbid(unsafe_code)]

mod member;
mod proxy;
pub mod records;
pub mod wire;

use rustix::process::{Pid, kill_process};
use socket2::{Domain, Socket, Type};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::{Deref, DerefMut, Range};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

pub use member::Member;
pub use oxkeeper_types::internal::Rng;
pub use proxy::{Flow, Proxy};
pub use rustix::process::Signal;

/// Bounds every wait; generous enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Below Linux's ephemeral range, so that no outgoing connection takes the port of a server that is
/// down.
const PORTS: Range<u32> = 10_000..29_000;

/// More ports than concurrent tests use at once, and well below the usual limit of 1024 open files.
const RESERVED_PORTS_MAX: usize = 256;

/// A free loopback port, at which the ports at `offsets` above it are free too.
pub fn free_base(offsets: &[u16]) -> io::Result<u16> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    static RESERVED: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());

    let count = PORTS.end - PORTS.start;
    let first = std::process::id().wrapping_mul(7919) % count;
    // Skips the ports just above the base, which the caller is about to use.
    let step = offsets.len().max(1) as u32;

    for _ in 0..count {
        let base = (PORTS.start + (first + NEXT.fetch_add(step, Ordering::Relaxed)) % count) as u16;
        let reservations: io::Result<Vec<_>> = offsets
            .iter()
            .map(|offset| reserve(base + offset))
            .collect();
        if let Ok(reservations) = reservations {
            let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
            reservations
                .into_iter()
                .for_each(|reservation| reserved.push_front(reservation));
            reserved.truncate(RESERVED_PORTS_MAX);
            return Ok(base);
        }
    }

    Err(io::ErrorKind::AddrInUse.into())
}

/// Checks that a TCP port is free. Holding the UDP port of the same number keeps concurrent tests
/// from picking it.
fn reserve(port: u16) -> io::Result<UdpSocket> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let reservation = UdpSocket::bind(address)?;

    // The probe must not listen: a child that another thread is starting holds a copy of it, which
    // would block the port.
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    probe.set_reuse_address(true)?;
    probe.bind(&address.into())?;
    Ok(reservation)
}

/// A free loopback port. Successive calls return different ones.
pub fn free_port() -> io::Result<u16> {
    free_base(&[0])
}

/// A loopback listener, and the sockets that fill its backlog, so that further connects hang.
pub fn full_port(port: u16) -> (TcpListener, Vec<Socket>) {
    let socket = || Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into();
    let listener = socket();
    listener.set_reuse_address(true).unwrap();
    listener.bind(&address).unwrap();
    listener.listen(0).unwrap();

    let mut fillers = Vec::new();
    let mut hung = 0;
    // On loopback a connect completes at once, unless the backlog is full.
    while hung < 3 {
        let filler = socket();
        let connected = filler.connect_timeout(&address, Duration::from_millis(100));
        hung += u32::from(connected.is_err());
        fillers.push(filler);
        assert!(fillers.len() < 5000, "the backlog does not fill");
    }

    (listener.into(), fillers)
}

/// The zoo.cfg lines that every test server has. Small preallocation keeps the log files small.
pub fn base_config(data_dir: &Path, client: SocketAddr) -> String {
    let port = client.port();
    let ip = client.ip();
    let data_dir = data_dir.display();
    format!("clientPort={port}\nclientPortAddress={ip}\npreAllocSize=64\ndataDir={data_dir}\n")
}

/// A store from the TLS crate's tests. `ca.pem` has signed `member`, which is valid for localhost.
pub fn store(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../crates/oxkeeper-tls/tests/stores")
        .join(name)
}

/// The zoo.cfg lines that use `member.pem` and trust `ca.pem`, for `ssl.` or `ssl.quorum.`.
pub fn store_lines(prefix: &str) -> String {
    format!(
        "{prefix}keyStore.location={}\n{prefix}trustStore.location={}\n",
        store("member.pem").display(),
        store("ca.pem").display()
    )
}

/// Whether the server reports a mode. The timeout is short because a starting ZooKeeper may accept
/// a connection and never respond on it.
fn is_serving(address: SocketAddr) -> io::Result<bool> {
    let mut socket = TcpStream::connect(address)?;
    let mut response = String::new();
    socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    socket.write_all(b"srvr")?;
    socket.read_to_string(&mut response)?;
    Ok(response.contains("Mode: "))
}

fn poll<T>(what: &str, mut check: impl FnMut() -> io::Result<Option<T>>) -> io::Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if let Some(found) = check()? {
            return Ok(found);
        }
        std::thread::sleep(Duration::from_millis(5));
    }

    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        format!("timed out waiting for {what}"),
    ))
}

/// Polls until `check` is true, and panics after [`TIMEOUT`].
#[track_caller]
pub fn eventually(what: &str, mut check: impl FnMut() -> bool) {
    poll(what, || Ok(check().then_some(()))).unwrap();
}

/// Reports to `./test` that the calling test cannot run here. The harness would capture
/// `eprintln!`.
pub fn skip(reason: &str) {
    io::stderr()
        .write_all(format!("\nskip rust: {reason}\n").as_bytes())
        .unwrap();
}

/// The response to a four-letter word on a loopback port; empty if the server is unreachable.
pub fn ask(port: u16, word: &str) -> String {
    let mut text = String::new();
    if let Ok(mut socket) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The server may exit at any moment.
        let _ = socket
            .write_all(word.as_bytes())
            .and_then(|()| socket.read_to_string(&mut text));
    }
    text
}

/// The value of `zk_{name}` in a response to `mntr`, which also goes to [`note_metric`].
pub fn metric<'a>(mntr: &'a str, name: &str) -> Option<&'a str> {
    let prefix = format!("zk_{name}\t");
    let value = mntr.lines().find_map(|line| line.strip_prefix(&prefix))?;
    note_metric(name, value.parse().unwrap_or(0.0));
    Some(value)
}

/// Reports a value that a test has read to `./test`, which checks a part's `moves` lines.
pub fn note_metric(series: &str, value: f64) {
    let Some(path) = std::env::var_os("MOVED_METRICS").filter(|_| value > 0.0) else {
        return;
    };

    // `mntr` prefixes a summary's count, and Prometheus appends labels.
    let name = series.trim_start_matches("cnt_").split('{').next().unwrap();
    let mut file = std::fs::File::options()
        .append(true)
        .create(true)
        .open(path)
        .unwrap();
    file.write_all(format!("{name}\n").as_bytes()).unwrap();
}

/// Sends a signal. For SIGSTOP it also waits for the stop, because threads keep running until one
/// of them handles it.
pub fn signal(child: &Child, signal: Signal) -> io::Result<()> {
    kill_process(Pid::from_child(child), signal)?;
    if signal != Signal::STOP {
        return Ok(());
    }

    poll("all threads to stop", || {
        let tasks = fs::read_dir(format!("/proc/{}/task", child.id()))?.flatten();
        let mut states = tasks.flat_map(|task| fs::read_to_string(task.path().join("status")));
        Ok(states
            .all(|status| status.contains("State:\tT") || status.contains("State:\tZ"))
            .then_some(()))
    })
}

/// Waits for the process to exit, and kills it after [`TIMEOUT`].
pub fn wait(child: &mut Child) -> io::Result<ExitStatus> {
    poll("the process to exit", || child.try_wait()).or_else(|error| child.kill().and(Err(error)))
}

/// A child process with a log file. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Appends the standard output and error to `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> io::Result<Process> {
        let file = File::options().create(true).append(true).open(log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()?;
        Ok(Process {
            child,
            log: log.to_owned(),
        })
    }

    /// Polls until `check` returns a value. Fails if the process exits first.
    pub fn wait_until<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut(&Process) -> Option<T>,
    ) -> io::Result<T> {
        poll(what, || match (self.child.try_wait()?, check(self)) {
            (Some(status), None) => Err(io::Error::other(format!(
                "{status} while waiting for {what}"
            ))),
            (_, found) => Ok(found),
        })
    }

    pub fn wait_until_serving(&mut self, address: SocketAddr) -> io::Result<()> {
        self.wait_until("the server to serve", |_| {
            is_serving(address).unwrap_or(false).then_some(())
        })
    }

    /// Sends SIGTERM, also to a paused process, and waits for the exit.
    pub fn terminate(&mut self) -> io::Result<ExitStatus> {
        if self.child.try_wait()?.is_none() {
            signal(&self.child, Signal::CONT)?;
            signal(&self.child, Signal::TERM)?;
        }
        wait(&mut self.child)
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn crash(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub fn log(&self) -> String {
        read_log(&self.log)
    }
}

/// The complete lines of a log; the last one may still be being written. Empty if there is no file.
pub fn read_log(path: &Path) -> String {
    let mut text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
    text
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.crash();
    }
}

/// Compares what follows `marker` in a page of `docs/reference`, or renews it with `TEST_RECORD`.
pub fn assert_generated(name: &str, marker: &str, expected: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(&path).expect("the page exists");
    let (introduction, generated) = page.split_once(marker).expect("the page has the marker");
    if std::env::var_os("TEST_RECORD").is_some() {
        fs::write(&path, [introduction, marker, expected].concat()).expect("the page is writable");
    } else {
        assert!(generated == expected, "{name} is stale. {marker}");
    }
}
