//! The error codes that a reply carries to a client (ZooKeeper's `KeeperException.Code`).

use std::fmt;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $text:literal;)*) => {
        /// A client error code: its number goes on the wire, its text after `KeeperErrorCode = `.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[repr(i32)]
        pub enum ErrorCode { $($(#[$doc])* $name = $number,)* }

        impl ErrorCode {
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name,)*];
            pub const fn number(self) -> i32 { self as i32 }
            /// The name that clients and tools print.
            pub const fn text(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }
            pub const fn from_number(number: i32) -> Option<ErrorCode> {
                match number { $($number => Some(ErrorCode::$name),)* _ => None }
            }
        }
    };
}

error_codes! {
    Ok = 0, "ok";
    SystemError = -1, "SystemError";
    /// Operations after the failing one inside a failed multi.
    RuntimeInconsistency = -2, "RuntimeInconsistency";
    DataInconsistency = -3, "DataInconsistency";
    /// Raised only by clients: the connection was lost before the response.
    ConnectionLoss = -4, "ConnectionLoss";
    /// The body of a request could not be decoded.
    MarshallingError = -5, "MarshallingError";
    /// The server is too old for the operation.
    Unimplemented = -6, "Unimplemented";
    /// The server did not complete it in time.
    OperationTimeout = -7, "OperationTimeout";
    /// For example deleting `/`, or an invalid path.
    BadArguments = -8, "BadArguments";
    UnknownSession = -12, "UnknownSession";
    /// Too few members of the new configuration are connected and up to date.
    NewConfigNoQuorum = -13, "NewConfigNoQuorum";
    /// Another reconfiguration is in progress.
    ReconfigInProgress = -14, "ReconfigInProgress";
    ApiError = -100, "APIError";
    /// There is no such node; for a creation, no parent.
    NoNode = -101, "NoNode";
    /// The node's ACL denies the operation to this session.
    NoAuth = -102, "NoAuth";
    /// The node's version differs from the expected one.
    BadVersion = -103, "BadVersion";
    /// The parent is ephemeral.
    NoChildrenForEphemerals = -108, "NoChildrenForEphemerals";
    /// There is a node of that name.
    NodeExists = -110, "NodeExists";
    /// It has children.
    NotEmpty = -111, "Directory not empty";
    /// The session has expired.
    SessionExpired = -112, "Session expired";
    InvalidCallback = -113, "InvalidCallback";
    /// Empty, or with an identity that the server cannot check.
    InvalidAcl = -114, "InvalidACL";
    /// Credentials were refused.
    AuthFailed = -115, "AuthFailed";
    /// Not sent to clients; the connection is closed instead.
    SessionMoved = -118, "Session moved";
    /// A write at a server without a quorum.
    NotReadOnly = -119, "Not a read-only call";
    EphemeralOnLocalSession = -120, "Ephemeral node on local session";
    /// There is no such watch to be removed.
    NoWatcher = -121, "No such watcher";
    RequestTimeout = -122, "RequestTimeout";
    /// `reconfigEnabled` is not set.
    ReconfigDisabled = -123, "Reconfig is disabled";
    SessionClosedRequireSaslAuth = -124, "Session closed because client failed to authenticate";
    /// An enforced quota of an ancestor is exhausted.
    QuotaExceeded = -125, "Quota has exceeded";
    /// The server is overloaded.
    ThrottledOp = -127, "Op throttled due to high load";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_round_trip() {
        for &code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), Some(code));
        }
        assert_eq!(ErrorCode::from_number(-126), None);
    }
}
