"""HTTP/1.1 on one kept-alive socket.

`http.client` takes longer to parse a response's head than a node takes to answer a small query, so this module speaks
the part of HTTP that the driver needs: POST, and bodies with a length, in chunks, or up to the end of the connection.
"""

import io
import select
import socket
import ssl
from collections.abc import Iterator
from typing import NamedTuple

from .options import Address

_MAX_LINE_BYTES = 65536
_MAX_HEADERS = 200


class Response(NamedTuple):
    status: int
    headers: dict[bytes, bytes]
    """By lower-case name."""
    body: Iterator[bytes]
    """Must be read to its end before the next request."""


class HttpConnection:
    """A connection to one node. Every failure is an OSError, after which the caller must close it."""

    def __init__(self, address: Address, tls: ssl.SSLContext | None, connect_timeout: float) -> None:
        self._socket = socket.create_connection((address.host, address.port), connect_timeout)
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if address.uses_tls:
                assert tls is not None
                self._socket = tls.wrap_socket(self._socket, server_hostname=address.host)
        except BaseException:
            self._socket.close()
            raise
        self._reader = io.BufferedReader(self._socket.makefile("rb", buffering=0), 65536)
        self._address = address
        self._host = f"Host: {address.authority}\r\n"
        self._timeout = connect_timeout
        self._keeps_alive = True

    def close(self) -> None:
        self._reader.close()
        self._socket.close()

    def is_reusable(self) -> bool:
        """An idle socket becomes readable when the peer closes it. Seeing that first keeps a write's outcome known."""
        if not self._keeps_alive:
            return False
        if not hasattr(select, "poll"):
            return not select.select([self._socket], [], [], 0)[0]
        # select() cannot watch descriptors above 1023.
        poller = select.poll()
        poller.register(self._socket, select.POLLIN)
        return not poller.poll(0)

    def post(self, route: str, headers: str, body: bytes, timeout: float) -> Response:
        """`timeout` bounds each wait for the node, not the whole response."""
        if timeout != self._timeout:
            self._socket.settimeout(timeout)
            self._timeout = timeout
        head = f"POST {self._address.path}{route} HTTP/1.1\r\n{self._host}{headers}Content-Length: {len(body)}\r\n\r\n"
        try:
            self._socket.sendall(head.encode() + body)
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


def _number(text: bytes, base: int) -> int:
    digits = text.strip()
    try:
        if digits.isalnum():
            return int(digits, base)
    except ValueError:
        pass
    raise ConnectionError("the response is not valid HTTP")
