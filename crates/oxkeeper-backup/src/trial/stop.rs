//! Ends a trial on a signal or on time. These threads print nothing, because the output can block.

use super::spawn;
use crate::error::{Result, fatal};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGTSTP};
use signal_hook::iterator::Signals;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const INTERRUPTS: [i32; 2] = [SIGINT, SIGTERM];
const ABORTED: i32 = 130;

/// `timeout` signals both its child and its process group, which counts as one interrupt.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);

/// The writer may add a file while the directory is being deleted.
const DELETE_ATTEMPTS: usize = 3;

pub(super) fn after(duration: Duration, stop: Arc<AtomicBool>) -> Result {
    spawn("deadline", move || {
        std::thread::sleep(duration);
        stop.store(true, Relaxed);
    })?;
    Ok(())
}

/// The first interrupt sets `stop`, and the second deletes `dir` and exits. A third exits at once,
/// in case the disk hangs.
pub(super) fn on_signal(dir: PathBuf, stops_on_hangup: bool, stop: Arc<AtomicBool>) -> Result {
    let failed = |error| fatal(format!("cannot handle signals: {error}"));

    // Ctrl-Z ends the trial too, because the leader would queue for a suspended one.
    let hangup = stops_on_hangup.then_some(SIGHUP);
    for signal in hangup.into_iter().chain([SIGTSTP]) {
        signal_hook::flag::register(signal, stop.clone()).map_err(failed)?;
    }

    let is_aborting = Arc::new(AtomicBool::new(false));
    for signal in INTERRUPTS {
        signal_hook::flag::register_conditional_shutdown(signal, ABORTED, is_aborting.clone())
            .map_err(failed)?;
    }

    let mut interrupts = Signals::new(INTERRUPTS).map_err(failed)?;
    spawn("signals", move || {
        interrupts.forever().next();
        std::thread::sleep(DUPLICATE_WINDOW);
        interrupts.pending().for_each(drop);
        stop.store(true, Relaxed);

        interrupts.forever().next();
        is_aborting.store(true, Relaxed);
        abort(&dir);
    })?;
    Ok(())
}

fn abort(dir: &Path) {
    for _ in 0..DELETE_ATTEMPTS {
        if std::fs::remove_dir_all(dir).is_ok() {
            break;
        }
    }
    signal_hook::low_level::exit(ABORTED);
}
