//! Captures server logs: all of them for a printed trace, and those about quorum links for the
//! checkers.

use super::kernel::with;
use super::observation::Observation;
use std::fmt::{Debug, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, Subscriber, set_global_default};
use tracing::{Event, Level, Metadata};

/// The module that logs why a link was closed.
const OF_LINKS: &str = "oxkeeper_server::peer::quorum::link_threads";

static IS_READ: AtomicBool = AtomicBool::new(false);

/// Installs the subscriber. `is_read`: whether the trace is printed.
pub(super) fn install(is_read: bool) {
    IS_READ.store(is_read, Relaxed);
    // An earlier run may have installed it.
    let _ = set_global_default(Log);
}

struct Log;

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            write!(self.0, "{value:?}").expect("a string takes everything");
        }
    }
}

impl Subscriber for Log {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, of: &Metadata<'_>) -> bool {
        *of.level() <= Level::INFO && (of.target() == OF_LINKS || IS_READ.load(Relaxed))
    }

    fn event(&self, event: &Event<'_>) {
        let mut message = Message(String::new());
        event.record(&mut message);
        with(|kernel| {
            if let Some(machine) = kernel.machine() {
                kernel.seen.push((machine, Observation::Logged(message.0)));
            }
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
