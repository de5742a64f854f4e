#!/usr/bin/env python3
"""Free loopback ports. As a program, prints as many as its argument says."""

import contextlib
import random
import resource
import socket
import sys
from collections import deque

HOST = "127.0.0.1"
# Below the ephemeral range, so that no outgoing connection takes a port before its server binds it.
PORTS = iter(random.sample(range(10000, 25000), 15000))
# Holding the UDP port of the same number keeps concurrent test processes from picking it, as in oxkeeper-launcher.
RESERVED: deque[socket.socket] = deque(maxlen=64)


def free_port() -> int:
    """Never returns the same port twice."""
    for port in PORTS:
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        with socket.socket() as probe, contextlib.suppress(OSError):
            reservation.bind((HOST, port))
            probe.bind((HOST, port))
            RESERVED.append(reservation)
            return port
    raise OSError("no free port between 10000 and 25000")


def raise_file_limit() -> None:
    """For a test with thousands of connections."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


if __name__ == "__main__":
    for _ in range(int(sys.argv[1])):
        print(free_port())
