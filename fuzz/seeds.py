#!/usr/bin/env python3
"""Writes valid inputs for a fuzz target whose format random mutation rarely or never produces.

Needs `bench` in PYTHONPATH.
"""

import argparse
import json
import struct
from collections.abc import Iterator
from pathlib import Path

from harness.wire import MULTI, MULTI_READ, OPEN_ACL, create, delete, jute, multi, set_data

CRATES = Path(__file__).resolve().parent.parent / "crates"
DATA_FILES = CRATES / "oxkeeper-storage/tests/golden/3.9.5"
MANIFEST = CRATES / "oxkeeper/tests/golden/release-0.1.1/archive/manifest.json"

FILE_HEADER_BYTES = 16
SNAPSHOT_TAIL_BYTES = 67

YES = b"\1"
NO = b"\0"
ALL_PERMISSIONS = 31


def arbitrary_vec(body: bytes) -> bytes:
    """The crate `arbitrary` reads a flag before each element of a `Vec`, and stops at a false one."""
    return b"".join(bytes([1, byte]) for byte in body) + b"\0"


CREATE = create("/a/c", b"data")
DELETE = delete("/a/b")
EXISTS = 3, jute("/a/c", YES)
GET_DATA = 4, jute("/a/b", YES)
SET_DATA = set_data("/a/b", b"data")
GET_CHILDREN = 8, jute("/a", YES)
CHECK = 13, jute("/a", 0)


def requests() -> Iterator[bytes]:
    set_ip_acl = 7, jute("/a/b", 1, ALL_PERMISSIONS, "ip", "127.0.0.0/8", -1)
    set_digest_acl = 7, jute("/a/b", 1, ALL_PERMISSIONS, "digest", "user:hash", -1)
    create_ttl = 21, jute("/a/t", "data", OPEN_ACL, 5, struct.pack(">q", 1000))
    add_watch = 106, jute("/a", 1)
    remove_watches = 18, jute("/a", 3)
    set_watches2 = 105, jute(bytes(8), jute(1, "/a/b") * 5)

    for sequence in [
        [EXISTS, GET_CHILDREN, CREATE],
        [GET_DATA, SET_DATA, DELETE],
        [set_ip_acl, GET_DATA],
        [set_digest_acl, GET_DATA],
        [add_watch, create_ttl, remove_watches],
        [set_watches2, DELETE],
        [multi(MULTI, [CHECK, CREATE, SET_DATA, DELETE])],
        [multi(MULTI_READ, [GET_DATA, GET_CHILDREN])],
    ]:
        yield b"".join(b"\1" + struct.pack("<i", op) + arbitrary_vec(body) for op, body in sequence)


def keeper() -> Iterator[bytes]:
    check_not_exists = 501, jute("/a/c", -1)
    create_if_not_exists = 502, jute("/a/c", "data", OPEN_ACL, 0)
    check_stat = 504, jute("/a", -1, b"\xff" * 68)
    filtered_list = 500, jute("/a", NO, b"\1")
    list_with_data = 506, jute("/a", NO, b"\0", YES, YES)
    writes = [check_not_exists, create_if_not_exists, check_stat]
    lists = [filtered_list, list_with_data]

    # The target selects an operation by its index in this order.
    choices = [multi(MULTI, [*writes, SET_DATA, DELETE]), *writes, multi(MULTI_READ, [EXISTS, GET_DATA, *lists]), *lists]
    for choice, (_, body) in enumerate(choices):
        yield bytes([1, choice]) + arbitrary_vec(body)


def snapshot() -> Iterator[bytes]:
    """The first byte selects a compression, or a body that the target seals."""
    for kind, suffix in enumerate(["", ".gz", ".snappy"]):
        yield bytes([kind]) + (DATA_FILES / f"snapshot.1c{suffix}").read_bytes()
    for name in ["snapshot.0", "snapshot.1c"]:
        yield b"\3" + (DATA_FILES / name).read_bytes()[FILE_HEADER_BYTES:-SNAPSHOT_TAIL_BYTES]


def log_record() -> Iterator[bytes]:
    """The target adds the header. With a first byte of 0, it adds no records of its own."""
    yield b"\0" + (DATA_FILES / "log.1").read_bytes()[FILE_HEADER_BYTES:]


def manifest() -> Iterator[bytes]:
    yield json.dumps(json.loads(MANIFEST.read_bytes())["archive"]).encode()


GENERATORS = {generate.__name__: generate for generate in [requests, keeper, snapshot, log_record, manifest]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", help=f"nothing is written unless it is one of {', '.join(GENERATORS)}")
    parser.add_argument("directory", type=Path)
    options = parser.parse_args()

    if generate := GENERATORS.get(options.target):
        options.directory.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(generate()):
            (options.directory / f"seed-{number}").write_bytes(seed)


if __name__ == "__main__":
    main()
