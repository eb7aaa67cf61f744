"""A transaction and a query, with the asyncio driver."""

import asyncio
import os

import syncline.aio


async def main() -> None:
    db = await syncline.aio.connect(os.environ["SYNCLINE_URL"], token=os.environ.get("SYNCLINE_TOKEN"))
    await db.executescript("""
        DROP TABLE IF EXISTS py_stock;
        CREATE TABLE py_stock (item TEXT PRIMARY KEY, quantity INTEGER);
        INSERT INTO py_stock VALUES ('apple', 3), ('pear', 4);
    """)
    async with db:  # commits, or rolls back after an exception
        await db.execute("UPDATE py_stock SET quantity = quantity + ?", (10,))
    async for item, quantity in await db.execute("SELECT item, quantity FROM py_stock ORDER BY item"):
        print(item, quantity)
    await db.close()


asyncio.run(main())
