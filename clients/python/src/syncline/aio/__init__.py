"""The driver for asyncio. It shares its options, exceptions and protocol code with the blocking driver.

    import syncline.aio

    db = await syncline.aio.connect("http://a:8080,b:8080,c:8080/orders")
    async with db:
        await db.execute("INSERT INTO items (name) VALUES (?)", ("apple",))
    await db.close()

`scheduling` explains what happens when tasks share a connection, or are cancelled.
"""

from .connection import Connection, connect
from .cursor import Cursor
from .held import HeldTransactions

__all__ = ["Connection", "Cursor", "HeldTransactions", "connect"]
