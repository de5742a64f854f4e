"""Samples the CPUs with Linux perf while the load generator runs."""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from harness.launcher import Server
from tools import Measurements, load

# Not a multiple of any timer's frequency.
HERTZ = 997
STACK_BYTES = 16384
HEADER = re.compile(r"\s*(?P<name>.+?)\s+(?P<pid>-?\d+)/(?P<thread>-?\d+)\s+(?P<time>[\d.]+):")


class Sample(NamedTuple):
    """`frames` begins with the innermost function."""

    name: str
    pid: int
    thread: int
    time: float
    frames: list[str]


def parse(script: str) -> Iterator[Sample]:
    """Reads the output of `perf script`, which indents each frame with a tab."""
    for record in re.split(r"\n(?!\t)", script):
        header, *lines = record.split("\n")
        if found := HEADER.match(header):
            frames = [line.strip().partition(" ")[2] for line in lines]
            yield Sample(found["name"], int(found["pid"]), int(found["thread"]), float(found["time"]), frames)


def recorder(file: str, has_stacks: bool) -> list[str]:
    """Samples by CPU, because sampling by process reprograms a timer at every context switch."""
    command = f"perf record --quiet --all-cpus --event=cpu-clock:I --freq={HERTZ} --clockid=realtime"
    stacks = [f"--call-graph=dwarf,{STACK_BYTES}", "--mmap-pages=32M"] if has_stacks else []
    return [*command.split(), "--no-buildid", "--no-bpf-event", *stacks, f"--output={file}", "--"]


def require_perf() -> None:
    try:
        subprocess.run([*recorder("-", has_stacks=True), "true"], stdout=subprocess.DEVNULL, check=True)
    except (OSError, subprocess.CalledProcessError):
        sys.exit("perf cannot sample the CPUs. Install it (Debian: linux-perf), and run this command as root")


def profile(servers: Sequence[Server], arguments: str, has_stacks: bool) -> tuple[Measurements, list[Sample]]:
    """What the load generator measured, and the samples of that period."""
    # On the disk, the stacks would compete with the servers' logs.
    with tempfile.TemporaryDirectory(prefix="oxkeeper-perf-", dir="/dev/shm") as directory:
        file = f"{directory}/perf.data"
        measured = load(servers, arguments, prefix=recorder(file, has_stacks))
        fields = "comm,pid,tid,time" + (",ip,sym" if has_stacks else "")
        command = ["perf", "script", f"--input={file}", f"--fields={fields}", "--no-inline"]
        script = subprocess.check_output(command, text=True, errors="replace")

    return measured, [sample for sample in parse(script) if measured["began"] <= sample.time < measured["ended"]]
