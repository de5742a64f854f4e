//! Receives the raw stream after a SNAP packet, building a tree and writing a file at the same
//! time.
//!
//! The file keeps a temporary name until the disk thread installs it. Zab decides whether that
//! happens. If the tree does not fit alongside the old one, only its outline is built, and the disk
//! thread loads the file.

#[doc(hidden)]
pub use crate::shared::history::ReceivedSnapshot;
use crate::shared::history::StorageContext;
use oxkeeper_proto::quorum::SNAP_SIGNATURE;
use oxkeeper_storage::snapshot::SnapshotWriter;
use oxkeeper_tree::{ImageLoader, LoadError};
use oxkeeper_types::Zxid;
use std::net::SocketAddr;

pub struct SnapshotReceiver {
    zxid: Zxid,
    loader: ImageLoader,
    writer: SnapshotWriter,
    signature: Vec<u8>,
    bytes: u64,
    /// A larger tree becomes an outline.
    memory_max: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("a snapshot at {0}: expected a zxid from 0")]
    NegativeZxid(Zxid),
    #[error("the leader's snapshot cannot be written")]
    Write,
    #[error("the leader's snapshot cannot be loaded: {0}")]
    Load(LoadError),
    #[error("the leader's snapshot is malformed: {0}")]
    Malformed(LoadError),
    #[error("Missing signature after the leader's snapshot: expected {SNAP_SIGNATURE}, got {0:?}")]
    Signature(String),
}

/// The signature is a jute string.
const SIGNATURE_BYTES: usize = 4 + SNAP_SIGNATURE.len();

/// Nothing has been acknowledged yet, so closing the connection is enough. But the fault is local,
/// and the operator must see it.
fn write_failed(error: impl std::fmt::Display) -> SnapshotError {
    tracing::error!("this server cannot join the ensemble until it can write a snapshot: {error}");
    SnapshotError::Write
}

impl SnapshotReceiver {
    /// `from` is the leader's address, for the log. A tree that exceeds `memory_max` becomes an
    /// outline.
    pub(crate) fn begin_within(
        server: &StorageContext,
        from: SocketAddr,
        zxid: Zxid,
        memory_max: u64,
    ) -> Result<SnapshotReceiver, SnapshotError> {
        if zxid < Zxid::ZERO {
            return Err(SnapshotError::NegativeZxid(zxid));
        }
        tracing::info!(
            "Getting a snapshot from leader 0x{:x}, from {}",
            zxid.0,
            from
        );

        let files = &server.files;
        let writer = SnapshotWriter::create(
            server.disk.clone(),
            &files.dirs,
            zxid,
            files.snapshot.compression,
        )
        .map_err(write_failed)?;
        let loader = ImageLoader::within(files.recover.tree, memory_max);
        Ok(SnapshotReceiver {
            zxid,
            loader,
            writer,
            signature: Vec::new(),
            bytes: 0,
            memory_max,
        })
    }

    /// The room shrinks if the new tree shows that more memory is resident than the ledger knows.
    pub(crate) fn limit_memory(&mut self, room: u64) {
        self.memory_max = self.memory_max.min(room);
        self.loader.set_memory_max(self.memory_max);
    }

    /// Consumes bytes of the stream, and returns how many belonged to the snapshot.
    pub(crate) fn consume(&mut self, bytes: &[u8]) -> Result<usize, SnapshotError> {
        let mut taken = 0;
        if !self.loader.is_done() {
            taken = self.loader.feed(bytes).map_err(SnapshotError::Load)?;
            let written = self.writer.write(&bytes[..taken]);
            written.map_err(write_failed)?;
            self.bytes += taken as u64;
        }

        if self.loader.is_done() {
            let missing = SIGNATURE_BYTES - self.signature.len();
            let part = &bytes[taken..(taken + missing).min(bytes.len())];
            self.signature.extend_from_slice(part);
            taken += part.len();
        }

        Ok(taken)
    }

    /// An estimate of the whole tree's memory.
    pub(crate) fn tree_bytes(&self) -> u64 {
        self.bytes + self.bytes / 8
    }

    /// An estimate of what the loader holds.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let bytes = self.tree_bytes();
        if bytes <= self.memory_max { bytes } else { 0 }
    }

    pub fn is_whole(&self) -> bool {
        self.signature.len() == SIGNATURE_BYTES
    }

    /// Checks the end of the stream.
    pub(crate) fn complete(self) -> Result<ReceivedSnapshot, SnapshotError> {
        let (length, text) = self.signature.split_at(4);
        if length != (SNAP_SIGNATURE.len() as u32).to_be_bytes()
            || text != SNAP_SIGNATURE.as_bytes()
        {
            let got = String::from_utf8_lossy(text);
            return Err(SnapshotError::Signature(got.into_owned()));
        }

        let loaded = self.loader.finish().map_err(SnapshotError::Malformed)?;
        if loaded.acls_missing > 0 && !loaded.tree.is_outline() {
            tracing::warn!(
                "{} nodes in the leader's snapshot refer to a missing ACL",
                loaded.acls_missing
            );
        }

        let mut tree = loaded.tree;
        tree.set_last_processed(self.zxid);
        let nodes = if tree.is_outline() {
            "not loaded yet".to_owned()
        } else {
            format!("{} nodes", tree.node_count())
        };
        tracing::info!(
            "received a snapshot of {} bytes, {nodes}, at {}",
            self.bytes,
            self.zxid
        );

        Ok(ReceivedSnapshot {
            tree,
            writer: self.writer,
        })
    }
}
