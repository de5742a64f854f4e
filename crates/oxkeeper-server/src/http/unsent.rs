//! Bounds the memory of responses that clients have not read yet.
//!
//! Beyond the bound, the connections with the oldest responses are closed. Refusing new ones would
//! let slow readers lock out scrapes.

use super::WORKERS;
use super::connection::Activity;
use crate::util::lock::lock;
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use oxkeeper_machine::sync::{Arc, Mutex, Weak};
use std::collections::VecDeque;

const BYTES_MAX: usize = 64 << 20;

/// The connection limit bounds responses up to this size.
const SMALL_BYTES: u64 = 64 << 10;

/// The large responses of all ports, oldest first.
#[derive(Default)]
pub(super) struct Unsent(Mutex<VecDeque<Weak<Response>>>);

struct Response {
    bytes: Bytes,
    connection: Arc<Activity>,
}

/// hyper drops this once the response has been sent or abandoned.
struct Owner(Arc<Response>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl Unsent {
    /// A streamed body has no size, and holds one chunk at a time.
    pub(crate) async fn track(&self, body: Body, connection: Arc<Activity>) -> Body {
        if body
            .size_hint()
            .exact()
            .is_none_or(|bytes| bytes <= SMALL_BYTES)
        {
            return body;
        }

        let bytes = to_bytes(body, usize::MAX)
            .await
            .expect("a body with an exact size is in memory");
        let mut unsent = lock(&self.0);
        let response = Arc::new(Response { bytes, connection });
        unsent.retain(|response| response.strong_count() > 0);
        unsent.push_back(Arc::downgrade(&response));

        let mut total: usize = unsent
            .iter()
            .filter_map(Weak::upgrade)
            .map(|response| response.bytes.len())
            .sum();
        // The workers can finish this many at once, and their clients need a chance to read them,
        // whatever their size.
        while total > BYTES_MAX && unsent.len() > WORKERS {
            if let Some(oldest) = unsent.pop_front().and_then(|response| response.upgrade()) {
                total -= oldest.bytes.len();
                oldest.connection.evicted.notify_one();
            }
        }

        Bytes::from_owner(Owner(response)).into()
    }
}
