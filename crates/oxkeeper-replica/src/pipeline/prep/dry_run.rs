//! Finds the error that a write would get, without making a transaction of it.

use super::{Context, Prep, PrepRequest};
use crate::interface::options::Options;
use crate::pipeline::keeper;
use oxkeeper_tree::Tree;
use oxkeeper_types::{ErrorCode, Millis, OpCode, Zxid};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Failure {
    Request(ErrorCode),
    /// Of a multi with `count` parts.
    Part {
        code: ErrorCode,
        index: usize,
        count: usize,
    },
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure::Request(code)
    }
}

impl Prep {
    /// Validates a write and rolls its changes back. The request must not be a closeSession, which
    /// cannot be rolled back.
    pub(crate) fn dry_run(
        &mut self,
        tree: &Tree,
        options: &Options,
        request: &PrepRequest,
    ) -> Result<(), Failure> {
        // The overlay requires a zxid that is not below any pending one.
        let context = Context::new(tree, options, request, Zxid(i64::MAX), Millis(0));

        self.overlay.begin(tree);
        let result = self.try_parts(&context);

        self.roll_back();
        self.quotas_exceeded.clear();
        result
    }

    fn try_parts(&mut self, cx: &Context<'_>) -> Result<(), Failure> {
        if cx.request.op != OpCode::Multi {
            self.transaction(cx)?;
            return Ok(());
        }

        let multi = self.decode_multi(cx.request.body)?;
        let count = multi.parts.len();

        for (index, part) in multi.parts.into_iter().enumerate() {
            match keeper::prepare(self, cx, part) {
                Ok(_) => {}
                Err(code) if multi.is_lone || code == ErrorCode::MarshallingError => {
                    return Err(code.into());
                }
                Err(code) => return Err(Failure::Part { code, index, count }),
            }
        }
        Ok(())
    }
}
