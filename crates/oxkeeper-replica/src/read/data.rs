//! exists and getData.

use super::{Reading, Refusal};
use crate::state::WatchAccess;
use crate::watch::WatchKind;
use oxkeeper_proto::client::PathWatchRequest;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_types::{ErrorCode, Perms};

impl<W: WatchAccess> Reading<'_, W> {
    /// A missing node is watched all the same: the watch fires when it is created.
    pub(super) fn exists(&self, r: &mut Reader, w: &mut Writer) -> Result<(), Refusal> {
        let request = PathWatchRequest::read(r)?;
        if request.path.contains('\0') {
            return Err(ErrorCode::BadArguments.into());
        }

        let node = self.state.tree.node(&request.path);
        if let Some(node) = &node {
            self.check(node, Perms::READ)?;
        }
        if request.watch {
            self.register(&request.path, WatchKind::Data)?;
        }

        w.stat(&node.ok_or(ErrorCode::NoNode)?.stat());
        self.count(&request.path, 0);
        Ok(())
    }

    pub(super) fn get_data(&self, r: &mut Reader, w: &mut Writer) -> Result<(), Refusal> {
        let request = PathWatchRequest::read(r)?;
        let node = self.node_with(&request.path, Perms::READ)?;
        if request.watch {
            self.register(&request.path, WatchKind::Data)?;
        }

        self.write_data(node.data(), node.shared_data(), w);
        w.stat(&node.stat());
        self.count(&request.path, node.data().map_or(0, <[u8]>::len));
        Ok(())
    }

    /// Builds the response to a getData again, without its watch.
    pub(super) fn repeat_get_data(&self, body: &[u8], w: &mut Writer) -> Result<(), Refusal> {
        let request = PathWatchRequest::read(&mut Reader::unbounded(body))?;
        let node = self.readable(&request.path)?;

        self.write_data(node.data(), self.shared_data_of(node), w);
        w.stat(&node.stat());
        Ok(())
    }

    pub(crate) fn register(&self, path: &str, kind: WatchKind) -> Result<(), ErrorCode> {
        self.watches.register(self.caller.conn, path, kind)
    }
}
