//! Builds a run's world, and schedules its first events.

use super::{ClientEvent, Event, World};
use crate::check::Checks;
use crate::fault;
use crate::fault::failover;
use crate::foreign::port::state::ForeignPeers;
use crate::host::Host;
use crate::machine;
use crate::members::changes::Changes;
use crate::network::Network;
use crate::oracle::Detector;
use crate::swarm::RunOptions;
use crate::trace::Trace;
use crate::wires::wire::Wires;
use crate::workload::Client;
use oxkeeper_types::internal::Rng;
use std::collections::BinaryHeap;

impl World {
    pub fn new(options: RunOptions, readable: bool) -> World {
        let seed = options.seed;
        let servers = options.machines();
        let clients = options.clients;
        let mut net = Network::new(
            servers + clients,
            options.network_delay_us,
            Rng::named(seed, "network"),
        );
        net.has_backoff = fault::has_backoff(&options);

        machine::install(readable);
        machine::reset(&options);
        let hosts: Vec<Host> = (0..servers).map(|n| Host::new(n, &options)).collect();
        let faults = fault::plan(&options);
        let mut world = World {
            now: 0,
            hosts,
            clients: (0..clients).map(|n| Client::new(n, &options)).collect(),
            net,
            check: Checks::new(&options, fault::times_are_kept(&options)),
            trace: Trace::new(readable),
            faults,
            random: Rng::named(seed, "world"),
            disk_random: Rng::named(seed, "disk"),
            queue: BinaryHeap::new(),
            numbers: 0,
            steps_here: 0,
            faults_ended: false,
            links_without_status: Vec::new(),
            snapshot_abort: None,
            alone: None,
            died: false,
            changes: Changes::new(&options),
            foreign_peers: ForeignPeers::default(),
            wires: Wires::new(),
            operator: None,
            detector: Detector::new(&options),
            options,
        };

        world.create_foreign_hosts();
        world.check.clocks = world.hosts.iter().map(|host| host.clock.clone()).collect();

        for n in 0..servers {
            let at = world.random.below(50_000);
            world.hosts[n].start_scheduled = true;
            world.at(at, Event::Start(n));
        }

        for n in 0..clients {
            let at = 20_000 + world.random.below(2_000_000);
            world.at(at, Event::Client(n, 0, ClientEvent::Connect));
        }

        for n in 0..world.faults.len() {
            if !world.options.faults_skipped.contains(&n) {
                let at = world.faults[n].0;
                world.at(at, Event::Fault(n));
                for (before, step) in failover::steps_before(&world.options, at, &world.faults[n].1)
                {
                    world.at(at.saturating_sub(before), Event::Failover(step));
                }
            }
        }

        world
    }
}
