"""A non-blocking TCP or TLS socket to one node, with timeouts."""

import contextlib
import errno
import os
import socket
import ssl
import time
from typing import Any

from .options import Address
from .waiting import Waiter, is_ready

_PROBE_AFTER_SECONDS = 2.0
# This exceeds a TLS record, so OpenSSL never keeps decrypted bytes that polling the socket would miss.
_RECEIVE_BYTES = 65536


class Channel:
    """Every failure is an OSError, after which the caller must close the channel."""

    _socket: socket.socket

    def __init__(self, waiter: Waiter, address: Address, tls: ssl.SSLContext | None, connect_timeout: float) -> None:
        self._waiter = waiter
        self._tls = tls
        self._connect_timeout = connect_timeout
        self.address = address
        self.timeout = connect_timeout
        """Bounds each wait for the node."""
        self.probes = False
        """Whether a wait fails before its timeout if the node's /health is silent too."""

    async def open(self) -> None:
        """Tries each of the host's IP addresses. A channel that failed to open need not be closed."""
        *others, last = await self._waiter.resolve(self.address.host, self.address.port)
        for candidate in others:
            try:
                return await self._connect(candidate)
            except ssl.SSLError:
                raise
            except OSError:
                continue
        await self._connect(last)

    def close(self) -> None:
        """Sends nothing, so a forked process can close its copy without disturbing the parent."""
        self._socket.close()

    def stop_sending(self) -> None:
        """Tells the node that the client has gone. A wait ends when the node closes its side, too."""
        with contextlib.suppress(OSError):
            # SSLSocket.shutdown() would also stop decrypting an answer that is on its way.
            socket.socket.shutdown(self._socket, socket.SHUT_WR)

    def is_readable(self) -> bool:
        return is_ready(self._socket, False, 0)

    async def send(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self._socket.send(rest) :]
            except BlockingIOError, ssl.SSLWantWriteError:
                await self._wait(for_writing=True)
            except ssl.SSLWantReadError:
                await self._wait(for_writing=False)

    async def receive(self) -> bytes:
        """Returns no bytes if the node has closed the connection."""
        for_writing = False
        while True:
            await self._wait(for_writing)
            try:
                return self._socket.recv(_RECEIVE_BYTES)
            except BlockingIOError, ssl.SSLWantReadError:
                for_writing = False
            except ssl.SSLWantWriteError:
                for_writing = True

    async def _connect(self, candidate: Any) -> None:
        family, kind, protocol, _, target = candidate
        self._socket = socket.socket(family, kind, protocol)
        try:
            self._socket.setblocking(False)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            code = self._socket.connect_ex(target)
            if code in (errno.EINPROGRESS, errno.EWOULDBLOCK, errno.EINTR):
                await self._wait(for_writing=True)
                code = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            if code:
                raise OSError(code, os.strerror(code))
            if self.address.uses_tls:
                await self._start_tls()
        except BaseException:
            self.close()
            raise

    async def _start_tls(self) -> None:
        assert self._tls is not None
        secured = self._tls.wrap_socket(self._socket, server_hostname=self.address.host, do_handshake_on_connect=False)
        self._socket = secured
        while True:
            try:
                return secured.do_handshake()
            except ssl.SSLWantReadError:
                await self._wait(for_writing=False)
            except ssl.SSLWantWriteError:
                await self._wait(for_writing=True)

    async def _wait(self, for_writing: bool) -> None:
        remaining = self.timeout
        deadline = time.monotonic() + remaining
        while not await self._waiter.until_ready(self._socket, for_writing, min(remaining, _PROBE_AFTER_SECONDS)):
            if time.monotonic() >= deadline:
                raise TimeoutError("timed out")
            # The answer may have arrived during the probe.
            if self.probes and await self._is_frozen() and not self.is_readable():
                raise TimeoutError("timed out, and so did its /health")
            remaining = max(0, deadline - time.monotonic())

    async def _is_frozen(self) -> bool:
        """Only silence counts: a node that shuts down refuses new connections, but still answers its open requests."""
        probe = Channel(self._waiter, self.address, self._tls, self._connect_timeout)
        request = f"GET /health HTTP/1.1\r\nHost: {self.address.authority}\r\nConnection: close\r\n\r\n"
        try:
            await probe.open()
            try:
                await probe.send(request.encode())
                await probe.receive()
            finally:
                probe.close()
        except OSError as error:
            return is_silence(error)
        return False


def is_silence(error: OSError) -> bool:
    """Whether the failure took a wait to show, unlike a refused or closed connection."""
    return isinstance(error, TimeoutError) or error.errno == errno.EHOSTUNREACH
