"""Delays and drops IP packets on a TUN device, so that TCP itself sees the faults. Needs no netem."""

import fcntl
import multiprocessing
import os
import random
import select
import struct
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
# As large as loopback's, so that forwarding takes little of the CPU that the servers share.
MTU = 65_000

Rewrite = Callable[[bytes], bytes]


def forward(device: int, seconds: float, loss: float, rewrite: Rewrite) -> None:
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        select.select([device], [], [], max(queue[0][0] - time.monotonic(), 0) if queue else None)
        with suppress(BlockingIOError):
            while True:
                queue.append((time.monotonic() + seconds, os.read(device, MTU)))

        while queue and queue[0][0] <= time.monotonic():
            packet = queue.popleft()[1]
            if packet[0] >> 4 == 4 and random.random() >= loss:
                os.write(device, rewrite(packet))


@contextmanager
def tunnel(name: str, seconds: float, loss: float = 0, rewrite: Rewrite = bytes) -> Iterator[None]:
    """Creates a device that returns each IPv4 packet after `seconds`, except for the share `loss`.

    The caller must be root in a network namespace of its own.
    """
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        os.set_blocking(device.fileno(), False)

        process = multiprocessing.get_context("fork").Process(target=forward, args=(device.fileno(), seconds, loss, rewrite))
        process.start()
        try:
            # A network does not wait for a core. Only the real root may raise a priority.
            with suppress(PermissionError):
                os.setpriority(os.PRIO_PROCESS, process.pid or 0, -20)
            yield
        finally:
            process.kill()
            process.join()
