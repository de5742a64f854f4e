"""Delays IP packets in a private network namespace, so that TCP itself sees the round trip. Needs no netem.

A connection to FAR leaves through a TUN device. Each packet comes back with its addresses swapped, which keeps its
checksums valid, and so reaches whatever listens on that port of all local addresses.
"""

import socket
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from harness.tunnel import MTU, tunnel

NEAR, FAR = "192.0.2.1", "192.0.2.2"


def swap_addresses(packet: bytes) -> bytes:
    return b"".join([packet[:12], packet[16:20], packet[12:16], memoryview(packet)[20:]])


@contextmanager
def delay_line(round_trip_ms: float) -> Iterator[None]:
    """The caller must be root in a network namespace of its own."""
    with tunnel("delay", round_trip_ms / 2e3, rewrite=swap_addresses):
        setup = f"link set lo up\naddress add {NEAR} peer {FAR} dev delay\nlink set delay mtu {MTU} txqueuelen 10000 up\n"
        subprocess.run(["ip", "-batch", "-"], input=setup, text=True, check=True)
        yield


def measured_round_trip_ms() -> float:
    with socket.create_server((NEAR, 0)) as listener, socket.create_connection((FAR, listener.getsockname()[1])) as near:
        samples = []
        with listener.accept()[0] as far:
            for _ in range(50):
                start = time.monotonic()
                near.sendall(b"x")
                far.sendall(far.recv(1))
                near.recv(1)
                samples.append(time.monotonic() - start)
    return statistics.median(samples) * 1e3
