"""As much of RFC 6455 as a client needs that sends a short message and waits for the answer."""

import base64
import http.client
import os
import struct

from ledger import Failed

FINAL, MASKED = 0x80, 0x80
CONTINUATION, TEXT, CLOSE = 0, 1, 8


class WebSocket:
    def __init__(self, address, path, headers):
        self._connection = address.connect()
        self._reader = self._connection.sock.makefile("rb")
        upgrade = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Protocol": "hrana3",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        }
        try:
            self._connection.request("GET", path, headers=upgrade | address.headers | headers)
            status = self._reader.readline()
            http.client.parse_headers(self._reader)
            if b" 101 " not in status:
                raise ConnectionError(status)
        except OSError as error:
            self.close()
            raise Failed("NO_CONNECTION", error) from None

    def exchange(self, text):
        payload = text.encode()
        size = len(payload)
        length = bytes([MASKED | size]) if size < 126 else struct.pack("!BH", MASKED | 126, size)
        try:
            # A mask of zeros leaves the payload unchanged.
            self._connection.sock.sendall(bytes([FINAL | TEXT]) + length + bytes(4) + payload)
            return self._receive()
        except OSError as error:
            raise Failed("NO_ANSWER", repr(error)) from None

    def _receive(self):
        message = b""
        while True:
            flags, size = self._read(2)
            if size >= 126:
                size = int.from_bytes(self._read(2 if size == 126 else 8), "big")
            payload = self._read(size)
            opcode = flags & 0x0F
            if opcode == CLOSE:
                raise ConnectionError(payload[2:])
            if opcode in (TEXT, CONTINUATION):
                message += payload
                if flags & FINAL:
                    return message

    def _read(self, size):
        data = self._reader.read(size)
        if len(data) < size:
            raise ConnectionError("the node closed the connection")
        return data

    def close(self):
        self._reader.close()
        self._connection.close()
