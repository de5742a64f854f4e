//! Limits what a member's certificate allows on another host.
//!
//! By default, the TLS handshake accepts any member's certificate from any address. A member behind
//! address translation needs that, and is named in the log. A peer with an ID outside the
//! membership, such as a backup, may then only read.

use super::directory::{Directory, WrongCertificate};
use super::shared::PeerShared;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::Duration;
use oxkeeper_proto::extension::message::{is_space_packet, is_transfer_packet};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{OpCode, ServerId, SessionId};
use std::net::IpAddr;

/// A slower lookup counts for the learner's next connection.
const LOOKUP_WAIT: Duration = Duration::from_secs(2);

/// A learner that may only read, with the ID that it has sent.
#[derive(Clone, Copy)]
pub(super) struct ReadOnlyLearner(Option<ServerId>);

#[derive(Debug, thiserror::Error)]
#[error(
    "it may only read, because it is not a member and its certificate is for another host; add it \
     to the membership, or give it a certificate for its own host"
)]
pub(super) struct ForbiddenWrite;

impl ReadOnlyLearner {
    /// Checks the certificate of a learner that introduces itself. `None` if it may write.
    pub(super) fn of(
        directory: &Directory,
        server: Option<ServerId>,
        socket: &TcpStream,
    ) -> Result<Option<ReadOnlyLearner>, WrongCertificate> {
        let learner = ReadOnlyLearner(server);
        let may_write = learner.is_verified_member(directory, socket)?
            || socket.names_client_address(Some(LOOKUP_WAIT));
        Ok((!may_write).then_some(learner))
    }

    /// A `reconfig` may add the learner while it stays connected.
    pub(super) fn is_verified_member(
        self,
        directory: &Directory,
        socket: &TcpStream,
    ) -> Result<bool, WrongCertificate> {
        match self.0.filter(|server| directory.is_member(*server)) {
            Some(server) => directory.check_certificate(server, socket).map(|()| true),
            None => Ok(false),
        }
    }

    /// Removes whatever would affect the ensemble. Returns whether anything is left of `packet`.
    ///
    /// A server that waits to be added reports its leases and disk space, and must stay connected.
    /// A write ends the link instead, because its client would wait for a response.
    pub(super) fn filter(packet: &mut Packet) -> Result<bool, ForbiddenWrite> {
        if is_transfer_packet(packet) || is_space_packet(packet) {
            return Ok(false);
        }

        match packet {
            Packet::Request { request, .. }
                if request.op == OpCode::Sync.number() && request.session == SessionId::NONE => {}
            Packet::Request { .. } | Packet::Revalidate(_) => return Err(ForbiddenWrite),
            Packet::Ping {
                touched: Some(sessions),
                ..
            } => sessions.clear(),
            _ => {}
        }
        Ok(true)
    }
}

/// Logs a warning if `address`, which the member's certificate lacks, is not that of its host
/// either. It resolves the host on a new thread.
pub(super) fn warn_if_elsewhere(shared: &PeerShared, member: ServerId, address: IpAddr) {
    let places = shared.directory.get().election_places(member);
    let work = move || {
        // A name may not resolve yet, which shows nothing.
        let is_elsewhere = places.iter().all(|place| {
            let found = place.look_up();
            found.is_ok_and(|found| found.iter().all(|at| at.ip().to_canonical() != address))
        });
        if is_elsewhere {
            tracing::warn!(
                "server {} connects from {address}, which is neither in its certificate nor an \
                 address of its host. Add that address to its certificate; \
                 ssl.quorum.clientHostnameVerification=true would refuse it",
                member.0
            );
        }
    };

    if let Err(error) = shared.core.supervisor.spawn("peer-names", work) {
        tracing::warn!(
            "cannot start a thread to resolve the host of server {}: {error}",
            member.0
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::extension::message::Message;
    use oxkeeper_proto::quorum::{Forwarded, Revalidate};
    use oxkeeper_types::{Xid, Zxid};

    #[test]
    fn a_read_only_learner_may_only_synchronise() {
        let filter = |mut packet| ReadOnlyLearner::filter(&mut packet).ok();
        let request = |op: OpCode, session| Packet::Request {
            request: Forwarded {
                session,
                xid: Xid(1),
                op: op.number(),
                body: Default::default(),
            },
            auth: [].into(),
        };
        let session = SessionId(7);

        assert_eq!(filter(Packet::Ack { zxid: Zxid(1) }), Some(true));
        assert_eq!(filter(request(OpCode::Sync, SessionId::NONE)), Some(true));

        let transfer = Message::Request {
            target: ServerId(2),
        };
        assert_eq!(filter(transfer.encode()), Some(false));

        for op in [
            OpCode::Create,
            OpCode::CreateSession,
            OpCode::CloseSession,
            OpCode::Sync,
        ] {
            assert_eq!(filter(request(op, session)), None, "{op:?}");
        }
        let ask = Revalidate::Ask {
            session,
            timeout_ms: 1000,
        };
        assert_eq!(filter(Packet::Revalidate(ask)), None);
    }
}
