//! Incident queries on the client port: a `sync` whose path is `query NAME?PARAMETERS`, which is no valid znode path.
//!
//! The response carries JSON in place of the path. A server without this feature echoes the request. The request stays in
//! the connection's input until a `query` thread has its result.

use super::connection::Connection;
use super::port::ClientPort;
use super::protocol::Request;
use crate::shared::incidents::Caller;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::client::ReplyHeader;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::{OpCode, Zxid};

const BUSY: &[u8] = br#"{"error":"too many incident queries are in progress on this server; try again"}"#;

/// The result of the query at the front of a connection's input.
pub(super) type PendingQuery = Arc<Mutex<Option<Vec<u8>>>>;

impl Connection {
    /// `None` if this sync is no query. Otherwise, whether the request is complete.
    #[cold]
    pub(super) fn take_query(&mut self, port: &ClientPort, request: &Request, out: &mut Vec<u8>) -> Option<bool> {
        let IncidentQuery(query) = IncidentQuery::parse(request.body)?;
        let incidents = &port.core.incidents;
        let service = incidents.service()?;
        if !self.may_respond_locally() {
            return Some(false);
        }
        let json = match self.query.take() {
            Some(pending) => {
                let result = lock(&pending).take();
                self.query = Some(pending).filter(|_| result.is_none());
                result
            }
            None => {
                let caller = Caller { session: Some(self.protocol.session()), ids: self.protocol.ids().clone() };
                let (query, pending) = (String::from_utf8_lossy(query).into_owned(), PendingQuery::default());
                let (result, link) = (pending.clone(), self.link.clone());
                let work = move || {
                    let json = service.respond_to_client(&caller, &query);
                    *lock(&result) = Some(json);
                    service.wake(&link);
                };
                self.query = incidents.client_queries.spawn(&port.core.supervisor, work).then_some(pending);
                self.query.is_none().then(|| BUSY.to_vec())
            }
        };
        let Some(json) = json else { return Some(false) };
        frame::append(out, |body| {
            let mut writer = Writer::new(body);
            ReplyHeader { xid: request.xid, zxid: Zxid::ZERO, error: 0 }.write(&mut writer);
            writer.buffer(Some(&json));
        });
        self.link.figures.answers(OpCode::Sync.number(), request.xid.0);
        Some(true)
    }
}
