"""Compares `owner` with what the clients of real recipes have experienced. Each argument is NAME=COMMAND of such clients."""

import json
import os
import shlex
import signal
import subprocess
import sys
import time

from launcher import HOST, TIMEOUT, Process, Scope, Server, command

BINARY = os.path.abspath(os.environ["OXKEEPER_BIN"])


def experienced(scope, name, argv):
    clients, deadline = Process(scope, name, argv), time.monotonic() + TIMEOUT
    clients.start()
    while "ready" not in (lines := clients.log.read_text().splitlines()):
        assert time.monotonic() < deadline, f"{name} is not ready: {lines}"
        time.sleep(0.05)
    locks = {}
    for path, *row in (line.split() for line in lines if line.startswith("/")):
        locks.setdefault(path, []).append(row)
    assert locks, lines
    return locks


def main():
    failures = 0
    with Scope("owner") as scope:
        server = Server(scope, program=command(BINARY))
        server.configure("admin.enableServer=false")
        server.start()
        server.wait()
        hosts = f"{HOST}:{server.port}"
        for name, _, program in (argument.partition("=") for argument in sys.argv[1:]):
            for path, expected in experienced(scope, name, [*shlex.split(program), hosts]).items():
                shell = [BINARY, "cli", "--server", hosts, "--output", "json", "owner", path]
                rows = map(json.loads, subprocess.check_output(shell, timeout=TIMEOUT).splitlines())
                shown = [[row["state"], row["session"], row["data"]] for row in rows]
                is_right = len(shown) == len(expected) and all(a[: len(b)] == b for a, b in zip(shown, expected, strict=True))
                print(f"ok owner: {name} {path}" if is_right else f"FAIL owner: {name} {path}: {shown}, expected {expected}")
                failures += not is_right
    return failures


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    sys.exit(main() > 0)
