"""The kazoo client of bench/rolling.py: writer.py HOSTS SESSIONS RATE creates znodes until its input closes.

With HOSTS alone, it lists them.
"""

import contextlib
import itertools
import logging
import os
import sys
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, SessionExpiredError


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def on_state(state: str) -> None:
    if state != KazooState.CONNECTED:
        report("expired" if state == KazooState.LOST else "disconnected")


def connect() -> KazooClient:
    client = KazooClient(sys.argv[1], timeout=10)
    client.start(60)
    return client


def write(client: KazooClient, session: int, due: float, interval: float) -> None:
    client.add_listener(on_state)
    port = 0
    for number in itertools.count():
        # Missed slots are skipped, so that an outage causes no burst.
        time.sleep((due - time.monotonic()) % interval)
        with contextlib.suppress(ConnectionLoss, SessionExpiredError):
            path = client.create(f"/k{session}-{number}", bytes(100))
            with contextlib.suppress(OSError, AttributeError):
                port = client._connection._socket.getpeername()[1]
            report(f"ack {time.monotonic_ns()} {port} {path[1:]}")


def main() -> None:
    logging.disable()
    if len(sys.argv) == 2:
        client = connect()
        client.sync("/")
        print(*client.get_children("/"))
        client.stop()
        return
    sessions, rate = map(int, sys.argv[2:])
    for session, client in enumerate([connect() for _ in range(sessions)]):
        threading.Thread(target=write, args=(client, session, session / rate, sessions / rate), daemon=True).start()
    sys.stdin.read()
    # Closing the sessions would report them as lost.
    os._exit(0)


if __name__ == "__main__":
    main()
