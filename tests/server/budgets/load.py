"""The load that the tests put on servers."""

import concurrent.futures
import contextlib
import itertools

from harness import wire
from harness.admin import ensemble
from harness.launcher import await_leader, start_all
from harness.ports import HOST

REFUSED, QUOTA_EXCEEDED = -119, -125
CONNECTION_LOSS = -4
EPHEMERAL = 1
MIB = 1 << 20
OPEN = (1, 31, "world", "anyone")


def create(path, size=0, acl=OPEN, flags=0):
    return wire.create(path, bytes(size), acl=wire.jute(*acl), flags=flags)


def put(path, size):
    return wire.set_data(path, bytes(size))


def get(path):
    return wire.get_data(path)


def watch(path):
    return wire.operation(wire.EXISTS, path, b"\1")


def multi(*parts):
    return wire.multi(wire.MULTI, parts)


class Pipeline(wire.Client):
    def __init__(self, server, source=HOST, **options):
        super().__init__(server.port, source=source, **options)
        server.scope.callback(self.drop)

    def until_refused(self, request_of, batch, code=REFUSED):
        """Returns the number of the first request that was refused."""
        for start in itertools.count(0, batch):
            assert start < 5_000_000, "nothing was refused"
            errors = self.run(map(request_of, range(start, start + batch)))
            if code in errors:
                return start + errors.index(code)

    def until_closed(self, request_of, batch):
        """Returns the results of the complete batches."""
        results = []
        with ignoring_close():
            for start in itertools.count(0, batch):
                assert start < 5_000_000, "the connection stays open"
                results += self.run(map(request_of, range(start, start + batch)))
                assert {REFUSED, CONNECTION_LOSS}.isdisjoint(results[start:])
        return results

    def is_closed(self):
        try:
            self.one(get("/"))
        except ConnectionError:
            return True
        return False


def exhaust_reserve(server):
    """Opens sessions on a full server until a new one cannot create an ephemeral node."""

    def take_share(size):
        client = Pipeline(server, timeout_ms=600_000)
        return client.until_closed(lambda n: create(f"/{client.session:x}-{n}", size, flags=EPHEMERAL), 1).count(0)

    while sum(in_parallel(take_share, [2000] * 32 + [0] * 8)):
        pass


def trio(scope, *lines):
    """The leader is first."""
    return by_role(start_all(ensemble(scope, 3, *lines)))


def by_role(servers):
    leader = await_leader(servers, interval=0.05)
    return sorted(servers, key=lambda server: server is not leader)


def in_parallel(work, items):
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(work, items))


def ignoring_close():
    return contextlib.suppress(ConnectionError)
