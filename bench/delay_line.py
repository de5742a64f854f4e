"""Delays IP packets in a private network namespace, so that TCP itself sees the round trip. Needs no netem.

A connection to FAR leaves through a TUN device. Each packet comes back with its addresses swapped, which keeps its
checksums valid, and so reaches whatever listens on that port of all local addresses.
"""

import fcntl
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

NEAR, FAR = "192.0.2.1", "192.0.2.2"
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
# As large as loopback's, so that forwarding takes little of the CPU that the servers share.
MTU = 65_000


def reflect(device: int, seconds: float) -> None:
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        select.select([device], [], [], max(queue[0][0] - time.monotonic(), 0) if queue else None)
        with suppress(BlockingIOError):
            while True:
                queue.append((time.monotonic() + seconds, os.read(device, MTU)))
        while queue and queue[0][0] <= time.monotonic():
            packet = queue.popleft()[1]
            if packet[0] >> 4 == 4:
                os.writev(device, [packet[:12], packet[16:20], packet[12:16], memoryview(packet)[20:]])


@contextmanager
def delay_line(round_trip_ms: float) -> Iterator[None]:
    """The caller must be root in a network namespace of its own."""
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
        os.set_blocking(device.fileno(), False)
        setup = f"link set lo up\naddress add {NEAR} peer {FAR} dev delay\nlink set delay mtu {MTU} txqueuelen 10000 up\n"
        subprocess.run(["ip", "-batch", "-"], input=setup, text=True, check=True)
        process = multiprocessing.get_context("fork").Process(target=reflect, args=(device.fileno(), round_trip_ms / 2e3))
        process.start()
        try:
            # A network does not wait for a core. Only the real root may raise a priority.
            with suppress(PermissionError):
                os.setpriority(os.PRIO_PROCESS, process.pid or 0, -20)
            yield
        finally:
            process.kill()
            process.join()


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
