//! Mutants of storage.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "recovered-log-not-synced",
        what: "a start does not sync the end of the log that it has read, which may be in the \
               page cache alone",
        like: "4685",
        edits: &[(
            "storage/src/log/replay.rs",
            r#"file.sync_data().map_err(|e| StorageError::io("sync", &newest.path, e))"#,
            "Ok(())",
        )],
    },
    Mutant {
        name: "log-name-not-synced",
        what: "the name of a new log file is not synced",
        like: "DK021",
        edits: &[(
            "storage/src/log/writer.rs",
            "if «new_file.is_some()» && !is_name_synced {",
            "false",
        )],
    },
    Mutant {
        name: "rolled-log-not-synced",
        what: "the end of a log file is not synced when the next one begins",
        like: "",
        edits: &[(
            "storage/src/log/writer.rs",
            "«self.sync()?;»
        self.close_file()",
            "self.write_out(Destination::PageCache)?;",
        )],
    },
    Mutant {
        name: "pieces-not-synced",
        what: "the pieces of a long batch are acknowledged without their sync",
        like: "",
        edits: &[(
            "storage/src/log/writer.rs",
            "let sync = || «current.file.sync_data()»;",
            "Ok(())",
        )],
    },
    Mutant {
        name: "cut-not-synced",
        what: "a log truncation is not synced",
        like: "2845, BG030",
        edits: &[(
            "storage/src/log/truncate.rs",
            r#"file.sync_data().map_err(|e| StorageError::io("sync", path, e))"#,
            "Ok(())",
        )],
    },
    Mutant {
        name: "cut-into-nothing",
        what: "a log is truncated although no snapshot leads to the remainder",
        like: "seeds 77526, 117892",
        edits: &[(
            "storage/src/log/truncate.rs",
            "match «leads_to(disk, dirs, &snapshots, zxid)» {",
            "Ok(true)",
        )],
    },
    Mutant {
        name: "evidence-overwritten",
        what: "a member with a gap in its log forgets what it had synced",
        like: "",
        edits: &[(
            "server/src/persistence/recovery.rs",
            "Some(epochs) if «report.wound.is_some()» =>",
            "false",
        )],
    },
    Mutant {
        name: "half-replaced-files-count",
        what: "files that a leader's snapshot has partly replaced count as repaired",
        like: "",
        edits: &[(
            "storage/src/last_synced.rs",
            "on_replacement(&*self.disk, &self.dirs, Some(last))?;",
            "",
        )],
    },
    Mutant {
        name: "snapshot-before-the-cut",
        what: "a leader's snapshot is renamed into place before the log is truncated",
        like: "BG013, etcd 13766",
        edits: &[(
            "storage/src/snapshot/writer.rs",
            "truncate_log(&*disk, &dirs.logs, zxid)?;",
            "",
        )],
    },
    Mutant {
        name: "snapshot-name-not-synced",
        what: "the name of a snapshot is not synced before the logs that it replaces go",
        like: "",
        edits: &[(
            "storage/src/snapshot/writer.rs",
            r#"self.disk.sync_dir(&self.dir).map_err(|e| StorageError::io("sync directory", &self.dir, e))?;"#,
            "",
        )],
    },
    Mutant {
        name: "snapshot-not-synced",
        what: "a snapshot gets its name before its bytes are synced",
        like: "",
        edits: &[(
            "storage/src/snapshot/compression.rs",
            "«self.file.sync_data()?;»
        Ok(self.written)",
            "",
        )],
    },
    Mutant {
        name: "foreign-log-read",
        what: "the log that a leader's snapshot has replaced is taken for history where it was \
               not removed in time",
        like: "seeds 2676, 2808, 7541",
        edits: &[
            (
                "storage/src/recovery/startup/replay.rs",
                "report.log.last_logged.is_some_and(|last| last < after)",
                "false",
            ),
            (
                "storage/src/log/order.rs",
                "last.epoch() != next.epoch() && snapshots.iter().any(|snapshot| last < *snapshot \
                 && *snapshot < next)",
                "false",
            ),
        ],
    },
    Mutant {
        name: "half-synced-refused",
        what: "a start refuses the history of an epoch that was promised and is not current yet",
        like: "seeds 86, 1025",
        edits: &[(
            "storage/src/recovery/startup/epochs.rs",
            "promised.is_some_and(|promised| promised >= last.epoch())",
            "false",
        )],
    },
    Mutant {
        name: "epoch-not-synced",
        what: "an epoch file gets its name before its bytes are synced",
        like: "",
        edits: &[(
            "storage/src/epoch_file.rs",
            r#"disk.sync_files(&written).map_err(|e| StorageError::io("sync", &tmp_path(files[0].0), e))?;"#,
            "",
        )],
    },
    Mutant {
        name: "epoch-name-not-synced",
        what: "the name of an epoch file is not synced, so that the old number may come back",
        like: "4643",
        edits: &[(
            "storage/src/epoch_file.rs",
            r#"disk.sync_dir(dir).map_err(|e| StorageError::io("sync directory", dir, e))"#,
            "Ok(())",
        )],
    },
    Mutant {
        name: "torn-sector-is-damage",
        what: "a record that a crash has torn between sectors fails the start",
        like: "1621",
        edits: &[(
            "storage/src/log/reader.rs",
            "end == 0 || has_unwritten_sector(offset, record)",
            "end == 0",
        )],
    },
    Mutant {
        name: "recovery-skips-one",
        what: "recovery skips the first transaction after the snapshot",
        like: "4685",
        edits: &[(
            "storage/src/log/replay.rs",
            "«record.zxid <= after» {",
            "record.zxid.0 <= after.0 + 1",
        )],
    },
];
