//! Faults. They are drawn from the seed as a list, so that the shrinker can leave some out.
//!
//! Every fault ends, after a delay or with the fault phase. Faults that Zab cannot survive are
//! excluded: loss of synced data when the other voters are not a quorum, and loss that a voter
//! cannot detect (only observers are wiped).

mod corruption;
mod draw;
mod drills;
pub(crate) mod failover;
pub(crate) mod full_disks;
pub(crate) mod kinds;
mod left_dead;
pub(crate) mod limited;
mod log_gaps;
mod machine;
pub(crate) mod memory;
pub(crate) mod peer_plan;
mod peers;
mod strain;
mod transfer;
mod transport;
pub(crate) mod volumes;
mod watch_budgets;

pub use crate::variants::LeftDead;
pub use draw::{plan, times_are_kept};
pub use kinds::SnapshotAbort;
pub use kinds::Strain;
pub use kinds::Transport;
pub use peer_plan::leaves_half;
pub(crate) use transport::has_backoff;

use crate::mutants::Mutant;
use crate::trace::Actor;
use crate::world::{Crash, Event, World};
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::fault_disk::{Fault as DiskFault, FaultDisk, Loss};
use oxkeeper_types::internal::Rng;
use std::io::ErrorKind;
use std::sync::atomic::Ordering::Relaxed;

pub use kinds::{Fault, Target, Undo};

impl World {
    /// Resolves a target. Without a leader, [`Target::Leader`] is the first server.
    pub(crate) fn find(&self, target: Target) -> usize {
        match target {
            Target::Server(h) => h,
            Target::Leader => {
                let leads = |h: &crate::host::Host| {
                    h.running.as_ref().is_some_and(|r| r.mode == Mode::Leader)
                };
                self.hosts
                    .iter()
                    .position(leads)
                    .or_else(|| self.foreign_leader())
                    .unwrap_or(0)
            }
        }
    }

    pub(crate) fn inject(&mut self, n: usize) {
        let fault = self.faults[n].1.clone();
        self.trace
            .note(self.now, Actor::World, "fault", &[n as i64], || {
                format!("{n} {fault:?}")
            });

        let nodes = self.hosts.len() + self.clients.len();
        match fault {
            Fault::Kill { target, restart_us } => self.stop(target, Crash::Killed, restart_us),
            Fault::PowerLoss {
                target,
                loss,
                restart_us,
            } => self.stop(target, Crash::Power(loss), restart_us),
            Fault::PowerLossOfAll { seed, restart_us } => {
                for h in 0..self.hosts.len() {
                    let loss = Loss::Random(seed.wrapping_add(h as u64));
                    self.stop(
                        Target::Server(h),
                        Crash::Power(loss),
                        restart_us * (h as u64 + 1) / 2,
                    );
                }
            }
            Fault::Failpoint { target, point, nth } => {
                let h = self.find(target);
                crate::machine::with(|kernel| kernel.arm(h, Some((point, nth))));
            }
            Fault::Pause { target, us } => self.pause(self.find(target), us),
            Fault::Partition { side, us } => {
                self.cut_where(us, |a, b| (side >> (a % 64)) & 1 != (side >> (b % 64)) & 1);
            }
            Fault::Isolate { target, us } => {
                let h = self.find(target);
                self.cut_where(us, |a, b| (a == h) != (b == h));
            }
            Fault::OneWay { target, deaf, us } => {
                let h = self.find(target);
                self.cut_where(us, |a, b| if deaf { b == h } else { a == h });
            }
            Fault::Bridge { middle, us } => {
                let half = self.hosts.len() / 2;
                self.cut_where(us, |a, b| {
                    a != middle && b != middle && (a < half) != (b < half)
                });
            }
            Fault::Swiss { seed, us } => {
                let mut r = Rng::named(seed, "swiss");
                let cuts: Vec<bool> = (0..nodes * nodes).map(|_| r.chance(40)).collect();
                self.cut_where(us, |a, b| cuts[a * nodes + b]);
            }
            Fault::Slow {
                target,
                extra_us,
                us,
            } => {
                let h = self.find(target);
                for other in 0..nodes {
                    self.net.set_slow(h, other, extra_us);
                    self.net.set_slow(other, h, extra_us);
                }
                self.after(us, Event::Undo(Undo::Network));
            }
            Fault::ResetConnections { percent } => {
                for key in self.net.keys() {
                    if self.random.chance(percent) {
                        self.net.reset(self.now, key);
                    }
                }
            }
            Fault::HolderAlone { client, us } => {
                let alone = self.hold_on(us).unwrap_or(client);
                let node = self.client_node(alone);
                self.cut_where(us, |a, b| a == node || b == node);
            }
            Fault::ClientMoves { client } => self.client_disconnects(client, true),
            Fault::ClientVanishes {
                client,
                politely,
                us,
            } => {
                self.client_vanishes(client, politely);
                self.after(us, Event::Undo(Undo::Client(client)));
            }
            Fault::Impostor {
                target,
                epoch,
                member,
            } => self.start_impostor(target, epoch, member),
            Fault::LeaderLeavesHalf => self.leader_leaves_half(),
            Fault::NextList { pause_us, seed } => self.next_list(pause_us, seed),
            Fault::Replaced { server, by } => self.replace_member(server, by),
            Fault::Protocol(fault) => self.inject_protocol_fault(fault),
            Fault::Fill(fill) => self.fill(&fill),
            Fault::WatchBudget(budget) => self.advance_watch_budget(budget),
            Fault::LargeValues { seed } => self.submit_large_values(seed),
            Fault::Burst(burst) => self.schedule_burst(burst),
            Fault::Strain(strain) => self.strain(strain),
            Fault::Transport(fault) => self.inject_transport_fault(fault),
            Fault::Transfer { via, to } => self.request_transfer(via, to),
            Fault::OrderlyStop { target } => self.orderly_stop(target),
            Fault::FilesSlow {
                target,
                kind,
                times,
                us,
            } => self.slow_files(target, kind, times, us),
            Fault::Swizzle { target, seed } => self.swizzle(self.find(target), seed),
            Fault::Corruption {
                server,
                seed,
                restart_us,
            } => self.corrupt_file(server, seed, restart_us),
            fault => self.inject_into_machine(fault),
        }
    }

    fn swizzle(&mut self, h: usize, seed: u64) {
        let r = &mut Rng::named(seed, "swizzle");
        let mut from = 0;
        let mut until = 4_000_000;
        let mut others: Vec<usize> = (0..self.hosts.len()).filter(|other| *other != h).collect();

        while !others.is_empty() {
            let other = others.swap_remove(r.index(others.len()));
            from += r.between(10_000, 400_000);
            for (a, b) in [(h, other), (other, h)] {
                self.after(from, Event::Undo(Undo::Cut(a, b, true)));
                self.after(
                    until + r.below(2_000_000),
                    Event::Undo(Undo::Cut(a, b, false)),
                );
            }
            until += 100_000;
        }
    }

    fn inject_into_machine(&mut self, fault: Fault) {
        match fault {
            Fault::ClockJump { target, ms } => {
                let h = self.find(target);
                self.hosts[h].clock.jump(ms);
                if self.options.mutant == Some(Mutant::WallClockTimeouts) {
                    self.hosts[h].clock.leap(ms);
                }
            }
            Fault::ClockRate {
                target,
                rate_ppm,
                us,
            } => {
                let h = self.find(target);
                self.set_clock_rate(h, rate_ppm);
                self.after(us, Event::Undo(Undo::ClockRate(h)));
            }
            Fault::DiskSlow { target, times, us } => {
                let h = self.find(target);
                self.hosts[h].pace.slowness.store(times, Relaxed);
                self.after(us, Event::Undo(Undo::DiskSlow(h)));
            }
            Fault::DiskHangs { target, us } => {
                let h = self.find(target);
                self.hosts[h].pace.hangs.store(true, Relaxed);
                self.after(us, Event::Undo(Undo::DiskHangs(h)));
            }
            Fault::DiskFails { target, nth } => {
                let h = self.find(target);
                self.hosts[h]
                    .disk
                    .fail_call(nth, DiskFault::Once(ErrorKind::Other));
                self.hosts[h].disk_full = true;
                self.after(20_000_000, Event::Undo(Undo::DiskFull(h)));
            }
            Fault::DiskFull { target, us } => {
                let h = self.find(target);
                self.hosts[h].disk.set_capacity(Some(1));
                self.hosts[h].disk_full = true;
                self.after(us, Event::Undo(Undo::DiskFull(h)));
            }
            Fault::WrongAddress { target, us } => {
                let h = self.find(target);
                self.crash(h, Crash::Killed);
                self.hosts[h].misaddressed = true;
                self.restart_after(h, 200_000);
                self.after(us, Event::Undo(Undo::Address(h)));
            }
            Fault::Rolling { pause_us } => {
                for h in 0..self.hosts.len() {
                    self.after(pause_us * h as u64, Event::Undo(Undo::Stop(h)));
                }
            }
            Fault::Wipe { server } => {
                self.crash(server, Crash::Killed);
                let id = self.hosts[server].id;
                self.trace.note(
                    self.now,
                    Actor::Server(server),
                    "wipe",
                    &[id.0],
                    String::new,
                );
                self.hosts[server].replace_disk(FaultDisk::new());
                self.restart_after(server, 500_000);
            }
            other => unreachable!("{other:?} is no fault of a machine"),
        }
    }

    fn stop(&mut self, target: Target, crash: Crash, restart_us: u64) {
        let h = self.find(target);
        self.crash(h, crash);
        self.restart_after(h, restart_us);
    }

    fn cut_where(&mut self, us: u64, cut: impl Fn(usize, usize) -> bool) {
        let nodes = self.hosts.len() + self.clients.len();
        for a in 0..nodes {
            for b in 0..nodes {
                if cut(a, b) {
                    self.net.set_cut(a, b, true);
                }
            }
        }
        self.after(us, Event::Undo(Undo::Network));
    }

    pub(crate) fn undo(&mut self, undo: Undo) {
        self.trace
            .note(self.now, Actor::World, "undo", &[], || format!("{undo:?}"));
        match undo {
            Undo::Network => {
                self.net.end_faults(self.now);
                self.cut_alone();
            }
            Undo::Cut(..) | Undo::Stop(_) | Undo::WatchBudgetStep(_) if self.faults_ended => {}
            Undo::Cut(a, b, cut) => {
                self.net.set_cut(a, b, cut);
                self.cut_alone();
                self.net.wake_stalled(self.now);
            }
            Undo::Stop(h) => self.stop(Target::Server(h), Crash::Killed, 200_000),
            Undo::Address(h) if self.hosts[h].misaddressed => {
                self.hosts[h].misaddressed = false;
                self.stop(Target::Server(h), Crash::Killed, 200_000);
            }
            Undo::Address(_) => {}
            Undo::ClockRate(h) => self.set_clock_rate(h, 1_000_000),
            Undo::DiskSlow(h) => {
                self.hosts[h].pace.slowness.store(1, Relaxed);
            }
            Undo::FilesSlow(h) => self.hosts[h].pace.slow_kind.store(0, Relaxed),
            Undo::DiskHangs(h) => self.hosts[h].pace.hangs.store(false, Relaxed),
            Undo::DiskFull(h) => {
                self.hosts[h].disk.heal();
                self.hosts[h].disk_full = false;
            }
            Undo::WatchBudget(h) => self.set_watch_memory(h, 0),
            Undo::WatchBudgetStep(step) => self.advance_watch_budget(step),
            Undo::Client(c) => self.client_returns(c),
            Undo::SnapshotAbort(step) => self.advance_snapshot_abort(step),
            Undo::Strain(step) => self.strain(step),
            Undo::Transport(step) => self.inject_transport_fault(step),
            Undo::Impostor { epoch, member } => self.start_impostor(Target::Leader, epoch, member),
            Undo::ImpostorLeaves(key) => self.net.close(self.now, key, 0),
        }
    }

    /// Ends all faults. From now on the cluster must serve.
    pub(crate) fn end_faults(&mut self) {
        self.trace
            .note(self.now, Actor::World, "heal", &[], String::new);
        self.faults_ended = true;

        // Revives a learner that `LeaderLeavesHalf` keeps down. A leader whose disk has died stays
        // down.
        let dead = if self.snapshot_abort.take().is_none() && self.died {
            self.hosts.iter().position(|h| h.dead)
        } else {
            None
        };
        (0..self.hosts.len())
            .filter(|h| Some(*h) != dead)
            .for_each(|h| self.revive(h));
        self.leave_dead();

        self.alone = None;
        self.net.restore(self.now);
        self.skip_link_timeouts();

        for h in 0..self.hosts.len() {
            self.undo(Undo::ClockRate(h));
            self.undo(Undo::DiskSlow(h));
            self.undo(Undo::DiskHangs(h));
            self.undo(Undo::FilesSlow(h));
            self.undo(Undo::DiskFull(h));
            self.undo(Undo::Address(h));
            self.set_watch_memory(h, 0);
            self.hosts[h].conf.end_faults();
            self.hosts[h].volumes.end_faults();
            crate::machine::with(|kernel| kernel.arm(h, None));

            if self.hosts[h].paused {
                self.at(self.now, Event::Resume(h));
            }
            if self.hosts[h].running.is_none() {
                self.restart_after(h, 1_000);
            }
        }

        for c in 0..self.clients.len() {
            self.undo(Undo::Client(c));
            self.clients[c].silent_until = 0;
        }
    }
}
