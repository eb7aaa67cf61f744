"""How the driver waits, which is the only difference between its blocking I/O and its asyncio I/O.

The protocol is written once, as coroutines that await nothing but a `Waiter`. The blocking waiter never suspends, so
`run_blocking` can run those coroutines without an event loop.
"""

import select
import socket
import time
from collections.abc import Coroutine, Sequence
from typing import Any, Protocol, cast

Call = Coroutine[Any, Any, None]


class Waiter(Protocol):
    async def until_ready(self, sock: socket.socket, for_writing: bool, timeout: float) -> bool:
        """Returns False after the timeout."""

    async def resolve(self, host: str, port: int) -> Sequence[Any]:
        """Returns the TCP addresses, in the form of `socket.getaddrinfo`."""

    async def sleep(self, seconds: float) -> None: ...


class BlockingWaiter:
    async def until_ready(self, sock: socket.socket, for_writing: bool, timeout: float) -> bool:
        return is_ready(sock, for_writing, timeout)

    async def resolve(self, host: str, port: int) -> Sequence[Any]:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)


def run_blocking[T](call: Coroutine[Any, Any, T]) -> T:
    try:
        call.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("a blocking call never suspends")


def is_ready(sock: socket.socket, for_writing: bool, timeout: float) -> bool:
    if not hasattr(select, "poll"):
        if for_writing:
            # Windows reports a failed connect() in the third list.
            return any(select.select([], [sock], [sock], timeout))
        return any(select.select([sock], [], [], timeout))
    # select() cannot watch descriptors above 1023.
    poller = select.poll()
    poller.register(sock, select.POLLOUT if for_writing else select.POLLIN)
    return bool(poller.poll(timeout * 1000))
