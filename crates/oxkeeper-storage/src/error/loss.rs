//! Tells the errors that mean lost data from those that need the operator.

use super::StorageError;
use std::io;

/// Whether the error means that data was lost which peers can supply. Other errors need the
/// operator, such as a missing directory, a full disk or a record from a newer release.
pub fn is_loss(refusal: &StorageError) -> bool {
    match refusal {
        StorageError::Damaged(_)
        | StorageError::Gap { .. }
        | StorageError::LogsWithoutSnapshot { .. }
        | StorageError::NoReadableSnapshot { .. }
        | StorageError::CurrentEpochBehind { .. }
        | StorageError::AcceptedEpochBehind { .. }
        | StorageError::BadEpochFile { .. }
        | StorageError::OtherEpoch { .. }
        | StorageError::LostEnd { .. }
        | StorageError::LostLog { .. }
        | StorageError::LostEpoch { .. }
        | StorageError::LostHistory { .. } => true,
        StorageError::Io {
            action: "read",
            source,
            ..
        } => is_bad_medium(source),
        _ => false,
    }
}

/// Whether the error concerns only one file, and is harmless if the server can do without it.
pub(crate) fn is_unreadable(error: &StorageError) -> bool {
    is_denied(error) || is_loss(error)
}

/// Whether the server lacks the permission to open a file.
pub(crate) fn is_denied(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { action: "open", source, .. }
        if source.kind() == io::ErrorKind::PermissionDenied)
}

/// Whether the error indicates an unreadable sector, or corruption detected by the file system.
pub(crate) fn is_bad_medium(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    const ENODATA: i32 = 61;
    const EBADMSG: i32 = 74;
    const EILSEQ: i32 = 84;
    const EUCLEAN: i32 = 117;

    match error.raw_os_error() {
        Some(code) => [EIO, ENODATA, EBADMSG, EILSEQ, EUCLEAN].contains(&code),
        None => error.kind() == io::ErrorKind::InvalidData,
    }
}
