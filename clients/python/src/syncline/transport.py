"""HTTP/1.1 on one kept-alive socket.

`http.client` takes longer to parse a response's head than a node takes to answer a small query, so this module speaks
the part of HTTP that the driver needs: POST, and bodies with a length, in chunks, or up to the end of the connection.
"""

import contextlib
import errno
import functools
import io
import select
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from .options import Address

_MAX_LINE_BYTES = 65536
_MAX_HEADERS = 200
_PROBE_AFTER_SECONDS = 2.0


class Response(NamedTuple):
    status: int
    headers: dict[bytes, bytes]
    """By lower-case name."""
    body: Iterator[bytes]
    """Must be read to its end before the next request."""


class _Stream(io.RawIOBase):
    """A socket that, while it waits, checks whether the node is slow or frozen. A prompt answer costs no check."""

    def __init__(self, connected: socket.socket, is_frozen: Callable[[], bool] | None) -> None:
        self._socket = connected
        self._is_frozen = is_frozen
        self._timeout = 0.0
        self._interval = 0.0

    def set_timeout(self, timeout: float) -> None:
        if timeout != self._timeout:
            self._timeout = timeout
            self._interval = timeout if self._is_frozen is None else min(timeout, _PROBE_AFTER_SECONDS)
            self._socket.settimeout(self._interval)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            return self._socket.recv_into(buffer)
        except TimeoutError:
            return self._keep_waiting(self._socket.recv_into, buffer)

    def send_all(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            try:
                sent = self._socket.send(rest)
            except TimeoutError:
                sent = self._keep_waiting(self._socket.send, rest)
            rest = rest[sent:]

    def _keep_waiting(self, transfer: Callable[[memoryview], int], buffer: memoryview) -> int:
        deadline = time.monotonic() + self._timeout - self._interval
        while self._is_frozen is not None and time.monotonic() < deadline:
            # The answer may have arrived during the probe.
            if self._is_frozen() and not _is_readable(self._socket):
                raise TimeoutError("timed out, and so did its /health")
            with contextlib.suppress(TimeoutError):
                return transfer(buffer)
        raise TimeoutError("timed out")


class HttpConnection:
    """A connection to one node. Every failure is an OSError, after which the caller must close it."""

    def __init__(self, address: Address, tls: ssl.SSLContext | None, connect_timeout: float, probes: bool) -> None:
        """With `probes`, a request fails before its timeout if the node's /health is silent too."""
        self._socket = _open_socket(address, tls, connect_timeout)
        is_frozen = functools.partial(_is_frozen, address, tls, connect_timeout) if probes else None
        self._stream = _Stream(self._socket, is_frozen)
        self._reader = io.BufferedReader(self._stream, 65536)
        self._address = address
        self._host = f"Host: {address.authority}\r\n"
        self._keeps_alive = True

    def close(self) -> None:
        self._reader.close()
        self._socket.close()

    def is_reusable(self) -> bool:
        """An idle socket becomes readable when the peer closes it. Seeing that first keeps a write's outcome known."""
        return self._keeps_alive and not _is_readable(self._socket)

    def post(self, route: str, headers: str, body: bytes, timeout: float) -> Response:
        """`timeout` bounds each wait for the node, not the whole response."""
        self._stream.set_timeout(timeout)
        head = f"POST {self._address.path}{route} HTTP/1.1\r\n{self._host}{headers}Content-Length: {len(body)}\r\n\r\n"
        try:
            self._stream.send_all(head.encode() + body)
        except (BrokenPipeError, ConnectionResetError):
            # A server that refuses a large body answers before it has read all of it.
            self._keeps_alive = False
        return self._read_response()

    def _read_response(self) -> Response:
        status_line = self._read_line()
        if not status_line.startswith(b"HTTP/1."):
            raise ConnectionError("the server does not speak HTTP/1.1")
        status = _number(status_line[9:12], 10)
        headers = self._read_headers()
        if status_line.startswith(b"HTTP/1.0") or headers.get(b"connection", b"").lower() == b"close":
            self._keeps_alive = False
        return Response(status, headers, self._read_body(headers))

    def _read_headers(self) -> dict[bytes, bytes]:
        headers: dict[bytes, bytes] = {}
        for _ in range(_MAX_HEADERS):
            name, colon, value = self._read_line().partition(b":")
            if not colon:
                return headers
            headers[name.lower()] = value.strip()
        raise ConnectionError("the response has too many headers")

    def _read_body(self, headers: dict[bytes, bytes]) -> Iterator[bytes]:
        if b"transfer-encoding" in headers:
            while size := _number(self._read_line().partition(b";")[0], 16):
                yield self._read_exactly(size)
                self._read_line()
            self._read_headers()
        elif b"content-length" in headers:
            yield self._read_exactly(_number(headers[b"content-length"], 10))
        else:
            self._keeps_alive = False
            yield self._reader.read()

    def _read_line(self) -> bytes:
        line = self._reader.readline(_MAX_LINE_BYTES)
        if not line.endswith(b"\n"):
            raise ConnectionError("the connection was closed before the response was complete")
        return line

    def _read_exactly(self, size: int) -> bytes:
        data = self._reader.read(size)
        if len(data) < size:
            raise ConnectionError("the connection was closed before the response was complete")
        return data


def is_silence(error: OSError) -> bool:
    """Whether the failure took a wait to show, unlike a refused or closed connection."""
    return isinstance(error, TimeoutError) or error.errno == errno.EHOSTUNREACH


def _open_socket(address: Address, tls: ssl.SSLContext | None, timeout: float) -> socket.socket:
    plain = socket.create_connection((address.host, address.port), timeout)
    try:
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not address.uses_tls:
            return plain
        assert tls is not None
        return tls.wrap_socket(plain, server_hostname=address.host)
    except BaseException:
        plain.close()
        raise


def _is_frozen(address: Address, tls: ssl.SSLContext | None, timeout: float) -> bool:
    """Only silence counts: a node that shuts down refuses new connections, but still answers its open requests."""
    try:
        with _open_socket(address, tls, timeout) as probe:
            probe.sendall(f"GET /health HTTP/1.1\r\nHost: {address.authority}\r\nConnection: close\r\n\r\n".encode())
            probe.recv(4096)
    except OSError as error:
        return is_silence(error)
    return False


def _is_readable(connected: socket.socket) -> bool:
    if not hasattr(select, "poll"):
        return bool(select.select([connected], [], [], 0)[0])
    # select() cannot watch descriptors above 1023.
    poller = select.poll()
    poller.register(connected, select.POLLIN)
    return bool(poller.poll(0))


def _number(text: bytes, base: int) -> int:
    digits = text.strip()
    try:
        if digits.isalnum():
            return int(digits, base)
    except ValueError:
        pass
    raise ConnectionError("the response is not valid HTTP")
