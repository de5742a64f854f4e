//! Sends the messages of leader transfer, failover and leases.

use crate::clients::Clients;
use crate::interface::output::Outputs;
use oxkeeper_proto::extension::message::{Message, SESSIONS_PER_MESSAGE, SessionList};
use oxkeeper_zab::LinkId;

pub(crate) trait SendMessage {
    fn send(self, link: LinkId, out: &mut Outputs);
}

impl SendMessage for Message {
    fn send(self, link: LinkId, out: &mut Outputs) {
        out.send_packet(link, self.encode());
    }
}

/// Lists the global sessions that are connected to this server.
pub(crate) fn send_sessions(
    message: fn(SessionList) -> Message,
    clients: &Clients,
    link: LinkId,
    out: &mut Outputs,
) {
    for chunk in clients.sessions().connected().chunks(SESSIONS_PER_MESSAGE) {
        message(chunk.iter().map(|c| (c.session, c.timeout)).collect()).send(link, out);
    }
}
