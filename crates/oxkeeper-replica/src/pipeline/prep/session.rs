//! closeSession. createSession needs no preparation beyond what the session tracker has done.

use super::{Context, Prep};
use crate::interface::options::Options;
use oxkeeper_proto::txn::Txn;

impl Prep {
    /// Deletes the session's ephemeral nodes, including pending ones. There is no session check,
    /// because the server that expires a session need not own it.
    pub(super) fn close_session(&mut self, cx: &Context<'_>) -> Txn {
        let paths = self
            .overlay
            .close_session(cx.tree, cx.request.session, cx.zxid);
        let listed = cx.options.close_session_txn && cx.paths_fit(&paths);
        Txn::CloseSession {
            paths: listed.then_some(paths),
        }
    }
}

/// Whether this closeSession omits its paths because they would not fit in a record. Apply then
/// looks them up, as before ZooKeeper 3.6. Such a record has no digest, because a reader would
/// misparse it as the path list.
pub(super) fn is_bare_close(options: &Options, txn: &Txn) -> bool {
    options.close_session_txn && matches!(txn, Txn::CloseSession { paths: None })
}
