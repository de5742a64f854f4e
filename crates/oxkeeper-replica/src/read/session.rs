//! getEphemerals and whoAmI.

use super::{ITEM_WORK, Reading, Refusal};
use crate::auth;
use crate::state::WatchAccess;
use oxkeeper_proto::client::GetEphemeralsRequest;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_tree::ListCursor;

/// The session's own ephemeral nodes that match a plain text prefix (not a path prefix), as they
/// are being encoded.
#[derive(Debug)]
pub(super) struct Ephemerals {
    cursor: ListCursor,
    prefix: String,
    count: i32,
}

impl Ephemerals {
    /// Leaves room for [`Ephemerals::write_count`].
    pub(crate) fn begin(
        reading: &Reading<impl WatchAccess>,
        body: &[u8],
        w: &mut Writer,
    ) -> Result<Ephemerals, Refusal> {
        let request = GetEphemeralsRequest::read(&mut Reader::unbounded(body))?;
        // A blank prefix means all. Java's `trim` removes all characters up to U+0020.
        let prefix = request
            .prefix
            .filter(|prefix| !matches!(prefix.trim_matches(|c| c <= ' '), "" | "/"));

        let cursor = reading.state.tree.ephemerals_cursor(reading.caller.session);
        w.count(0);
        Ok(Ephemerals {
            cursor,
            prefix: prefix.unwrap_or_default().into_owned(),
            count: 0,
        })
    }

    /// Returns whether the list is complete.
    pub(crate) fn advance(&mut self, reading: &Reading<impl WatchAccess>, w: &mut Writer) -> bool {
        let mut path = String::new();
        while let Some(node) = reading.view.next(&mut self.cursor) {
            reading.view.write_path(node, &mut path);
            if path.starts_with(&self.prefix) {
                w.string(&path);
                self.count += 1;
            }
            if !reading.spend(2 * (ITEM_WORK + path.len())) {
                break;
            }
        }

        self.cursor.remaining() == 0
    }

    pub(crate) fn write_count(&self, list: &mut [u8]) {
        list[..4].copy_from_slice(&self.count.to_be_bytes());
    }
}

impl<W: WatchAccess> Reading<'_, W> {
    pub(super) fn get_ephemerals(&self, body: &[u8], w: &mut Writer) -> Result<(), Refusal> {
        let start = w.out.len();
        let mut list = Ephemerals::begin(self, body, w)?;
        self.require_room(2 * ITEM_WORK * list.cursor.remaining())?;
        if !list.advance(self, w) {
            return Err(Refusal::TooLarge);
        }

        list.write_count(&mut w.out[start..]);
        Ok(())
    }

    pub(super) fn who_am_i(&self, w: &mut Writer) -> Result<(), Refusal> {
        let users = auth::user_names(&self.options.auth, self.caller.auth);
        w.count(users.len());
        for (scheme, user) in users {
            w.string(scheme);
            w.string(user);
        }
        Ok(())
    }
}
