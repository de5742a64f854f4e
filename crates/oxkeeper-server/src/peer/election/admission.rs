//! Carries out the effects of the replica's admission, which compares the members' statuses to
//! decide whose history wins. It runs as part of the core.

use crate::observability::journal::Kind;
use crate::observability::metrics::bump;
use crate::peer::outputs::Peers;
use crate::peer::shared::StatusRequest;
use crate::persistence::disk_thread::DiskQueue;
use crate::util::lock::lock;
use crate::util::supervisor::FailureKind;
use oxkeeper_replica::admission_io::{Action, AdmissionEffects, Finding};
use oxkeeper_storage::recovery::rollback::approve;
use oxkeeper_types::{ServerId, Zxid};

impl Peers {
    pub(crate) fn carry_out_admission(&mut self, effects: &mut AdmissionEffects, disk: &DiskQueue) {
        let member = &self.shared.server.history.member;
        self.handshakes.append(&mut effects.handshakes);
        if let Some(status) = effects.status.take() {
            *lock(&member.status) = Some(status);
        }

        for action in effects.actions.drain(..) {
            match action {
                Action::Store(store) => {
                    member.queue(*store);
                    disk.wake();
                }
                Action::SendStatus { to, wants_response } => {
                    self.request(to, StatusRequest::Send { wants_response })
                }
                Action::Disconnect(peer) => self.request(peer, StatusRequest::Disconnect),
                Action::Resume(last) => self.resume(last),
                Action::Publish(condition) => member.publish(condition),
                Action::Refused => bump(&member.refused_messages, 1),
                Action::Report(finding, text) => {
                    bump(&member.divergences, (finding == Finding::Divergence).into());
                    bump(
                        &member.possible_losses,
                        (finding == Finding::PossibleLoss).into(),
                    );
                    tracing::error!("{text}");
                    self.shared.core.incidents.journal.note(Kind::Repair, text);
                }
                Action::Info(text) => tracing::info!("{text}"),
                other => unreachable!("the replica of this release has no {other:?}"),
            }
        }
    }

    /// Queues a request for the election connection with `peer`, and wakes the thread that owns it.
    pub(super) fn request(&self, peer: ServerId, request: StatusRequest) {
        let mut requests = lock(&self.shared.status_requests);
        if !requests.contains(&(peer, request)) {
            requests.push((peer, request));
        }
        drop(requests);
        self.shared.tell(|_| {});
    }

    /// Approves this server's restored files up to `last`, and requests a restart to vote with
    /// them. The server has no leader, so nothing replaces its files meanwhile.
    fn resume(&self, last: Zxid) {
        let server = &self.shared.server;
        let supervisor = &self.shared.core.supervisor;
        match approve(&*server.disk, &server.files.dirs, last) {
            Ok(()) => supervisor.fail(
                FailureKind::RestartRequired,
                format!(
                    "no voter has more than this server's restored files: restarting to vote with \
                     the data up to zxid {last}"
                ),
            ),
            Err(error) => supervisor.fail(
                FailureKind::Disk,
                format!("cannot resume from the restored data: {error}"),
            ),
        }
    }
}
