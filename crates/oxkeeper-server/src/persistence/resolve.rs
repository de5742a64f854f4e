//! The server's side of `oxkeeper resolve`: notices a request, restarts, and applies it before
//! recovery.

use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::CoreQueue;
use crate::shared::options::FileOptions;
use crate::shared::server_state::ServerState;
use crate::util::clock::Clock;
use crate::util::command_target::command_target;
use crate::util::lock::lock;
use crate::util::supervisor::FailureKind;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::internal::InvalidRequest;
use oxkeeper_storage::recovery::resolve::{Decision, Outcome, Request};
use oxkeeper_storage::{Dirs, Disk};
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::path::CONFIG;
use oxkeeper_zab::quorum::Quorums;

const CORE_TIMEOUT: Duration = Duration::from_secs(5);
const UNCHANGED: &str = "Nothing was changed";

/// The reason for which a serving server refuses a decision.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("this standalone server is serving, so there is nothing to resolve. {UNCHANGED}")]
    Standalone,
    #[error("this server is serving, and the other voters are no quorum without it. {UNCHANGED}")]
    NeededForQuorum,
    #[error(
        "this server is serving, and cannot tell whether the other voters are a quorum without \
         it. {UNCHANGED}"
    )]
    QuorumUnknown,
    #[error(
        "this server is serving with a quorum, so its history has already won. Use --discard on \
         members that differ. {UNCHANGED}"
    )]
    HistoryHasWon,
}

/// Refuses a decision that would harm a working quorum.
pub(crate) fn admit(
    decision: Decision,
    server: &ServerState,
    core: &CoreQueue,
) -> Result<(), Refusal> {
    match (server.role(), decision) {
        (Mode::Looking | Mode::ReadOnly, _) => Ok(()),
        (Mode::Standalone, _) => Err(Refusal::Standalone),
        (_, Decision::Discard) => match is_dispensable(server, core) {
            Some(true) => Ok(()),
            Some(false) => Err(Refusal::NeededForQuorum),
            None => Err(Refusal::QuorumUnknown),
        },
        _ => Err(Refusal::HistoryHasWon),
    }
}

/// Whether the other running voters form a quorum, or `None` if that is unknown. Only a leader
/// knows which voters are synchronised; a follower goes by its election connections.
fn is_dispensable(server: &ServerState, core: &CoreQueue) -> Option<bool> {
    let (to, from) = channel();
    core.enqueue(CoreMessage::Report(to));
    let zab = from.recv_timeout(CORE_TIMEOUT).ok()?.zab?;

    let text =
        String::from_utf8_lossy(server.handover.read().tree.node(CONFIG)?.data()?).into_owned();
    let quorums = Quorums::of(
        &Ensemble::from_text(
            &text,
            MemberRules {
                multi_address: true,
            },
        )
        .ok()?,
    );

    let is_synced = |id| {
        zab.learners
            .iter()
            .any(|learner| learner.server == id && learner.synced)
    };
    let present = lock(&server.history.member.present).clone();
    let is_running = |id| match zab.is_established_leader() {
        true => is_synced(id),
        false => !quorums.is_voter(zab.me) || zab.leader == Some(id) || present.contains(&id),
    };
    Some(quorums.contains_where(|id| id != zab.me && is_running(id)))
}

/// Restarts the server if a command has left a request that it admits.
pub(super) fn poll(disk: &dyn Disk, dirs: &Dirs, server: &ServerState, core: &CoreQueue) {
    let Some(request) =
        pending(disk, dirs).filter(|request| request.is_awaited && !server.is_stopping())
    else {
        return;
    };
    match admit(request.decision, server, core) {
        Ok(()) => restart(request.decision, core),
        Err(refusal) => conclude(request, disk, dirs, || Err(refusal.to_string())),
    }
}

pub(crate) fn restart(decision: Decision, core: &CoreQueue) {
    core.supervisor.fail(
        FailureKind::RestartRequired,
        format!("restarting to apply `resolve {decision}`"),
    );
}

/// Applies the request that caused this start, if there is one.
pub(crate) fn finish(disk: &Arc<dyn Disk>, FileOptions { dirs, recover, .. }: &FileOptions) {
    if let Some(request) = pending(&**disk, dirs) {
        conclude(request, &**disk, dirs, || {
            request
                .decision
                .apply_at(Some(request.time), disk.clone(), dirs, recover)
                .map_err(|error| error.with_config(command_target()))
        });
    }
}

fn pending(disk: &dyn Disk, dirs: &Dirs) -> Option<Request> {
    // The simulator sends no requests, and counts every disk access.
    if oxkeeper_machine::is_simulated() {
        return None;
    }

    let ignore = |problem: &InvalidRequest| {
        if Request::take(disk, dirs).unwrap_or(false) {
            tracing::warn!("removed and ignored {problem}");
        }
    };
    Request::load(disk, dirs, Clock::wall())?
        .inspect_err(ignore)
        .ok()
}

/// Removes the request, runs `decide` and reports its outcome. Does nothing if the command has
/// withdrawn the request meanwhile.
fn conclude(request: Request, disk: &dyn Disk, dirs: &Dirs, decide: impl FnOnce() -> Outcome) {
    let outcome = match Request::take(disk, dirs) {
        Ok(true) => decide(),
        Ok(false) => return,
        Err(error) => Err(error.to_string()),
    };

    // Stored first, so that the outcome is on disk when the log announces it.
    let reported = request.report(disk, dirs, &outcome);
    match &outcome {
        Ok(done) => tracing::warn!("applied `resolve {}`: {done}", request.decision),
        Err(reason) => tracing::warn!("did not apply `resolve {}`: {reason}", request.decision),
    }
    if let Err(error) = reported {
        tracing::warn!("cannot report the outcome to `oxkeeper resolve`: {error}");
    }
}
