//! The requests of a connection that uses ClickHouse Keeper's extensions.

use super::request::Request;
use oxkeeper_proto::client::RequestHeader;
use oxkeeper_proto::client::keeper::{self, Extension, Flags, Writes};
use oxkeeper_proto::jute::{DecodeError, Reader};
use oxkeeper_replica::keeper::KeeperRead;
use oxkeeper_replica::pipeline::route::{Route, route};
use oxkeeper_types::OpCode;
use std::borrow::Cow;

/// A request's length and header, and the type of its first part if it is a multi.
const HEAD_BYTES: usize = 16;

/// How one connection's protocol differs from ZooKeeper's. It does no I/O.
#[derive(Default)]
pub(crate) struct Dialect {
    /// What the client has been told.
    pub flags: Flags,
    /// The rest of an oversized request, which is dropped as it arrives.
    pub bytes_to_discard: usize,
    /// The limit of a multiRead, unless `jute.maxbuffer` is higher. ClickHouse does not split one,
    /// and it is never logged.
    pub multi_read_bytes_max: usize,
    pub has_refused_write: bool,
    /// This connection's share of `largeRequestMaxBytes`.
    pub large_bytes: usize,
}

/// A request beyond its size limit.
#[derive(Debug)]
pub(crate) struct Oversized {
    pub header: RequestHeader,
    pub first_part: i32,
    pub bytes: usize,
    pub bytes_max: usize,
    /// How much of its frame has arrived, including the length.
    pub received: usize,
}

impl Dialect {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.flags != Flags::NONE
    }

    /// An extension takes the route of its closest standard type, and counts as that in the
    /// metrics.
    #[inline]
    pub(crate) fn route(&self, op: i32) -> Route {
        match route(op) {
            Route::Refuse => {
                match Extension::from_number(op).filter(|known| self.flags.contains(known.flag())) {
                    Some(extension) if extension.is_write() => Route::Submit(OpCode::Multi),
                    Some(_) => Route::Read(OpCode::GetChildren2),
                    None => Route::Refuse,
                }
            }
            route => route,
        }
    }

    /// The extended read that this request is, if the connection uses the extensions.
    #[inline]
    pub(crate) fn read(&self, op: i32, body: &[u8]) -> Option<KeeperRead> {
        if self.is_active() {
            KeeperRead::of(op, body)
        } else {
            None
        }
    }

    /// The body to submit for a request that is routed as a multi. One without extensions works
    /// under any leader.
    pub(crate) fn multi_body<'a>(
        &self,
        request: &Request<'a>,
    ) -> Result<Cow<'a, [u8]>, DecodeError> {
        let Request {
            op_number, body, ..
        } = *request;
        if !self.is_active() {
            // Only this server may build an envelope, so a body that looks like one is replaced.
            let body = if keeper::open_envelope(body).is_some() {
                keeper::NOT_AN_ENVELOPE
            } else {
                body
            };
            return Ok(body.into());
        }

        let mut is_extended = false;
        Writes::visit_of_client(op_number, body, self.flags, |part| {
            is_extended |= part.extension().is_some();
        })?;
        Ok(if is_extended {
            keeper::envelope(op_number, body).into()
        } else {
            body.into()
        })
    }

    /// The first request of `input`, if its header has arrived and it exceeds its size limit.
    #[inline]
    pub(crate) fn oversized(&self, input: &[u8], frame_bytes_max: usize) -> Option<Oversized> {
        if !self.is_active() || input.len() < HEAD_BYTES {
            return None;
        }

        let r = &mut Reader::unbounded(input);
        let bytes = usize::try_from(r.int().ok()?).ok()?;
        let header = RequestHeader::read(r).ok()?;

        let is_multi_read = header.op == OpCode::MultiRead.number();
        let bytes_max = frame_bytes_max.max(if is_multi_read {
            self.multi_read_bytes_max
        } else {
            0
        });

        let first_part = r.int().ok()?;
        let received = input.len().min(4 + bytes);
        (bytes > bytes_max).then_some(Oversized {
            header,
            first_part,
            bytes,
            bytes_max,
            received,
        })
    }

    /// Returns how many of the next `available` bytes belong to an oversized request.
    #[inline]
    pub(crate) fn discard(&mut self, available: usize) -> usize {
        let discarded = self.bytes_to_discard.min(available);
        self.bytes_to_discard -= discarded;
        discarded
    }
}
