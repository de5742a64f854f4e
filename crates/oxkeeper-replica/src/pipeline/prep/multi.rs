//! multi: several operations applied atomically as one transaction.

use super::{Context, Prep, malformed};
use crate::pipeline::keeper;
use oxkeeper_proto::client::keeper::Writes;
use oxkeeper_proto::client::{CreateRequest, CreateTtlRequest, MultiOp};
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::{CreateMode, ErrorCode, OpCode};

impl Prep {
    /// Each operation sees the effects of earlier ones. The first failure rolls them back; it is
    /// recorded with its own code, and later operations with `RuntimeInconsistency`. As in
    /// ZooKeeper, the earlier operations stay in the record, and apply reports 0 for them (CW188).
    pub(super) fn multi(
        &mut self,
        cx: &Context<'_>,
    ) -> Result<(Txn, Option<ErrorCode>), ErrorCode> {
        // A read counts as malformed too: ZooKeeper has no specific error code for it here.
        let ops = self.decode_multi(cx.request.body)?.parts;
        let count = ops.len();
        let mut txns = Vec::with_capacity(count);

        self.overlay.begin(cx.tree);
        for op in ops {
            match keeper::prepare(self, cx, op) {
                Ok(txn) => txns.push(txn),
                // In ZooKeeper this is an exception that fails the whole request, not just this
                // operation.
                Err(ErrorCode::MarshallingError) => {
                    self.roll_back();
                    return Err(ErrorCode::MarshallingError);
                }
                Err(code) => {
                    self.roll_back();
                    txns.push(Txn::Error {
                        code: code.number(),
                    });
                    txns.resize(
                        count,
                        Txn::Error {
                            code: ErrorCode::RuntimeInconsistency.number(),
                        },
                    );

                    // A failed multi is logged too, including the operations before the failure.
                    let multi = Txn::Multi(txns);
                    cx.check_multi_fits(&multi)?;
                    return Ok((multi, Some(code)));
                }
            }
        }

        let multi = Txn::Multi(txns);
        if let Err(code) = cx.check_multi_fits(&multi) {
            self.roll_back();
            return Err(code);
        }

        self.overlay.keep();
        Ok((multi, None))
    }

    /// Fails like any write without space if there is no memory for the parts.
    pub(super) fn decode_multi<'a>(&mut self, body: &'a [u8]) -> Result<Writes<'a>, ErrorCode> {
        let multi = Writes::of_multi_within(body, self.multi_parts_max)
            .map_err(malformed)?
            .ok_or(ErrorCode::NotReadOnly)?;

        // Their paths, and a common parent.
        self.overlay.reserve(multi.parts.len() + 1);
        Ok(multi)
    }

    /// Prepares one of ZooKeeper's operations within a multi.
    pub(crate) fn part(&mut self, cx: &Context<'_>, op: MultiOp<'_>) -> Result<Txn, ErrorCode> {
        match op {
            MultiOp::Create { op, request } => self.create(cx, op, request),
            MultiOp::CreateTtl(request) => self.create_ttl_or_other(cx, request),
            MultiOp::Delete(request) => self.delete(cx, request),
            MultiOp::SetData(request) => self.set_data(cx, request),
            MultiOp::Check(request) => self.check(cx, request),
            MultiOp::GetData(_) | MultiOp::GetChildren(_) => {
                unreachable!(
                    "{:?}: a multi with reads is refused as a whole",
                    OpCode::Multi
                )
            }
        }
    }

    /// In a multi, the flag determines the kind of create. A createTTL without a TTL flag becomes a
    /// create or createContainer, and its TTL is ignored (ZooKeeper's `Op.create`).
    fn create_ttl_or_other(
        &mut self,
        cx: &Context<'_>,
        r: CreateTtlRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        let mode = CreateMode::from_flag(r.flags);
        if mode.is_some_and(CreateMode::is_ttl) {
            return self.create_ttl(cx, r);
        }

        let op = if mode == Some(CreateMode::Container) {
            OpCode::CreateContainer
        } else {
            OpCode::Create
        };
        self.create(
            cx,
            op,
            CreateRequest {
                path: r.path,
                data: r.data,
                acl: r.acl,
                flags: r.flags,
            },
        )
    }
}
