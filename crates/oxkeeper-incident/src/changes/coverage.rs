//! What an undo of a recursive delete leaves out. It restores one point in time, but the delete
//! took a while, and may have needed several attempts.

use super::files::Files;
use super::replay::Operation;
use super::select::{DELETION_PAUSE_MS, scan};
use super::{Export, is_start_of_history, recover_command};
use crate::error::ScanError;
use crate::time::time_text;
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::Zxid;

/// Earlier deletes may belong to the same mistake while they follow each other within this time.
const ATTEMPT_PAUSE_MS: i64 = 3_600_000;

/// Consecutive deletes within the subtree, by any session.
#[derive(Clone, Copy)]
struct Deletes {
    first: (Zxid, i64),
    last_ms: i64,
    /// Not counting those from the restored point on.
    count: u64,
    /// The logs just before them are missing.
    may_predate_logs: bool,
}

/// Adds notes to the export of `top` before the transaction `before`.
pub(super) fn check(
    files: &Files,
    top: &str,
    before: Zxid,
    export: &mut Export,
) -> Result<(), ScanError> {
    let oldest = files
        .snapshots
        .iter()
        .find(|snapshot| files.first_after(snapshot).is_some());
    let Some(oldest) = oldest else { return Ok(()) };

    let mut earlier = None::<Deletes>;
    let mut undone = None;
    let mut writes = 0;
    let mut is_deleted = false;
    scan(
        files,
        top,
        (oldest.zxid, None),
        |stretch, _, header, operation, path, txn| match operation {
            Operation::Create if path == top && header.zxid < before => earlier = None,
            Operation::Delete if header.zxid <= before => {
                let may_predate_logs = !is_start_of_history(stretch.base)
                    && header.time.saturating_sub(stretch.start_ms) <= DELETION_PAUSE_MS;
                let new = Deletes {
                    first: (header.zxid, header.time),
                    last_ms: header.time,
                    count: 0,
                    may_predate_logs,
                };
                let deletes = earlier
                    .filter(|old| header.time.saturating_sub(old.last_ms) <= ATTEMPT_PAUSE_MS)
                    .unwrap_or(new);
                let count = deletes.count + u64::from(header.zxid < before);
                earlier = Some(Deletes {
                    last_ms: header.time,
                    count,
                    ..deletes
                });
                if header.zxid == before {
                    undone = earlier;
                    is_deleted = is_deleted || path == top;
                }
            }
            _ if header.zxid < before || is_deleted => {}
            Operation::Delete | Operation::Reap => is_deleted = path == top,
            Operation::Expire => {}
            _ => {
                writes += u64::from(!matches!(
                    txn,
                    Txn::Create {
                        ephemeral: true,
                        ..
                    }
                ))
            }
        },
    )?;

    let Some(Deletes {
        first: (zxid, time),
        count,
        may_predate_logs,
        ..
    }) = undone
    else {
        return Ok(());
    };
    if count > 0 {
        let time = time_text(time);
        let command = recover_command("-R ", top, zxid);
        export.notes.push(format!(
            "{count} node(s) there were deleted earlier, from {time} on. If that was part of the \
             mistake, also run: {command}"
        ));
    }
    if may_predate_logs {
        export.lacks(
            "the deletion may have begun before the oldest log; try another member or a backup \
             archive"
                .into(),
        );
    }
    if is_deleted && writes > 0 {
        export.lacks(format!(
            "{writes} write(s) during the deletion are not restored; `changes -R --since \
             {before}` lists them with their values"
        ));
    }

    Ok(())
}
