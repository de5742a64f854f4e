//! A server process's lifecycle: start, thread scheduling, requested effects and exit.

use crate::check::heap::Ledger;
use crate::host::Running;
use crate::machine::{self, Order, SERVER_PORTS, Watched};
use crate::mutants::Mutant;
use crate::network::{Conn, ConnKey, Kind, Message, Node, Side};
use crate::settings;
use crate::trace::Actor;
use crate::wires::wire::Wire;
use crate::world::{Crash, Event, World};
use oxkeeper_machine::process::{self, BEGINS_ANEW};
use oxkeeper_server::{FailureKind, Server};
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_zab::Members;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;

/// The supervisor's restart delay.
const RESTART_US: u64 = 1_500_000;

/// The first wait for a SYN's response, which doubles with backoff, and Linux's `tcp_syn_retries`.
const SYN_US: u64 = 1_000_000;
const SYN_RETRIES: u32 = 6;

/// The address of a server's machine, and of a client's.
pub(crate) fn address(machine: usize, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, machine as u8 + 1], port))
}

fn client_address(client: usize) -> SocketAddr {
    SocketAddr::from((
        [10, 0, 1 + (client / 250) as u8, (client % 250) as u8 + 1],
        30_000,
    ))
}

impl World {
    /// Whether a connection attempt gets through.
    pub(crate) fn reachable(&self, from: Node, to: Node) -> bool {
        let known = self.hosts.get(to).is_none_or(|host| !host.misaddressed);
        known && !self.net.is_cut(from, to) && !self.net.is_cut(to, from)
    }

    // ---- start and end

    pub(crate) fn start(&mut self, h: usize) {
        let host = &mut self.hosts[h];
        host.start_scheduled = false;
        if host.running.is_some() || host.dead || host.absent || self.start_foreign(h) {
            return;
        }

        let host = &mut self.hosts[h];
        host.life += 1;
        if let Err(error) = host.inject_start_mutant(&self.options) {
            return self.start_failed(h, &error.to_string());
        }

        let last_synced = host
            .is_damaged
            .then(|| LastSynced::read(&host.disk, &host.dirs))
            .flatten();
        let running = Running {
            last_synced,
            ..Running::default()
        };
        let outcome = running.outcome.clone();
        let disk = host
            .volumes
            .limit(host.paced_disk(self.options.mutant), &host.dirs);
        host.running = Some(running);

        let settings = host
            .settings
            .take()
            .unwrap_or_else(|| settings::of_host(&self.options, host));
        host.settings = Some(settings.clone());
        if settings.replica.reconfig_enabled {
            host.conf.on_start(Members {
                active: host.list.clone(),
                proposed: host.proposed.clone(),
            });
        }

        if host.memory_limit.is_some() {
            machine::measure_heap(h);
        }

        let options = self.options.clone();
        let readable = self.trace.is_readable();
        machine::boot(h, move || {
            let build = |settings, recovered, state: &_, now| {
                Watched::new(settings, recovered, state, now, h, &options, readable)
            };
            let builder = Server::builder()
                .disk(disk)
                .on_failure(|failure| match failure.kind() {
                    FailureKind::RestartRequired => process::restart(),
                    _ => process::exit(failure.exit_code()),
                });
            *outcome.borrow_mut() =
                Some(builder.start_with_replica(settings, None, &|| false, build));
        });

        self.process_orders();
    }

    fn start_failed(&mut self, h: usize, error: &str) {
        self.trace
            .note(self.now, Actor::Server(h), "start failed", &[], || {
                error.to_string()
            });

        if self.operator.is_some() {
            return self.on_refused_start(h);
        }
        if (self.faults_ended || !self.hosts[h].disk_full) && !self.hosts[h].volumes.has_refused() {
            self.check.fail(
                "recovery",
                format!("server {} cannot start: {error}", h + 1),
            );
        }

        self.restart_after(h, RESTART_US);
    }

    pub(crate) fn restart_after(&mut self, h: usize, us: u64) {
        if !self.hosts[h].start_scheduled {
            self.hosts[h].start_scheduled = true;
            self.after(us, Event::Start(h));
        }
    }

    /// Ends the process immediately.
    pub(crate) fn crash(&mut self, h: usize, crash: Crash) {
        if self.crash_foreign(h, crash) || self.hosts[h].running.is_none() {
            return;
        }

        self.trace
            .note(self.now, Actor::Server(h), "crash", &[], || {
                format!("{crash:?}")
            });

        let conns = self.end_process(h);
        match crash {
            Crash::Killed => self.hosts[h].disk.crash(Loss::Nothing),
            Crash::Power(loss) => {
                self.hosts[h].disk.crash(loss);
                self.hosts[h].lose_members(self.now);
            }
        }

        for (key, side) in conns {
            if crash == Crash::Killed {
                self.net.close(self.now, key, side);
            } else if self.net.silence(key, side) {
                self.hosts[h].silent.push((key, side));
            }
        }

        self.check.on_crash(h);
    }

    /// Unwinds the threads without any effect on the disk or the network. Returns the process's
    /// connections.
    pub(crate) fn end_process(&mut self, h: usize) -> Vec<(ConnKey, Side)> {
        let host = &mut self.hosts[h];
        host.disk.stop();
        let conns = machine::kill(h);
        if let Some(server) = host.running.take().and_then(|running| running.server) {
            server.abandon();
        }

        if let Some(files) = host.conf.on_end() {
            host.list = files.active;
            host.proposed = files.proposed;
            host.settings = None;
        }

        host.paused = false;
        host.deferred.clear();
        host.pace.since.store(0, Relaxed);
        machine::with(|kernel| kernel.arm(h, None));
        conns
    }

    pub(crate) fn pause(&mut self, h: usize, us: u64) {
        if self.hosts[h].running.is_some() && !self.hosts[h].paused {
            self.hosts[h].paused = true;
            self.after(us, Event::Resume(h));
        }
    }

    pub(crate) fn resume(&mut self, h: usize) {
        if !self.hosts[h].paused {
            return;
        }

        self.trace
            .note(self.now, Actor::Server(h), "resume", &[], String::new);
        self.hosts[h].paused = false;
        self.hosts[h].resumed_at = self.now;

        // Time spent paused does not count as waiting for the disk. A value of 0 means that no sync
        // is in progress, and stays 0.
        let since = &self.hosts[h].pace.since;
        since.store(since.load(Relaxed).min(1) * self.now, Relaxed);

        for (thread, number) in std::mem::take(&mut self.hosts[h].deferred) {
            self.on_thread(thread, number);
        }
    }

    // ---- threads

    /// Handles a thread's wake-up.
    pub(crate) fn on_thread(&mut self, thread: u64, number: u64) {
        let Some((h, number)) = machine::with(|kernel| kernel.woken(thread, number)) else {
            return;
        };
        if self.hosts[h].paused {
            return self.hosts[h].deferred.push((thread, number));
        }

        machine::with(|kernel| kernel.clock = Some(self.hosts[h].clock.clone()));
        machine::resume(thread);
        machine::with(|kernel| {
            kernel
                .seen_leases
                .drain(..)
                .for_each(|(h, seen)| self.check.on_lease_observation(h, seen))
        });
        self.process_orders();
        self.poll_startup(h);
        self.check_memory(h);

        // A stopping server has left its role, and waits for its disk without a limit.
        if let Some(running) = self.hosts[h]
            .running
            .as_ref()
            .filter(|running| running.server.is_some())
        {
            self.check
                .on_woken(h, running, &self.hosts[h].pace, &self.options);
        }
    }

    fn check_memory(&mut self, h: usize) {
        if let Some(limit) = self.hosts[h].memory_limit
            && let Some(ledger) = self.ledger_of(h)
            && let Some(heap) = machine::heap_bytes(h)
        {
            self.check.check_heap(h, heap, ledger, limit);
        }
    }

    pub(crate) fn ledger_of(&self, h: usize) -> Option<Ledger> {
        let server = self.hosts[h].running.as_ref()?.server.as_ref()?;
        Some(server.ledger())
    }

    /// Handles the result of startup, once there is one.
    fn poll_startup(&mut self, h: usize) {
        let Some(running) = self.hosts[h]
            .running
            .as_mut()
            .filter(|running| running.server.is_none())
        else {
            return;
        };

        let outcome = running.outcome.borrow_mut().take();
        match outcome {
            None => {}
            Some(Ok(server)) => {
                running.server = Some(server);
                for (key, side) in std::mem::take(&mut self.hosts[h].silent) {
                    self.net.notify_closed(self.now, key, side);
                }
            }
            Some(Err(error)) => {
                let error = error.to_string();
                let lost_file = running.lost_file.take();
                self.end_process(h);
                self.hosts[h].disk.crash(Loss::Nothing);

                // Recovery may give up on a file that vanishes under it. The next start must cope
                // with the loss.
                if lost_file.is_some_and(|name| error.contains(&format!("{name}: no such file"))) {
                    return self.restart_after(h, RESTART_US);
                }
                self.start_failed(h, &error);
            }
        }
    }

    /// Processes all pending observations and orders.
    pub(crate) fn process_orders(&mut self) {
        loop {
            let Some((mut orders, mut seen)) = machine::with(|kernel| kernel.take_left()) else {
                return;
            };

            for (h, seen) in seen.drain(..) {
                self.check_observation(h, seen);
            }
            for order in orders.drain(..) {
                self.carry_out(order);
            }

            machine::with(|kernel| kernel.spare = (orders, seen));
        }
    }

    fn carry_out(&mut self, order: Order) {
        match order {
            Order::Wake { at, thread, number } => self.at(at, Event::Thread(thread, number)),
            Order::Dial {
                machine,
                socket,
                to,
            } => self.dial(machine, socket, to),
            Order::Send { key, side, bytes } => {
                self.note_sent(key, side, &bytes);
                let bytes = self.without_leader_status(key, side, bytes);
                self.net.send(self.now, key, side, Message::Bytes(bytes));
            }
            Order::Close { key, side } => {
                self.note_closing(key, side);
                self.net.close(self.now, key, side);
            }
            Order::Exit { machine, code } => {
                self.trace.note(
                    self.now,
                    Actor::Server(machine),
                    "exit",
                    &[i64::from(code)],
                    || format!("code {code}"),
                );
                self.check_exit_for_space(machine, code);
                self.check.counts.gaps_filled += u64::from(code == BEGINS_ANEW);

                let host = &mut self.hosts[machine];
                let last = host.running.as_ref().map(|running| running.shadow.last());
                host.ends.on_exit(last.filter(|_| code == 0));
                self.crash(machine, Crash::Killed);
                self.restart_after(machine, RESTART_US);
            }
            Order::Fail { machine, point } => {
                let crash = match self.disk_random.below(4) {
                    0 => Crash::Power(Loss::Everything),
                    1 | 2 => Crash::Power(Loss::Random(self.disk_random.draw())),
                    _ => Crash::Killed,
                };

                self.trace
                    .note(self.now, Actor::Server(machine), "failpoint", &[], || {
                        point.to_string()
                    });
                self.crash(machine, crash);
                let us = self.random.between(20_000, 4_000_000);
                self.restart_after(machine, us);
            }
        }
    }

    // ---- connections

    fn dial(&mut self, machine: usize, socket: u64, to: SocketAddr) {
        let IpAddr::V4(ip) = to.ip() else {
            unreachable!("machines have addresses of version 4")
        };
        let target = usize::from(ip.octets()[3]) - 1;
        let us = if self.reachable(machine, target) {
            self.net.delay(machine, target) + self.net.delay(target, machine)
        } else {
            SYN_US
        };

        self.after(
            us,
            Event::Dialled {
                machine,
                socket,
                target,
                port: to.port(),
                lost: 0,
            },
        );
    }

    pub(crate) fn on_dialled(
        &mut self,
        machine: usize,
        socket: u64,
        target: usize,
        port: u16,
        lost: u32,
    ) {
        if !machine::with(|kernel| kernel.is_open(socket))
            || self.dialled_foreign(machine, socket, target, port)
        {
            return;
        }

        let is_there = self.reachable(machine, target) && self.hosts[target].silent.is_empty();
        let (is_retried, us) = if self.net.has_backoff {
            (!is_there && lost < SYN_RETRIES, SYN_US << (lost + 1))
        } else {
            (!self.reachable(machine, target) && lost == 0, SYN_US)
        };
        if is_retried {
            let lost = lost + 1;
            return self.after(
                us,
                Event::Dialled {
                    machine,
                    socket,
                    target,
                    port,
                    lost,
                },
            );
        }

        let accepts = is_there && !self.net.is_refused(machine, target);
        let other = accepts
            .then(|| machine::with(|kernel| kernel.arrive(target, port, address(machine, 40_000))))
            .flatten();
        let result = match other {
            Some(other) => {
                let kind = if port == SERVER_PORTS[2] {
                    Kind::Election
                } else {
                    Kind::Quorum
                };
                let key = self.net.open(kind, [machine, target], [socket, other]);

                if self.options.mutant == Some(Mutant::DeadElectionLinkKept)
                    && kind == Kind::Election
                {
                    let is_same_pair =
                        |conn: &Conn| conn.ends.contains(&machine) && conn.ends.contains(&target);
                    if self.faults_ended && self.net.dead_election_links().any(is_same_pair) {
                        self.net.black_hole(key);
                    }
                }

                if kind == Kind::Quorum {
                    self.wires.insert(socket, Wire::of_leader(target));
                }
                machine::with(|kernel| {
                    kernel.joined(socket, (key, 0), Some(other));
                    kernel.joined(other, (key, 1), Some(socket));
                });
                Ok(address(target, port))
            }
            None if is_there => Err(ErrorKind::ConnectionRefused),
            None => Err(ErrorKind::TimedOut),
        };

        machine::with(|kernel| kernel.dialled(socket, result));
        self.process_orders();
    }

    /// Connects to the quorum port from a member's machine.
    pub(crate) fn dial_as_impostor(&mut self, from: usize, h: usize) -> Option<ConnKey> {
        let port = SERVER_PORTS[1];
        let socket = machine::with(|kernel| kernel.arrive(h, port, address(from, 50_000)))?;
        let key = self.net.open(Kind::Quorum, [from, h], [0, socket]);
        machine::with(|kernel| kernel.joined(socket, (key, 1), None));
        Some(key)
    }

    /// Handles a client's connection attempt. Returns the connection if the server is listening.
    pub(crate) fn accept_client(
        &mut self,
        h: usize,
        client: usize,
        generation: u64,
    ) -> Option<ConnKey> {
        let node = self.client_node(client);
        if self.hosts[h].running.is_none() || !self.reachable(node, h) {
            return None;
        }

        let socket =
            machine::with(|kernel| kernel.arrive(h, SERVER_PORTS[0], client_address(client)))?;
        let key = self.net.open(Kind::Client, [node, h], [generation, socket]);
        machine::with(|kernel| kernel.joined(socket, (key, 1), None));
        self.wires.insert(socket, Wire::of_client(h, socket));
        self.process_orders();
        Some(key)
    }

    /// Delivers a message to a server's socket, whether or not the process is reading.
    pub(crate) fn deliver(&mut self, h: usize, kind: Kind, socket: u64, message: Message) {
        match &message {
            Message::Bytes(bytes) => {
                self.note_arrival(h, kind, socket, bytes);
                machine::with(|kernel| kernel.deliver(socket, Some(bytes)));
            }
            Message::Closed => {
                self.note_closed(socket);
                machine::with(|kernel| kernel.deliver(socket, None));
            }
        }
        self.process_orders();
    }
}
