//! The embedding API: a server or a whole ensemble inside the calling process.
#![warn(missing_docs)]

mod builder;
mod ensemble;
mod error;
mod server;

pub use builder::ServerBuilder;
pub use ensemble::{EnsembleBuilder, TestEnsemble};
pub use error::Error;
pub use server::{Role, Server};

use oxkeeper_machine::thread;
use oxkeeper_machine::time::{Duration, Instant};

/// Long enough for an election on an overloaded test machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Calls `poll` until it returns a value or an error.
fn wait_for<T>(
    condition: &'static str,
    mut poll: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<T, Error> {
    let start = Instant::now();
    loop {
        if let Some(value) = poll()? {
            return Ok(value);
        }
        if start.elapsed() >= TIMEOUT {
            return Err(Error::Timeout {
                condition,
                after: TIMEOUT,
            });
        }
        thread::sleep(POLL_INTERVAL);
    }
}
