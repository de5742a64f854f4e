//! A request whose header has been decoded.

use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::Xid;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub xid: Xid,
    pub body: &'a [u8],
    /// The size of header and body.
    pub frame_bytes: usize,
    pub op_number: i32,
    pub route: Route,
}
