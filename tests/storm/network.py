"""A loopback proxy in front of each node, which can cut the links between nodes. It needs Linux.

All nodes reach a node at the same address, so the proxy identifies a caller by finding the caller's socket among the
open files of the nodes.
"""

import asyncio
import os
import socket
import struct
import sys
import threading
from contextlib import contextmanager, suppress

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY = 4, 20


def socket_inode(port, proxy_port):
    """Asks the kernel for the socket between two loopback ports, as `ss` does. Reading /proc/net/tcp is too slow."""
    loopback = socket.inet_aton("127.0.0.1")
    request = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1)
    request += struct.pack("!HH16s16sIq", port, proxy_port, loopback, loopback, 0, -1)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, 1, 0, 0) + request)
        answer = kernel.recv(4096)
    return int.from_bytes(answer[84:88], sys.byteorder) if answer[4] == SOCK_DIAG_BY_FAMILY else 0


def open_files(process):
    with suppress(OSError), os.scandir(f"/proc/{process.pid}/fd") as files:
        for file in files:
            with suppress(OSError):
                yield os.readlink(file)


class Network:
    def __init__(self):
        self._delayed = set()
        self._broken = set()
        self._unreachable = None
        self._servers = {}
        self._owners = {}
        self._tasks = set()
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    @contextmanager
    def cut(self, links, delay=False):
        """Data from the first node of a link to the second breaks its connection or, with `delay`, arrives late."""
        cuts = self._delayed if delay else self._broken
        cuts.update(links)
        try:
            yield
        finally:
            cuts.difference_update(links)

    @contextmanager
    def unreachable(self, node):
        """Breaks the connections to a node, but not those that it has opened itself."""
        self._unreachable = node
        try:
            yield
        finally:
            self._unreachable = None

    def open(self, node):
        async def listen():
            self._servers[node] = await asyncio.start_server(
                lambda reader, writer: self._serve(node, reader, writer), "127.0.0.1", node.proxy.port
            )

        asyncio.run_coroutine_threadsafe(listen(), self._loop).result()

    def close(self, node):
        async def stop():
            self._servers.pop(node).close()

        asyncio.run_coroutine_threadsafe(stop(), self._loop).result()

    def _owner(self, file):
        if file not in self._owners:
            self._owners[file] = None
            self._owners |= {other: node for node in self._servers for other in open_files(node.process)}
        return self._owners[file]

    async def _serve(self, target, reader, writer):
        # The event loop keeps only weak references to tasks.
        self._tasks.add(asyncio.current_task())
        with suppress(OSError):
            inode = socket_inode(writer.get_extra_info("socket").getpeername()[1], target.proxy.port)
            caller = f"socket:[{inode}]"
            from_target, to_target = await asyncio.open_connection("127.0.0.1", target.client.port)
            await asyncio.gather(
                self._copy(target, reader, to_target, lambda: (self._owner(caller), target)),
                self._copy(target, from_target, writer, lambda: (target, self._owner(caller))),
            )
        writer.close()
        self._tasks.discard(asyncio.current_task())

    async def _copy(self, target, reader, writer, link):
        """Calling `link` is slow, so that happens only during a cut. Data of an unidentified caller is cut too."""
        with suppress(OSError):
            while True:
                data = await reader.read(65536)
                while self._delayed and (link() in self._delayed or None in link()):
                    await asyncio.sleep(0.05)
                is_broken = self._broken and (link() in self._broken or None in link())
                if not data or is_broken or target is self._unreachable:
                    break
                writer.write(data)
                await writer.drain()
        writer.close()
