//! Dispatches the observations of a server to the checkers.

use crate::check::{Checks, Fate};
use crate::host::{DurableNow, Running};
use crate::machine::{self, Observation};
use crate::points;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::Control;
use oxkeeper_replica::internal::Denial;
use oxkeeper_replica::output::{Mode, PeerOutput};
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::recovery::degraded;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, OpCode, Zxid};
use oxkeeper_zab::RoleChange;
use oxkeeper_zab::quorum::Quorums;

impl World {
    pub(crate) fn check_observation(&mut self, h: usize, seen: Observation) {
        if self.operator.is_some() {
            return self.watch_for_operator(h, seen);
        }
        if let Observation::Started {
            last,
            digest,
            epochs,
        } = seen
        {
            return self.check_start(h, last, digest, epochs);
        }

        let World {
            hosts,
            check,
            trace,
            now,
            died,
            foreign_peers,
            ..
        } = self;
        let actor = Actor::Server(h);
        let host = &mut hosts[h];

        let Some(running) = &mut host.running else {
            return;
        };

        let mut installs_snapshot = false;
        let mut is_looking = false;
        let was_holding = check.is_holding(h);
        match seen {
            Observation::Started { .. } => unreachable!("checked above"),
            Observation::Logged(text) => {
                trace.note(*now, actor, "log", &[], || text.clone());
                check.on_logged(h, &text);
            }
            Observation::Denied(conn) => {
                trace.note(*now, actor, "write denied", &[], String::new);
                check.on_write_denied(h, conn);
            }
            Observation::Verdict(session, xid, denial) => {
                trace.note(*now, actor, "verdict", &[], || {
                    format!("request {} of session {session}: {denial:?}", xid.0)
                });
                let fate = match denial {
                    Denial::Refused => Fate::Failed,
                    Denial::Disconnected => Fate::Denied,
                };
                check.on_write_decided(session, xid.0, fate);
            }
            Observation::Counted(name) => check.count(name),
            Observation::OverBudget(how) => check.fail("Memory", format!("server {} {how}", h + 1)),
            Observation::PastDeadline(how) => {
                check.fail("PastDeadline", format!("server {} {how}", h + 1))
            }
            Observation::Step(text) => trace.note(*now, actor, "step", &[], || text),
            // Packets that were in flight when the link closed are discarded.
            Observation::Heard(_, Some(link)) if running.ended.contains(&link) => {}
            Observation::Heard(activity, _) => check.on_session_activity(h, activity),
            Observation::Durable(done) => confirm(check, running, done, *died),
            Observation::Replaced(last) => {
                host.ends.latest = Some(last);
                host.ends.installing = None;
                running.disk_requests -= 1;
                running.history_is(last);
            }
            Observation::Offered(epoch) => running.offered = Some(epoch),
            Observation::LinkClosed(link) => drop(running.ended.insert(link)),
            Observation::Acked {
                link,
                zxid,
                committed,
                zab,
            } => {
                if zxid.counter() > 0 {
                    let acked = running.acks.entry(link).or_insert(zxid);
                    *acked = zxid.max(*acked);
                }

                let quorums =
                    Quorums::new(&host.list, host.proposed.as_ref().or(host.kept.as_ref()));
                // After a reconfiguration that removes this leader's vote, its successor commits
                // the remaining proposals.
                if host.list.voters().any(|voter| voter.id == host.id) {
                    check.on_ack(h, running, &zab, &quorums);
                }

                check.on_commit(h, running, committed, &zab, &quorums);
                check.on_foreign_ack(running, link, zxid, &zab, &quorums, |id| {
                    foreign_peers.is_foreign(id)
                });
            }
            Observation::Request {
                request,
                is_closed: false,
                ..
            } if check.is_follower(h) => check.on_relayed(h, &request),
            Observation::Request {
                request,
                persists,
                is_closed,
            } if !is_closed => check.on_request(h, &request, &persists),
            Observation::Request { .. } => {}
            // An observer master must respond in arrival order, whether or not it holds the
            // request.
            Observation::Held(_) if check.is_follower(h) => {}
            Observation::Held(link) => check.on_request_held(h, link),
            Observation::Transfer(event) => {
                trace.note(*now, actor, "transfer", &[], || format!("{event:?}"));
                check.on_transfer(h, event);
                if let TransferEvent::Paused { target } = event {
                    self.disturb_transfer(h, target);
                }
            }
            Observation::Persist(request) => {
                trace.note(*now, actor, "persist", &[], || {
                    points::persist_text(&request)
                });
                running.disk_requests += usize::from(!matches!(
                    request,
                    Persist::Append { .. } | Persist::RollLog
                ));

                match &request {
                    Persist::Append { zxid, txn } => {
                        check.on_append(h, running, *zxid, txn);
                        running.shadow.zxids.push(*zxid);
                        host.ends.may_reach(*zxid);
                    }
                    Persist::TruncateLog { zxid } => {
                        running.shadow.truncate(*zxid);
                        check.on_truncation(h);
                    }
                    Persist::InstallSnapshot { zxid } => {
                        host.ends.may_reach(*zxid);
                        host.ends.installing = Some(*zxid);
                        installs_snapshot = true;
                    }
                    _ => {}
                }
            }
            Observation::Control(control) => {
                trace.note(*now, actor, "control", &[], || format!("{control:?}"));
                match control {
                    Control::Serve { mode } => {
                        let previous = std::mem::replace(&mut running.mode, mode);
                        if mode == Mode::Looking {
                            running.role_left_at = *now;
                            check.on_role_left(h, previous);
                        }
                        check.on_serve(h, mode);
                    }
                    Control::Established {
                        conn,
                        session,
                        timeout,
                    } => {
                        check.on_connection_established(h, conn, session, timeout);
                        check.on_established(h, conn, session);
                        if running.mode != Mode::ReadOnly {
                            check.on_local_established(h, conn, session, timeout);
                        }
                    }
                    Control::Close { conn, reason } => {
                        check.on_connection_closed(h, conn, Some(reason))
                    }
                    _ => {}
                }
            }
            Observation::Peer(output) => {
                trace.note(*now, actor, "peer", &[], || points::peer_text(&output));
                on_peer_output(check, h, running, &output);
                is_looking = matches!(
                    output,
                    PeerOutput::Role {
                        role: RoleChange::Looking,
                        ..
                    }
                );
            }
            Observation::Members(members) => {
                if host.keep_members(*now, members) {
                    trace.note(*now, actor, "new list", &[host.list.version().0], || {
                        host.list.to_string()
                    });
                    check.on_membership_activated(h, &host.list);
                }
            }
            Observation::EndOfStep => {
                check.end_of_step(h);
                check.observe(h, running);
                if check.has_ticked(h) {
                    check.review_quorum(h, &Quorums::new(&host.list, host.proposed.as_ref()));
                }
                check.check_session_expiry(h, running);
            }
            Observation::Applied { last, digest } => {
                trace.note(*now, actor, "apply", &[last.0, digest as i64], || {
                    format!("through {last}, digest {digest:x}")
                });
                check.allow_renewals_by_txns(h, running.applied.0, last);
                running.applied = (last, digest);
                if host.conf.is_stale() {
                    check.fail(
                        "MembershipStored",
                        format!("server {} uses a membership that it has not stored", h + 1),
                    );
                }
            }
        }

        if !was_holding && self.check.is_holding(h) {
            self.disturb_hold();
        }
        if installs_snapshot {
            self.on_snapshot_install(h);
        }
        if is_looking {
            self.send_forged_votes(h);
        }
    }

    /// Checks what a process has recovered. `epochs` are the accepted and the current one, which a
    /// standalone server lacks.
    fn check_start(&mut self, h: usize, last: Zxid, digest: u64, epochs: Option<(Epoch, Epoch)>) {
        let World {
            hosts,
            check,
            trace,
            now,
            ..
        } = self;
        let host = &mut hosts[h];

        let shadow = host.shadow(last);
        trace.note(*now, Actor::Server(h), "start", &[last.0], || {
            format!("at zxid {last}, log {:?}", shadow.last())
        });

        let Some(running) = &mut host.running else {
            return;
        };

        let (accepted, current) = epochs.unwrap_or((Epoch(0), Epoch(0)));
        running.mode = if epochs.is_some() {
            Mode::Looking
        } else {
            Mode::Standalone
        };
        running.durable = DurableNow {
            log: last,
            accepted,
            current,
        };
        running.shadow = shadow;
        running.applied = (last, digest);

        host.ends.on_start(last).unwrap_or_else(|how| {
            check.fail("Durability", format!("server {} {how}", h + 1));
        });

        if !host.is_damaged && degraded::reason(&host.disk, &host.dirs).is_some() {
            check.fail(
                "recovery",
                format!(
                    "server {} mistakes the effects of a crash for corruption",
                    h + 1
                ),
            );
        }

        if let Some(before) = running.last_synced.take().filter(|_| last == Zxid::NONE)
            && LastSynced::read(&host.disk, &host.dirs)
                .is_some_and(|after| after.last < before.last)
        {
            check.fail(
                "Durability",
                format!(
                    "degraded server {} forgets that it had synced {}",
                    h + 1,
                    before.last
                ),
            );
        }

        check.on_start(h, last, &running.shadow.zxids);
    }

    /// The last zxid that a server has applied.
    pub(crate) fn applied(&self, h: usize) -> Option<Zxid> {
        Some(self.hosts[h].running.as_ref()?.applied.0)
    }

    pub(crate) fn points(&self) -> Vec<(&'static str, u64)> {
        machine::with(|kernel| kernel.points.values().copied().collect())
    }
}

/// Records what has become durable.
fn confirm(check: &mut Checks, running: &mut Running, done: Persisted, died: bool) {
    running.disk_requests -= usize::from(!matches!(done, Persisted::Log { .. }));

    match done {
        Persisted::Log { through } => running.durable.log = through,
        Persisted::AcceptedEpoch(epoch) => running.durable.accepted = epoch,
        Persisted::CurrentEpoch(epoch) => running.durable.current = epoch,
        Persisted::CannotTruncate { last } => {
            running.history_is(last);
            check.counts.failed_truncations += u64::from(died);
        }
        Persisted::Healed => check.counts.repairs += 1,
        Persisted::Truncated { .. } => {}
    }
}

fn on_peer_output(check: &mut Checks, h: usize, running: &mut Running, output: &PeerOutput) {
    match output {
        PeerOutput::Send { link, .. } if running.ended.contains(link) => {}
        PeerOutput::Send { link, packet } => {
            check.on_send(h, running, packet);
            check.on_learner_response(h, *link, packet);
            if let Packet::Request { request, .. } = packet
                && request.op == OpCode::CreateSession.number()
            {
                check.on_session_proposed(request.session);
            }
            if let Packet::Snap { .. } = packet {
                check.counts.snapshots_sent += 1;
            }
        }
        PeerOutput::CloseLink { link, why: reason } => {
            running.acks.remove(link);
            // Only the first reason counts: packets still in flight can look like violations.
            if running.ended.insert(*link) {
                check.on_link_end(h, reason);
            }
        }
        PeerOutput::Role { role, .. } => {
            if *role == RoleChange::Looking {
                check.on_role_over(h);
                check.on_role_left(h, running.mode);
            }
            check.on_role(h, running, *role);
        }
        _ => {}
    }
}
