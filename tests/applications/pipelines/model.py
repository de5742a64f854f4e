"""Compares the histories of the clients with a model of the tree, which is a dictionary of paths and values.

No node is written twice, so the final tree shows whether a write took effect. A client reads only what it writes itself.
"""

from harness.wire import NO_NODE, NODE_EXISTS

from ...server.budgets.load import CONNECTION_LOSS, REFUSED
from .driver import WATCH_ENDED

DELETED, CHANGED = 2, 3
# Larger writes are refused during a shortage. A smaller one never is, if its session owns an ephemeral node.
SMALL = 4096


def ordinary_code(op, path, tree):
    if op == "create":
        return NODE_EXISTS if path in tree else 0
    return 0 if path in tree else NO_NODE


def check_requests(client, initial, final):
    """Yields the violations in the results and the effects of the client's requests."""
    tree = dict(initial)
    # A write whose response was lost may still be in flight when the client reads on its next connection.
    uncertain = set()

    for number, connection in enumerate(client.relay.connections):
        skipped = None
        for op, path in connection.requests:
            if op == "watch" or (op, path) not in client.sent:
                continue

            code, value = client.results[op, path]
            expected = ordinary_code(op, path, tree)
            where = f"{client.name}, connection {number}: {op} {path}"

            if op == "get":
                allowed = [tree.get(path), initial.get(path)] if path in uncertain else [tree.get(path)]
                seen = value if code == 0 else None
                if code != CONNECTION_LOSS and (code not in (0, NO_NODE) or seen not in allowed):
                    yield f"wrong read: {where} returned {code} and {len(value)} bytes"
                continue

            written = None if op == "delete" else client.sent[op, path]
            may_be_refused = len(written or "") > SMALL
            took_effect = expected == 0 and final.get(path) == written

            if code not in (expected, CONNECTION_LOSS) and not (code == REFUSED and may_be_refused and expected == 0):
                yield f"wrong result: {where} returned {code} instead of {expected}"
            if code == 0 and not took_effect:
                yield f"lost write: {where} was acknowledged"
            if code not in (0, CONNECTION_LOSS) and took_effect:
                yield f"failed write in the tree: {where} returned {code}"

            if took_effect:
                tree[path] = written
                if code == CONNECTION_LOSS:
                    uncertain.add(path)
                if written is None:
                    del tree[path]
                if skipped:
                    yield f"hole: {where} took effect, but the earlier {skipped} did not"
                    skipped = None
            elif code == CONNECTION_LOSS and expected == 0 and not may_be_refused:
                skipped = skipped or f"{op} {path}"

    for path in tree.keys() | final.keys():
        if tree.get(path) != final.get(path):
            yield f"wrong tree: no request of {client.name} explains {path}"


def missing_events(client, changes):
    """`changes` has the type of the event that is due for each changed path."""
    client.read_output()
    events = set(client.events)
    return [
        path
        for path, kind in changes.items()
        if path in client.watches and (kind, path) not in events and (WATCH_ENDED, path) not in events
    ]


def check_events(client, changes):
    """Yields the violations in the client's events."""
    if missing := missing_events(client, changes):
        due = len(client.watches & changes.keys())
        yield f"missed events: {client.name} lacks {len(missing)} of {due}, such as {missing[0][:40]}"

    for kind, path in client.events:
        if kind not in (WATCH_ENDED, changes.get(path)):
            yield f"wrong event: {client.name} got type {kind} for {path[:40]}"
