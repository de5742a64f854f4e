//! Round-trip and corruption tests for snapshots.

use super::compression::{FileSink, Packer, SNAPPY_MAGIC, SnappyReader, unpack};
use super::format::{SEAL_BYTES, TAIL_BYTES_MAX};
use super::*;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::fault_disk::FaultDisk;
use crate::names::{Compression, Dirs, SnapshotFile, list_snapshots};
use bytes::Bytes;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::Txn;
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Acl, Id, Perms, SessionId, Zxid};
use std::io::{Cursor, Read};
use std::path::Path;
use std::sync::Arc;

const ALL: [Compression; 3] = [Compression::None, Compression::Gzip, Compression::Snappy];

fn fixture() -> (FaultDisk, Dirs) {
    let disk = FaultDisk::new();
    let dirs = Dirs::new(Path::new("/data"), None);
    disk.create_dir_all(&dirs.snapshots).unwrap();
    (disk, dirs)
}

/// A tree with sessions, ephemerals, several ACL lists and data of all sizes.
fn tree() -> Tree {
    let mut tree = Tree::new(TreeOptions::default());
    let mut zxid = 0;
    let mut apply = |session: i64, txn: Txn| {
        zxid += 1;
        let applied = tree.apply(
            &records::entry_at(
                1_700_000_000_000 + zxid,
                SessionId(session),
                Zxid(zxid),
                txn,
            ),
            &mut Vec::new(),
        );
        assert!(!applied.is_refused(), "{applied:?}");
    };
    let create = |path: String, data: Option<Bytes>, acl: Vec<Acl>, ephemeral| {
        records::create_txn_with(&path, data, acl, ephemeral)
    };

    apply(0x77, Txn::CreateSession { timeout_ms: 30000 });
    apply(0x78, Txn::CreateSession { timeout_ms: 4000 });
    let digest_acl = vec![
        Acl::new(Perms::READ, Id::new("digest", "u:p")),
        Acl::new(Perms::ALL, Id::anyone()),
    ];
    for n in 0..400usize {
        let data = [
            None,
            Some(Bytes::new()),
            Some(Bytes::from(vec![n as u8; n * n % 4000])),
        ][n % 3]
            .clone();
        let acl = if n % 7 == 0 {
            digest_acl.clone()
        } else {
            open_acl()
        };
        apply(0, create(format!("/n{n}"), data, acl, false));
        if n % 5 == 0 {
            apply(
                0x77,
                create(
                    format!("/n{n}/e"),
                    Some(Bytes::from_static(b"mine")),
                    open_acl(),
                    true,
                ),
            );
        }
    }

    tree
}

fn write(disk: &FaultDisk, dirs: &Dirs, options: &SnapshotOptions) -> SnapshotFile {
    write_frozen(Arc::new(disk.clone()), dirs, &mut tree(), options).unwrap()
}

#[test]
fn every_compression_and_trailer_combination_round_trips() {
    for compression in ALL {
        for (digest, last_processed) in [(true, true), (true, false), (false, true), (false, false)]
        {
            let (disk, dirs) = fixture();
            let options = SnapshotOptions {
                compression,
                digest,
                last_processed,
            };

            let file = write(&disk, &dirs, &options);
            assert_eq!(
                list_snapshots(&disk, &dirs.snapshots).unwrap(),
                std::slice::from_ref(&file)
            );
            assert!(looks_valid(&disk, &file).unwrap());

            let loaded = load(&disk, &file, TreeOptions::default()).unwrap();
            let original = tree();
            assert_eq!(loaded.tree.digest(), original.digest());
            assert_eq!(loaded.tree.node_count(), original.node_count());
            assert_eq!(loaded.tree.last_processed(), original.last_processed());
            assert_eq!(loaded.tree.sessions().len(), 2);
            assert_eq!(
                loaded.trailers,
                options.trailers(original.last_processed(), original.digest())
            );
        }
    }
}

#[test]
fn uncompressed_layout_matches_zookeeper() {
    let (disk, dirs) = fixture();
    let file = write(&disk, &dirs, &SnapshotOptions::default());
    let bytes = disk.bytes_of(&file.path).unwrap();

    assert_eq!(
        &bytes[..16],
        b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff"
    );
    assert_eq!(bytes[bytes.len() - 5..], [0, 0, 0, 1, b'/']);
    let body_end = bytes.len() - SEAL_BYTES - 54;
    assert_eq!(
        bytes[body_end - 5..body_end],
        [0, 0, 0, 1, b'/'],
        "the end mark of the nodes"
    );
    let zxid = i64::from_be_bytes(
        bytes[bytes.len() - 21..bytes.len() - 13]
            .try_into()
            .unwrap(),
    );
    assert_eq!(Zxid(zxid), file.zxid);
}

#[test]
fn items_and_tree_agree() {
    let (disk, dirs) = fixture();
    let file = write(
        &disk,
        &dirs,
        &SnapshotOptions {
            compression: Compression::Snappy,
            ..Default::default()
        },
    );

    let tree = tree();
    let mut sessions = 0;
    let mut lists = 0;
    let mut nodes = 0;
    read_items(&disk, &file, &mut |item| match item {
        Item::Session { id, timeout } => {
            sessions += 1;
            assert_eq!(tree.sessions().get(id), Some(timeout));
        }
        Item::AclList { .. } => lists += 1,
        Item::Node {
            path, data, stat, ..
        } => {
            nodes += 1;
            let node = tree.node(&path).unwrap_or_else(|| panic!("no {path}"));
            assert_eq!((node.data(), node.stat_persisted()), (data, stat), "{path}");
        }
    })
    .unwrap();

    assert_eq!(
        (sessions, lists, nodes),
        (2, 2, tree.node_count() - 1),
        "ZooKeeper counts the root twice"
    );
}

#[test]
fn every_flipped_byte_is_detected() {
    let (disk, dirs) = fixture();
    let file = write(&disk, &dirs, &SnapshotOptions::default());
    let length = disk.bytes_of(&file.path).unwrap().len();
    let offsets = (0..length)
        .step_by(997)
        .chain(length - TAIL_BYTES_MAX - 20..length)
        .chain(0..4);
    for at in offsets {
        disk.damage(&file.path, |bytes| bytes[at] ^= 0x10);
        let result = load(&disk, &file, TreeOptions::default());
        // Like ZooKeeper, we check the last seal's checksum but not its "/".
        assert!(result.is_err() || at >= length - 5, "byte {at} of {length}");
        disk.damage(&file.path, |bytes| bytes[at] ^= 0x10);
    }
    load(&disk, &file, TreeOptions::default()).unwrap();
}

#[test]
fn truncated_snapshot_is_rejected() {
    for compression in ALL {
        let (disk, dirs) = fixture();
        let file = write(
            &disk,
            &dirs,
            &SnapshotOptions {
                compression,
                ..Default::default()
            },
        );
        let whole = disk.bytes_of(&file.path).unwrap();

        for kept in (0..whole.len())
            .step_by(whole.len() / 60)
            .chain(whole.len().saturating_sub(30)..whole.len())
        {
            disk.damage(&file.path, |bytes| *bytes = whole[..kept].to_vec());
            let looks = looks_valid(&disk, &file).unwrap();
            match compression {
                Compression::None => assert_eq!(
                    looks,
                    kept >= 10 && whole[..kept].ends_with(b"\0\0\0\x01/"),
                    "{kept}"
                ),
                Compression::Gzip => assert_eq!(looks, kept >= 2, "{kept}"),
                Compression::Snappy => assert!(looks || kept < 16, "{kept}"),
            }

            match load(&disk, &file, TreeOptions::default()) {
                Err(StorageError::Damaged(_)) => {}
                // Trailers are optional, so an uncompressed file that ends right after an earlier
                // seal is valid.
                Ok(_) if compression == Compression::None => {
                    assert!(
                        [whole.len() - 21, whole.len() - 54].contains(&kept),
                        "{kept} of {}",
                        whole.len()
                    )
                }
                // A gzip file without its own trailing checksum must be rejected too.
                other => panic!("{compression:?}, {kept} of {}: {other:?}", whole.len()),
            }
        }
    }
}

#[test]
fn unfinished_snapshot_leaves_no_file() {
    let (disk, dirs) = fixture();
    let mut writer =
        SnapshotWriter::create(Arc::new(disk.clone()), &dirs, Zxid(9), Compression::None).unwrap();
    writer.write(&[0; 100_000]).unwrap();
    assert!(disk.exists(writer.tmp_path()));
    drop(writer);
    assert_eq!(disk.list(&dirs.snapshots).unwrap(), []);
}

#[test]
fn a_full_disk_leaves_no_snapshot() {
    for compression in ALL {
        let (disk, dirs) = fixture();
        disk.set_capacity(Some(600));
        let options = SnapshotOptions {
            compression,
            ..Default::default()
        };
        let result = write_frozen(Arc::new(disk.clone()), &dirs, &mut tree(), &options);
        assert!(result.unwrap_err().to_string().contains("disk is full"));
        assert_eq!(disk.list(&dirs.snapshots).unwrap(), []);
    }
}

#[test]
fn compressed_streams_of_any_size_round_trip() {
    let mut random = Rng(5);
    for compression in ALL {
        for size in [0, 1, 1000, 32767, 32768, 32769, 300_000] {
            let disk = FaultDisk::new();
            let path = Path::new("/f");
            disk.create_dir_all(Path::new("/")).unwrap();
            let content: Vec<u8> = (0..size)
                .map(|i| if i % 3 == 0 { random.draw() as u8 } else { 7 })
                .collect();

            let mut packer = Packer::new(FileSink::new(disk.create(path).unwrap()), compression);
            let mut rest = &content[..];
            while !rest.is_empty() {
                let n = 1 + random.index(rest.len().min(50_000));
                packer.write(&rest[..n]).unwrap();
                rest = &rest[n..];
            }
            let length = packer.finish().unwrap();
            assert_eq!(length, disk.bytes_of(path).unwrap().len() as u64);

            let mut read = Vec::new();
            unpack(disk.open_read(path).unwrap(), compression)
                .unwrap()
                .read_to_end(&mut read)
                .unwrap();
            assert!(read == content, "{compression:?} {size}");
        }
    }
}

/// "//a" would load as a different node from the one that its digest covers.
#[test]
fn a_path_with_an_empty_part_is_refused() {
    let stat = [0; 60];
    let mut body = vec![0; 8];
    for path in ["", "//a"] {
        body.extend_from_slice(&(path.len() as u32).to_be_bytes());
        body.extend_from_slice(path.as_bytes());
        body.extend_from_slice(&(-1i32).to_be_bytes());
        body.extend_from_slice(&(-1i64).to_be_bytes());
        body.extend_from_slice(&stat);
    }
    body.extend_from_slice(&[0, 0, 0, 1, b'/']);
    let (disk, dirs) = fixture();
    let mut writer =
        SnapshotWriter::create(Arc::new(disk.clone()), &dirs, Zxid(1), Compression::None).unwrap();
    writer.write(&body).unwrap();
    let file = writer.finish(&Trailers::default()).unwrap();
    let error = load(&disk, &file, TreeOptions::default()).unwrap_err();
    assert!(error.to_string().contains("//a is not a path"), "{error}");
}

#[test]
fn concurrent_writers_at_one_zxid_use_separate_files() {
    let disk = FaultDisk::new();
    let dirs = Dirs::new(Path::new("/data"), None);
    disk.create_dir_all(&dirs.snapshots).unwrap();
    let begin = || {
        SnapshotWriter::create(Arc::new(disk.clone()), &dirs, Zxid(5), Compression::None).unwrap()
    };
    let mut tree = Tree::new(TreeOptions::default());
    let image = tree.freeze();
    let mut body = Vec::new();
    tree.image_next(&mut tree.image_cursor(image), &mut body, usize::MAX);

    // One transfer is abandoned while the next is in progress.
    let mut first = begin();
    let mut second = begin();
    first.write(&body[..10]).unwrap();
    second.write(&body).unwrap();
    drop(first);

    // The second one is unaffected.
    let file = second.finish(&Trailers::default()).unwrap();
    assert!(load(&disk, &file, TreeOptions::default()).is_ok());
    assert_eq!(disk.list(&dirs.snapshots).unwrap().len(), 1);
}

#[test]
fn long_record_needs_an_intact_file_and_respects_the_limit() {
    let mut tree = Tree::new(TreeOptions::default());
    let txn = records::set_txn("/", Some(vec![7; 5 << 20].into()), 1);
    tree.apply(&records::entry(SessionId(1), Zxid(1), txn), &mut Vec::new());

    for compression in ALL {
        let (disk, dirs) = fixture();
        let options = SnapshotOptions {
            compression,
            ..Default::default()
        };
        let file = write_frozen(Arc::new(disk.clone()), &dirs, &mut tree, &options).unwrap();

        assert_eq!(
            load(&disk, &file, TreeOptions::default())
                .unwrap()
                .longest
                .1,
            5 << 20
        );
        assert!(reader::verify_within(&disk, &file, 6 << 20).is_ok());
        assert!(
            reader::verify_within(&disk, &file, 2 << 20)
                .unwrap_err()
                .to_string()
                .contains("jute.maxbuffer")
        );

        if compression == Compression::None {
            let length = (5_i32 << 20).to_be_bytes();
            disk.damage(&file.path, |bytes| {
                let at = bytes
                    .windows(4)
                    .position(|window| window == length)
                    .unwrap();
                bytes[at] = 0x7f;
            });
            for error in [
                load(&disk, &file, TreeOptions::default()).unwrap_err(),
                verify(&disk, &file).unwrap_err(),
            ] {
                assert!(
                    error
                        .to_string()
                        .contains("in a file with a wrong checksum"),
                    "{error}"
                );
            }
        }
    }
}

#[test]
fn malformed_snappy_streams_are_refused_with_their_cause() {
    for (version, blocks, cause) in [
        (2, &b""[..], "stream of version 1"),
        (1, b"\0\0", "2 of 4 bytes"),
        (1, b"\xff\xff\xff\xff", "block of -1 bytes"),
        (1, b"\x7f\0\0\0", "block of 2130706432 bytes"),
        (1, b"\0\0\0\x04\x80\x80\x80\x40", "unpacks to 134217728"),
    ] {
        let stream = [&SNAPPY_MAGIC, &[0, 0, 0, 1, 0, 0, 0, version], blocks].concat();
        let error = SnappyReader::new(Box::new(Cursor::new(stream)))
            .and_then(|mut reader| reader.read_to_end(&mut Vec::new()))
            .unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}
