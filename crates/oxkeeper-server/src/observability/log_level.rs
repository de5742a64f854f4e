//! Connects the `log_level` command to the program that owns the `tracing` subscriber.

use std::error::Error;
use std::net::IpAddr;
use std::sync::OnceLock;

/// Takes the new level and the address that has requested it.
type Handler = Box<dyn Fn(&str, IpAddr) -> Result<(), Box<dyn Error + Send + Sync>> + Send + Sync>;

/// One for the process, like the subscriber.
static HANDLER: OnceLock<Handler> = OnceLock::new();

/// Only the first call has an effect.
pub fn set_log_level_handler(handler: Handler) {
    HANDLER.get_or_init(|| handler);
}

/// `None` in a program that embeds the server.
pub(crate) fn handler() -> Option<&'static Handler> {
    HANDLER.get()
}
