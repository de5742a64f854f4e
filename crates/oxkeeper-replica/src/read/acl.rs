//! getACL.

use super::{Reading, Refusal};
use crate::auth;
use crate::state::WatchAccess;
use oxkeeper_proto::client::PathRequest;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_types::{Acl, ErrorCode, Perms};

impl<W: WatchAccess> Reading<'_, W> {
    /// READ or ADMIN lets a caller see the list; without ADMIN the hashes of digest ids are masked.
    pub(super) fn get_acl(&self, r: &mut Reader, w: &mut Writer) -> Result<(), Refusal> {
        let request = PathRequest::read(r)?;
        let node = self.view.node(&request.path).ok_or(ErrorCode::NoNode)?;
        self.check_acl(node.acl(), Perms(Perms::READ.0 | Perms::ADMIN.0))?;

        let acl: &[Acl] = node.acl().map_or(&[], |list| list);
        if self.check_acl(node.acl(), Perms::ADMIN).is_ok() {
            w.acl_list(acl);
        } else {
            w.acl_list(&auth::masked_acl(acl));
        }
        w.stat(&node.stat());
        Ok(())
    }
}
