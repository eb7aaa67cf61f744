"""Waits in the running event loop. An idle connection is not registered with any loop."""

import asyncio
import socket
from collections.abc import Sequence
from typing import Any

from ..errors import NotSupportedError


class AsyncioWaiter:
    async def until_ready(self, sock: socket.socket, for_writing: bool, timeout: float) -> bool:
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[bool] = loop.create_future()

        def finish(is_ready: bool) -> None:
            if not outcome.done():
                outcome.set_result(is_ready)

        watch = loop.add_writer if for_writing else loop.add_reader
        unwatch = loop.remove_writer if for_writing else loop.remove_reader
        descriptor = sock.fileno()
        try:
            watch(descriptor, finish, True)
        except NotImplementedError:
            raise NotSupportedError("this event loop cannot watch sockets; use asyncio.SelectorEventLoop") from None
        timer = loop.call_later(timeout, finish, False)
        try:
            return await outcome
        finally:
            timer.cancel()
            unwatch(descriptor)

    async def resolve(self, host: str, port: int) -> Sequence[Any]:
        try:
            # An IP address needs no look-up, and so no thread of the loop's executor.
            return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        except socket.gaierror:
            return await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
