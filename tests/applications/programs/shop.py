"""A FastAPI service on async SQLAlchemy, with the default settings of the engine and its sessions."""

import logging
import os
from contextlib import asynccontextmanager

from fastapi import FastAPI, Response
from sqlalchemy import select
from sqlalchemy.exc import OperationalError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

engine = create_async_engine(os.environ["DATABASE_URL"])
Session = async_sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Counter(Base):
    __tablename__ = "counter"
    id: Mapped[int] = mapped_column(primary_key=True)
    value: Mapped[int]


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    # Neither column is unique, so that a doubled write or a lost update shows.
    key: Mapped[str]
    number: Mapped[int]


@asynccontextmanager
async def lifespan(_app):
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with Session.begin() as session:
        if await session.get(Counter, 1, with_for_update=True) is None:
            session.add(Counter(id=1, value=0))
    yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.exception_handler(OperationalError)
async def report_error(_request, error):
    """503 promises that the request had no effect, and 504 means that its outcome is unknown."""
    logging.warning("%s: %s", error.orig.code, error.orig)
    return Response(status_code=504 if error.orig.code == "OUTCOME_UNKNOWN" else 503)


@app.post("/orders/{key}")
async def place_order(key: str, lock: bool) -> int:
    """With `lock`, the order waits for the counter. Without, a concurrent transaction can fail with a conflict."""
    async with Session.begin() as session:
        if not lock:
            await session.connection(execution_options={"isolation_level": "SERIALIZABLE"})
        counter = await session.get(Counter, 1, with_for_update=lock)
        number = counter.value + 1
        counter.value = number
        session.add(Order(key=key, number=number))
    return number


@app.get("/orders/{key}")
async def find_order(key: str) -> list[int]:
    async with Session() as session:
        return list(await session.scalars(select(Order.number).where(Order.key == key)))
