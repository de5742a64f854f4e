//! Aborts the process when any thread panics.
//!
//! A server that has lost a thread would keep its ports open without responding. The hook aborts
//! before the stack unwinds, so no other thread sees half-updated state, whatever panic strategy
//! the build uses.

use std::io::Write;

/// Installs a panic hook that prints the message and aborts (SIGABRT, status 134 in a shell). Only
/// a program's `main` should call this.
pub fn end_the_process() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        print(info);
        let thread = std::thread::current();
        // stderr may be closed.
        let _ = writeln!(
            std::io::stderr(),
            "thread {} failed because of a bug in Oxkeeper; aborting. No acknowledged write is \
             lost. Restart the server and report the lines above.",
            thread.name().unwrap_or("<unnamed>")
        );
        std::process::abort();
    }));
}
