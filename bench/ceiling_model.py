"""Divides sampled CPU time into its serial and parallel parts, and predicts rates from them."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from cpu_samples import Sample

# One of Oxkeeper's threads at a time runs the core.
CORE_FRAMES = ("CoreQueue::work", "event_loop::EventLoop")
WRITE_LOCK_FRAME = "::apply_under_write_lock"
# What the readers on all threads lock or write.
SHARED_BY_READERS = {
    "read lock and outbox": ("::read_after_drain",),
    "watch table": ("WatchTable", "WatchAccess"),
    "leader's socket": ("::take_arrived",),
    "traffic samples": ("::record_samples",),
}

# Prefixes of the threads of which a server has more when it has more cores.
POOLS = ("io-", "NIOWorkerThread", "CommitProcWorkT", "GC Thread", "G1 ")
SELECTOR = "NIOServerCxnFac"
COMPILERS = ("C1 Compiler", "C2 Compiler")


class Cost(NamedTuple):
    """One server's CPU time per operation, in µs."""

    total: float
    # The largest part that cannot use a second core, and its name.
    serial: float
    bottleneck: str
    # ZooKeeper's selectors are neither serial nor one per core.
    selectors: float
    write_lock: float
    # By key of SHARED_BY_READERS.
    shared: Mapping[str, float]

    def limit(self, cores: int) -> float:
        """The least µs per operation that its threads allow. The count is that of NIOServerCnxnFactory."""
        return max(self.serial, self.selectors / max(1, int(math.sqrt(cores / 2))))


def is_in(sample: Sample, *functions: str) -> bool:
    return any(function in frame for frame in sample.frames for function in functions)


def serial_part(sample: Sample) -> tuple[str, int] | None:
    """Its name and thread, or 0 for a part that moves between threads. None for parallel work."""
    for name, frames in [("core", CORE_FRAMES), *SHARED_BY_READERS.items()]:
        if is_in(sample, *frames):
            return name, 0

    return None if sample.name.startswith((*POOLS, SELECTOR)) else (sample.name, sample.thread)


def cost_of(samples: Sequence[Sample], micros: float) -> Cost:
    """`samples` are those of one server, and each stands for `micros` per operation."""
    samples = [sample for sample in samples if not sample.name.startswith(COMPILERS)]
    parts = Counter(filter(None, map(serial_part, samples)))

    (bottleneck, _), serial = max(parts.items(), key=lambda part: part[1], default=(("none", 0), 0))
    selectors = sum(sample.name.startswith(SELECTOR) for sample in samples)
    write_lock = sum(is_in(sample, WRITE_LOCK_FRAME) for sample in samples)
    shared = {name: parts[name, 0] * micros for name in SHARED_BY_READERS}
    return Cost(len(samples) * micros, serial * micros, bottleneck, selectors * micros, write_lock * micros, shared)


def rate(total: float, serial: float, cores: int) -> float:
    """Operations per second, by Amdahl's law."""
    return 1e6 / (serial + (total - serial) / cores)


def predicted_rate(servers: Sequence[Cost], cores: int) -> float:
    """Each server has that many cores to itself, and the slowest sets the pace."""
    return min(rate(server.total, server.limit(cores), cores) for server in servers)


def pipelined_rate(servers: Sequence[Cost], cores: int) -> float:
    """The most that they could reach, if the parallel work overlapped the serial part perfectly."""
    return 1e6 / max(max(server.limit(cores), server.total / cores) for server in servers)


def predicted_shared_rate(servers: Sequence[Cost], client: float, cores: int) -> float:
    """The servers share the cores with a client that has one thread."""
    total = client + sum(server.total for server in servers)
    return rate(total, max(client, *(server.limit(cores) for server in servers)), cores)
