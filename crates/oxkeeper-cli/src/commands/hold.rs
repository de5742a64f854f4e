//! `lock` and `elect`: run a program while holding a lock or the leadership.

use crate::arguments::Arguments;
use crate::command::Command;
use crate::failure::{Failure, Outcome, failed};
use crate::job::Watchdog;
use crate::locate;
use crate::shell::Shell;
use crate::signals::Signals;
use oxkeeper_recipes::{LeaderElection, Lock, Seat};
use rustix::process::Signal;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::process::Command as Process;
use tokio::time::timeout;

/// The exit status if the lock was lost before the program ended. A retry may succeed.
const EXIT_LOST: u8 = 75;

/// How long a program may take to exit after the lock is lost. Other clients wait for the session
/// to expire, which takes longer.
const GRACE_MAX: Duration = Duration::from_secs(2);

pub(crate) const LOCK: Command = Command {
    usage: "path command [argument ..]",
    words: (2, usize::MAX),
    about: "Run a program while holding a lock\n\
            Exits with the program's status, or with 75 if the lock was lost.\n\
            The program is stopped if the lock is lost or the shell is killed.",
    examples: &[(
        "lock /locks/report ./report.sh --all",
        "the program gets a fencing token in OXKEEPER_FENCE",
    )],
    ..Command::extension("lock", |shell, arguments, _| {
        Box::pin(run(shell, arguments, false))
    })
};

pub(crate) const ELECT: Command = Command {
    name: "elect",
    about: "Run a program while leading an election",
    examples: &[(
        "elect /leaders/web ./serve.sh",
        "exit status and OXKEEPER_FENCE are as for lock",
    )],
    run: |shell, arguments, _| Box::pin(run(shell, arguments, true)),
    ..LOCK
};

async fn run(shell: &mut Shell, arguments: Arguments, leads: bool) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let words: Vec<&str> = (1..arguments.len())
        .filter_map(|at| arguments.get(at))
        .collect();

    // A separate session that waits through outages, which the shell's own reports at once.
    let client = shell.connect_additional(&shell.server, true).await?;
    // After a kill, the session outlives the shell by at least half its timeout. The program must
    // be gone by then.
    let watchdog =
        Watchdog::start(GRACE_MAX.min(client.session_timeout() / 4)).map_err(|error| {
            Failure::new(format!(
                "cannot start the watchdog process for {}: {error}",
                words[0]
            ))
        })?;

    let seat = if leads {
        let id = format!("{} {}", std::process::id(), words.join(" "));
        LeaderElection::latch(&client, &path, &id).lead().await
    } else {
        Lock::new(&client, &path).acquire().await
    };
    let seat = seat.map_err(|error| failed(&client, error))?;

    shell.printer.flush();
    let outcome = run_held(&seat, &watchdog, &path, &words).await;
    watchdog.dismiss().await;

    // The node is deleted with the session in any case, even if no server responds.
    let leaving = async {
        let _ = seat.release().await;
        client.close().await
    };
    if !matches!(timeout(GRACE_MAX, leaving).await, Ok(Ok(()))) && outcome.is_ok() {
        shell.printer.err(&format!(
            "warning: {path} may stay held until the session expires"
        ));
    }

    match outcome? {
        0 => Ok(()),
        exit_code => Err(Failure {
            message: String::new(),
            exit_code,
        }),
    }
}

/// Runs the program until it exits or the lock is lost, and returns its exit status.
async fn run_held(
    seat: &Seat,
    watchdog: &Watchdog,
    path: &str,
    words: &[&str],
) -> Result<u8, Failure> {
    let cannot = |error: std::io::Error| Failure {
        message: match error.kind() {
            std::io::ErrorKind::NotFound => {
                format!(
                    "cannot run {}: not found; name a program in PATH or give its path",
                    words[0]
                )
            }
            _ => format!("cannot run {}: {error}", words[0]),
        },
        exit_code: 127,
    };

    let mut signals = Signals::catch()?;
    let mut process = Process::new(words[0]);
    process
        .args(&words[1..])
        .env("OXKEEPER_FENCE", seat.fence().to_string())
        .env("OXKEEPER_PATH", path);
    let mut job = watchdog.spawn(process).map_err(cannot)?;

    // Only a program that exits by itself may leave daemons behind.
    let mut must_stop = false;
    let outcome = loop {
        let signal = tokio::select! {
            status = job.wait() => break status.map(code).map_err(cannot),
            () = seat.lost() => None,
            signal = signals.next() => Some(signal),
        };
        must_stop = true;
        match signal {
            None => {
                let message = format!(
                    "lost {path} (no server responded in time, or the node was deleted): stopped \
                     {}",
                    words[0]
                );
                break Err(Failure {
                    message,
                    exit_code: EXIT_LOST,
                });
            }
            // Forwarding is not enough: many programs reload their configuration on SIGHUP.
            Some(Signal::HUP) => {
                break Err(Failure::signalled(
                    Signal::HUP,
                    format!("hangup: stopped {}", words[0]),
                ));
            }
            Some(signal) => job.forward(signal),
        }
    };

    if must_stop {
        job.stop()
            .await
            .map_err(|error| Failure::new(format!("cannot stop {}: {error}", words[0])))?;
    }
    outcome
}

fn code(status: ExitStatus) -> u8 {
    // The status that shells report for a program killed by a signal.
    status
        .code()
        .or_else(|| Some(128 + status.signal()?))
        .unwrap_or(1) as u8
}
