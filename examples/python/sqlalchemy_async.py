"""Ten tasks each add 1 to the same row, with SQLAlchemy's async engine. `with_for_update()` prevents lost updates."""

import asyncio
import os

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

url = "syncline+" + os.environ["SYNCLINE_URL"]
engine = create_async_engine(url, connect_args={"token": os.environ.get("SYNCLINE_TOKEN")})
stock = sa.Table("py_fruit", sa.MetaData(), sa.Column("item", sa.Text), sa.Column("quantity", sa.Integer))
is_apple = stock.c.item == "apple"


async def add_apple() -> None:
    async with engine.begin() as connection:
        result = await connection.execute(sa.select(stock.c.quantity).where(is_apple).with_for_update())
        await connection.execute(stock.update().where(is_apple).values(quantity=result.scalar_one() + 1))


async def main() -> None:
    async with engine.begin() as connection:
        await connection.run_sync(stock.metadata.drop_all)
        await connection.run_sync(stock.metadata.create_all)
        await connection.execute(stock.insert().values(item="apple", quantity=13))
    await asyncio.gather(*(add_apple() for _ in range(10)))
    async with engine.connect() as connection:
        print(await connection.scalar(sa.select(stock.c.quantity).where(is_apple)))
    await engine.dispose()


asyncio.run(main())
