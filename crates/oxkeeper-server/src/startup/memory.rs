//! The `memory` thread, which passes a changed limit to the components and runs the [`Reclaimer`].

use super::components::Context;
use crate::core::reclaim::Reclaimer;
use crate::settings::{Features, MemoryLimit, SystemLimit};
use oxkeeper_replica::Event;
use oxkeeper_types::Millis;
use std::io;

/// How often the system's limit is read.
const RESIZE_INTERVAL: Millis = Millis(1000);

pub(super) fn start(context: &Context, features: &Features) -> io::Result<()> {
    let Some(limit) = features
        .memory
        .filter(|_| !oxkeeper_machine::is_simulated())
    else {
        return Ok(());
    };
    let supervisor = context.supervisor();
    let context = context.clone();
    let features = features.clone();

    supervisor
        .spawn("memory", move || run(&context, &features, limit))
        .map(drop)
}

fn run(context: &Context, features: &Features, mut limit: MemoryLimit) {
    let system = features
        .budgets()
        .memory_bytes
        .is_none()
        .then(SystemLimit::find);
    let purge = features.heap.map(|heap| heap.purge);
    let mut reclaimer = Reclaimer::new(context.server.clone(), context.core.clone(), purge);
    let mut next_reading = Millis(0);

    while context.supervisor().sleep(reclaimer.run(limit)) {
        let now = context.server.clock.monotonic();
        if now < next_reading {
            continue;
        }

        next_reading = now + RESIZE_INTERVAL;
        if let Some(new) = system
            .as_ref()
            .and_then(SystemLimit::read)
            .filter(|new| new.bytes != limit.bytes)
        {
            limit = new;
            resize(context, features, limit);
        }
    }
}

fn resize(context: &Context, features: &Features, limit: MemoryLimit) {
    context.core.memory.resize(limit.bytes);
    context.server.history.backlog.limit(limit.backlog());
    context.core.enqueue(Event::HistoryLimit {
        bytes: limit.history(),
        observer_master_bytes: features.observer_master_bytes(Some(limit)),
    });
    if let Some(heap) = features.heap {
        (heap.on_resize)(limit.bytes);
    }

    tracing::info!(
        "the memory limit is now {} MiB, set by {}; the budget for data is {} MiB",
        limit.bytes >> 20,
        limit.source,
        limit.budget() >> 20
    );
}
