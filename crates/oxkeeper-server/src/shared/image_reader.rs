//! Serialises a frozen image for the disk or a learner, and keeps its saved nodes few when memory
//! is short.

use super::core_queue::CoreQueue;
use oxkeeper_replica::Event;
use oxkeeper_tree::{ImageCursor, ImageProgress, Tree};

/// Appends the image's next piece. The cursor must be the image's only one.
pub(crate) fn read_piece(
    core: &CoreQueue,
    tree: &Tree,
    cursor: &mut ImageCursor,
    piece: &mut Vec<u8>,
    bytes_wanted: usize,
) -> ImageProgress {
    if core.memory.should_free_saved() {
        read_piece_and_free(core, tree, cursor, piece, bytes_wanted)
    } else {
        tree.image_next(cursor, piece, bytes_wanted)
    }
}

/// Like [`read_piece`] when memory is short: it takes the saved nodes first, and has them freed.
pub(crate) fn read_piece_and_free(
    core: &CoreQueue,
    tree: &Tree,
    cursor: &mut ImageCursor,
    piece: &mut Vec<u8>,
    bytes_wanted: usize,
) -> ImageProgress {
    let progress = tree.image_next_saved_first(cursor, piece, bytes_wanted);
    core.enqueue(Event::ImageWritten(cursor.mark()));
    progress
}
