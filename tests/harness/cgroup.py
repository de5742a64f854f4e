"""A memory limit that the kernel enforces, as in a container."""

import os
import tempfile
from pathlib import Path

from harness.launcher import Argv, Scope


def parent_cgroup() -> Path:
    """CGROUP_PARENT, or this process's cgroup v1. With v2, a cgroup that has processes cannot limit its children."""
    if "CGROUP_PARENT" in os.environ:
        return Path(os.environ["CGROUP_PARENT"])

    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return Path(f"/sys/fs/cgroup/memory{path}")
    raise RuntimeError("set CGROUP_PARENT to a writable cgroup that has `memory` in its cgroup.subtree_control")


class MemoryCgroup:
    """It has no swap. Create it before its processes, so that the scope removes it after them."""

    def __init__(self, scope: Scope, limit_mib: int) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="oxkeeper-", dir=parent_cgroup()))
        scope.callback(self.path.rmdir)

        self.is_v2 = (self.path / "memory.max").exists()
        (self.path / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")).write_text(str(limit_mib << 20))

        swap = self.path / ("memory.swap.max" if self.is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")

    def wrap(self, program: Argv) -> Argv:
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.path / "cgroup.procs", *program]

    def anonymous_bytes(self) -> int:
        """Leaves out the page cache, which grows to the limit and which the kernel reclaims."""
        counters = dict(line.split() for line in (self.path / "memory.stat").read_text().splitlines())
        return int(counters["anon" if self.is_v2 else "rss"])
