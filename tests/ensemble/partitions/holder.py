"""The lock holders of locks.py for kazoo."""

import logging
import os
import signal
import sys
import time
from functools import partial

from kazoo.client import KazooClient, KazooState


def report(name, what):
    os.write(1, f"{name} {time.monotonic_ns()} {what}\n".encode())


def on_state(name, lost, state):
    """After an expiry kazoo opens a new session, which does not hold the lock."""
    if not lost:
        report(name, "connected" if state == KazooState.CONNECTED else "disconnected")
    if state == KazooState.LOST:
        lost.append(True)


def main():
    logging.disable()
    for name, timeout, hosts in zip(sys.argv[1::3], sys.argv[2::3], sys.argv[3::3], strict=True):
        retry = {"max_tries": -1, "max_delay": 0.5}
        client = KazooClient(hosts, timeout=int(timeout) / 1000, randomize_hosts=False, connection_retry=retry)
        client.add_listener(partial(on_state, name, []))
        client.start(60)
        client.create(f"/locks/{name}", ephemeral=True)
        report(name, "acquired")
    signal.pause()


main()
