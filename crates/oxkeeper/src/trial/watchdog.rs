//! Kills a frozen trial, so that the kernel closes its connection to the leader.
//!
//! ZooKeeper has no timeout for writing to an observer, and queues every transaction meanwhile. A
//! thread would freeze with the process, but a kernel timer that sends SIGKILL does not.

use std::io;
use std::time::Duration;

/// Returns a function that sets the time until the process is killed. `None` disarms the timer.
#[cfg(target_os = "linux")]
pub(super) fn create() -> io::Result<impl Fn(Option<Duration>)> {
    use std::{mem, ptr};

    // SAFETY: all zeros are a valid `sigevent`.
    let mut event: libc::sigevent = unsafe { mem::zeroed() };
    event.sigev_notify = libc::SIGEV_SIGNAL;
    event.sigev_signo = libc::SIGKILL;

    let mut timer = ptr::null_mut();
    // SAFETY: both pointers are valid during the call.
    if unsafe { libc::timer_create(libc::CLOCK_MONOTONIC, &mut event, &mut timer) } != 0 {
        return Err(io::Error::last_os_error());
    }

    Ok(move |limit: Option<Duration>| {
        let limit = limit.unwrap_or_default();
        // SAFETY: all zeros are a valid `itimerspec`.
        let mut time: libc::itimerspec = unsafe { mem::zeroed() };
        time.it_value.tv_sec = limit.as_secs().min(i32::MAX as u64) as _;
        time.it_value.tv_nsec = limit.subsec_nanos() as _;

        // SAFETY: the timer is never deleted, and the pointer for the old value may be null.
        let result = unsafe { libc::timer_settime(timer, 0, &time, ptr::null_mut()) };
        assert_eq!(result, 0, "the timer and its value are valid");
    })
}

#[cfg(not(target_os = "linux"))]
pub(super) fn create() -> io::Result<impl Fn(Option<Duration>)> {
    Err::<fn(Option<Duration>), _>(io::Error::other("it needs Linux"))
}
