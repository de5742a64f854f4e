//! Routes a request by its op number. The I/O layer calls it for every request after the handshake.

use oxkeeper_types::OpCode;

/// Where a request goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// Served by `State::read` on the connection's thread.
    Read(OpCode),
    /// Handed to the core: it becomes a transaction or keeps its place among them.
    Submit(OpCode),
    /// Served by the I/O layer with `auth::authenticate`.
    Auth,
    /// A token exchange in the I/O layer.
    Sasl,
    /// Gets error -6 and zxid -1; then the connection is closed.
    Refuse,
}

/// Refuses the ops that only the server may propose (createSession, deleteContainer), which
/// ZooKeeper 3.9.5 executes without any check (CW052, BG035), and a check outside a multi
/// (ZOOKEEPER-2623).
#[inline]
pub fn route(number: i32) -> Route {
    let Some(op) = OpCode::from_number(number) else {
        return Route::Refuse;
    };

    match op {
        OpCode::Auth => Route::Auth,
        OpCode::Sasl => Route::Sasl,
        OpCode::CreateSession
        | OpCode::DeleteContainer
        | OpCode::Check
        | OpCode::Notification
        | OpCode::Error => Route::Refuse,
        OpCode::Sync => Route::Submit(op),
        op if op.is_write() => Route::Submit(op),
        op => {
            assert!(op.is_read(), "{op:?} has no route");
            Route::Read(op)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_op_has_a_route() {
        for op in OpCode::ALL {
            route(op.number());
        }
    }

    #[test]
    fn server_only_ops_are_refused() {
        for number in [-10, 20, 13, 0, -1, 10, 999] {
            assert_eq!(route(number), Route::Refuse, "{number}");
        }
    }
}
