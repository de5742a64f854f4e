"""Assertions, and waiting for conditions."""

import contextlib
import os
import time
from collections.abc import Callable
from http.client import HTTPException

TIMEOUT = 180


def equal(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


def becomes_true(condition: Callable[[], object], timeout: float = TIMEOUT, interval: float = 0.2) -> bool:
    """A connection error counts as false, because a server may be starting."""
    deadline = time.monotonic() + timeout
    while True:
        with contextlib.suppress(OSError, HTTPException):
            if condition():
                return True

        if time.monotonic() > deadline:
            return False
        time.sleep(interval)


def wait(what: str, condition: Callable[[], object]) -> None:
    if not becomes_true(condition, interval=0.05):
        raise AssertionError(f"timed out waiting for {what}")


def is_refused(request: Callable[[], object]) -> bool:
    try:
        request()
    except OSError:
        return True
    return False


def note_metric(name: str, value: float) -> float:
    """Returns `value`, and reports it to `./test`, which checks a part's `moves` lines."""
    if value > 0 and (path := os.environ.get("MOVED_METRICS")):
        with open(path, "a") as file:
            # `mntr` prefixes a summary's count.
            file.write(f"{name.removeprefix('cnt_')}\n")
    return value
