//! The host's side of [`crate::shared::hosting`].

use super::port::ClientPort;
use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::CoreQueue;
use crate::shared::hosting::{LoadMeter, Visit};
use oxkeeper_machine::net::{Event, Registry};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::{Duration, Instant};
use slab::Slab;

/// Guests' tokens count up from here.
pub(super) const GUESTS: usize = usize::MAX / 2;

/// Guests are admitted only up to this far below saturation, so that work does not move back and
/// forth.
const MARGIN_PERCENT: u32 = 20;

struct Hosted {
    visit: Visit,
    due: Instant,
    has_event: bool,
    is_closed: bool,
}

/// The guests of the first I/O thread. Dropping it returns them to their threads.
pub(super) struct Host {
    core: Arc<CoreQueue>,
    guests: Slab<Hosted>,
    meter: LoadMeter,
    /// The share of a core at which it sends guests back.
    saturated_percent: u32,
}

impl Host {
    pub(crate) fn open(port: &ClientPort) -> Host {
        // With two cores, the other is rarely free. With more, waiting for saturation would only
        // add latency, and a virtual machine that loses time to its neighbours might never reach
        // it.
        let saturated_percent = if port.io.len() <= 2 { 95 } else { 70 };
        let host = Host {
            core: port.core.clone(),
            guests: Slab::new(),
            meter: LoadMeter::new(),
            saturated_percent,
        };

        host.report_load(0);
        host.core.hosting.open(port.io[0].waker.clone());
        host
    }

    fn report_load(&self, percent: u32) {
        self.core.hosting.set_room(
            self.saturated_percent
                .saturating_sub(percent + MARGIN_PERCENT),
        );
    }

    /// How long the host may wait for events.
    pub(crate) fn timeout(&self) -> Duration {
        let due = self.guests.iter().map(|(_, hosted)| hosted.due).min();
        due.map_or(Duration::MAX, |due| {
            due.saturating_duration_since(Instant::now())
        })
    }

    pub(crate) fn on_event(&mut self, event: &Event) {
        if let Some(hosted) = self.guests.get_mut(event.token - GUESTS) {
            hosted.has_event = true;
            hosted.is_closed |= event.closed;
        }
    }

    /// Admits guests, runs those that have work, and sends half of them back if this thread is
    /// saturated.
    pub(crate) fn run(&mut self, registry: &Registry, events: &mut Vec<CoreMessage>) {
        let now = Instant::now();
        self.admit_arrivals(registry, now);

        let load = self.meter.sample().inspect(|load| self.report_load(*load));
        let mut surplus = if load >= Some(self.saturated_percent) {
            self.guests.len().div_ceil(2)
        } else {
            0
        };

        self.guests.retain(|_, hosted| {
            // `None` sends the guest back.
            let next = if surplus > 0 {
                surplus -= 1;
                None
            } else if hosted.has_event || hosted.due <= now {
                hosted.visit.guest.run(hosted.is_closed, events)
            } else {
                return true;
            };

            match next {
                Some(wait) => {
                    hosted.due = now + wait;
                    hosted.has_event = false;
                }
                None => hosted
                    .visit
                    .guest
                    .deregister(registry)
                    .unwrap_or_else(|error| {
                        tracing::debug!("deregistering another thread's socket: {error}");
                    }),
            }
            next.is_some()
        });
    }

    /// Registers the new guests with this thread's poll. One that fails returns to its own thread.
    #[inline]
    fn admit_arrivals(&mut self, registry: &Registry, now: Instant) {
        for visit in self.core.hosting.take_arrivals() {
            let entry = self.guests.vacant_entry();
            match visit.guest.register(registry, GUESTS + entry.key()) {
                Ok(()) => drop(entry.insert(Hosted {
                    visit,
                    due: now,
                    has_event: true,
                    is_closed: false,
                })),
                Err(error) => tracing::debug!("cannot take over another thread's socket: {error}"),
            }
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.core.hosting.close();
    }
}
