"""Edits the transaction log of a stopped server."""

import struct
import zlib
from pathlib import Path

FILE_HEADER_BYTES = 16
# The checksum and the length. One byte follows the body.
RECORD_HEADER = struct.Struct(">qi")


def flip_last_digest(log: Path) -> None:
    """Inverts a bit in the last transaction's digest, and keeps its checksum valid."""
    content = bytearray(log.read_bytes())
    end = len(content.rstrip(b"\0")) - 1

    offset = FILE_HEADER_BYTES
    while True:
        _, length = RECORD_HEADER.unpack_from(content, offset)
        if offset + RECORD_HEADER.size + length == end:
            break
        offset += RECORD_HEADER.size + length + 1

    # `.history` recognises its files by that transaction, so a member would resync instead.
    assert offset > FILE_HEADER_BYTES, f"the last transaction of {log} is also its first"

    content[end - 1] ^= 1
    RECORD_HEADER.pack_into(content, offset, zlib.adler32(content[end - length : end]), length)
    log.write_bytes(content)
