"""The workload of workload.py for kazoo: client.py HOSTS PARENT."""

import itertools
import logging
import os
import signal
import sys

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ZookeeperError
from kazoo.protocol.states import EventType

ROUNDS_IN_FLIGHT = 4
HOSTS, PARENT = sys.argv[1:]
VALUE = f"{PARENT}-value"


def report(line):
    os.write(1, f"{line}\n".encode())


def on_state(state):
    if state != KazooState.CONNECTED:
        report("disconnected")


def on_event(event):
    if event.type == EventType.CHANGED:
        report(f"{PARENT} event")


def created(results):
    if isinstance(results[0], Exception):
        raise results[0]
    return results[1]


def submit(client, number, version):
    """Returns each request's name, its pending response, and the function that extracts the result."""
    multi = client.transaction()
    multi.check(VALUE, version + 1)
    multi.create(f"{PARENT}/{2 * number + 1}-", sequence=True)
    return [
        ("create", client.create_async(f"{PARENT}/{2 * number}-", sequence=True), str),
        ("set", client.set_async(VALUE, b"", version), lambda stat: stat.version),
        ("set", client.set_async(VALUE, b"", version + 2), lambda stat: stat.version),
        ("multi", multi.commit_async(), created),
        ("sync", client.sync_async(VALUE), str),
        ("get", client.get_async(VALUE, on_event), lambda response: response[1].version),
    ]


def main():
    logging.disable()
    client = KazooClient(HOSTS, timeout=40, connection_retry={"max_tries": -1, "max_delay": 1})
    client.add_listener(on_state)
    client.start(60)
    last_read = 0
    for first in itertools.count(step=ROUNDS_IN_FLIGHT):
        if os.path.exists("stop"):
            break
        batch = [request for n in range(ROUNDS_IN_FLIGHT) for request in submit(client, first + n, last_read + n)]
        for name, response, extract in batch:
            try:
                result = extract(response.get())
                last_read = result if name == "get" else last_read
            except ZookeeperError as error:
                result = f"error {error.code}"
            report(f"{PARENT} {name} {result}")
    report("stopped")
    signal.pause()


main()
