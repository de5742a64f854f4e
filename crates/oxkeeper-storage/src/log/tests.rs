//! Tests of the log format, the writer, the readers and the handling of torn tails.

use super::format::HEADER_BYTES;
use super::reader::{LogFileReader, Opened};
use super::replay::{LogReport, Range, replay_log, replay_recorded_log};
use super::truncate::truncate_history;
use super::writer::{UNSYNCED_BYTES_MAX, ZERO_AHEAD_BYTES};
use super::*;
use crate::disk::{BLOCK_BYTES, Disk};
use crate::error::{StorageError, StorageResult};
use crate::fault_disk::{Fault, FaultDisk, Loss};
use crate::last_synced::LastSynced;
use crate::names::{Compression, Dirs};
use crate::persist::Persister;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, Zxid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SMALL: LogOptions = LogOptions {
    preallocate_bytes: 8192,
    zero_ahead_bytes: ZERO_AHEAD_BYTES,
    unsynced_bytes_max: UNSYNCED_BYTES_MAX,
    file_bytes_max: None,
    force_sync: true,
    record_bytes_max: 16 << 20,
};

fn preallocating(preallocate_bytes: u64) -> LogOptions {
    LogOptions {
        preallocate_bytes,
        ..SMALL
    }
}

fn range(after: i64, refuse_gap: bool) -> Range<'static> {
    Range {
        after: Zxid(after),
        refuse_gap,
        synced: Zxid::NONE,
        snapshots: &[],
    }
}

struct Fixture {
    disk: FaultDisk,
    dirs: Dirs,
}

impl Fixture {
    fn new() -> Fixture {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.logs).unwrap();
        Fixture { disk, dirs }
    }

    fn writer(&self, options: LogOptions, last: i64) -> LogWriter {
        LogWriter::new(
            Arc::new(self.disk.clone()),
            self.dirs.clone(),
            options,
            Zxid(last),
        )
    }

    /// A log with one file per list of zxids.
    fn with_files(files: &[&[i64]]) -> Fixture {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(SMALL, 0);
        for zxids in files {
            for zxid in *zxids {
                writer.append(Zxid(*zxid), &body(*zxid)).unwrap();
            }
            writer.roll().unwrap();
            writer.sync().unwrap();
        }
        fixture
    }

    fn path(&self, first: i64) -> PathBuf {
        self.dirs.log_path(Zxid(first))
    }

    fn damage(&self, first: i64, change: impl FnOnce(&mut Vec<u8>)) {
        self.disk.damage(&self.path(first), change);
    }

    fn replay(&self, after: i64) -> (Vec<i64>, StorageResult<LogReport>) {
        let mut zxids = Vec::new();
        let report = replay_log(
            &self.disk,
            &self.dirs.logs,
            range(after, false),
            &mut |_, record| {
                assert_eq!(&record.body[..], &body(record.zxid.0)[..]);
                zxids.push(record.zxid.0);
                Ok(())
            },
        );
        (zxids, report)
    }

    fn read_from(&self, from: i64) -> Vec<i64> {
        let mut reader =
            LogReader::open(Arc::new(self.disk.clone()), &self.dirs.logs, Zxid(from)).unwrap();
        std::iter::from_fn(|| reader.read_next().unwrap().map(|r| r.zxid.0)).collect()
    }
}

/// A transaction of a length that depends on its zxid.
fn body(zxid: i64) -> Vec<u8> {
    let mut body = vec![0; 12];
    body.extend_from_slice(&zxid.to_be_bytes());
    body.resize(32, 0);
    body.extend((0..(zxid * 37 % 300) as u8 as usize).map(|i| (i as i64 + zxid) as u8 | 1));
    body
}

fn record_length(zxid: i64) -> usize {
    format::record_bytes(body(zxid).len())
}

#[test]
fn file_layout_matches_zookeeper() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(LogOptions::default(), 0);
    writer.append(Zxid(1), &body(1)).unwrap();
    writer.sync().unwrap();
    let bytes = fixture.disk.bytes_of(&fixture.path(1)).unwrap();
    assert_eq!(bytes.len(), 67_108_880, "16 bytes and 64 MiB (DK017)");
    assert_eq!(&bytes[..16], b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0");
    assert_eq!(
        &bytes[16..24],
        &u64::from(format::adler32(&body(1))).to_be_bytes()
    );
    assert_eq!(&bytes[24..28], &(body(1).len() as u32).to_be_bytes());
    assert_eq!(&bytes[28..28 + body(1).len()], &body(1)[..]);
    assert_eq!(bytes[28 + body(1).len()], b'B');
    assert!(bytes[29 + body(1).len()..].iter().all(|b| *b == 0));
}

/// ZooKeeper deletes an empty log (DK027), but fails to start on any other without a header.
#[test]
fn a_kill_leaves_a_new_log_empty_or_with_its_header() {
    for call in 1.. {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(SMALL, 0);
        fixture.disk.fail_call(call, Fault::Stop);
        let appended = writer.append(Zxid(1), &body(1));
        let synced = appended.and_then(|()| writer.sync());
        fixture.disk.crash(Loss::Nothing);

        let bytes = fixture.disk.bytes_of(&fixture.path(1)).unwrap_or_default();
        assert!(
            bytes.is_empty() || bytes.starts_with(&format::MAGIC),
            "killed at call {call}: {} bytes without a header",
            bytes.len()
        );
        if synced.is_ok() {
            assert!(call > 4, "a log is created, extended, written and synced");
            break;
        }
    }
}

#[test]
fn preallocation_grows_in_whole_steps() {
    assert_eq!(format::padded_size(100, 16, 65536), 16 + 65536);
    assert_eq!(format::padded_size(60_000, 65552, 65536), 65552);
    assert_eq!(
        format::padded_size(61_456, 65552, 65536),
        65552 + 65536,
        "fewer than 4096 bytes left"
    );
    assert_eq!(format::padded_size(300_000, 16, 65536), 16 + 5 * 65536);
    assert_eq!(format::padded_size(300_000, 16, 0), 16, "switched off");
}

#[test]
fn without_preallocation_the_file_ends_with_the_last_record() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(preallocating(0), 0);

    for zxid in 1..=3 {
        writer.append(Zxid(zxid), &body(zxid)).unwrap();
        writer.sync().unwrap();
    }

    let expected = 16 + (1..=3).map(record_length).sum::<usize>();
    assert_eq!(
        fixture.disk.bytes_of(&fixture.path(1)).unwrap().len(),
        expected
    );
    assert_eq!(fixture.replay(0).0, [1, 2, 3]);
}

#[test]
fn file_over_the_size_limit_is_rolled_after_the_sync() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(
        LogOptions {
            file_bytes_max: Some(200),
            ..SMALL
        },
        0,
    );

    for zxid in 1..=6 {
        writer.append(Zxid(zxid), &body(zxid)).unwrap();
        writer.sync().unwrap();
    }

    let files = crate::names::list_logs(&fixture.disk, &fixture.dirs.logs).unwrap();
    assert!(files.len() > 1, "{files:?}");
    assert!(
        files[..files.len() - 1].iter().all(|f| f.length > 200),
        "{files:?}"
    );
    assert_eq!(fixture.replay(0).0, [1, 2, 3, 4, 5, 6]);
}

/// A member's persister, which defers `.lastSynced` and has logged transaction 1.
fn member(fixture: &Fixture) -> Persister {
    let mut writer = fixture.writer(SMALL, 0);
    writer.keep_last_synced(Epoch(0), Epoch(0)).unwrap();

    let mut persister = Persister::new(writer);
    persister.defer_last_synced();
    persister.persist(&[append(1, 100)]).unwrap();
    persister
}

fn append(zxid: i64, bytes: usize) -> Persist {
    let txn = [&body(zxid)[..32], &vec![7; bytes]].concat();
    Persist::Append {
        zxid: Zxid(zxid),
        txn: txn.into(),
    }
}

#[test]
fn a_batch_that_grows_the_file_takes_one_sync() {
    for bytes in [1000, 300 << 10] {
        let fixture = Fixture::new();
        let mut persister = member(&fixture);
        let batch = Vec::from_iter((2..34).map(|zxid| append(zxid, bytes)));

        let before = fixture.disk.calls();
        persister.persist(&batch).unwrap();
        assert_eq!(
            fixture.disk.calls() - before,
            3,
            "one call each to extend, write and sync"
        );

        fixture.disk.crash(Loss::Everything);
        assert_eq!(fixture.read_from(1).len(), 33);
    }
}

#[test]
fn pieces_need_a_last_synced_that_covers_their_file() {
    let fixture = Fixture::new();
    let mut persister = member(&fixture);
    assert!(persister.may_persist_pieces(Zxid::NONE));

    persister.persist(&[Persist::RollLog]).unwrap();
    assert!(!persister.may_persist_pieces(Zxid(1)));
    persister.persist(&[append(2, 100)]).unwrap();
    let deferred = [1, 2].map(|zxid| persister.may_persist_pieces(Zxid(zxid)));
    assert_eq!(deferred, [false, true]);

    let mut standalone = Persister::new(Fixture::new().writer(SMALL, 0));
    standalone.persist(&[append(1, 100)]).unwrap();
    assert!(!standalone.may_persist_pieces(Zxid::NONE));
}

/// A member that has logged 20 MiB after transaction 1, with one sync.
fn logged_in_pieces() -> Fixture {
    let fixture = Fixture::new();
    let mut persister = member(&fixture);
    let batch = Vec::from_iter((2..22).map(|zxid| append(zxid, 1 << 20)));

    let before = fixture.disk.durable_writes().bytes;
    let done = persister.persist_pieces(batch.chunks(5)).unwrap();
    assert_eq!(done, [Persisted::Log { through: Zxid(21) }]);
    assert_eq!(fixture.disk.durable_writes().bytes, before);
    fixture
}

#[test]
fn pieces_are_durable_after_their_one_sync() {
    let fixture = logged_in_pieces();
    fixture.disk.crash(Loss::Everything);
    assert_eq!(fixture.read_from(1), Vec::from_iter(1..22));
}

#[test]
fn an_early_hole_is_a_torn_write_only_after_what_last_synced_records_of_its_file() {
    for (recorded, is_torn) in [(Zxid::NONE, false), (Zxid(1), true), (Zxid(2), false)] {
        let fixture = logged_in_pieces();
        fixture.damage(1, |bytes| bytes[4096..8192].fill(0));

        let (disk, dir) = (&fixture.disk, &fixture.dirs.logs);
        let replayed =
            replay_recorded_log(disk, dir, range(0, false), recorded, &mut |_, _| Ok(()));
        match replayed {
            Ok(report) => assert!(is_torn && report.cut.unwrap().last_good == Zxid(1)),
            Err(error) => assert!(!is_torn && error.to_string().contains("valid transactions")),
        }
    }
}

#[test]
fn only_the_first_log_and_epochs_wait_for_last_synced() {
    let fixture = Fixture::new();
    let stored = || LastSynced::read(&fixture.disk, &fixture.dirs).unwrap().logs;
    let mut persister = member(&fixture);

    persister
        .persist(&[Persist::RollLog, append(2, 100)])
        .unwrap();
    assert_eq!(stored(), [Zxid(1)]);
    assert_eq!(persister.take_last_synced().unwrap().logs, [1, 2].map(Zxid));

    persister
        .persist(&[
            Persist::RollLog,
            append(3, 100),
            Persist::AcceptedEpoch(Epoch(1)),
        ])
        .unwrap();
    assert_eq!(stored(), [1, 2, 3].map(Zxid));
    assert_eq!(persister.take_last_synced(), None);
}

#[test]
fn last_synced_forgets_a_purged_log_but_not_a_lost_one() {
    let fixture = Fixture::new();
    let mut persister = member(&fixture);
    persister
        .persist(&[Persist::RollLog, append(2, 100)])
        .unwrap();

    fixture
        .disk
        .create(&fixture.dirs.snapshot_path(Zxid(1), Compression::None))
        .unwrap();
    persister.persist(&[Persist::RollLog]).unwrap();
    fixture.disk.remove(&fixture.path(1)).unwrap();
    fixture.disk.remove(&fixture.path(2)).unwrap();

    persister.persist(&[append(3, 100)]).unwrap();
    assert_eq!(persister.take_last_synced().unwrap().logs, [2, 3].map(Zxid));
}

#[test]
fn oversized_batch_is_synced_in_parts() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(preallocating(0), 0);
    let before = fixture.disk.calls();
    let large = |zxid: i64| [&body(zxid)[..32], &vec![7; UNSYNCED_BYTES_MAX / 3]].concat();

    for zxid in 1..=4 {
        writer.append(Zxid(zxid), &large(zxid)).unwrap();
    }

    assert!(
        fixture.disk.calls() > before + 2,
        "three bodies exceed the unsynced limit"
    );
    writer.sync().unwrap();
    assert_eq!(fixture.read_from(1), [1, 2, 3, 4]);
}

#[test]
fn a_zxid_that_does_not_increase_is_refused() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(SMALL, 5);
    assert!(matches!(
        writer.append(Zxid(5), &body(5)),
        Err(StorageError::ZxidOrder {
            last: Zxid(5),
            got: Zxid(5),
            ..
        })
    ));
}

#[test]
fn reading_starts_in_the_right_file_and_crosses_files() {
    let fixture = Fixture::with_files(&[&[1, 2, 3], &[4, 5], &[6]]);
    assert_eq!(fixture.read_from(0), [1, 2, 3, 4, 5, 6]);
    assert_eq!(fixture.read_from(3), [3, 4, 5, 6]);
    assert_eq!(fixture.read_from(5), [5, 6]);
    assert_eq!(fixture.read_from(7), [0; 0]);
    assert_eq!(fixture.replay(3).0, [4, 5, 6]);
}

#[test]
fn reader_follows_appends_and_rolls() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(SMALL, 0);
    let mut reader =
        LogReader::open(Arc::new(fixture.disk.clone()), &fixture.dirs.logs, Zxid(1)).unwrap();

    writer.append(Zxid(1), &body(1)).unwrap();
    writer.sync().unwrap();
    let mut reader2 =
        LogReader::open(Arc::new(fixture.disk.clone()), &fixture.dirs.logs, Zxid(1)).unwrap();
    assert_eq!(reader2.read_next().unwrap().unwrap().zxid, Zxid(1));
    assert_eq!(reader2.read_next().unwrap(), None);

    for zxid in 2..=9 {
        writer.append(Zxid(zxid), &body(zxid)).unwrap();
        if zxid % 3 == 0 {
            writer.roll().unwrap();
        }
        writer.sync().unwrap();
    }
    let files = crate::names::list_logs(&fixture.disk, &fixture.dirs.logs).unwrap();
    assert_eq!(
        files.iter().map(|file| file.first.0).collect::<Vec<_>>(),
        [1, 4, 7],
        "a file is created only on append"
    );

    for zxid in 2..=9 {
        assert_eq!(reader2.read_next().unwrap().unwrap().zxid, Zxid(zxid));
    }
    assert_eq!(reader2.read_next().unwrap(), None);
    assert_eq!(
        reader.read_next().unwrap().map(|r| r.zxid),
        Some(Zxid(1)),
        "opened before there was a file"
    );
}

/// Tries every offset at which a crash may tear the last record.
#[test]
fn torn_tail_is_truncated_and_reported() {
    for padded in [false, true] {
        for kept in 0..record_length(3) {
            let fixture = Fixture::with_files(&[&[1, 2, 3]]);
            let start = 16 + record_length(1) + record_length(2);
            fixture.damage(1, |bytes| {
                bytes.truncate(start + kept);
                if padded {
                    bytes.resize(start + 4000, 0);
                }
            });

            let (zxids, report) = fixture.replay(0);
            let report =
                report.unwrap_or_else(|e| panic!("{kept} bytes kept, padded {padded}: {e}"));
            assert_eq!(zxids, [1, 2]);
            // The first four bytes of a record are zeros, as padding is.
            match report.cut {
                Some(cut) => assert_eq!((cut.offset, cut.last_good), (start as u64, Zxid(2))),
                None => assert!(
                    kept <= 4,
                    "{kept} bytes kept, padded {padded}: not reported"
                ),
            }
            assert_eq!(
                fixture.replay(0).1.unwrap().cut,
                None,
                "truncated only once"
            );
        }
    }
}

#[test]
fn unwritten_sector_in_the_last_batch_is_a_torn_tail() {
    let zxids: Vec<i64> = (1..=40).collect();
    let whole = Fixture::with_files(&[&zxids]);
    let length = whole.disk.bytes_of(&whole.path(1)).unwrap().len();
    for sector in 1..length / 512 {
        let fixture = Fixture::with_files(&[&zxids]);
        fixture.damage(1, |bytes| bytes[sector * 512..(sector + 1) * 512].fill(0));
        let (read, report) = fixture.replay(0);
        let report = report.unwrap_or_else(|e| panic!("sector {sector}: {e}"));
        assert!(report.cut.is_some(), "sector {sector}");
        assert_eq!(read, zxids[..read.len()], "sector {sector}");
    }
}

#[test]
fn unwritten_sector_inside_a_record_is_a_torn_tail() {
    let large = [body(2), vec![7; 4000]].concat();
    let start = HEADER_BYTES + record_length(1);
    let end = start + format::record_bytes(large.len());
    for sector in start / 512 + 1..end / 512 {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(SMALL, 0);
        writer.append(Zxid(1), &body(1)).unwrap();
        writer.append(Zxid(2), &large).unwrap();
        writer.sync().unwrap();

        fixture.damage(1, |bytes| bytes[sector * 512..(sector + 1) * 512].fill(0));
        let (read, report) = fixture.replay(0);
        let report = report.unwrap_or_else(|e| panic!("sector {sector}: {e}"));
        assert_eq!(
            (read, report.cut.is_some()),
            (vec![1], true),
            "sector {sector}"
        );
    }
}

#[test]
fn flipped_byte_fails_replay_with_its_offset() {
    let fixture = Fixture::with_files(&[&[1, 2, 3]]);
    let start = 16 + record_length(1);
    fixture.damage(1, |bytes| bytes[start + 40] ^= 1);
    let (zxids, report) = fixture.replay(0);
    assert_eq!(zxids, [1]);
    let text = report.unwrap_err().to_string();
    let places = [
        "/data/version-2/log.1 is damaged at offset 98",
        "checksum 0x",
        "last good transaction 0x1",
        "oxkeeper verify",
    ];
    for expected in places {
        assert!(text.contains(expected), "{expected:?} in {text}");
    }
}

#[test]
fn corruption_before_the_last_file_fails_replay() {
    let fixture = Fixture::with_files(&[&[1, 2, 3], &[4, 5]]);
    fixture.damage(1, |bytes| bytes[16 + record_length(1) + 30] ^= 1);
    assert!(matches!(fixture.replay(0).1, Err(StorageError::Damaged(_))));
    let cut_short = Fixture::with_files(&[&[1, 2, 3], &[4, 5]]);
    cut_short.damage(1, |bytes| bytes.truncate(16 + record_length(1) + 30));
    match cut_short.replay(0).1 {
        Err(StorageError::Gap {
            last: Zxid(1),
            got: Zxid(4),
            ..
        }) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn zeros_far_before_valid_records_are_corruption() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(preallocating(0), 0);
    let large = |zxid: i64| [&body(zxid)[..32], &vec![7; 6 << 20]].concat();
    for zxid in 1..=6 {
        writer.append(Zxid(zxid), &large(zxid)).unwrap();
    }
    writer.sync().unwrap();

    fixture.damage(1, |bytes| bytes[16 + 100..16 + 100 + 512 * 2].fill(0));
    let report = replay_log(
        &fixture.disk,
        &fixture.dirs.logs,
        range(0, false),
        &mut |_, _| Ok(()),
    );
    assert!(
        matches!(report, Err(StorageError::Damaged(_))),
        "{report:?}"
    );
}

#[test]
fn old_torn_tail_is_accepted_without_a_gap() {
    let fixture = Fixture::with_files(&[&[1, 2, 3]]);
    fixture.damage(1, |bytes| {
        bytes.truncate(16 + record_length(1) + record_length(2) + 20)
    });
    let mut writer = fixture.writer(SMALL, 2);
    writer.append(Zxid(3), &body(3)).unwrap();
    writer.sync().unwrap();
    assert_eq!(fixture.replay(0).0, [1, 2, 3]);
    assert_eq!(fixture.read_from(1), [1, 2, 3]);
}

/// A crash left the empty file, and the log later continued in an older file.
#[test]
fn empty_file_does_not_hide_records_in_an_older_one() {
    let zxids = [0x1_0000_0001, 0x7_0000_0001, 0x7_0000_0002, 0x7_0000_0003];
    for left in [
        &[][..],
        &format::header(),
        &[&format::header()[..], &[0, 0, 0, 0, 1, 2, 3]].concat(),
    ] {
        let fixture = Fixture::with_files(&[&zxids]);
        let file = fixture.disk.create(&fixture.path(0x7_0000_0001)).unwrap();
        file.write_at(0, left).unwrap();
        file.sync_data().unwrap();
        let (read, report) = fixture.replay(0x7_0000_0002);
        assert_eq!(
            (read, report.unwrap().removed),
            (vec![0x7_0000_0003], vec![fixture.path(0x7_0000_0001)]),
            "{left:?}"
        );

        let fixture = Fixture::with_files(&[&zxids]);
        fixture
            .disk
            .create(&fixture.path(0x7_0000_0001))
            .unwrap()
            .write_at(0, left)
            .unwrap();
        truncate_history(&fixture.disk, &fixture.dirs, Zxid(0x7_0000_0001)).unwrap();
        assert_eq!(fixture.read_from(0), zxids[..2]);
    }
}

#[test]
fn truncation_passes_over_a_bad_sector_in_an_older_log() {
    let fixture = Fixture::with_files(&[&[1, 2], &[3, 4]]);
    fixture.disk.make_unreadable(&fixture.path(1), 20);
    truncate::truncate_log(&fixture.disk, &fixture.dirs.logs, Zxid(3)).unwrap();
    assert_eq!(fixture.replay(2).0, [3]);
}

#[test]
fn records_after_a_zeroed_header_are_corruption() {
    let fixture = Fixture::with_files(&[&[1, 2], &[3, 4, 5, 6, 7, 8]]);
    fixture.damage(3, |bytes| bytes[..512].fill(0));
    assert!(matches!(fixture.replay(0).1, Err(StorageError::Damaged(_))));

    fixture.damage(3, |bytes| bytes.fill(0));
    assert_eq!(fixture.replay(0).1.unwrap().cut.unwrap().offset, 0);
}

#[test]
fn a_power_loss_in_the_first_batch_is_not_corruption() {
    for seed in 0..2000 {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(SMALL, 0);
        (1..20).for_each(|zxid| writer.append(Zxid(zxid), &body(zxid)).unwrap());
        fixture.disk.fail_call(1 + seed % 6, Fault::Stop);
        writer.sync().unwrap_err();

        fixture.disk.crash(Loss::Random(seed));
        fixture.replay(0).1.unwrap();
    }
}

#[test]
fn a_last_file_without_a_header_is_removed() {
    for left in [&b""[..], &[0; 4096], &b"ZKL"[..], &b"ZKLG\0\0\0\0\0\0"[..]] {
        let fixture = Fixture::with_files(&[&[1, 2], &[3]]);
        fixture.damage(3, |bytes| *bytes = left.to_vec());
        let (zxids, report) = fixture.replay(0);
        assert_eq!(
            (zxids, report.unwrap().removed),
            (vec![1, 2], vec![fixture.path(3)]),
            "{left:?}"
        );
        assert!(!fixture.disk.exists(&fixture.path(3)));
    }
    let foreign = Fixture::with_files(&[&[1]]);
    foreign.damage(1, |bytes| bytes[..4].copy_from_slice(b"ZKSN"));
    assert!(matches!(foreign.replay(0).1, Err(StorageError::Damaged(_))));
}

#[test]
fn learners_cannot_read_across_a_gap_that_replay_only_reports() {
    let fixture = Fixture::with_files(&[&[3, 5]]);
    assert_eq!(fixture.replay(3).1.unwrap().gap.unwrap().found, Zxid(5));

    for from in [3, 4] {
        let disk = Arc::new(fixture.disk.clone());
        let mut reader = LogReader::open(disk, &fixture.dirs.logs, Zxid(from)).unwrap();
        let read: StorageResult<Vec<_>> =
            std::iter::from_fn(|| reader.read_next().transpose()).collect();
        assert!(
            matches!(read, Err(StorageError::Gap { got: Zxid(5), .. })),
            "from {from}: {read:?}"
        );
    }
}

#[test]
fn gap_after_snapshot_is_reported_and_gap_in_log_fails() {
    let fixture = Fixture::with_files(&[&[5, 6]]);
    let (zxids, report) = fixture.replay(3);
    let gap = report.unwrap().gap.unwrap();
    assert_eq!(
        (zxids, gap.after, gap.found),
        (vec![5, 6], Zxid(3), Zxid(5))
    );

    let refused = replay_log(
        &fixture.disk,
        &fixture.dirs.logs,
        range(3, true),
        &mut |_, _| Ok(()),
    );
    assert!(matches!(
        refused,
        Err(StorageError::Gap {
            last: Zxid(3),
            got: Zxid(5),
            ..
        })
    ));

    let inside = Fixture::with_files(&[&[1, 2, 4]]);
    assert!(matches!(
        inside.replay(0).1,
        Err(StorageError::Gap {
            last: Zxid(2),
            got: Zxid(4),
            ..
        })
    ));

    let covered = Fixture::with_files(&[&[1, 2], &[6, 7]]);
    assert_eq!(
        covered.replay(5).0,
        [6, 7],
        "a snapshot at 5 was installed in between"
    );
}

#[test]
fn truncation_keeps_the_zxid_and_nothing_after_it() {
    for (target, left) in [(2, 2), (3, 3), (5, 5), (0, 0), (6, 6), (9, 6)] {
        let fixture = Fixture::with_files(&[&[1, 2, 3], &[4, 5], &[6]]);
        let done = truncate_history(&fixture.disk, &fixture.dirs, Zxid(target)).unwrap();
        assert_eq!(done.is_some(), target <= 6, "truncated to {target}");
        fixture.disk.crash(crate::fault_disk::Loss::Everything);
        assert_eq!(
            fixture.replay(0).0,
            (1..=left).collect::<Vec<_>>(),
            "truncated to {target}"
        );
    }
}

#[test]
fn truncation_to_a_missing_zxid_keeps_all_earlier_ones() {
    let old = 0x1_0000_0000;
    let new = 0x2_0000_0000;
    let fixture = Fixture::with_files(&[&[old + 1, old + 2, new + 1]]);
    truncate_history(&fixture.disk, &fixture.dirs, Zxid(old + 7)).unwrap();
    assert_eq!(fixture.replay(old).0, [old + 1, old + 2]);
}

#[test]
fn observer_sees_each_sync_and_its_file() {
    #[derive(Clone, Default)]
    struct Seen(Arc<std::sync::Mutex<Vec<String>>>);
    impl SyncObserver for Seen {
        fn sync_begins(&mut self, path: &Path) {
            self.0
                .lock()
                .unwrap()
                .push(format!("begin {}", path.display()));
        }

        fn sync_ended(&mut self, path: &Path, file_bytes: u64) {
            self.0
                .lock()
                .unwrap()
                .push(format!("end {} {file_bytes}", path.display()));
        }
    }
    let fixture = Fixture::new();
    let seen = Seen::default();
    let mut writer = fixture.writer(SMALL, 0);
    writer.set_observer(Box::new(seen.clone()));
    for zxid in 1..=3 {
        writer.append(Zxid(zxid), &body(zxid)).unwrap();
    }
    writer.sync().unwrap();
    assert_eq!(
        *seen.0.lock().unwrap(),
        [
            "begin /data/version-2/log.1",
            "end /data/version-2/log.1 8208"
        ]
    );
    assert!(
        writer::slow_sync_text("Sync", 1200, 8208)
            .starts_with("fsync-ing the write ahead log in Sync took 1200ms")
    );
}

#[test]
fn batches_are_written_as_whole_blocks_where_space_is_reserved() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(SMALL, 0);
    for zxid in 1..=500 {
        writer.append(Zxid(zxid), &body(zxid)).unwrap();
        if zxid % 7 == 0 {
            writer.sync().unwrap();
        }
    }

    let writes = fixture.disk.durable_writes();
    assert_eq!((writes.of_blocks, writes.others), (71, 1), "and the header");

    drop(writer);
    let mut writer = fixture.writer(preallocating(0), 500);
    writer.append(Zxid(501), &body(501)).unwrap();
    writer.sync().unwrap();
    assert_eq!(
        fixture.disk.durable_writes().others,
        2,
        "without reserved space a file has the length of its records"
    );
    assert_eq!(
        fixture.disk.bytes_of(&fixture.path(501)).unwrap().len(),
        16 + format::record_bytes(body(501).len())
    );
}

#[test]
fn zeros_are_written_ahead_of_small_batches_only() {
    for (records, expected, header) in [(1, ZERO_AHEAD_BYTES, 0), (1000, 0, 16)] {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(preallocating(64 << 20), 0);

        let mut bytes = HEADER_BYTES;
        for zxid in 1..=records {
            writer.append(Zxid(zxid), &body(zxid)).unwrap();
            bytes += record_length(zxid);
        }
        writer.sync().unwrap();

        let expected = expected.max((bytes as u64).next_multiple_of(BLOCK_BYTES));
        assert_eq!(
            fixture.disk.durable_writes().bytes,
            header + expected,
            "for {bytes} bytes of records"
        );
    }
}

#[test]
fn the_last_logged_zxid_is_that_of_the_last_whole_record() {
    let fixture = Fixture::with_files(&[&[1, 2], &[3, 4]]);
    assert_eq!(
        reader::last_logged_zxid(&fixture.disk, &fixture.dirs.logs).unwrap(),
        Some(Zxid(4))
    );
    fixture.damage(3, |bytes| bytes.truncate(20));
    assert_eq!(
        reader::last_logged_zxid(&fixture.disk, &fixture.dirs.logs).unwrap(),
        Some(Zxid(2))
    );
    assert!(matches!(
        LogFileReader::open(&fixture.disk, &fixture.path(3)).unwrap(),
        Opened::Log(_)
    ));
}

#[test]
fn a_record_that_could_not_be_read_back_is_not_written() {
    let fixture = Fixture::new();
    let mut writer = fixture.writer(
        LogOptions {
            record_bytes_max: body(1).len(),
            ..SMALL
        },
        0,
    );
    writer.append(Zxid(1), &body(1)).unwrap();
    let mut long = body(2);
    long.push(0);
    let bytes = long.len();
    let max = body(1).len();

    let error = writer.append(Zxid(2), &long).unwrap_err();
    assert!(
        matches!(error, StorageError::RecordTooLongToWrite { zxid: Zxid(2), bytes: b, max: m, .. } if (b, m) == (bytes, max)),
        "{error}"
    );
    assert!(error.to_string().contains("jute.maxbuffer"), "{error}");
}

#[test]
fn power_loss_drops_acknowledged_writes_without_force_sync() {
    for force_sync in [true, false] {
        let fixture = Fixture::new();
        let mut writer = fixture.writer(
            LogOptions {
                force_sync,
                ..SMALL
            },
            0,
        );
        writer.append(Zxid(1), &body(1)).unwrap();
        writer.sync().unwrap();
        fixture.disk.crash(Loss::Everything);
        let expected: &[i64] = if force_sync { &[1] } else { &[] };
        assert_eq!(fixture.replay(0).0, expected, "forceSync {force_sync}");
    }
}

#[test]
fn record_larger_than_the_window_is_validated() {
    let fixture = Fixture::new();
    let mut long = body(1);
    let mut writer = fixture.writer(SMALL, 0);
    long.resize(5 << 20, 7);
    writer.append(Zxid(1), &long).unwrap();
    writer.sync().unwrap();

    let next = || {
        let Opened::Log(mut reader) = LogFileReader::open(&fixture.disk, &fixture.path(1)).unwrap()
        else {
            panic!()
        };
        reader.read_next().unwrap()
    };

    assert!(matches!(next(), Next::Record(record) if record.body == long));

    let sector = (4 << 20) + 512;
    fixture.damage(1, |bytes| bytes[sector + 1..sector + 513].fill(0));
    assert!(matches!(next(), Next::Stop(Stop::Bad { .. })));
    fixture.damage(1, |bytes| bytes[sector] = 0);
    assert!(matches!(next(), Next::Stop(Stop::Torn { .. })));
}
