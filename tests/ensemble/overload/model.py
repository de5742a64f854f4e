"""A model of the tree, and connections that record their writes for it.

Within a round, only one connection writes to a node, and no two values are equal. A node's version and checksum
therefore show which writes took effect, even those that were overwritten.
"""

import contextlib
import os
import zlib
from typing import NamedTuple

from harness import wire

from ...applications.pipelines.model import SMALL
from ...server.budgets.load import CONNECTION_LOSS, REFUSED

NOISE = os.urandom(1 << 20)


class Node(NamedTuple):
    version: int
    checksum: int


class Write(NamedTuple):
    path: str
    checksum: int
    may_be_refused: bool

    def apply(self, nodes):
        old = nodes.get(self.path)
        nodes[self.path] = Node(old.version + 1 if old else 0, self.checksum)


class Writer(wire.Client):
    """One connection. `codes` has the results of the first of its `writes`; the others got no response."""

    def __init__(self, server, **options):
        super().__init__(server.port, host=server.address, **options)
        self.writes, self.codes = [], []

    def write(self, *changes):
        """Pipelines each (wire.create or wire.set_data, path, size). Returns False if the connection was lost."""
        requests = []
        for operation, path, size in changes:
            value = os.urandom(16) + NOISE[: size - 16]
            requests.append(operation(path, value))
            self.writes.append(Write(path, zlib.crc32(value), operation is wire.create and size > SMALL))

        first_xid = self.xid + 1
        with contextlib.suppress(ConnectionError):
            self.send(requests)

        # Responses may have arrived even if the server did not take all requests.
        with contextlib.suppress(ConnectionError):
            for xid in range(first_xid, self.xid + 1):
                if (code := self.result(xid)) == CONNECTION_LOSS:
                    break
                self.codes.append(code)
        return not self.is_lost

    @property
    def is_lost(self):
        return len(self.codes) < len(self.writes)


def replay(writer, model, tree):
    """Adds a finished connection's writes to the model, and returns how many took effect without a response.

    `tree` must show every acknowledged write, no refused one, and the unanswered ones up to some point.
    """
    found = {write.path: tree.get(write.path) for write in writer.writes}
    who = f"session {writer.session:#x} on {writer.host}"

    for write, code in zip(writer.writes, writer.codes):
        if code == 0:
            write.apply(model)
        else:
            assert code == REFUSED and write.may_be_refused, f"{who}: the write to {write.path} returned {code}"

    acknowledged = {path: model.get(path) for path in found}
    unanswered = writer.writes[len(writer.codes) :]
    applied = 0
    while any(model.get(path) != node for path, node in found.items()):
        assert applied < len(unanswered), (
            f"{who}: a write is lost, was refused but applied, or follows a hole. "
            f"No prefix of {len(unanswered)} unanswered writes explains {differences(acknowledged, found)}"
        )
        unanswered[applied].apply(model)
        applied += 1
    return applied


def differences(model, tree):
    """The first few."""
    paths = sorted(path for path in model.keys() | tree.keys() if model.get(path) != tree.get(path))
    return [f"{path}: {tree.get(path)} instead of {model.get(path)}" for path in paths[:5]]


def read_tree(client):
    """All of the test's nodes are children of the root."""
    client.sync()
    tree = {}
    for name in set(client.children("/")) - {"zookeeper"}:
        response = client.call(wire.get_data(f"/{name}"))
        tree[f"/{name}"] = Node(wire.stat(response).version, zlib.crc32(memoryview(response)[4:-68]))
    return tree
