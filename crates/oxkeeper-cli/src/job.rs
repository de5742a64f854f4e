//! The program that `lock` and `elect` run, and the watchdog that stops it if the shell dies.
//!
//! The watchdog is a second process of this binary that reads a pipe: first the program's pid, then
//! one byte if the program has exited. If the pipe closes without that byte, the shell was killed
//! and the lock is about to expire.

use rustix::process::{self, Pid, Signal};
use std::io::{self, IsTerminal, PipeWriter, Read, Write};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};
use tokio::process::{Child, Command};

/// The internal option that starts the watchdog. The grace period follows, in milliseconds.
pub(crate) const WATCHDOG_OPTION: &str = "--lock-watchdog";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Watchdog {
    process: Child,
    pipe: PipeWriter,
    grace: Duration,
}

impl Watchdog {
    /// `grace` is the time between SIGTERM and SIGKILL.
    pub(crate) fn start(grace: Duration) -> io::Result<Watchdog> {
        // `current_exe` needs /proc on Linux, and names a deleted file after an upgrade.
        let binary = env::current_exe().ok().filter(|path| path.exists());
        let binary = binary.unwrap_or_else(|| env::args_os().next().unwrap_or_default().into());

        let (reader, pipe) = io::pipe()?;
        let process = Command::new(binary)
            .arg0("oxkeeper")
            .args(["cli", WATCHDOG_OPTION, &grace.as_millis().to_string()])
            .stdin(reader)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Signals to the shell's process group must miss it.
            .process_group(0)
            .spawn()?;
        Ok(Watchdog {
            process,
            pipe,
            grace,
        })
    }

    /// Call this on the main thread: Linux sends the parent-death signal when the spawning thread
    /// exits.
    pub(crate) fn spawn(&self, mut command: Command) -> io::Result<Job> {
        // On a terminal, the program must stay in the foreground process group to read input.
        let has_group = !io::stdin().is_terminal();
        if has_group {
            command.process_group(0);
        }

        let mut pipe = self.pipe.try_clone()?;
        let register = move || {
            // Covers a watchdog that is killed along with the shell. Without a group, it would
            // orphan the descendants too early.
            #[cfg(target_os = "linux")]
            process::set_parent_process_death_signal(has_group.then_some(Signal::TERM))?;
            // The child reports its own pid, so it never runs unwatched.
            pipe.write_all(&std::process::id().to_ne_bytes())
        };

        // SAFETY: between fork and exec the closure only makes system calls. It neither allocates
        // nor locks.
        let child = unsafe { command.pre_exec(register) }.spawn()?;
        let pid = child
            .id()
            .and_then(|id| Pid::from_raw(id as i32))
            .expect("a new child has a pid");
        Ok(Job {
            child,
            pid,
            has_group,
            grace: self.grace,
        })
    }

    /// Ends the watchdog without stopping anything.
    pub(crate) async fn dismiss(mut self) {
        // Both calls fail only if it has already exited.
        let _ = self.pipe.write_all(&[0]);
        drop(self.pipe);
        let _ = self.process.wait().await;
    }
}

/// The main function of the watchdog process.
pub(crate) fn watch(grace: Duration) {
    let mut pid = [0; 4];
    if io::stdin().read_exact(&mut pid).is_ok()
        && io::stdin().read_exact(&mut [0]).is_err()
        && let pid @ 2.. = i32::from_ne_bytes(pid)
        && let Some(pid) = Pid::from_raw(pid)
    {
        terminate(pid, grace);
    }
}

pub(crate) struct Job {
    child: Child,
    pid: Pid,
    has_group: bool,
    grace: Duration,
}

impl Job {
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Passes on a signal that the shell received.
    pub(crate) fn forward(&self, signal: Signal) {
        // Without a group of its own, the program got Ctrl-C from the terminal already.
        if self.has_group || signal != Signal::INT {
            send(self.pid, &family(vec![self.pid]), signal);
        }
    }

    /// Stops the program and what it has started, and waits for them.
    pub(crate) async fn stop(&mut self) -> io::Result<()> {
        let pid = self.pid;
        let grace = self.grace;
        let stopping = tokio::task::spawn_blocking(move || terminate(pid, grace));
        self.child.wait().await?;
        Ok(stopping.await?)
    }
}

/// Sends SIGTERM to a program, its descendants and its process group, and SIGKILL to those that
/// outlast `grace`.
fn terminate(program: Pid, grace: Duration) {
    let mut processes = family(vec![program]);
    send(program, &processes, Signal::TERM);

    let deadline = Instant::now() + grace;
    while Instant::now() < deadline {
        processes.retain(|pid| process::test_kill_process(*pid).is_ok());
        if processes.is_empty() && process::test_kill_process_group(program).is_err() {
            return;
        }
        thread::sleep(POLL_INTERVAL);
    }
    send(program, &family(processes), Signal::KILL);
}

/// Errors are expected: there may be no such group, and any process may have just exited.
fn send(group: Pid, processes: &[Pid], signal: Signal) {
    for pid in processes
        .iter()
        .filter(|pid| process::getpgid(Some(**pid)) != Ok(group))
    {
        let _ = process::kill_process(*pid, signal);
    }
    let _ = process::kill_process_group(group, signal);
}

/// Adds all descendants. A system without Linux's /proc shows none, which leaves the process group
/// to reach them.
fn family(mut members: Vec<Pid>) -> Vec<Pid> {
    let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
    let with_parent = |entry: fs::DirEntry| {
        let child = pid(entry.file_name().to_str()?)?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        Some((
            child,
            pid(String::from_utf8_lossy(&stat)
                .rsplit_once(") ")?
                .1
                .split(' ')
                .nth(1)?)?,
        ))
    };

    let mut others: Vec<_> = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(with_parent)
        .collect();
    while let Some(at) = others
        .iter()
        .position(|(_, parent)| members.contains(parent))
    {
        members.push(others.swap_remove(at).0);
    }
    members
}
