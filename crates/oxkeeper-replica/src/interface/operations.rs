//! Lets a `match` list every write by name, without a wildcard arm for the other operations.

/// A pattern for each `OpCode` whose request does not become a transaction.
macro_rules! not_a_write {
    () => {
        OpCode::Notification
            | OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::Sync
            | OpCode::Ping
            | OpCode::GetChildren2
            | OpCode::Check
            | OpCode::CheckWatches
            | OpCode::RemoveWatches
            | OpCode::MultiRead
            | OpCode::Auth
            | OpCode::SetWatches
            | OpCode::Sasl
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::SetWatches2
            | OpCode::AddWatch
            | OpCode::WhoAmI
            | OpCode::Error
    };
}

pub(crate) use not_a_write;

#[cfg(test)]
mod tests {
    use oxkeeper_types::OpCode;

    #[test]
    fn the_pattern_matches_all_but_the_writes() {
        for &op in OpCode::ALL {
            assert_eq!(matches!(op, not_a_write!()), !op.is_write(), "{op:?}");
        }
    }
}
