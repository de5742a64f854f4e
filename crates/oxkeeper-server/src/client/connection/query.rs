//! Incident queries on the client port: a `sync` whose path is `query NAME?PARAMETERS`, which is no
//! valid znode path.
//!
//! The response carries JSON in place of the path. A server without this feature echoes the
//! request. The request stays in the connection's input until a `query` thread has its result.
//!
//! No session can open without a quorum, so the shell may connect without one. The core never
//! learns of such a connection, and the I/O thread closes it after the handshake timeout.

use super::Connection;
use crate::client::end::{End, Stop};
use crate::client::port::ClientPort;
use crate::client::protocol::{Action, Request, write_status};
use crate::observability::metrics::wait::Wait;
use crate::shared::incidents::{Caller, QueryService};
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::client::{ConnectRequest, ConnectResponse, ReplyHeader};
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Zxid};

const BUSY: &[u8] =
    br#"{"error":"too many incident queries are in progress on this server; try again"}"#;

pub(super) fn is_sessionless(port: &ClientPort, request: &ConnectRequest) -> bool {
    let (session, password) = IncidentQuery::SESSIONLESS;
    request.session == session
        && request.password == password
        && port.core.incidents.service().is_some()
}

impl Connection {
    #[cold]
    pub(super) fn open_sessionless(&mut self, request: &ConnectRequest, out: &mut Vec<u8>) {
        let (session, password) = IncidentQuery::SESSIONLESS;
        let timeout_ms = request.timeout_ms.max(1);
        let read_only = request.read_only.map(|_| false);
        let response = ConnectResponse {
            protocol_version: 0,
            timeout_ms,
            session,
            password,
            read_only,
        };

        frame::append(out, |body| response.write(&mut Writer::new(body)));
        self.protocol.establish(SessionId::NONE);
    }

    /// Processes a request of a connection without a session.
    #[cold]
    pub(super) fn take_sessionless(
        &mut self,
        port: &ClientPort,
        request: &Request,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let refusal =
            || End::Because("a connection without a session may only send incident queries".into());
        let action = self
            .protocol
            .dispatch(request, &port.serving.options.auth, out);

        match action.map_err(|error| self.reject(port, &error))? {
            Action::Authenticated | Action::Responded => Ok(()),
            Action::Sasl => self.take_sasl(port, request, out),
            Action::Submit(OpCode::Sync) => {
                let query = IncidentQuery::parse(request.body).ok_or_else(refusal)?;
                let service = port.core.incidents.service().ok_or_else(refusal)?;
                Ok(self.take_query(port, service, request, query, out)?)
            }
            Action::Read(op @ OpCode::Ping) | Action::Submit(op @ OpCode::CloseSession) => {
                write_status(request.xid, Zxid::ZERO, ErrorCode::Ok, out);
                if op == OpCode::Ping {
                    Ok(())
                } else {
                    Err(End::Quiet.into())
                }
            }
            Action::Read(_) | Action::Submit(_) => Err(refusal().into()),
        }
    }

    /// Starts the query, or responds with its result. The caller must not hold the read lock.
    #[cold]
    pub(super) fn take_query(
        &mut self,
        port: &ClientPort,
        service: Arc<dyn QueryService>,
        request: &Request,
        IncidentQuery(query): IncidentQuery,
        out: &mut Vec<u8>,
    ) -> Result<(), Wait> {
        let json = match self.reads.query.take() {
            Some(pending) => {
                let result = lock(&pending).take();
                self.reads.query = result.is_none().then_some(pending);
                result
            }
            None => self.start_query(port, service, query),
        };
        let json = json.ok_or(Wait::Order)?;

        frame::append(out, |body| {
            let mut writer = Writer::new(body);
            ReplyHeader {
                xid: request.xid,
                zxid: Zxid::ZERO,
                error: 0,
            }
            .write(&mut writer);
            writer.buffer(Some(&json));
        });
        self.link
            .figures
            .record_last_op(OpCode::Sync.number(), request.xid.0);
        Ok(())
    }

    /// Hands the query to a thread. Returns JSON only if the query is refused.
    fn start_query(
        &mut self,
        port: &ClientPort,
        service: Arc<dyn QueryService>,
        query: &[u8],
    ) -> Option<Vec<u8>> {
        let caller = Caller {
            session: Some(self.protocol.session()),
            ids: self.protocol.ids().clone(),
        };
        let query = String::from_utf8_lossy(query).into_owned();
        let pending = Arc::new(Mutex::new(None));
        if let Some(refusal) = service.refusal(&caller, &query) {
            return Some(refusal);
        }

        let result = pending.clone();
        let link = self.link.clone();
        let work = move || {
            let json = service.respond_to_client(&caller, &query);
            *lock(&result) = Some(json);
            service.wake(&link);
        };
        self.reads.query = port
            .core
            .incidents
            .client_queries
            .spawn(&port.core.supervisor, work)
            .then_some(pending);
        self.reads.query.is_none().then(|| BUSY.to_vec())
    }
}
