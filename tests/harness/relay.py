"""The listener and threads of a TCP relay. A test supplies what happens to the bytes."""

import contextlib
import socket
import threading
from collections.abc import Callable

from harness.launcher import Scope
from harness.ports import HOST


def in_background(work: Callable[..., object], *arguments: object) -> None:
    """A connection error ends the thread silently."""

    def run() -> None:
        with contextlib.suppress(OSError):
            work(*arguments)

    threading.Thread(target=run, daemon=True).start()


def shut_down(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(how)


def listen(scope: Scope, serve: Callable[[socket.socket], None]) -> int:
    """Returns a port. Until the scope ends, each connection to it is served on its own thread."""
    listener = scope.enter_context(socket.create_server((HOST, 0)))
    scope.callback(shut_down, listener)

    def accept() -> None:
        while True:
            in_background(serve, listener.accept()[0])

    in_background(accept)
    return int(listener.getsockname()[1])
