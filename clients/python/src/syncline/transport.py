"""HTTP/1.1 on one kept-alive socket.

`http.client` takes longer to parse a response's head than a node takes to answer a small query, so this module speaks
the part of HTTP that the driver needs: bodies with a length, in chunks, or up to the end of the connection.
"""

from collections.abc import Callable

from .channel import Channel

_MAX_HEAD_BYTES = 262144
_MAX_TRAILERS = 200

Headers = dict[bytes, bytes]
"""By lower-case name."""


class HttpConnection:
    """A connection to one node. Every failure is an OSError, after which the caller must close it."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._path = channel.address.path
        self._host = f"Host: {channel.address.authority}\r\n"
        self._unread = b""
        self._keeps_alive = True

    def close(self) -> None:
        self._channel.close()

    def stop_sending(self) -> None:
        self._keeps_alive = False
        self._channel.stop_sending()

    def is_reusable(self) -> bool:
        """An idle socket becomes readable when the peer closes it. Seeing that first keeps a write's outcome known."""
        return self._keeps_alive and not self._unread and not self._channel.is_readable()

    async def request(self, method: str, route: str, headers: str, body: bytes, timeout: float) -> tuple[int, Headers]:
        """Returns the status and the headers; call `read_body` next. `timeout` bounds each wait for the node."""
        self._channel.timeout = timeout
        head = f"{method} {self._path}{route} HTTP/1.1\r\n{self._host}{headers}Content-Length: {len(body)}\r\n\r\n"
        try:
            await self._channel.send(head.encode() + body)
        except BrokenPipeError, ConnectionResetError:
            # A server that refuses a large body answers before it has read all of it.
            self._keeps_alive = False
        self._unread = await self._channel.receive()
        if not b"HTTP/1.".startswith(self._unread[:7]):
            raise ConnectionError("the server does not speak HTTP/1.1")
        return self._parse_head(await self._read_until(b"\r\n\r\n"))

    async def read_body(self, headers: Headers, consume: Callable[[bytes], None]) -> None:
        """Passes each piece of the body to `consume` as it arrives."""
        if b"transfer-encoding" in headers:
            await self._read_chunks(consume)
        elif b"content-length" in headers:
            await self._read_exactly(_number(headers[b"content-length"], 10), consume)
        else:
            self._keeps_alive = False
            consume(self._unread)
            while data := await self._channel.receive():
                consume(data)

    def _parse_head(self, head: bytes) -> tuple[int, Headers]:
        status_line, *lines = head.split(b"\r\n")
        headers = {}
        for line in lines:
            name, _, value = line.partition(b":")
            headers[name.lower()] = value.strip()
        if status_line.startswith(b"HTTP/1.0") or headers.get(b"connection", b"").lower() == b"close":
            self._keeps_alive = False
        return _number(status_line[9:12], 10), headers

    async def _read_chunks(self, consume: Callable[[bytes], None]) -> None:
        while size := _number((await self._read_until(b"\r\n")).partition(b";")[0], 16):
            await self._read_exactly(size, consume)
            await self._read_until(b"\r\n")
        for _ in range(_MAX_TRAILERS):
            if not await self._read_until(b"\r\n"):
                return
        raise ConnectionError("the response has too many trailers")

    async def _read_until(self, separator: bytes) -> bytes:
        while True:
            text, found, rest = self._unread.partition(separator)
            if found:
                self._unread = rest
                return text
            if len(text) > _MAX_HEAD_BYTES:
                raise ConnectionError("the response's headers are too long")
            self._unread += await self._receive_more()

    async def _read_exactly(self, size: int, consume: Callable[[bytes], None]) -> None:
        data = self._unread
        while len(data) < size:
            consume(data)
            size -= len(data)
            data = await self._receive_more()
        consume(data[:size])
        self._unread = data[size:]

    async def _receive_more(self) -> bytes:
        data = await self._channel.receive()
        if not data:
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
