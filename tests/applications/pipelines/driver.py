"""Runs a client program and collects its history.

A program reads file names from the pipe `batches`. Each file has lines `OP PATH VALUE`, which the program sends without
waiting for responses. It prints `result OP PATH CODE VALUE` for each request, and `event TYPE PATH` for each event.
"""

import itertools
import os
import sys
from pathlib import Path
from typing import NamedTuple

from harness import builds
from harness.checks import wait
from harness.launcher import QUICK_JVM, Process

from .relay import Relay

HERE = Path(__file__).parent
# kazoo restores no watches. It ends them with this event when it loses a connection.
WATCH_ENDED = -1


class Result(NamedTuple):
    code: int
    value: str


def command(library):
    if library == "kazoo":
        return [sys.executable, HERE / "kazoo_requests.py"]
    if library == "go":
        return [builds.go(HERE / "requests.go")]
    return ["java", *QUICK_JVM.split(), *builds.java(HERE / "Requests.java", builds.curator_classpath()), library]


class Client:
    """One session, which starts on the first of `servers`. A request's operation and path identify it."""

    def __init__(self, scope, library, servers):
        self.name = library
        self.relay = Relay(scope, servers, awaits_watches=library == "go")
        self.sent = {}
        self.results = {}
        self.pending = set()
        self.watches = set()
        self.events = []
        self.batch_numbers = itertools.count()

        # With a single address, the libraries sleep for a second before each reconnect.
        self.program = Process(scope, library, [*command(library), ",".join([self.relay.address] * 3)])
        os.mkfifo(self.program.dir / "batches")
        self.batches = os.open(self.program.dir / "batches", os.O_RDWR)
        scope.callback(os.close, self.batches)
        self.output = scope.enter_context(self.program.start().log.open())
        self.partial_line = ""

    def send(self, requests):
        self.sent |= {(op, path): value for op, path, value in requests}
        self.pending |= {(op, path) for op, path, _ in requests}

        name = f"batch-{next(self.batch_numbers)}"
        (self.program.dir / name).write_text("".join(f"{' '.join(request)}\n" for request in requests))
        os.write(self.batches, f"{name}\n".encode())

    def read_output(self):
        assert self.program.process.poll() is None, f"{self.name} has exited"
        *lines, self.partial_line = (self.partial_line + self.output.read()).split("\n")
        for line in lines:
            match line.split(" "):
                case "result", op, path, code, value:
                    self.pending.remove((op, path))
                    self.results[op, path] = Result(int(code), value)
                    if op == "watch" and code == "0":
                        self.watches.add(path)
                case "event", kind, path:
                    self.events.append((int(kind), path))

    def has_sent_all(self):
        self.read_output()
        return not self.pending.difference(*(connection.requests[:] for connection in self.relay.connections))

    def is_idle(self):
        self.read_output()
        return not self.pending

    def await_results(self):
        wait(f"the results of {self.name}", self.is_idle)

    def insist(self, requests, code=0):
        """Repeats each request until it returns `code`."""

        def attempt():
            nonlocal requests
            self.send(requests)
            self.await_results()
            requests = [(op, path, value) for op, path, value in requests if self.results[op, path].code != code]
            return not requests

        wait(f"{self.name} to be served", attempt)

    def watch(self, paths):
        """Sets the watches that the client does not have."""
        self.read_output()
        ended = {path for kind, path in self.events if kind == WATCH_ENDED}
        self.events = [event for event in self.events if event[0] != WATCH_ENDED]
        self.watches -= ended
        self.insist([("watch", path, "") for path in paths if path not in self.watches])
