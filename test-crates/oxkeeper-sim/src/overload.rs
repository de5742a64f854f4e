//! Forces one kind of overload, which an ordinary seed draws only now and then.

use crate::knobs::Knobs;
use crate::swarm::RunOptions;
use crate::variants::{Members, Others};

pub use crate::variants::Overload;

impl RunOptions {
    /// Adapts a seed's options so that its run has this overload, and is short if that suffices.
    pub fn with_overload(self, overload: Overload) -> RunOptions {
        if overload == Overload::LimitedMemory {
            return RunOptions {
                overload: Some(overload),
                ..RunOptions::plain(self.seed)
            };
        }

        let options = RunOptions {
            overload: Some(overload),
            clients: self.clients.max(3),
            others: Others::NONE,
            ..self
        };

        let has_many_members = matches!(overload, Overload::LaggingMembers | Overload::LargeWrites);

        match overload {
            Overload::FullTree | Overload::Watches => RunOptions {
                duration_ms: 8000,
                faults: options.faults.min(2),
                pipeline: options.pipeline.max(3),
                ..options
            },
            // These are drills, so nothing is gained from a long fault phase.
            _ => RunOptions {
                duration_ms: 2000,
                faults: 0,
                voters: options.voters.clamp(3, 5),
                observers: if has_many_members {
                    10
                } else {
                    options.observers
                },
                observer_masters: options.observer_masters && overload != Overload::LaggingMembers,
                weighted: false,
                weights: Vec::new(),
                members: Members::Same,
                begins_at: oxkeeper_types::Zxid::ZERO,
                counter_max: None,
                tick_ms: 500,
                sync_limit: options.sync_limit.max(5),
                session_timeout_ms: options.session_timeout_ms.clamp(2000, 10_000),
                disk_sync_us: options.disk_sync_us.min(1000),
                network_delay_us: options.network_delay_us.min(5000),
                knobs: Knobs::default(),
                ..options
            },
        }
    }
}
