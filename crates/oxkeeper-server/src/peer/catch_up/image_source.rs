//! The bytes of a snapshot for a learner.
//!
//! They normally come straight from the tree, which saves the old version of each node that changes
//! before it is sent. On a slow link those would fill the memory, and writers would have to wait for
//! that link. So once memory is short, the rest of the snapshot goes to a temporary file at the
//! speed of the disk, and is sent from there.

use crate::peer::shared::PeerShared;
use crate::shared::image_reader::{read_piece, read_piece_and_free};
use crate::shared::memory::{Account, Reservation};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_storage::DiskFile;
use oxkeeper_storage::names::{Compression, snapshot_tmp_name};
use oxkeeper_tree::{ImageCursor, ImageId, ImageProgress, Tree};
use oxkeeper_types::Zxid;
use oxkeeper_zab::LinkId;
use std::io;

/// Memory is checked after this much has been sent.
const CHUNK_BYTES: usize = 64 << 10;

/// The learner gets a chunk at least this often while the file is written, or it would time out.
const SILENCE_MAX: Duration = Duration::from_millis(100);

pub(crate) struct ImageSource<'a> {
    image: Image<'a>,
    link: LinkId,
    /// The next bytes, from `offset` on. The file's content follows them.
    piece: Vec<u8>,
    offset: usize,
    /// For `piece` and the chunk that is being sent.
    memory: Reservation,
    file: Option<Spool<'a>>,
    has_tried_file: bool,
}

impl<'a> ImageSource<'a> {
    /// `generation` is the image's history generation.
    pub(crate) fn open(
        shared: &'a PeerShared,
        link: LinkId,
        id: ImageId,
        generation: u64,
    ) -> io::Result<ImageSource<'a>> {
        let (cursor, bytes) = with_tree(shared, id, generation, |tree| {
            (tree.image_cursor(id), tree.image_bytes())
        })?;
        let image = Image {
            shared,
            id,
            generation,
            cursor,
            bytes,
            progress: ImageProgress::More,
        };

        Ok(ImageSource {
            image,
            link,
            piece: Vec::new(),
            offset: 0,
            memory: shared.core.memory.ledger.open(Account::Synchronisation),
            file: None,
            has_tried_file: false,
        })
    }

    /// Replaces `chunk` by the next one. Returns false at the end of the snapshot.
    pub(crate) fn next_chunk(&mut self, chunk: &mut Vec<u8>) -> io::Result<bool> {
        self.spool_if_short()?;

        while self.offset == self.piece.len() {
            self.piece.clear();
            self.offset = 0;

            if let Some(file) = self.file.as_mut().filter(|file| file.read < file.written) {
                file.read_into(&mut self.piece)?;
            } else if self.image.progress == ImageProgress::Done {
                break;
            } else {
                self.image.read(&mut self.piece, self.file.is_some())?;
            }

            self.piece.shrink_to_fit();
            self.memory.resize(self.piece.len() + CHUNK_BYTES);
        }

        let start = self.offset;
        self.offset = self.piece.len().min(start + CHUNK_BYTES);
        self.piece[start..self.offset].clone_into(chunk);
        Ok(!chunk.is_empty())
    }

    /// Call this also while the link is full.
    pub(crate) fn spool_if_short(&mut self) -> io::Result<()> {
        let image = &mut self.image;
        if image.progress == ImageProgress::Done {
            return Ok(());
        }

        if !self.has_tried_file && image.shared.core.memory.should_free_saved() {
            self.has_tried_file = true;
            self.file = Spool::create(image.shared, self.link, image.bytes)
                .inspect(|_| {
                    tracing::info!(
                        "memory is short, so the rest of a snapshot for another server is sent \
                         from a temporary file"
                    );
                })
                .inspect_err(|error| {
                    tracing::warn!(
                        "memory is short, and a snapshot for another server cannot be kept on \
                         disk: {error}. Writes may wait for that server"
                    );
                })
                .ok();
        }
        let Some(file) = &mut self.file else {
            return Ok(());
        };

        // The piece in hand may be a large node.
        if file.written == 0 {
            let unsent = std::mem::take(&mut self.offset)..;
            file.append(&std::mem::take(&mut self.piece)[unsent])?;
            self.memory.resize(CHUNK_BYTES);
        }

        let began = Instant::now();
        let mut piece = Vec::new();
        while image.progress != ImageProgress::Done && began.elapsed() < SILENCE_MAX {
            piece.clear();
            image.read(&mut piece, true)?;
            file.append(&piece)?;
        }
        Ok(())
    }
}

/// A frozen tree, and how far it has been read.
struct Image<'a> {
    shared: &'a PeerShared,
    id: ImageId,
    generation: u64,
    cursor: ImageCursor,
    /// About its size.
    bytes: u64,
    progress: ImageProgress,
}

impl Image<'_> {
    /// Each piece is copied under the read lock and sent without it, so writes continue. With
    /// `frees`, the tree saves nothing further for what has been read.
    fn read(&mut self, piece: &mut Vec<u8>, frees: bool) -> io::Result<()> {
        let Image { shared, cursor, .. } = self;
        let read = if frees {
            read_piece_and_free
        } else {
            read_piece
        };
        let bytes = shared.server.files.image_piece_bytes.min(CHUNK_BYTES);

        shared.server.handover.raw_lock().yield_to_waiters();
        self.progress = with_tree(shared, self.id, self.generation, |tree| {
            read(&shared.core, tree, cursor, piece, bytes)
        })?;
        Ok(())
    }
}

fn with_tree<T>(
    shared: &PeerShared,
    id: ImageId,
    generation: u64,
    read: impl FnOnce(&Tree) -> T,
) -> io::Result<T> {
    let state = shared.server.handover.read();
    if shared.server.history.generation() != generation || !state.tree.has_image(id) {
        return Err(io::Error::other(
            "the snapshot was abandoned, because memory is short or the state was replaced",
        ));
    }
    Ok(read(&state.tree))
}

/// A file without a name, so that it ends with the transfer or the process.
struct Spool<'a> {
    file: Box<dyn DiskFile>,
    written: u64,
    read: u64,
    _claim: Claim<'a>,
}

/// A part of [`PeerShared::spooled_bytes`].
struct Claim<'a>(&'a PeerShared, u64);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.spooled_bytes.fetch_sub(self.1, Relaxed);
    }
}

impl<'a> Spool<'a> {
    fn create(shared: &'a PeerShared, link: LinkId, bytes: u64) -> io::Result<Spool<'a>> {
        let claimed = shared.spooled_bytes.fetch_add(bytes, Relaxed) + bytes;
        let claim = Claim(shared, bytes);

        // The server's own files keep the other half.
        let dir = &shared.server.files.dirs.snapshots;
        let space = shared.server.disk.space(dir);
        let room = space.map(|space| space.free.saturating_sub(space.margin()));
        if room.is_some_and(|room| claimed > room / 2) || shared.core.space.is_full() {
            return Err(io::Error::other(
                "there is too little free space in dataDir",
            ));
        }

        // A start removes a file of this name. The disk thread's own names have low numbers.
        let name = snapshot_tmp_name(Zxid::ZERO, Compression::None, !link.0);
        let path = dir.join(name);
        let file = shared.server.disk.create(&path)?;
        shared.server.disk.remove(&path)?;

        Ok(Spool {
            file,
            written: 0,
            read: 0,
            _claim: claim,
        })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(self.written, bytes)?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    fn read_into(&mut self, piece: &mut Vec<u8>) -> io::Result<()> {
        let length = (self.written - self.read).min(CHUNK_BYTES as u64);
        piece.resize(length as usize, 0);
        if self.file.read_at(self.read, piece)? < piece.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        self.read += length;
        Ok(())
    }
}
