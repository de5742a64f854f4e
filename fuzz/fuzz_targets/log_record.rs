//! Any bytes as a log file. Reading never panics, records round-trip, a tail is truncated only
//! once, and the reader for learners returns the transactions that recovery replays.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::log::replay::{LogReport, Range, replay_log};
use oxkeeper_storage::log::{LogReader, RawRecord, format};
use oxkeeper_storage::{Dirs, Disk, StorageError, StorageResult};
use oxkeeper_types::Zxid;
use std::path::Path;
use std::sync::Arc;

/// Records with valid checksums and ordered zxids, then raw bytes, since random input never forms a
/// record. The first byte is their number.
fn log_of(data: &[u8]) -> Vec<u8> {
    let mut file = format::header().to_vec();
    let (records, mut rest) = data
        .split_first()
        .map_or((0, data), |(n, rest)| (i64::from(n % 8), rest));
    for zxid in 1..=records {
        let length =
            (rest.first().map_or(0, |n| usize::from(*n)) + format::BODY_BYTES_MIN).min(rest.len());
        if length < format::BODY_BYTES_MIN {
            break;
        }
        let mut body = rest[..length].to_vec();
        body[12..20].copy_from_slice(&zxid.to_be_bytes());
        format::write_record(&mut file, &body);
        rest = &rest[length..];
    }
    file.extend_from_slice(rest);
    file
}

fn replayed(disk: &FaultDisk, dirs: &Dirs) -> (Vec<RawRecord>, StorageResult<LogReport>) {
    let mut records = Vec::new();
    let all = Range {
        after: Zxid::ZERO,
        refuse_gap: false,
        synced: Zxid::NONE,
        snapshots: &[],
    };
    let report = replay_log(disk, &dirs.logs, all, &mut |_, record| {
        records.push(record);
        Ok(())
    });
    (records, report)
}

/// Reads the same range as [`replayed`], which starts after zxid 0.
fn check_reader(disk: FaultDisk, dirs: &Dirs, records: &[RawRecord], report: &LogReport) {
    let mut reader = LogReader::open(Arc::new(disk), &dirs.logs, Zxid(1)).expect("opens");
    let mut next = reader.read_next();

    // Replay ignores gaps before its range, and only reports one at its start (DK095). The reader
    // fails on both, so that the leader sends a snapshot.
    if let Err(StorageError::Gap { last, got, .. }) = next {
        let starts_epoch = got.epoch() > last.epoch() && got.counter() == 1;
        assert!(last <= Zxid::ZERO && got.0 > last.0 + 1 && !starts_epoch);
        if got > Zxid::ZERO {
            assert_eq!(records[0].zxid, got);
        }
        if last == Zxid::ZERO {
            assert_eq!(report.gap.as_ref().map(|gap| gap.found), Some(got));
        }
        return;
    }

    for record in records {
        assert_eq!(next.expect("read before").as_ref(), Some(record));
        next = reader.read_next();
    }
    assert_eq!(next.expect("read before"), None);
}

fuzz_target!(|data: &[u8]| {
    let (disk, dirs) = (FaultDisk::new(), Dirs::new(Path::new("/d"), None));
    disk.create_dir_all(&dirs.logs)
        .expect("a directory in memory");
    let original = log_of(data);
    let file = disk
        .create(&dirs.log_path(Zxid(1)))
        .expect("a file in memory");
    file.write_at(0, &original).expect("written");
    let (records, report) = replayed(&disk, &dirs);
    let mut again = format::header().to_vec();
    for record in &records {
        let _ = TxnEntry::read(&record.body);
        if record.offset as usize == again.len() {
            format::write_record(&mut again, &record.body);
        }
    }
    assert!(original.starts_with(&again), "written differently");
    if let Ok(report) = report {
        let (second, second_report) = replayed(&disk, &dirs);
        assert!(
            second_report.is_ok_and(|report| report.cut.is_none()) && second == records,
            "the second replay differs"
        );
        check_reader(disk, &dirs, &records, &report);
    }
});
